// Plays the Jenkinsfile without Jenkins: each step of a pipeline is written down, and `sh` ends as it is told to.
//
//   groovy jenkins.groovy JENKINSFILE true|false SCRIPT=CODE…    (true: with the destructive run; `aborted` is a code)
//
// The code `lost` loses the agent: that step waits until a timeout ends it, and later steps on the agent fail.
// Somebody pushes a commit before each checkout.
import org.codehaus.groovy.control.CompilerConfiguration

abstract class Steps extends Script {
    static Map codes = [:]
    static List inside = []
    static int pushed = 0, timeouts = 0
    static String commit = ''
    static boolean lost = false

    def tell(String what) { println "${inside.join('/')}: ${what}" }

    def within(String what, Closure steps) {
        inside << what
        try { steps() } finally { inside.remove(inside.size() - 1) }
    }

    def properties(List all) {}
    def disableConcurrentBuilds() {}
    def parameters(List all) {}
    def booleanParam(Map about) {}
    def getScm() { 'scm' }
    def getEnv() { [BUILD_URL: 'http://jenkins.invalid/1'] }
    def pwd() { '/workspace' }
    def checkout(what) { commit = "commit${++pushed}" }
    def string(Map about) { about.credentialsId }

    // one after the other; a failed site doesn't stop the others
    def parallel(Map rows) {
        rows.each { name, steps ->
            Steps.pushed = 0
            Steps.lost = false
            try { steps() } catch (Exception error) { println "${name} ended: ${error.message}" }
        }
    }
    def stage(String name, Closure steps) { steps() }
    def node(String label, Closure steps) { within("node ${label}", steps) }
    def ws(String folder, Closure steps) { steps() }
    def lock(String name, Closure steps) { within("lock ${name}", steps) }
    def timeout(Map about, Closure steps) {
        timeouts++
        try { steps() } finally { timeouts-- }
    }
    def withCredentials(List names, Closure steps) { within("secrets ${names.size()}", steps) }
    def withEnv(List names, Closure steps) { steps() }

    def sh(String script) { sh(script: script) }
    def sh(Map about) {
        needAgent()
        if (about.script == 'git rev-parse HEAD') { return "${commit}\n" }
        if (about.script.startsWith('git checkout ')) { commit = about.script.split().last(); return 0 }
        tell("sh ${about.script}${commit == 'commit1' ? '' : " at ${commit}"}")
        def code = codes.find { name, _ -> about.script.contains(name) }?.value ?: '0'
        if (code == 'aborted') { throw new InterruptedException('aborted') }
        if (code == 'lost') {
            lost = true
            if (!timeouts) { tell('waits without end') }
            needAgent()
        }
        if (!about.returnStatus && code != '0') { throw new Exception("script returned exit code ${code}") }
        return code as int
    }
    def needAgent() { if (lost) { throw new IOException('the agent is offline') } }
    def readFile(what) { 'the plan' }
    def writeFile(Map about) { tell("write ${about.text} to ${about.file}") }
    def input(Map about) { tell("input ${about.message.readLines().first()}") }
    def junit(Map about) { needAgent(); tell('junit') }
    def archiveArtifacts(Map about) { tell('archive') }
    def unstable(String why) { tell("unstable ${why}") }
    def error(String why) { throw new Exception(why) }
    def mail(Map about) { tell("mail ${about.to}") }
}

Steps.codes = args.drop(2).collectEntries { it.split('=') as List }
def configuration = new CompilerConfiguration(scriptBaseClass: Steps.name)
def binding = new Binding(params: [DESTRUCTIVE: args[1] == 'true'])
new GroovyShell(getClass().classLoader, binding, configuration).evaluate(new File(args[0]))
