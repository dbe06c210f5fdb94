// The findings of kdr doctor, and the checks of this machine: for kdr itself, and for a lab of local processes. Each finding says how to fix the problem.
import fs from 'node:fs'
import os from 'node:os'
import { dirname, join } from 'node:path'
import { compact } from '../../../collections.ts'
import { loadConfig, resolveStateDir } from '../../../config/load.ts'
import { errorMessage } from '../../../errors.ts'
import { claimGoodNews, type Evidence, type GoodNews, toEvidence } from '../../../model/evidence.ts'
import { formatBytes } from '../../../units.ts'
import type { Invocation } from '../../invocation.ts'
import { buildConfigRequest } from '../../wiring/cluster-names.ts'
import { findLabTools } from '../../wiring/labs.ts'
import { inspectStateFolder } from '../../wiring/world.ts'

export type DoctorResult = GoodNews<'PASS'> | 'FAIL' | 'UNKNOWN'

/** UNKNOWN if kdr has examined nothing. */
export const passIfExamined = (evidence: Evidence | null): DoctorResult => (evidence === null ? 'UNKNOWN' : claimGoodNews('PASS', evidence))

/** For a single value that kdr has just read, such as the version of Node. */
export const passOrFail = (isGood: boolean, what: string): DoctorResult => (isGood ? passIfExamined(toEvidence(1, what)) : 'FAIL')

export interface DoctorFinding {
  /** Stable, kebab-case. */
  readonly id: string
  readonly title: string
  readonly result: DoctorResult
  /** Whether a recovery needs this. If not, only other functions are limited. */
  readonly required: boolean
  readonly detail: string
  /** How to fix the problem; null if there is none. */
  readonly fix: string | null
}

export const buildFinding = (id: string, title: string, required: boolean, result: DoctorResult, detail: string, fix: string | null = null): DoctorFinding => ({
  id,
  title,
  required,
  result,
  detail,
  fix: result === 'PASS' ? null : fix,
})

/** Measured: heaps, metaspace and page cache of three brokers and three ZooKeeper servers or controllers, with some reserve. */
const LAB_MEMORY_BYTES = 1.5 * 1024 ** 3
const LAB_DISK_BYTES = 2 * 1024 ** 3

const checkNodeJsVersion = (): DoctorFinding => {
  const [major = 0, minor = 0] = process.versions.node.split('.').map(Number)
  const supported = major >= 24 || (major === 22 && minor >= 13) || (major === 20 && minor >= 19)
  return buildFinding('node', 'Node.js', true, passOrFail(supported, 'version'), `Node ${process.versions.node}`, 'install Node 24, or at least 22.13 or 20.19')
}

const findExistingAncestor = (path: string): string => (fs.existsSync(path) || dirname(path) === path ? path : findExistingAncestor(dirname(path)))

const checkStateFolder = async (env: Invocation['env']): Promise<readonly DoctorFinding[]> => {
  const { root, inMemory, ...state } = await inspectStateFolder(env)
  const problem = state.problem()
  const title = 'State folder (runs, locks, labs)'
  if (problem !== null) return [buildFinding('state', title, true, 'FAIL', problem.message, `${problem.hint ?? ''}; without a journal, kdr starts no recovery`)]
  const inMemoryFinding = buildFinding(
    'state-lasts',
    'State folder on a disk',
    false,
    'FAIL',
    `${root} is in memory (tmpfs): after a reboot, kdr cannot resume any run`,
    'set XDG_STATE_HOME to a folder on a disk',
  )
  return compact([buildFinding('state', title, true, passOrFail(problem === null, 'folder'), `${root} accepts writes`), inMemory && inMemoryFinding])
}

const checkConfigLoads = (invocation: Invocation): DoctorFinding => {
  const title = 'Configuration'
  try {
    const { path } = loadConfig(buildConfigRequest(invocation))
    return buildFinding('config', title, true, passIfExamined(toEvidence(1, 'configuration')), path ?? 'no file; labs need none')
  } catch (error) {
    return buildFinding('config', title, true, 'FAIL', errorMessage(error), 'kdr config check')
  }
}

const checkLabMemory = (): DoctorFinding => {
  const free = fs.existsSync('/proc/meminfo')
    ? Number(/^MemAvailable:\s+(\d+) kB/m.exec(fs.readFileSync('/proc/meminfo', 'utf8'))?.[1] ?? 0) * 1024
    : os.freemem()
  return buildFinding(
    'lab-memory',
    'Memory for a lab',
    false,
    passOrFail(free >= LAB_MEMORY_BYTES, 'memory size'),
    `${formatBytes(free)} available`,
    `a lab needs about ${formatBytes(LAB_MEMORY_BYTES)}; close other programs, or run kdr drill --simulated`,
  )
}

const checkLabDisk = (root: string): DoctorFinding => {
  const { bavail, bsize } = fs.statfsSync(findExistingAncestor(root))
  const free = bavail * bsize
  return buildFinding(
    'lab-disk',
    'Disk for a lab',
    false,
    passOrFail(free >= LAB_DISK_BYTES, 'disk'),
    `${formatBytes(free)} free at ${findExistingAncestor(root)}`,
    `a lab needs about ${formatBytes(LAB_DISK_BYTES)}; set XDG_STATE_HOME to a larger disk`,
  )
}

const checkLabTools = async (env: Invocation['env']): Promise<readonly DoctorFinding[]> => {
  const { java, javaNeeded, maven } = await findLabTools()
  const isJava = java !== null && java.major >= javaNeeded
  const kafkaHome = env['KAFKA_HOME'] || null
  const hasKafkaHome = kafkaHome !== null && fs.existsSync(join(kafkaHome, 'libs'))
  const source = hasKafkaHome ? `KAFKA_HOME ${kafkaHome}` : maven === null ? 'mvn is not on the PATH, and KAFKA_HOME is not an unpacked Kafka' : maven
  return [
    buildFinding(
      'java',
      'Java for a lab',
      false,
      passOrFail(isJava, 'version'),
      java === null ? 'none' : `Java ${java.major} (${java.path})`,
      `install Java ${javaNeeded} or newer (apt-get install openjdk-17-jre-headless, brew install openjdk@17)`,
    ),
    buildFinding(
      'kafka-source',
      'Kafka for a lab (Maven or KAFKA_HOME)',
      false,
      passOrFail(hasKafkaHome || maven !== null, 'installation'),
      source,
      'install Maven (apt-get install maven, brew install maven), or set KAFKA_HOME',
    ),
  ]
}

const checkLoopbackPorts = async (): Promise<readonly DoctorFinding[]> => {
  const { createServer } = await import('node:net')
  const detail = await new Promise<string | null>((done) => {
    const server = createServer()
    server.once('error', (error) => done(error.message))
    server.listen(0, '127.0.0.1', () => server.close(() => done(null)))
  })
  return [
    buildFinding(
      'lab-ports',
      'Loopback ports for a lab',
      false,
      passOrFail(detail === null, 'port'),
      detail ?? 'can listen on 127.0.0.1',
      'allow this user to listen on 127.0.0.1',
    ),
  ]
}

export const checkLocalMachine = async (invocation: Invocation): Promise<readonly DoctorFinding[]> => {
  const root = resolveStateDir(invocation.env)
  return [
    checkNodeJsVersion(),
    checkConfigLoads(invocation),
    ...(await checkStateFolder(invocation.env)),
    ...(await checkLabTools(invocation.env)),
    checkLabMemory(),
    checkLabDisk(root),
    ...(await checkLoopbackPorts()),
  ]
}
