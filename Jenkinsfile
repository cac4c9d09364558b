// Readiness, approval, destructive run and comparison for each site: docs/how-to/run-from-jenkins.md
//
// Plugins: Pipeline, Lockable Resources, Credentials Binding, JUnit, Mailer.

// Each site has an inventory sites/NAME.yml and one agent with the label pveha-NAME.
def sites = ['berlin', 'hamburg']
def alarm = 'ha-on-call@example.org'

properties([
    disableConcurrentBuilds(),
    parameters([booleanParam(name: 'DESTRUCTIVE', defaultValue: false, description: 'Break things, after an approval')]),
])

def rows = [:]
for (name in sites) {
    def site = name
    rows[site] = { test(site, alarm) }
}
parallel rows

def test(String site, String alarm) {
    def commit = null // of the first checkout; the plan and the run use the same one
    stage("${site}: readiness") {
        on(site, commit) {
            commit = sh(script: 'git rev-parse HEAD', returnStdout: true).trim()
            judge(site, alarm, 'readiness', sh(script: '. jenkins/readiness.sh', returnStatus: true))
        }
    }
    if (!params.DESTRUCTIVE) {
        return
    }
    def plan = ''
    def approved = ''
    stage("${site}: approval") {
        on(site, commit) {
            sh '. jenkins/plan.sh'
            plan = readFile(file: 'plan.txt', encoding: 'UTF-8')
            approved = readFile(file: 'plan.json', encoding: 'UTF-8')
        }
        // outside of on(): a question that waits for days must hold neither the cluster nor an executor
        timeout(time: 3, unit: 'DAYS') { input(message: "Break this on ${site}?\n\nCommit ${commit}\n\n${plan}", ok: 'Break it') }
    }
    stage("${site}: destructive run") {
        on(site, commit) {
            writeFile(file: 'plan-approved.json', text: approved, encoding: 'UTF-8')
            sh '. jenkins/approved.sh'
            def code = null
            try {
                code = watched('. jenkins/destructive.sh')
            } finally {
                def ended = false
                try {
                    // aborted or killed, not ended by itself: nobody knows yet whether everything is healed
                    ended = code in 0..10 || watched('. jenkins/heal.sh') == 0
                } finally {
                    if (!ended) { // also if the agent is lost, and no step runs there; mail needs none
                        alert(site, alarm)
                    }
                }
            }
            judge(site, alarm, 'destructive run', code)
        }
    }
}

// Return the script's exit code. Jenkins would wait for a lost agent without end, so give up when jenkins/alive.sh falls silent.
def watched(String script) {
    def code = null
    timeout(time: 10, unit: 'MINUTES', activity: true) { code = sh(script: script, returnStatus: true) }
    return code
}

// Run the steps on the site's agent, at that commit if one is given, alone on the cluster, with its secrets; then keep the evidence.
def on(String site, String commit, Closure steps) {
    node("pveha-${site}") {
        ws("pveha/${site}") { // the same folder each time: later runs read the earlier ones in reports/
            checkout scm // may fetch a newer commit
            if (commit) {
                sh "git checkout --quiet --force --detach ${commit}"
            }
            sh '. jenkins/prepare.sh'
            lock("cluster-${site}") {
                withCredentials([
                    string(credentialsId: "pveha-${site}-token", variable: 'PVEHA_TOKEN_SECRET'),
                    string(credentialsId: "pveha-${site}-bmc", variable: 'PVEHA_BMC_PASSWORD'),
                ]) {
                    withEnv(["INVENTORY=sites/${site}.yml", 'PVEHA_OPTIONS=--pveha-real-only', "PATH+PVEHA=${pwd()}/.venv/bin"]) {
                        try {
                            steps()
                        } finally {
                            junit(testResults: 'junit-*.xml', allowEmptyResults: true, skipMarkingBuildUnstable: true)
                            archiveArtifacts(artifacts: 'reports/**', excludes: 'reports/latest/**', allowEmptyArchive: true)
                        }
                    }
                }
            }
        }
    }
}

// Turn pytest's exit code into the build's result: docs/reference/verdicts.md
def judge(String site, String alarm, String what, int code) {
    if (code == 6) {
        unstable("${site}: the ${what} couldn't prove everything")
    } else if (code == 9) {
        unstable("${site}: accepted, but worse than the last accepted run")
    } else if (code == 10) {
        error("${site}: accepted, but with a warning")
    } else if (code == 7) {
        alert(site, alarm)
        error("${site}: the site isn't as it was before the ${what}")
    } else if (code != 0) {
        error("${site}: the ${what} ended with exit code ${code}")
    }
}

def alert(String site, String alarm) {
    mail(to: alarm, subject: "${site} may not be healed", body: "Look at the site now, then type: pveha heal sites/${site}.yml\n${env.BUILD_URL}")
}
