// Defines a finding, which is the result of one check of `kdr doctor`, with advice on how to fix a problem. This file
// also has the checks of this machine: whether it can run kdr, and whether it can run a lab.

import fs from 'node:fs'
import os from 'node:os'
import { dirname, join } from 'node:path'
import { compact } from '../../../collections.ts'
import { resolveStateDir } from '../../../config/load.ts'
import { errorMessage } from '../../../errors.ts'
import type { CheckGrade, CheckResult } from '../../../judgement/findings.ts'
import { advise, asNext, kdr, type Message } from '../../../model/advice.ts'
import { findMissingLibraries, NATIVE_PACKAGES } from '../../../model/batches/native-libraries.ts'
import { claimGoodNews, type Evidence, toEvidence } from '../../../model/evidence.ts'
import { formatBytes, GIB } from '../../../units.ts'
import type { Invocation } from '../../invocation.ts'
import { loadCommandConfig } from '../../wiring/cluster-names.ts'
import { findLabTools } from '../../wiring/labs.ts'
import { inspectStateFolder } from '../../wiring/world.ts'

export interface DoctorFinding extends CheckResult {
  /** Whether a recovery needs this check to pass. If false, a failure only limits other features, such as drills. */
  readonly required: boolean
  /** The id of the finding whose problem kept kdr from checking this one. */
  readonly blockedBy?: 'brokers'
}

/** Returns the functions that make the findings of one check. */
export const defineDoctorCheck = (id: string, title: string, need: 'required' | 'optional') => {
  const toFinding =
    (result: CheckGrade) =>
    (detail: Message, fix: Message | null = null): DoctorFinding => ({
      id,
      title,
      required: need === 'required',
      result,
      detail,
      fix,
    })

  const [fail, unknown] = [toFinding('FAIL'), toFinding('UNKNOWN')]
  /** Returns PASS with the count of what was `examined`. If nothing was examined, it returns UNKNOWN instead. */
  const pass = (examined: Evidence | null, detail: Message, fix?: Message) =>
    examined === null ? unknown(detail, fix) : toFinding(claimGoodNews('PASS', examined))(detail)

  /** Passes or fails a single value that kdr has just read, such as the version of Node. */
  const passIf = (isGood: boolean, what: string, detail: string, fix: Message) =>
    isGood ? pass(toEvidence(1, what), detail) : fail(detail, fix)
  const skip = (why: string): DoctorFinding => ({ ...toFinding('NOT_CHECKED')(why), required: false })
  return { fail, unknown, pass, passIf, skip }
}

export type DoctorCheck = ReturnType<typeof defineDoctorCheck>

/**
 * The measured memory of a lab, with some reserve: heaps, metaspace and page cache of three brokers and three ZooKeeper
 * servers or controllers.
 */
const LAB_MEMORY_BYTES = 1.5 * GIB
const LAB_DISK_BYTES = 2 * GIB

const checkNodeJsVersion = (): DoctorFinding =>
  defineDoctorCheck('node', 'Node.js', 'required').passIf(
    Number.parseInt(process.versions.node, 10) >= 26,
    'version',
    `Node ${process.versions.node}`,
    'install Node 26 or later',
  )

const checkNativeLibraries = (): DoctorFinding => {
  const check = defineDoctorCheck('libraries', 'Libraries for compression and checksums', 'required')
  const platform = `${process.platform} on ${process.arch}`
  const missing = findMissingLibraries()
  return missing[0] === undefined
    ? check.pass(toEvidence(NATIVE_PACKAGES.length, 'package'), `all ${NATIVE_PACKAGES.length} load (${platform})`)
    : check.fail(`${missing.map(errorMessage).join('; ')} (${platform})`, missing[0].hint)
}

const findExistingAncestor = (path: string): string =>
  fs.existsSync(path) || dirname(path) === path ? path : findExistingAncestor(dirname(path))

const checkStateFolder = async (env: Invocation['env']): Promise<readonly DoctorFinding[]> => {
  const { root, inMemory, ...state } = await inspectStateFolder(env)
  const problem = state.problem()
  const [writable, lasting] = [
    defineDoctorCheck('state', 'State folder (runs, locks, labs)', 'required'),
    defineDoctorCheck('state-lasts', 'State folder on a disk', 'optional'),
  ]
  if (problem !== null)
    return [
      writable.fail(problem.message, advise`${asNext(problem.hint ?? '')}; without a journal, kdr starts no recovery`),
    ]

  return compact([
    writable.pass(toEvidence(1, 'folder'), `${root} accepts writes`),
    inMemory &&
      lasting.fail(
        `${root} is in memory (tmpfs): after a reboot, kdr cannot resume any run`,
        'set XDG_STATE_HOME to a folder on a disk',
      ),
  ])
}

const checkConfigLoads = (invocation: Invocation): DoctorFinding => {
  const check = defineDoctorCheck('config', 'Configuration', 'required')
  try {
    return check.pass(toEvidence(1, 'configuration'), loadCommandConfig(invocation).path ?? 'no file; labs need none')
  } catch (error) {
    return check.fail(errorMessage(error), kdr('config', 'check'))
  }
}

const checkLabMemory = (): DoctorFinding => {
  const free = fs.existsSync('/proc/meminfo')
    ? Number(/^MemAvailable:\s+(\d+) kB/m.exec(fs.readFileSync('/proc/meminfo', 'utf8'))?.[1] ?? 0) * 1024
    : os.freemem()
  const fix = advise`a lab needs about ${formatBytes(LAB_MEMORY_BYTES)}; close other programs, or run ${kdr('drill', 'single-broker', '--simulated')}`
  return defineDoctorCheck('lab-memory', 'Memory for a lab', 'optional').passIf(
    free >= LAB_MEMORY_BYTES,
    'memory size',
    `${formatBytes(free)} available`,
    fix,
  )
}

const checkLabDisk = (root: string): DoctorFinding => {
  const folder = findExistingAncestor(root)
  const { bavail, bsize } = fs.statfsSync(folder)
  const free = bavail * bsize
  const fix = `a lab needs about ${formatBytes(LAB_DISK_BYTES)}; set XDG_STATE_HOME to a larger disk`
  return defineDoctorCheck('lab-disk', 'Disk for a lab', 'optional').passIf(
    free >= LAB_DISK_BYTES,
    'disk',
    `${formatBytes(free)} free at ${folder}`,
    fix,
  )
}

const checkLabTools = async (env: Invocation['env']): Promise<readonly DoctorFinding[]> => {
  const { java, javaNeeded, maven } = await findLabTools()
  const hasJava = java !== null && java.major >= javaNeeded
  const kafkaHome = env['KAFKA_HOME'] || null
  const hasKafkaHome = kafkaHome !== null && fs.existsSync(join(kafkaHome, 'libs'))
  const mavenSource = maven ?? 'mvn is not on the PATH, and KAFKA_HOME is not an unpacked Kafka'
  const source = hasKafkaHome ? `KAFKA_HOME ${kafkaHome}` : mavenSource
  const javaCommands = 'apt-get install openjdk-25-jre-headless, brew install openjdk@25, or https://adoptium.net'
  const javaFix = `install Java ${javaNeeded} or newer (${javaCommands})`
  const kafkaFix = 'install Maven (apt-get install maven, brew install maven), or set KAFKA_HOME'

  return [
    defineDoctorCheck('java', 'Java for a lab', 'optional').passIf(
      hasJava,
      'version',
      java === null ? 'none' : `Java ${java.major} (${java.path})`,
      javaFix,
    ),
    defineDoctorCheck('kafka-source', 'Kafka for a lab (Maven or KAFKA_HOME)', 'optional').passIf(
      hasKafkaHome || maven !== null,
      'installation',
      source,
      kafkaFix,
    ),
  ]
}

const checkLoopbackPorts = async (): Promise<DoctorFinding> => {
  const { createServer } = await import('node:net')
  const problem = await new Promise<string | null>((done) => {
    const server = createServer()
    server.once('error', (error) => done(error.message))
    server.listen(0, '127.0.0.1', () => server.close(() => done(null)))
  })
  const check = defineDoctorCheck('lab-ports', 'Loopback ports for a lab', 'optional')
  return check.passIf(
    problem === null,
    'port',
    problem ?? 'can listen on 127.0.0.1',
    'allow this user to listen on 127.0.0.1',
  )
}

export const checkLocalMachine = async (invocation: Invocation): Promise<readonly DoctorFinding[]> => [
  checkNodeJsVersion(),
  checkNativeLibraries(),
  checkConfigLoads(invocation),
  ...(await checkStateFolder(invocation.env)),
  ...(await checkLabTools(invocation.env)),
  checkLabMemory(),
  checkLabDisk(resolveStateDir(invocation.env)),
  await checkLoopbackPorts(),
]
