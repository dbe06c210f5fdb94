// Checks this machine: for kdr itself, and for a lab of local processes. Each finding says how to fix the problem.

import fs from 'node:fs'
import os from 'node:os'
import { dirname, join } from 'node:path'
import { loadConfig, stateRoot } from '../../../config/load.ts'
import { wordsOf } from '../../../errors.ts'
import { claim, type Evidence, examined, type GoodNews } from '../../../model/evidence.ts'
import { formatBytes } from '../../../units.ts'
import type { Invocation } from '../../invocation.ts'
import { configRequest } from '../../wiring/choose-cluster.ts'
import { findTools } from '../../wiring/open-world.ts'
import { examineState } from '../../wiring/state-folder.ts'

export type Result = GoodNews<'PASS'> | 'FAIL' | 'UNKNOWN'

/** Doctor asks whether kdr can see a thing. If it saw none, it cannot tell. */
export const passOn = (evidence: Evidence | null): Result => (evidence === null ? 'UNKNOWN' : claim('PASS', evidence))

/** For a single value that kdr has just read, such as the version of Node. */
export const passIf = (isGood: boolean, what: string): Result => (isGood ? passOn(examined(1, what)) : 'FAIL')

export interface Finding {
  /** Stable, kebab-case. */
  readonly id: string
  readonly title: string
  readonly result: Result
  /** Whether a recovery needs this. If not, only other functions are limited. */
  readonly required: boolean
  readonly detail: string
  /** How to fix the problem; null if there is none. */
  readonly fix: string | null
}

export const finding = (id: string, title: string, required: boolean, result: Result, detail: string, fix: string | null = null): Finding => ({
  id,
  title,
  required,
  result,
  detail,
  fix: result === 'PASS' ? null : fix,
})

/** Measured: heaps, metaspace and page cache of three brokers and three ZooKeeper servers or controllers, with some reserve. */
const LAB_MEMORY = 1.5 * 1024 ** 3
const LAB_DISK = 2 * 1024 ** 3

const node = (): Finding => {
  const [major = 0, minor = 0] = process.versions.node.split('.').map(Number)
  const supported = major >= 24 || (major === 22 && minor >= 13) || (major === 20 && minor >= 19)
  return finding('node', 'Node.js', true, passIf(supported, 'version'), `Node ${process.versions.node}`, 'install Node 24, or at least 22.13 or 20.19')
}

const nearestExisting = (path: string): string => (fs.existsSync(path) || dirname(path) === path ? path : nearestExisting(dirname(path)))

const stateFindings = async (env: Invocation['env']): Promise<readonly Finding[]> => {
  const { root, inMemory, ...state } = await examineState(env)
  const problem = state.problem()
  const title = 'State folder (runs, locks, labs)'
  if (problem !== null) return [finding('state', title, true, 'FAIL', problem.message, `${problem.hint ?? ''}; without a journal, kdr starts no recovery`)]
  const lasts = finding(
    'state-lasts',
    'State folder on a disk',
    false,
    'FAIL',
    `${root} is in memory (tmpfs): after a reboot, kdr cannot resume any run`,
    'set XDG_STATE_HOME to a folder on a disk',
  )
  return [finding('state', title, true, passIf(problem === null, 'folder'), `${root} accepts writes`), ...(inMemory ? [lasts] : [])]
}

const configuration = (invocation: Invocation): Finding => {
  const title = 'Configuration'
  try {
    const { path } = loadConfig(configRequest(invocation))
    return finding('config', title, true, passOn(examined(1, 'configuration')), path ?? 'no file; labs need none')
  } catch (thrown) {
    return finding('config', title, true, 'FAIL', wordsOf(thrown), 'kdr config check')
  }
}

const memory = (): Finding => {
  const free = fs.existsSync('/proc/meminfo')
    ? Number(/^MemAvailable:\s+(\d+) kB/m.exec(fs.readFileSync('/proc/meminfo', 'utf8'))?.[1] ?? 0) * 1024
    : os.freemem()
  return finding(
    'lab-memory',
    'Memory for a lab',
    false,
    passIf(free >= LAB_MEMORY, 'memory size'),
    `${formatBytes(free)} available`,
    `a lab needs about ${formatBytes(LAB_MEMORY)}; close other programs, or run kdr drill --simulated`,
  )
}

const disk = (root: string): Finding => {
  const { bavail, bsize } = fs.statfsSync(nearestExisting(root))
  const free = bavail * bsize
  return finding(
    'lab-disk',
    'Disk for a lab',
    false,
    passIf(free >= LAB_DISK, 'disk'),
    `${formatBytes(free)} free at ${nearestExisting(root)}`,
    `a lab needs about ${formatBytes(LAB_DISK)}; set XDG_STATE_HOME to a larger disk`,
  )
}

const javaFindings = async (env: Invocation['env']): Promise<readonly Finding[]> => {
  const { java, javaNeeded, maven } = await findTools()
  const isJava = java !== null && java.major >= javaNeeded
  const kafkaHome = env['KAFKA_HOME'] || null
  const hasKafkaHome = kafkaHome !== null && fs.existsSync(join(kafkaHome, 'libs'))
  const source = hasKafkaHome ? `KAFKA_HOME ${kafkaHome}` : maven === null ? 'mvn is not on the PATH, and KAFKA_HOME is not an unpacked Kafka' : maven
  return [
    finding(
      'java',
      'Java for a lab',
      false,
      passIf(isJava, 'version'),
      java === null ? 'none' : `Java ${java.major} (${java.path})`,
      `install Java ${javaNeeded} or newer (apt-get install openjdk-17-jre-headless, brew install openjdk@17)`,
    ),
    finding(
      'kafka-source',
      'Kafka for a lab (Maven or KAFKA_HOME)',
      false,
      passIf(hasKafkaHome || maven !== null, 'installation'),
      source,
      'install Maven (apt-get install maven, brew install maven), or set KAFKA_HOME',
    ),
  ]
}

const portFindings = async (): Promise<readonly Finding[]> => {
  const { createServer } = await import('node:net')
  const detail = await new Promise<string | null>((done) => {
    const server = createServer()
    server.once('error', (error) => done(error.message))
    server.listen(0, '127.0.0.1', () => server.close(() => done(null)))
  })
  return [
    finding(
      'lab-ports',
      'Loopback ports for a lab',
      false,
      passIf(detail === null, 'port'),
      detail ?? 'can listen on 127.0.0.1',
      'allow this user to listen on 127.0.0.1',
    ),
  ]
}

export const machineFindings = async (invocation: Invocation): Promise<readonly Finding[]> => {
  const root = stateRoot(invocation.env)
  return [
    node(),
    configuration(invocation),
    ...(await stateFindings(invocation.env)),
    ...(await javaFindings(invocation.env)),
    memory(),
    disk(root),
    ...(await portFindings()),
  ]
}
