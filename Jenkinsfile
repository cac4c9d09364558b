// Tests a cluster when a test is due, and writes its acceptance record. Copy this file beside your inventory.
// See docs/how-to/run-from-jenkins.md of pytest-pveha. Plugins: Pipeline, Git, Credentials Binding, JUnit, Mailer.

def inventory = 'my-site.yml'
def alarm = 'ha-on-call@example.org'
def schedule = 'TZ=Europe/Berlin\n5 22 * * 6' // just after the consent's window opens

properties([disableConcurrentBuilds(), pipelineTriggers([cron(schedule)])])

def started = false
def tested = null
try {
    // Jenkins would wait for an offline agent without end. A job that works keeps printing, so this never ends it.
    timeout(time: 2, unit: 'HOURS', activity: true) {
        node('pveha') {
            started = true
            deleteDir()
            checkout scm
            withEnv(["INVENTORY=${inventory}", "REPORTS=${env.HOME}/pveha-reports", 'OPTIONS=--pveha-real-only']) {
                withCredentials([
                    string(credentialsId: 'pveha-token', variable: 'PVEHA_TOKEN_SECRET'),
                    string(credentialsId: 'pveha-bmc', variable: 'PVEHA_BMC_PASSWORD'),
                    file(credentialsId: 'pveha-signing-key', variable: 'KEY'),
                ]) {
                    tested = job()
                }
            }
        }
    }
} catch (failure) { // outside of node(), because the agent may be lost
    if (!started) {
        mail(to: alarm, subject: "HA test of ${inventory}: not started", body: "${env.BUILD_URL}\nNo agent with the label pveha was online and free.")
        throw failure
    }
    def advice = "${env.BUILD_URL}\nIf the run didn't end, or the site isn't healed, type: pveha heal ${inventory}"
    mail(to: alarm, subject: "HA test of ${inventory}: ${failure.message ?: 'aborted'}", body: advice)
    throw failure
}
if (tested == 10) {
    mail(to: alarm, subject: "HA test of ${inventory}: renewal needed", body: "${env.BUILD_URL}\nThe warnings in the log say what to renew.")
}

def job() {
    def tested = null
    try {
        tested = exitCode('exec pveha run "$INVENTORY" --preset acceptance --if-due $OPTIONS --pveha-fail-on=regression --pveha-fail-on=renewal --reports "$REPORTS" --signing-key "$KEY" --junitxml=junit.xml')
    } finally {
        if (!(tested in 0..10)) { // aborted or killed
            heal()
        }
    }
    // A run writes the record itself. This covers a build without one, for example because none was due.
    def recorded = exitCode('find "$REPORTS/latest/../acceptance" -name acceptance.pdf -newer junit.xml 2>/dev/null | grep -q . || pveha acceptance "$INVENTORY" --reports "$REPORTS" --signing-key "$KEY"')
    junit(testResults: 'junit.xml', allowEmptyResults: true, skipMarkingBuildUnstable: true)
    dir(env.REPORTS) { archiveArtifacts(artifacts: 'latest/**, */acceptance/**', allowEmptyArchive: true) }
    if (tested == 7) {
        error('THE SITE IS NOT HEALED')
    } else if (!(tested in [0, 9, 10]) || recorded != 0) {
        error("the run ended with exit code ${tested}, and the record with ${recorded}")
    } else if (tested == 9) {
        unstable('accepted, but worse than the last accepted run')
    } else if (tested == 10) {
        unstable('the API token, the consent or a pinned certificate must be renewed')
    }
    return tested
}

// The supervisor drops Jenkins' cookies, so it survives an abort. While it or the run heals, the site is in use (exit code 6).
def heal() {
    def code = 6
    for (int tries = 0; code == 6 && tries < 40; tries++) {
        sleep(60)
        code = exitCode('pveha heal "$INVENTORY"')
    }
    if (code != 0) {
        error('THE SITE IS NOT HEALED')
    }
}

// Jenkins would wait for a lost agent without end. A run that waits prints a line every five minutes.
def exitCode(String script) {
    def code = null
    timeout(time: 30, unit: 'MINUTES', activity: true) { code = sh(script: script, returnStatus: true) }
    return code
}
