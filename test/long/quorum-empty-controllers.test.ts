// Real controllers that come back empty with the old cluster id, and their rebuild by kdr. Brokers react in two
// ways: they serve on while the new quorum is in an earlier epoch, and exit when it has reached theirs.
import { mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { isStrayFolder, METADATA_LOG_DIR } from '../../src/model/disks.ts'
import { createSandbox, type LabClients, openLabClients } from '../real/harness.ts'
import { expectExit, grantRecovery } from '../real/kdr-run.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'

const NAME = 'forgot'
const CLUSTER = ['--cluster', NAME, '--timeout', '30s']
const GRANTS = grantRecovery(NAME)
const CONTROLLERS = ['ctl1', 'ctl2', 'ctl3']
const TIMEOUT_MS = 240_000

const sandbox = createSandbox()
let clients: LabClients
let addresses: readonly string[]

const getMetadataLogPath = (node: string): string =>
  path.join(sandbox.home, 'kdr', 'labs', NAME, node, 'data', METADATA_LOG_DIR)
const diagnose = () => sandbox.json(['diagnose', ...CLUSTER])
const readEpoch = async (): Promise<number> => (await clients.kafka.quorum(addresses, newDeadline()))?.leaderEpoch ?? -1
const readBrokerUids = async () =>
  Object.entries(await clients.uids()).flatMap(([name, uid]) => (name.startsWith('kafka') ? [uid] : []))
const stopControllers = async () =>
  expectExit(await sandbox.kdr(['lab', 'break', 'stop-controllers', '--name', NAME]), 0)

const startControllers = async (): Promise<void> => {
  await Promise.all(CONTROLLERS.map((name) => clients.platform.start({ name, uid: null }, newDeadline())))
  await waitUntil('the controllers have a leader', async () => (await readEpoch()) > 0, TIMEOUT_MS)
}

/** Writes an epoch into the state of the stopped controllers: that is what so many elections would leave. */
const setEpoch = (leaderEpoch: number): void => {
  for (const name of CONTROLLERS) {
    mkdirSync(getMetadataLogPath(name), { recursive: true })
    const state = {
      clusterId: '',
      leaderId: -1,
      leaderEpoch,
      votedId: -1,
      appliedOffset: 0,
      currentVoters: [101, 102, 103].map((voterId) => ({ voterId })),
      data_version: 0,
    }
    writeFileSync(path.join(getMetadataLogPath(name), 'quorum-state'), JSON.stringify(state))
  }
}

beforeAll(async () => {
  const up = await sandbox.kdr(['lab', 'up', '--name', NAME, '--kafka', '4'])
  expectExit(up, 0)
  clients = openLabClients(sandbox, NAME)
  addresses = (await clients.platform.members(newDeadline())).flatMap(({ name, addresses: own }) =>
    CONTROLLERS.includes(name) ? own.slice(0, 1) : [],
  )
})
afterAll(async () => {
  await clients?.close()
  await sandbox.clear()
})

it('does not report a quorum failure right after a controller election', async () => {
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
    TIMEOUT_MS,
  )
  expect(alarms).toEqual([])
})

it('reports that the controllers lost their metadata while the brokers still serve, and restarts no broker', async () => {
  await stopControllers()
  for (const name of CONTROLLERS) rmSync(getMetadataLogPath(name), { recursive: true })
  await startControllers()
  expect(await diagnose()).toMatchObject({
    verdict: 'zookeeper',
    because: expect.stringMatching(/^the controllers have lost the metadata of this cluster: broker \d is at offset/),
    next: expect.arrayContaining(['recover', 'zookeeper']),
  })
  const before = await readBrokerUids()
  const result = await sandbox.kdr(['recover', 'single-broker', '--broker', '1', ...CLUSTER, ...GRANTS])
  expectExit(result, 5)
  expect(await readBrokerUids()).toEqual(before)
})

it("kdr still reports that the controllers lost their metadata after every broker has exited because of the controllers' newer epoch, and starts no broker", async () => {
  await stopControllers()
  setEpoch(200)
  await startControllers()
  await waitUntil(
    'every broker has exited',
    async () => (await readBrokerUids()).every((uid) => uid === null),
    TIMEOUT_MS,
  )
  expect(await diagnose()).toMatchObject({
    verdict: 'zookeeper',
    because: expect.stringContaining('there is no topic, but the disk of kafka1 has sample-orders'),
    next: expect.arrayContaining(['recover', 'zookeeper']),
  })
  const result = await sandbox.kdr(['recover', 'multi-broker', ...CLUSTER, ...GRANTS])
  expectExit(result, 5)
  expect(await readBrokerUids()).toEqual([null, null, null])
})

it('kdr recovers every record, although one broker was started while the controllers had empty metadata', async () => {
  await clients.platform.start({ name: 'kafka1', uid: null }, newDeadline())
  // It sets its partitions aside, or keeps its first records and serves them: that depends on the length of the new log.
  const hasFollowed = async () => {
    const { partitions } = await clients.kafka.metadata(newDeadline())
    return partitions.size > 0 || readdirSync(path.dirname(getMetadataLogPath('kafka1'))).some(isStrayFolder)
  }
  await waitUntil('kafka1 has followed the empty quorum', hasFollowed, TIMEOUT_MS)
  const grants = [...grantRecovery(NAME, 'lose-data'), '--accept-loss', 'all']
  const result = await sandbox.kdr(['recover', 'quorum', ...CLUSTER, ...grants])
  expect(result.out + result.err).toMatch(/put the metadata log of kafka[23] .* on ctl1, ctl2, ctl3, kafka1/)
  expect(result.out + result.err).toContain('RECOVERED and verified')
  const ends = await clients.kafka.offsets({ kind: 'high-watermark' }, await clients.rows(), newDeadline())
  expect(
    ends.reduce(
      (sum, { topic, offset }) => sum + (topic === 'sample-orders' && offset.known ? Number(offset.value) : 0),
      0,
    ),
  ).toBe(300)
  expect(await diagnose()).toMatchObject({ verdict: 'healthy' })
})
