// Finds or fetches what a lab needs to run Kafka on this machine: Java, Maven, Kafka's jars, and a class archive for
// faster starts.
import { createHash } from 'node:crypto'
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { basename, delimiter, dirname, join } from 'node:path'
import { createInterface } from 'node:readline'
import { pollUntilTrue, systemClock } from '../adapters/system/clock.ts'
import { generateClusterId } from '../adapters/system/cluster-id.ts'
import { findProgram, runProgram, startProgram } from '../adapters/system/programs.ts'
import { errorMessage, KdrError, usageError } from '../errors.ts'
import { days, MIB } from '../units.ts'
import { probeBrokerIds, probeLoopbackPort } from './probe.ts'
import { LAB_LOOPBACK, renderLabProperties } from './properties.ts'
import type { KafkaRelease } from './versions.ts'

/** The Java on which labs are tested. A much older one refuses the options of their JVMs. */
export const MIN_JAVA_VERSION = 25

const findOnPath = (program: string, preferredFolders: readonly string[]): string | null =>
  findProgram(program, [
    ...preferredFolders,
    ...(process.env.PATH ?? '').split(delimiter).filter((folder) => folder.startsWith('/')),
  ])

/** Returns Java's major version: 25 for `openjdk version "25.0.3"`, 8 for `"1.8.0_392"`, and null for other texts. */
export const parseJavaVersion = (text: string): number | null => {
  const [, major, minor] = /version "(\d+)(?:\.(\d+))?/.exec(text) ?? []
  if (major === undefined) return null
  return major === '1' ? Number(minor ?? 0) : Number(major)
}

/** `$JAVA_HOME/bin/java`, else the one on the PATH; null when none runs. */
export const findJava = async (): Promise<{ readonly path: string; readonly major: number } | null> => {
  const { JAVA_HOME } = process.env
  const path = findOnPath('java', JAVA_HOME ? [join(JAVA_HOME, 'bin')] : [])
  if (path === null) return null
  // macOS has a /usr/bin/java that only reports that Java is missing.
  const { code, stdout, stderr } = await runProgram(path, ['-version'])
  const major = code === 0 ? parseJavaVersion(`${stderr}${stdout}`) : null
  return major === null ? null : { path, major }
}

export const findMaven = (): string | null => findOnPath('mvn', [])

const INSTALL_JAVA_HINT =
  'Install one: apt-get install openjdk-25-jre-headless, brew install openjdk@25, or https://adoptium.net; ' +
  'then set JAVA_HOME'

/** Path of a Java that runs Kafka. Throws `java-missing`. */
export const requireJava = async (): Promise<string> => {
  const java = await findJava()
  if (java !== null && java.major >= MIN_JAVA_VERSION) return java.path
  const found = java === null ? ', and there is none' : `; ${java.path} is ${java.major}`
  throw new KdrError(`a lab of processes needs Java ${MIN_JAVA_VERSION} or newer${found}`, {
    code: 'java-missing',
    hint: INSTALL_JAVA_HINT,
  })
}

/** Throws `maven-missing`. */
export const requireMaven = (): string => {
  const maven = findMaven()
  if (maven !== null) return maven
  const hint =
    'Install it (apt-get install maven, brew install maven), ' +
    'or set KAFKA_HOME to an unpacked Kafka of the wanted version'
  throw new KdrError('kdr fetches Kafka with Maven, and there is no mvn on the PATH', { code: 'maven-missing', hint })
}

// Kafka's jars: from KAFKA_HOME, from the cache, or fetched once by Maven. The cache counts only while
// every fetched file still exists, so that an interrupted download never counts as complete.

/** The file that kdr writes last into a download. It lists the size of each jar. */
const COMPLETE_MARKER_FILE = 'complete.json'
const STALE_DOWNLOAD_MS = days(1)
const RUNTIME_PROGRESS_INTERVAL_MS = 3000

export interface LabTask {
  readonly progress: (line: string) => void
  readonly signal: AbortSignal
}

const listJars = (folder: string): readonly string[] =>
  existsSync(folder) ? readdirSync(folder).filter((name) => name.endsWith('.jar')) : []

/** A set of jars, with a folder of its own in the cache. */
interface JarSet {
  readonly title: string
  readonly folder: string
  readonly version: string
  /** As `group:artifact:version`. */
  readonly dependencies: readonly string[]
  /** Whether Maven also fetches the dependencies of these jars. */
  readonly transitive: boolean
  /**
   * The start of the name of the jar that was most recently added to this set. A cached folder without that jar is from
   * an earlier kdr, and is fetched again.
   */
  readonly newest: string
}

/** Whether every fetched jar still exists, with its size. */
const isCacheComplete = ({ folder, newest }: JarSet): boolean => {
  try {
    const sizes = Object.entries(
      JSON.parse(readFileSync(join(folder, COMPLETE_MARKER_FILE), 'utf8')) as Record<string, number>,
    )
    return (
      sizes.some(([name]) => name.startsWith(newest)) &&
      sizes.every(([name, size]) => statSync(join(folder, name)).size === size)
    )
  } catch {
    return false
  }
}

const renderCoordinates = (coordinates: string): string => {
  const [group, artifact, version] = coordinates.split(':')
  return `<groupId>${group}</groupId><artifactId>${artifact}</artifactId><version>${version}</version>`
}

const renderDependency = (coordinates: string): string => `<dependency>${renderCoordinates(coordinates)}</dependency>`

const toKafkaArtifacts = ({ version }: KafkaRelease, ...artifacts: readonly string[]): readonly string[] =>
  artifacts.map((artifact) => `org.apache.kafka:${artifact}:${version}`)

const renderPom = ({ version, dependencies, transitive }: JarSet): string => {
  const project = `<groupId>kdr.lab</groupId><artifactId>kafka</artifactId><version>${version}</version>`
  const copySettings = `<outputDirectory>\${project.basedir}</outputDirectory><includeScope>runtime</includeScope>`
  return `<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  ${project}<packaging>pom</packaging>
  <dependencies>${dependencies.map(renderDependency).join('')}</dependencies>
  <build><plugins><plugin>
    <groupId>org.apache.maven.plugins</groupId><artifactId>maven-dependency-plugin</artifactId><version>3.11.0</version>
    <configuration>${copySettings}<excludeTransitive>${!transitive}</excludeTransitive></configuration>
  </plugin></plugins></build>
</project>
`
}

/** Runs Maven in `folder` and reports its progress. Throws `download-failed`, or the signal's reason. */
const runMaven = async (folder: string, title: string, { progress, signal }: LabTask): Promise<void> => {
  const started = performance.now()
  const { child, exit } = await startProgram(requireMaven(), ['-B', 'dependency:copy-dependencies'], {
    cwd: folder,
    signal,
  })

  const errors: string[] = []
  let fetched = 0
  const elapsed = () => `${Math.round((performance.now() - started) / 1000)} s`
  const reportProgress = () =>
    progress(`${title}: ${Math.max(fetched, listJars(folder).length)} jars so far, ${elapsed()}`)
  const timer = setInterval(reportProgress, RUNTIME_PROGRESS_INTERVAL_MS)
  createInterface({ input: child.stdout }).on('line', (line) => {
    if (/Downloaded from .*\.jar( |$)/.test(line)) fetched += 1
    if (line.includes('[ERROR]') && errors.length < 3) errors.push(line.replace(/^.*\[ERROR\]\s*/, ''))
  })
  createInterface({ input: child.stderr }).on('line', (line) => {
    if (errors.length < 3) errors.push(line)
  })

  const { code, error } = await exit
  clearInterval(timer)
  signal.throwIfAborted()
  if (code === 0) return
  const why = errors.join(' ') || (error?.message ?? `it ended with ${code}`)
  const hint =
    'Check that Maven Central, or the mirror in ~/.m2/settings.xml, can be reached; ' +
    'or set KAFKA_HOME to an unpacked Kafka'
  throw new KdrError(`Maven cannot fetch ${title}: ${why}`, {
    code: 'download-failed',
    hint,
    cause: error ?? undefined,
  })
}

/** Removes folders of killed downloads after a day; before that, the download may still run. */
const removeStaleDownloads = (root: string): void => {
  for (const name of readdirSync(root).filter((each) => each.startsWith('.'))) {
    const folder = join(root, name)
    if (Date.now() - (statSync(folder, { throwIfNoEntry: false })?.mtimeMs ?? Date.now()) > STALE_DOWNLOAD_MS)
      rmSync(folder, { recursive: true, force: true })
  }
}

/** Moves a finished download to its place. If another kdr was faster, this download is thrown away. */
const commitDownload = (temporary: string, jars: JarSet): void => {
  const { folder } = jars
  const sizes = Object.fromEntries(listJars(temporary).map((name) => [name, statSync(join(temporary, name)).size]))
  writeFileSync(join(temporary, COMPLETE_MARKER_FILE), JSON.stringify(sizes))
  if (existsSync(folder) && !isCacheComplete(jars)) rmSync(folder, { recursive: true, force: true })
  try {
    renameSync(temporary, folder)
  } catch (cause) {
    if (!isCacheComplete(jars)) throw cause
  }
}

/** Fetches a set of jars with Maven unless the cache has them, and returns their folder. */
const ensureJars = async (jars: JarSet, task: LabTask): Promise<string> => {
  const { title, folder } = jars
  if (isCacheComplete(jars)) return folder
  const root = dirname(folder)
  requireMaven()
  mkdirSync(root, { recursive: true })
  removeStaleDownloads(root)

  const temporary = join(root, `.${basename(folder)}-${process.pid}-${Date.now()}`)
  mkdirSync(temporary)
  try {
    writeFileSync(join(temporary, 'pom.xml'), renderPom(jars))
    task.progress(
      `${title}: fetching its jars with Maven into ${folder} (${jars.transitive ? 'about 50 MB, ' : ''}once)`,
    )
    await runMaven(temporary, title, task)
    commitDownload(temporary, jars)
    task.progress(`${title}: ${listJars(folder).length} jars in the cache`)
    return folder
  } finally {
    rmSync(temporary, { recursive: true, force: true })
  }
}

/** Returns the version of the Kafka in a folder of jars, or undefined if the folder has no Kafka. */
export const readJarsVersion = (folder: string): string | undefined =>
  listJars(folder).flatMap((name) => /^kafka-clients-(\d.*)\.jar$/.exec(name)?.[1] ?? [])[0]

/** Returns the folder of the jars in KAFKA_HOME. Throws `kafka-home-unfit` if that has another version of Kafka. */
export const resolveKafkaHomeJars = (kafkaHome: string, release: KafkaRelease): string => {
  const folder = join(kafkaHome, 'libs')
  const foundVersion = readJarsVersion(folder)
  // Any Kafka 4 will do. Before 4, the minor version must match too.
  const requiredParts = release.version.split('.').slice(0, release.version.startsWith('4') ? 1 : 2)
  if (foundVersion?.startsWith(`${requiredParts.join('.')}.`)) return folder
  const contents = foundVersion === undefined ? 'no Kafka (libs/kafka-clients-*.jar)' : `Kafka ${foundVersion}`
  const hint = 'Set KAFKA_HOME to an unpacked Kafka of that version, or unset it: then Maven fetches one'
  throw usageError(
    `KAFKA_HOME (${kafkaHome}) holds ${contents}, not ${requiredParts.join('.')}`,
    hint,
    'kafka-home-unfit',
  )
}

/**
 * Returns the folder with Kafka's jars, and fetches them if necessary. They come from `kafkaHome` if that is set, and
 * otherwise from `<cache>/kafka/<version>`. Throws `maven-missing`, `download-failed` or `kafka-home-unfit`.
 */
export const ensureKafkaJars = async (
  release: KafkaRelease,
  cache: string,
  kafkaHome: string | null,
  task: LabTask,
): Promise<string> => {
  if (kafkaHome !== null) return resolveKafkaHomeJars(kafkaHome, release)
  const { version, logging } = release
  const kafka = toKafkaArtifacts(release, 'kafka_2.13', 'kafka-tools', 'connect-runtime', 'connect-file')
  const [title, folder] = [`Kafka ${version}`, join(cache, 'kafka', version)]
  const dependencies = [...kafka, logging]
  return ensureJars({ title, folder, version, dependencies, transitive: true, newest: 'connect-file-' }, task)
}

/** Folder of the two jars that MirrorMaker adds to Kafka's. An unpacked Kafka has them. Throws as `ensureKafkaJars`. */
export const ensureMirrorJars: typeof ensureKafkaJars = async (release, cache, kafkaHome, task) => {
  if (kafkaHome !== null) return resolveKafkaHomeJars(kafkaHome, release)
  const { version } = release
  const [title, folder] = [`MirrorMaker ${version}`, join(cache, 'kafka-mirror', version)]
  const dependencies = toKafkaArtifacts(release, 'connect-mirror', 'connect-mirror-client')
  return ensureJars({ title, folder, version, dependencies, transitive: false, newest: 'connect-mirror-' }, task)
}

// Keeps the classes that Kafka loads at its start as an archive for the JVM (JEP 350). A lab's node then needs little
// more than half of the processor time to start, and a drill starts dozens. It is optional: without an archive, a start
// is slower.

interface ClassArchiveInput {
  readonly release: KafkaRelease
  readonly java: string
  /** The jars in kdr's own cache. */
  readonly jars: string
}

/** How long the broker that records the archive may take to start, answer and stop. */
const RECORDING_TIMEOUT_MS = 120_000

/**
 * Computes the archive's file name from the Java and the jars, because the JVM silently ignores an archive that was
 * made with others.
 */
const computeArchiveName = ({ release, java, jars }: ClassArchiveInput): string => {
  const path = realpathSync(java)
  const parts = [
    path,
    statSync(path).mtimeMs,
    ...readdirSync(jars).map((name) => `${name} ${statSync(join(jars, name)).mtimeMs}`),
  ]
  return `${release.version}-${createHash('sha256').update(parts.join('\n')).digest('hex').slice(0, 12)}.jsa`
}

/**
 * Starts and stops one node that is both broker and controller, and has the JVM save the classes that it loaded. The
 * archive also serves labs with ZooKeeper, because most of a broker's classes are the same.
 */
const recordClassArchive = async (
  { java, jars }: ClassArchiveInput,
  folder: string,
  signal: AbortSignal,
): Promise<string> => {
  const [clientPort, controllerPort] = [await probeLoopbackPort(0), await probeLoopbackPort(0)]
  const [properties, archive] = [join(folder, 'node.properties'), join(folder, 'classes.jsa')]
  const settings = {
    'node.id': 1,
    'process.roles': 'broker,controller',
    listeners: `PLAINTEXT://${LAB_LOOPBACK}:${clientPort},CONTROLLER://${LAB_LOOPBACK}:${controllerPort}`,
    'controller.listener.names': 'CONTROLLER',
    'controller.quorum.voters': `1@${LAB_LOOPBACK}:${controllerPort}`,
    'log.dirs': join(folder, 'data'),
    'log.cleaner.dedupe.buffer.size': 4 * MIB,
  }
  writeFileSync(properties, renderLabProperties(settings))

  const jvmOptions = ['-Xmx320m', '-XX:+UseSerialGC', '-XX:TieredStopAtLevel=1']
  const classPath = ['-cp', `${jars}/*`]
  const options = {
    signal,
    killSignal: 'SIGKILL',
    env: { PATH: process.env.PATH ?? '/usr/bin:/bin', LC_ALL: 'C' },
  } as const
  await runProgram(
    java,
    [
      ...jvmOptions,
      ...classPath,
      'kafka.tools.StorageTool',
      'format',
      '--cluster-id',
      generateClusterId(),
      '--config',
      properties,
    ],
    options,
  )
  signal.throwIfAborted()

  // Run the broker until it answers, and then stop it. The JVM writes the archive as it exits.
  const { child, exit } = await startProgram(
    java,
    [...jvmOptions, `-XX:ArchiveClassesAtExit=${archive}`, ...classPath, 'kafka.Kafka', properties],
    options,
  )
  child.stdout.resume()
  await pollUntilTrue(
    async () => child.exitCode !== null || (await probeBrokerIds(`${LAB_LOOPBACK}:${clientPort}`))?.length === 1,
    { every: 200, signal },
  )
  child.kill('SIGTERM')
  await exit
  signal.throwIfAborted()
  if (!existsSync(archive)) throw new KdrError('the broker started for this wrote no archive', { code: 'start-failed' })
  return archive
}

/**
 * Returns the path of the class archive in kdr's cache, and creates the archive if it is missing (about 10 s). If that
 * fails, it reports why and returns null. It throws only the signal's reason.
 */
export const ensureClassArchive = async (
  input: ClassArchiveInput,
  cache: string,
  { progress, signal }: LabTask,
): Promise<string | null> => {
  const { version } = input.release
  let folder: string | null = null
  try {
    const root = join(cache, 'kafka-classes')
    const file = join(root, computeArchiveName(input))
    if (existsSync(file)) return file
    progress(`Kafka ${version}: saving its classes for faster starts (once)`)
    mkdirSync(root, { recursive: true })
    folder = mkdtempSync(join(root, `.${version}-`))
    renameSync(
      await recordClassArchive(input, folder, AbortSignal.any([signal, systemClock.deadline(RECORDING_TIMEOUT_MS)])),
      file,
    )
    return file
  } catch (error) {
    signal.throwIfAborted()
    progress(`Kafka ${version}: classes not saved, so starts stay slower: ${errorMessage(error)}`)
    return null
  } finally {
    if (folder !== null) rmSync(folder, { recursive: true, force: true })
  }
}
