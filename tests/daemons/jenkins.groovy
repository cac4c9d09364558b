// Plays a Jenkinsfile without Jenkins, and prints what a team would notice.
//
//   groovy jenkins.groovy JENKINSFILE WORKSPACE [agent=offline] [missing=CREDENTIAL]
//
// `sh` really runs in the workspace, with the `pveha` that is on the PATH. The exit code 200 stands for an aborted
// build. 201 loses the agent: that step waits until a timeout ends it, and later steps on the agent fail.
// The order of a declarative pipeline's sections is that of ModelInterpreter.groovy in pipeline-model-definition-plugin.
import groovy.io.FileType
import org.codehaus.groovy.control.CompilerConfiguration

class Section {
    Map parts = [:]

    static Section of(Closure body) {
        def section = new Section()
        fill(section, body)
        return section
    }
    static void fill(Object target, Closure body) {
        body.delegate = target
        body.resolveStrategy = Closure.DELEGATE_FIRST
        body.call()
    }
    def getNone() { null }
    def agent(Closure label) { parts.agent = label }
    def environment(Closure body) { parts.environment = body }
    def parameters(Closure body) { body() }
    def when(Closure body) { parts.when = body }
    def steps(Closure body) { parts.work = body }
    def stages(Closure body) { parts.work = body }
    def post(Closure body) { parts.post = body }
    def triggers(Closure body) {}
    def options(Closure body) { body() }
}

abstract class Steps extends Script {
    static File workspace
    static String missing
    static boolean offline, lost
    static int timeouts = 0
    static Map env = [BUILD_URL: 'http://jenkins.invalid/1', JOB_NAME: 'ha/prod', HOME: System.getenv('HOME')]
    static Map params = [:]
    static Map currentBuild = [:]
    static Throwable failure

    // --- the declarative sections
    def pipeline(Closure body) {
        play(Section.of(body).parts)
        println(failure ? 'failed' : "passed: ${currentBuild.description}")
    }
    def stage(String name, Closure body) { if (!failure) { play(Section.of(body).parts) } }
    def play(Map section) {
        if (section.when && !section.when.call()) { return }
        if (section.agent && offline) {
            if (!timeouts) { println 'waits without end' }
            failure = new InterruptedException()
            return
        }
        try {
            if (section.environment) { Section.fill(new Variables(), section.environment) }
        } catch (IOException error) {
            failure = error
            return
        }
        for (part in [section.work, section.post]) {
            try { part?.call() } catch (IOException | InterruptedException error) { failure = failure ?: error }
        }
    }
    def always(Closure steps) { steps() }
    def unsuccessful(Closure steps) { if (failure || currentBuild.result) { steps() } }
    def expression(Closure condition) { condition() }
    def script(Closure steps) { steps() }
    def credentials(String name) { name == missing ? error("no credential ${name}") : "${workspace}/${name}" }
    def string(Map about) { params[about.name] = about.defaultValue }
    def booleanParam(Map about) { params[about.name] = about.defaultValue }
    def disableConcurrentBuilds() {}
    def disableRestartFromStage() {}
    def skipDefaultCheckout() {}
    def logRotator(Map about) {}
    def buildDiscarder(rotator) {}
    def timeout(Map about) { timeouts++ }

    // --- the steps
    def getScm() { 'scm' }
    def deleteDir() { workspace.listFiles().each { it.directory ? it.deleteDir() : it.delete() } }
    def checkout(what) {}
    def sleep(int seconds) {}
    def timeout(Map about, Closure steps) {
        timeouts++
        try { steps() } finally { timeouts-- }
    }
    def sh(String script) { if (sh(script: script, returnStatus: true)) { error("${script} failed") } }
    def sh(Map about) {
        needAgent()
        def builder = new ProcessBuilder('sh', '-ec', about.script as String).directory(workspace)
        (env + [WORKSPACE: workspace]).each { name, value -> builder.environment()[name] = value as String }
        def process = builder.redirectError(ProcessBuilder.Redirect.INHERIT).start()
        def printed = process.inputStream.text
        def code = process.waitFor()
        def command = about.script =~ /pveha (\w+) /
        if (command) { println command[0][1] }
        if (code == 200) { throw new InterruptedException() }
        if (code == 201) {
            lost = true
            if (!timeouts) { println 'waits without end' }
            needAgent()
        }
        return about.returnStdout ? printed : code
    }
    def needAgent() { if (lost) { throw new IOException('the agent is offline') } }
    def matching(String folder, String patterns) {
        def base = new File(workspace, folder).toPath()
        def glob = base.fileSystem.getPathMatcher("glob:{${patterns.replace(' ', '')}}")
        def found = []
        base.toFile().eachFileRecurse(FileType.FILES) { found << base.relativize(it.toPath()) }
        found.findAll { glob.matches(it) }*.toString().sort()
    }
    def junit(Map about) { println 'junit' }
    def archiveArtifacts(Map about) { matching('', about.artifacts).each { println "archive: ${new File(it).name}" } }
    def publishHTML(Map about) { matching(about.target.reportDir, about.target.reportFiles).each { println "link: ${it}" } }
    def unstable(String why) { currentBuild.result = 'UNSTABLE' }
    def error(String why) { throw new IOException(why) }
    def mail(Map about) { println "mail: ${about.subject} / ${about.body.readLines().find { it }}" }
}

class Variables {
    def propertyMissing(String name, value) { Steps.env[name] = value }
}

Steps.workspace = new File(args[1])
Steps.offline = 'agent=offline' in args
Steps.missing = args.find { it.startsWith('missing=') }?.minus('missing=')
def configuration = new CompilerConfiguration(scriptBaseClass: Steps.name)
new GroovyShell(getClass().classLoader, new Binding(), configuration).evaluate(new File(args[0]))
