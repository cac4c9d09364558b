// Tests a cluster when a test is due, and keeps its acceptance record current. Copy this file beside your inventory.
// See docs/how-to/run-from-jenkins.md of pytest-pveha. Plugins: Pipeline, Git, Credentials Binding, JUnit, Mailer.

String alarm = 'ha-on-call@example.org'
// pveha replaces these two, if it gets to start and its agent stays online.
String subject = 'HA test: the build has no result'
String text = 'Its log says why. If the agent was lost during a test, run `pveha heal` with the inventory.'

pipeline {
    agent none
    parameters {
        string(name: 'INVENTORY', defaultValue: 'prod.yml', description: 'The inventory in this repository')
        booleanParam(name: 'ONLY_IF_DUE', defaultValue: true, description: 'Untick this to test although nothing is due')
    }
    triggers { cron('TZ=Europe/Berlin\n5 22 * * 6') } // just after the consent's window opens
    options {
        disableConcurrentBuilds()
        skipDefaultCheckout()
        buildDiscarder(logRotator(daysToKeepStr: '400', artifactNumToKeepStr: '10'))
        timeout(time: 2, unit: 'HOURS', activity: true) // Jenkins would wait for an offline agent without end
    }
    stages {
        stage('Test') {
            agent { label 'pveha' }
            environment {
                INVENTORY = "${params.INVENTORY}"
                OPTIONS = "--pveha-real-only ${params.ONLY_IF_DUE ? '--if-due' : ''}"
                REPORTS = "${env.HOME}/pveha-reports/${env.JOB_NAME}"
            }
            steps {
                deleteDir()
                checkout scm
                script {
                    List secrets = [file(credentialsId: 'pveha-signing-key', variable: 'KEY'), string(credentialsId: 'pveha-token', variable: 'PVEHA_TOKEN_SECRET')]
                    if (readFile(params.INVENTORY).contains('env:PVEHA_BMC_PASSWORD')) {
                        secrets.add(string(credentialsId: 'pveha-bmc', variable: 'PVEHA_BMC_PASSWORD'))
                    }
                    String healed = ''
                    withCredentials(secrets) {
                        catchError(catchInterruptions: true) { // go on after an abort
                            timeout(time: 30, unit: 'MINUTES', activity: true) { // a run prints a line every five minutes
                                sh(returnStatus: true, script: 'exec pveha run "$INVENTORY" --preset acceptance $OPTIONS --pveha-fail-on=regression --pveha-fail-on=renewal --reports "$REPORTS" --job-folder pveha-job --signing-key "$KEY"')
                            }
                        }
                        if (readFile('pveha-job/status').trim() == 'unfinished') {
                            catchError(catchInterruptions: true) { // a heal is refused while the run or its supervisor still heals
                                retry(40) { sleep(60); sh 'pveha heal "$INVENTORY"' }
                                healed = 'The build has healed the cluster since this was written.\n\n'
                            }
                        }
                    }
                    String status = readFile('pveha-job/status').trim()
                    subject = readFile(file: 'pveha-job/subject.txt', encoding: 'UTF-8').trim()
                    text = healed + readFile(file: 'pveha-job/mail.txt', encoding: 'UTF-8')
                    currentBuild.description = subject
                    archiveArtifacts(artifacts: 'pveha-job/**')
                    junit(testResults: 'pveha-job/junit.xml', skipMarkingBuildUnstable: true)
                    if (status == 'unstable') {
                        unstable(subject)
                    } else if (status != 'stable') {
                        error(subject)
                    }
                }
            }
        }
    }
    post {
        unsuccessful { mail(to: alarm, subject: subject, body: "${text}\n${env.BUILD_URL}", charset: 'UTF-8') }
    }
}
