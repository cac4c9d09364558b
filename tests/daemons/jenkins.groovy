// Plays a Jenkinsfile without Jenkins, and prints what a team would notice.
//
//   groovy jenkins.groovy JENKINSFILE WORKSPACE [agent=offline] [missing=CREDENTIAL]
//
// `sh` really runs in the workspace, with the `pveha` that is on the PATH. The exit code 200 stands for an aborted
// build. 201 loses the agent: that step waits until a timeout ends it, and later steps on the agent fail.
// The order of a declarative pipeline's sections is that of ModelInterpreter.groovy in pipeline-model-definition-plugin.
// `catchError` and `retry` treat an abort as CatchErrorStep.java and RetryStepExecution.java of workflow-basic-steps-plugin do.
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
        println(failure ? 'failed' : currentBuild.result ?: 'stable')
    }
    def stage(String name, Closure body) { if (!failure) { play(Section.of(body).parts) } }
    def play(Map section) {
        if (section.agent && offline) {
            if (!timeouts) { println 'waits without end' }
            failure = new InterruptedException()
            return
        }
        if (section.environment) { Section.fill(new Variables(), section.environment) }
        for (part in [section.work, section.post]) {
            try { part?.call() } catch (IOException | InterruptedException error) { failure = failure ?: error }
        }
    }
    def unsuccessful(Closure steps) { if (failure || currentBuild.result) { steps() } }
    def script(Closure steps) { steps() }
    def string(Map about) { about.credentialsId ? about : params.put(about.name, about.defaultValue) }
    def booleanParam(Map about) { params[about.name] = about.defaultValue }
    def disableConcurrentBuilds() {}
    def skipDefaultCheckout() {}
    def logRotator(Map about) {}
    def buildDiscarder(rotator) {}
    def timeout(Map about) { timeouts++ }

    // --- the steps
    def getScm() { 'scm' }
    def deleteDir() { workspace.listFiles().each { it.directory ? it.deleteDir() : it.delete() } }
    def checkout(what) { new File(workspace, params.INVENTORY).text = System.getenv('CHECKED_OUT') }
    def file(Map about) { about }
    def withCredentials(List bindings, Closure steps) {
        if (missing in bindings*.credentialsId) { error("no credential ${missing}") }
        bindings.each { env[it.variable] = it.credentialsId }
        try { steps() } finally { bindings.each { env.remove(it.variable) } }
    }
    def catchError(Map about, Closure steps) {
        try { steps() } catch (IOException | InterruptedException error) {
            if (error instanceof InterruptedException && !about.catchInterruptions) { throw error }
            currentBuild.result = 'failed'
        }
    }
    def retry(int count, Closure steps) {
        try { steps() } catch (IOException error) {
            if (count == 1) { throw error }
            retry(count - 1, steps)
        }
    }
    def readFile(String name) { readFile(file: name) }
    def readFile(Map about) {
        needAgent()
        new File(workspace, about.file as String).getText(about.encoding ?: 'US-ASCII')
    }
    def sleep(int seconds) {}
    def timeout(Map about, Closure steps) {
        timeouts++
        try { steps() } finally { timeouts-- }
    }
    def sh(String script) { if (sh(script: script, returnStatus: true)) { error("${script} failed") } }
    def sh(Map about) {
        needAgent()
        def builder = new ProcessBuilder('sh', '-ec', about.script as String).directory(workspace)
        env.each { name, value -> builder.environment()[name] = value as String }
        def process = builder.inheritIO().start()
        def code = process.waitFor()
        if (code == 200) { throw new InterruptedException() }
        if (code == 201) {
            lost = true
            if (!timeouts) { println 'waits without end' }
            needAgent()
        }
        return code
    }
    def needAgent() { if (lost) { throw new IOException('the agent is offline') } }
    def junit(Map about) { println "junit: ${readFile(about.testResults).trim()}" }
    def archiveArtifacts(Map about) {
        def glob = workspace.toPath().fileSystem.getPathMatcher("glob:${workspace}/${about.artifacts}")
        def found = []
        workspace.eachFileRecurse(FileType.FILES) { if (glob.matches(it.toPath())) { found << it.name } }
        println "archive: ${found.sort().join(' ')}"
    }
    def unstable(String why) { currentBuild.result = currentBuild.result ?: 'unstable' }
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
