// Real controllers that come back empty with the old cluster id, and the repair that kdr advises. Brokers react in two ways: they serve on while
// the new quorum is in an earlier epoch, and exit when it has reached theirs.
import { cpSync, mkdirSync, rmSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { METADATA_LOG_DIR } from '../../src/model/disks.ts'
import { createSandbox, type LabClients, openLabClients, waitUntil } from '../real/harness.ts'

const NAME = 'forgot'
const CLUSTER = ['--cluster', NAME, '--timeout', '30s']
const GRANTS = ['--non-interactive', '--allow', 'restart,change,stop', '--confirm', NAME]
const CONTROLLERS = ['ctl1', 'ctl2', 'ctl3']
const TIMEOUT = 240_000

const sandbox = createSandbox()
let clients: LabClients
let addresses: readonly string[]

const soon = () => AbortSignal.timeout(60_000)
const logOf = (node: string): string => path.join(sandbox.home, 'kdr', 'labs', NAME, node, 'data', METADATA_LOG_DIR)
const diagnose = () => sandbox.json(['diagnose', '--cluster', NAME])
const epoch = async (): Promise<number> => (await clients.kafka.quorum(addresses, soon()))?.leaderEpoch ?? -1
const brokers = async () => Object.entries(await clients.uids()).flatMap(([name, uid]) => (name.startsWith('kafka') ? [uid] : []))
const stopControllers = async () => expect((await sandbox.kdr(['lab', 'break', 'stop-controllers', '--name', NAME])).code).toBe(0)

const startControllers = async (): Promise<void> => {
  await Promise.all(CONTROLLERS.map((name) => clients.platform.start({ name, uid: null }, soon())))
  await waitUntil('the controllers have a leader', async () => (await epoch()) > 0, TIMEOUT)
}

/** Writes an epoch into the state of the stopped controllers: that is what so many elections would leave. */
const setEpoch = (leaderEpoch: number): void => {
  for (const name of CONTROLLERS) {
    mkdirSync(logOf(name), { recursive: true })
    const state = {
      clusterId: '',
      leaderId: -1,
      leaderEpoch,
      votedId: -1,
      appliedOffset: 0,
      currentVoters: [101, 102, 103].map((voterId) => ({ voterId })),
      data_version: 0,
    }
    writeFileSync(path.join(logOf(name), 'quorum-state'), JSON.stringify(state))
  }
}

beforeAll(async () => {
  const up = await sandbox.kdr(['lab', 'up', '--name', NAME, '--kafka', '4'])
  expect(up.code, up.err).toBe(0)
  clients = openLabClients(sandbox, NAME)
  addresses = (await clients.platform.members(soon())).flatMap(({ name, addresses: own }) => (CONTROLLERS.includes(name) ? own.slice(0, 1) : []))
})
afterAll(async () => {
  await clients?.close()
  await sandbox.clear()
})

it('raises no alarm right after an election', async () => {
  const alarms: string[] = []
  await stopControllers()
  setEpoch(100)
  await startControllers()
  await waitUntil(
    'the cluster is healthy',
    async () => {
      const { verdict, because } = (await diagnose()) as { verdict: string; because: string }
      alarms.push(...(verdict === 'zookeeper' ? [because] : []))
      return verdict === 'healthy'
    },
    TIMEOUT,
  )
  expect(alarms).toEqual([])
})

it('says that the controllers forgot while the brokers serve on, and restarts no broker', async () => {
  await stopControllers()
  for (const name of CONTROLLERS) rmSync(logOf(name), { recursive: true })
  await startControllers()
  expect(await diagnose()).toMatchObject({
    verdict: 'zookeeper',
    because: expect.stringMatching(/^the controllers have lost the metadata of this cluster: broker \d is at offset/),
    next: [],
    instead: expect.stringMatching(/^restart no broker/),
  })
  const before = await brokers()
  const result = await sandbox.kdr(['recover', 'single-broker', '--broker', '1', ...CLUSTER, ...GRANTS])
  expect(result.code, result.out + result.err).toBe(5)
  expect(await brokers()).toEqual(before)
})

it('says so too after the new epoch has ended every broker, and starts none', async () => {
  await stopControllers()
  setEpoch(200)
  await startControllers()
  await waitUntil('every broker has exited', async () => (await brokers()).every((uid) => uid === null), TIMEOUT)
  expect(await diagnose()).toMatchObject({
    verdict: 'zookeeper',
    because: expect.stringContaining('there is no topic, but the disk of kafka1 has sample-orders'),
    next: [],
  })
  const result = await sandbox.kdr(['recover', 'multi-broker', ...CLUSTER, ...GRANTS])
  expect(result.code, result.out + result.err).toBe(5)
  expect(await brokers()).toEqual([null, null, null])
})

it('recovers every record after the repair that it advises', async () => {
  await stopControllers()
  for (const name of CONTROLLERS) {
    rmSync(logOf(name), { recursive: true })
    cpSync(logOf('kafka1'), logOf(name), { recursive: true })
  }
  const result = await sandbox.kdr(['recover', 'zookeeper', ...CLUSTER, ...GRANTS])
  expect(result.out + result.err).toContain('RECOVERED and verified')
  const ends = await clients.kafka.offsets({ ask: 'high-watermark' }, await clients.rows(), soon())
  expect(ends.reduce((sum, { topic, offset }) => sum + (topic === 'sample-orders' && offset.known ? Number(offset.value) : 0), 0)).toBe(300)
  expect(await diagnose()).toMatchObject({ verdict: 'healthy' })
})
