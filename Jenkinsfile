// Tests a cluster when a test is due, and keeps its acceptance record current. Copy this file beside your inventory.
// See docs/how-to/run-from-jenkins.md of pytest-pveha.
// Plugins: Pipeline, Git, Credentials Binding, JUnit, Mailer, HTML Publisher.

String alarm = 'ha-on-call@example.org'

Integer tested = null // the run's exit code
int recorded = 0 // the exit code of the record that follows, if the run wrote none
String outcome = 'not started, because no agent with the label pveha was free'
String summary = ''

pipeline {
    agent none

    parameters {
        string(name: 'INVENTORY', defaultValue: 'prod.yml', description: 'The inventory in this repository')
        booleanParam(name: 'ONLY_IF_DUE', defaultValue: true, description: 'Untick this to test although nothing is due')
    }

    triggers {
        cron('TZ=Europe/Berlin\n5 22 * * 6') // just after the consent's window opens
    }

    options {
        disableConcurrentBuilds()
        disableRestartFromStage()
        skipDefaultCheckout()
        buildDiscarder(logRotator(daysToKeepStr: '400'))
        // Jenkins would wait for an offline agent without end. A job that works keeps printing, so this never ends it.
        timeout(time: 2, unit: 'HOURS', activity: true)
    }

    stages {
        stage('Cluster') {
            agent { label 'pveha' }

            environment {
                INVENTORY = "${params.INVENTORY}"
                OPTIONS = "--pveha-real-only ${params.ONLY_IF_DUE ? '--if-due' : ''}"
                REPORTS = "${env.HOME}/pveha-reports/${env.JOB_NAME}"
            }

            stages {
                stage('Check out') {
                    steps {
                        script { outcome = 'not started, because the checkout failed' }
                        deleteDir()
                        checkout scm
                        sh 'mkdir -p "$REPORTS" pveha-build && touch pveha-begun'
                        script {
                            outcome = "not started, because the command pveha is not on the agent's PATH"
                            sh 'command -v pveha'
                            outcome = 'not started, because the credential pveha-token, pveha-bmc or pveha-signing-key is missing'
                        }
                    }
                }

                stage('Test') {
                    environment {
                        PVEHA_TOKEN_SECRET = credentials('pveha-token')
                        PVEHA_BMC_PASSWORD = credentials('pveha-bmc')
                        KEY = credentials('pveha-signing-key')
                    }
                    steps {
                        script {
                            outcome = 'did not finish'
                            tested = exitCode('exec pveha run "$INVENTORY" --preset acceptance $OPTIONS --pveha-fail-on=regression --pveha-fail-on=renewal --reports "$REPORTS" --signing-key "$KEY" --junitxml=junit.xml')
                        }
                    }
                    post {
                        always {
                            script {
                                if (!outcome.startsWith('not started') && !(tested in 0..10)) { // aborted or killed
                                    outcome = 'THE SITE MAY NOT BE HEALED'
                                    heal()
                                    outcome = 'did not finish, and the cluster is healed'
                                }
                            }
                        }
                    }
                }

                // A run writes the record itself. If nothing was due, this writes one only if the cluster's state has changed.
                stage('Record') {
                    when { expression { !wrote('acceptance.json') } }
                    environment {
                        PVEHA_TOKEN_SECRET = credentials('pveha-token')
                        PVEHA_BMC_PASSWORD = credentials('pveha-bmc')
                        KEY = credentials('pveha-signing-key')
                    }
                    steps {
                        script {
                            recorded = exitCode('pveha acceptance "$INVENTORY" --reports "$REPORTS" --signing-key "$KEY" >pveha-record.txt 2>&1')
                        }
                    }
                }

                stage('Result') {
                    steps {
                        script {
                            outcome = inWords(tested, wrote('journal.jsonl'))
                            boolean accepted = tested in [0, 9, 10]
                            String nights = tested == 6 && recorded in [0, 6] ? nightsLeft() : ''
                            if (nights) {
                                outcome = "under way, nights left: ${nights}"
                            } else if (accepted && recorded != 0) {
                                outcome = "no valid record (exit code ${recorded})"
                            }
                            currentBuild.description = outcome
                            if (!nights && (!accepted || recorded != 0)) {
                                error(outcome)
                            } else if (tested != 0) {
                                unstable(outcome)
                            }
                        }
                    }
                }
            }

            post {
                always {
                    // Copy the folders that this build wrote. Their names stay, so that their links and seals hold.
                    sh 'cd "$REPORTS" && find . "(" -name journal.jsonl -o -name acceptance.json ")" -newer "$WORKSPACE/pveha-begun" -printf "%h\\0" | xargs -0 -r cp -r --parents -t "$WORKSPACE/pveha-build"'
                    script {
                        summary = sh(script: 'cat pveha-build/*/2*/summary.md pveha-record.txt 2>/dev/null || true', returnStdout: true, encoding: 'UTF-8')
                        if (wrote('journal.jsonl')) {
                            junit(testResults: 'junit.xml', allowEmptyResults: true, skipMarkingBuildUnstable: true)
                        }
                    }
                    archiveArtifacts(artifacts: 'pveha-build/**', allowEmptyArchive: true)
                    script {
                        // The job's page has a link only if the last successful build has published something.
                        if (tested in [0, 10] && !wrote('journal.jsonl') && !wrote('acceptance.json')) {
                            sh 'cd "$REPORTS" && ls -t */acceptance/*/acceptance.html 2>/dev/null | head -n 1 | xargs -r dirname | xargs -r cp -r --parents -t "$WORKSPACE/pveha-build"'
                        }
                    }
                    publishHTML(target: [
                        reportName: 'HA report', reportDir: 'pveha-build', reportFiles: '*/2*/report.html,*/acceptance/*/acceptance.html',
                        keepAll: true, alwaysLinkToLastBuild: true, allowMissing: true,
                    ])
                }
            }
        }
    }

    post {
        unsuccessful { // without an agent, because that may be lost
            mail(to: alarm, subject: "HA test of ${params.INVENTORY}: ${outcome}", body: "${summary}\n${advice(tested, outcome)}\n${env.BUILD_URL}", charset: 'UTF-8')
        }
    }
}

// The exit codes are in docs/reference/verdicts.md.
String inWords(Integer code, boolean ran) {
    Map words = [
        0: ran ? 'accepted' : 'nothing was due',
        1: 'REJECTED',
        6: ran ? 'not proven, or the record is incomplete' : 'no test ran, and a person must act',
        7: 'THE SITE IS NOT HEALED',
        9: 'accepted, but worse than the last accepted run',
        10: 'the token, consent or a certificate must be renewed',
    ]
    return words[code] ?: "did not finish (exit code ${code})"
}

String advice(Integer code, String outcome) {
    if (outcome.startsWith('not started')) {
        return 'Nothing was touched. Correct that, and build the job again. The build has the log:'
    }
    if (outcome.startsWith('under way')) {
        return 'Nothing has failed, and the job goes on in the next window. The build has the report and the log:'
    }
    boolean ended = code in 0..10 && code != 7
    return ended ? 'To run the tests again, build the job. The build has the report and the log:' : "If a fault may still be active, run: pveha heal ${params.INVENTORY}"
}

boolean wrote(String file) {
    return sh(script: "find \"\$REPORTS\" -name ${file} -newer pveha-begun | grep -q .", returnStatus: true) == 0
}

// Empty unless this build's run got ahead, and then ran out of time.
String nightsLeft() {
    String command = 'find "$REPORTS" -name environment.json -newer pveha-begun -exec cat {} + | grep -Eo \'"nights_left": ?[1-9][0-9]*\' | tr -dc 0-9'
    return sh(script: command, returnStdout: true)
}

// The supervisor drops Jenkins' cookies, so it survives an abort. While it or the run heals, the site is in use (exit code 6).
void heal() {
    int code = 6
    for (int tries = 0; code == 6 && tries < 40; tries++) {
        sleep(60)
        code = exitCode('pveha heal "$INVENTORY"')
    }
    if (code != 0) {
        error('THE SITE IS NOT HEALED')
    }
}

// Jenkins would wait for a lost agent without end. A run that waits prints a line every five minutes.
int exitCode(String script) {
    Integer code = null
    timeout(time: 30, unit: 'MINUTES', activity: true) { code = sh(script: script, returnStatus: true) }
    return code
}
