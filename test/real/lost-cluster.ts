// A real cluster with an application and two backups. Everything is lost, and the recovery is killed part-way.
import { mkdirSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { expect } from 'vitest'
import { findLab } from '../../src/lab/labs.ts'
import type { LabVersion } from '../../src/model/lab.ts'
import { type KdrResult, type ProcessLab, readAllFiles, startProcessLab } from './harness.ts'
import { expectExit, grantRecovery } from './kdr-run.ts'
import { newDeadline, waitUntil } from './waiting.ts'

const KILL_PRELOAD = path.join(import.meta.dirname, 'kill-at.mjs')
const ORDERS_TOPIC = 'orders'
const PARTITIONS = [0, 1, 2]
const APPLICATION = 'app1'
/** A few MB in all, so that a restore can be killed while it loads them. */
const VALUE_BYTES = 2000

/** The journal line after which kdr is killed, and how long after it, in ms. */
export interface KillPoint {
  readonly type: 'step.intent' | 'step.acted' | 'step.settled'
  readonly step: string
  readonly delay?: number
}

export interface LostCluster {
  readonly lab: ProcessLab
  /** Runs the recovery and kills kdr at this line. The application must be stopped at that point. */
  killedAt(kill: KillPoint): Promise<void>
  resume(): Promise<void>
  /** Starts a new recovery that takes over from the killed one. */
  recoverAgain(): Promise<void>
  /**
   * Every record of the backups is there once, in its order, as are users, quotas and settings; and the application was
   * started last.
   */
  expectRecovered(): Promise<void>
  /** Runs `kdr assess --against`; without `against`, kdr chooses the baseline. */
  assess(code: number, against?: string): Promise<unknown>
  /** Name of the newest backup. */
  readonly backup: string
  /** Records of the topic that no backup has. */
  readonly unsaved: number
}

/** The lab's name in a configuration file, where a SCRAM user can have a password. */
const CLUSTER_NAME = 'plant'
const SCRAM_SETTINGS = { mechanism: 'SCRAM-SHA-512', iterations: 4096 }
const QUOTA = { entity: [{ type: 'user', name: 'alice' }], values: { producer_byte_rate: 5_000_000 } }

const writeRecords = async ({ clients }: ProcessLab, keys: readonly string[]): Promise<void> => {
  const records = keys.map((key) => ({ key: Buffer.from(key), value: Buffer.alloc(VALUE_BYTES, key) }))
  for (const partition of PARTITIONS)
    for (let at = 0; at < records.length; at += 250)
      await clients.kafka.append({ topic: ORDERS_TOPIC, partition }, records.slice(at, at + 250), newDeadline())
}

/** Keys of a partition, from its first record to its last. */
const readKeys = async ({ clients }: ProcessLab, partition: number): Promise<readonly string[]> => {
  const at = { topic: ORDERS_TOPIC, partition }
  const [end] = await clients.kafka.offsets({ kind: 'high-watermark' }, [at], newDeadline())
  const keys: string[] = []
  for (let next = 0n; end?.offset.known === true && next < end.offset.value;) {
    const page = await clients.kafka.fetch(at, next, { maxBytes: 4_194_304, maxWait: 500 }, newDeadline())
    keys.push(...page.records.map(({ key }) => key?.toString() ?? ''))
    next = page.next
  }
  return keys
}

const readApplication = async ({ clients }: ProcessLab) => {
  const found = (await clients.platform.members(newDeadline())).find(({ name }) => name === APPLICATION)
  const state = found?.state.known === true ? found.state.value : 'unknown'
  return { state, startedAt: found?.startedAt.known === true ? (found.startedAt.value ?? 0) : 0 }
}

interface PhaseLine {
  readonly at: string
  readonly type: string
  readonly phase?: string
}

/** When the newest run first reached this phase. */
const findPhaseStart = ({ sandbox }: ProcessLab, phase: string): number => {
  const journals = readAllFiles(path.join(sandbox.home, 'kdr', 'runs')).filter(({ file }) =>
    file.endsWith('journal.ndjson'),
  )
  const newest = journals.sort((a, b) => (a.file < b.file ? 1 : -1))[0]?.text ?? ''
  const lines = newest.split('\n').flatMap((line) => (line === '' ? [] : [JSON.parse(line) as PhaseLine]))
  return Date.parse(lines.find((line) => line.type === 'phase.started' && line.phase === phase)?.at ?? '')
}

export const startLossLab = async (name: string, kafka: LabVersion): Promise<ProcessLab> => {
  const lab = await startProcessLab(name, kafka, ['--with', 'application'])
  const { kafka: cluster } = lab.clients
  await cluster.createTopics(
    [{ name: ORDERS_TOPIC, partitions: PARTITIONS.length, replicationFactor: 3, configs: {} }],
    newDeadline(),
  )
  for (const user of ['alice', 'bob'])
    await cluster.setScramUser({ user, ...SCRAM_SETTINGS, password: 'before' }, newDeadline())
  await cluster.alterQuotas([QUOTA], newDeadline())
  await cluster.alterConfigs({ type: 'broker', name: '' }, { 'log.cleaner.threads': '2' }, newDeadline())
  const state = findLab(name, path.join(lab.sandbox.home, 'kdr', 'labs'))?.stateFile
  const users = '[{ username: alice, password: { env: ALICE } }]'
  const settings = `{ platform: { process: { state: ${state} } }, scramUsers: ${users}, stability: { interval: 5s } }`
  writeFileSync(path.join(lab.sandbox.home, 'kdr.yaml'), `clusters:\n  ${CLUSTER_NAME}: ${settings}\n`)
  return lab
}

/** Writes, backs up twice, writes on, and loses everything. A lab can lose everything more than once. */
export const loseEverything = async (lab: ProcessLab, round: string): Promise<LostCluster> => {
  const { name } = lab
  const environment = { KDR_CONFIG: path.join(lab.sandbox.home, 'kdr.yaml'), ALICE: 'alice-s3cret' }
  const sandbox: Pick<ProcessLab['sandbox'], 'home' | 'kdr' | 'json'> = {
    home: lab.sandbox.home,
    kdr: (args, options = {}) => lab.sandbox.kdr(args, { ...options, env: { ...environment, ...options.env } }),
    json: (args) => lab.sandbox.json(args, { env: environment }),
  }
  const store = path.join(sandbox.home, `store-${round}`)
  mkdirSync(store)
  const expectSuccess = async (running: Promise<KdrResult>): Promise<string> => expectExit(await running, 0).out
  const create = async (...flags: readonly string[]): Promise<string> =>
    (
      JSON.parse(
        await expectSuccess(
          sandbox.kdr(['backup', 'create', '--cluster', CLUSTER_NAME, '--store', store, '--output', 'json', ...flags]),
        ),
      ) as {
        readonly name: string
      }
    ).name
  const keys = (what: string, count: number) => Array.from({ length: count }, (_, at) => `${round}-${what}-${at}`)
  await writeRecords(lab, keys('full', 3000))
  await create()
  await writeRecords(lab, keys('incremental', 50))
  const saved = await Promise.all(PARTITIONS.map((partition) => readKeys(lab, partition)))
  const backup = await create('--incremental')
  // No password is configured for bob, so the first rebuild of a lab is incomplete.
  const users = await lab.clients.kafka.scramUsers(newDeadline())
  const exitCode = users.known && users.value.some(({ user }) => user === 'bob') ? 20 : 0
  const lost = keys('lost', 7)
  await writeRecords(lab, lost)
  await expectSuccess(sandbox.kdr(['assess', '--save', '--cluster', CLUSTER_NAME, '--store', store]))
  await expectSuccess(sandbox.kdr(['lab', 'break', 'lose-everything', '--name', name]))

  const grants = [...grantRecovery(CLUSTER_NAME, 'lose-data'), '--accept-loss', 'all']
  const recover = [
    'recover',
    'complete-loss',
    '--cluster',
    CLUSTER_NAME,
    '--backup',
    path.join(store, 'latest'),
    ...grants,
  ]
  const latest = async (): Promise<string> =>
    ((await sandbox.json(['runs', 'list'])) as { runs: readonly { run: string }[] }).runs[0]?.run ?? ''
  return {
    lab,
    backup,
    unsaved: lost.length * PARTITIONS.length,
    killedAt: async ({ type, step, delay = 0 }) => {
      const env = { KDR_KILL_TYPE: type, KDR_KILL_STEP: step, KDR_KILL_DELAY: String(delay) }
      const killed = await sandbox.kdr(recover, { env, preload: KILL_PRELOAD })
      expectExit(killed, 'SIGKILL')
      expect((await readApplication(lab)).state).not.toBe('running')
    },
    resume: async () => void expectExit(await sandbox.kdr(['runs', 'resume', ...grants]), exitCode),
    recoverAgain: async () => void expectExit(await sandbox.kdr([...recover, '--take-over', await latest()]), exitCode),
    expectRecovered: async () => {
      for (const partition of PARTITIONS)
        expect(await readKeys(lab, partition), `${ORDERS_TOPIC}-${partition}`).toEqual(saved[partition])
      const { kafka } = lab.clients
      // No password is configured for bob.
      expect(await kafka.scramUsers(newDeadline())).toMatchObject({
        known: true,
        value: [{ user: 'alice', mechanisms: [SCRAM_SETTINGS] }],
      })
      expect(await kafka.quotas(newDeadline())).toMatchObject({ known: true, value: [QUOTA] })
      expect(await kafka.brokerSettings(newDeadline())).toMatchObject({
        known: true,
        value: [{ broker: null, configs: { 'log.cleaner.threads': '2' } }],
      })
      await waitUntil('the application runs', async () => (await readApplication(lab)).state === 'running')
      // Process start times count from the machine's boot, and the clock has drifted since.
      expect((await readApplication(lab)).startedAt).toBeGreaterThan(findPhaseStart(lab, 'services') - 1000)
    },
    assess: async (code, against) => {
      const running = await sandbox.kdr([
        'assess',
        '--cluster',
        CLUSTER_NAME,
        '--store',
        store,
        '--output',
        'json',
        ...(against === undefined ? [] : ['--against', against]),
      ])
      expectExit(running, code)
      return JSON.parse(running.out)
    },
  }
}

/** While nodes start, while records load, and before the applications start. */
export const KILL_POINTS_BY_PHASE = {
  infrastructure: { type: 'step.intent', step: 'apply-deployment', delay: 3000 },
  data: { type: 'step.intent', step: 'load-data', delay: 150 },
  services: { type: 'step.intent', step: 'start-applications' },
} as const satisfies Readonly<Record<string, KillPoint>>
