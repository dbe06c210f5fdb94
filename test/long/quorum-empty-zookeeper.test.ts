// A real ZooKeeper that comes back empty, and brokers that an operator has made join it by removing meta.properties.
// The test follows the way out that the diagnosis prints.
import { renameSync, rmSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { createSandbox, getSandboxLabs, type LabClients, openLabClients } from '../real/harness.ts'
import { expectExit, flattenOutput, grantRecovery } from '../real/kdr-run.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'

const NAME = 'emptied'
const CLUSTER = ['--cluster', NAME, '--timeout', '30s']
const TIMEOUT_MS = 240_000
const SAMPLE_RECORDS = 300

const sandbox = createSandbox()
let clients: LabClients
let brokers: readonly string[]
let servers: readonly string[]

/** Lists what the operator has set aside, and where: ZooKeeper's data, and the brokers' cluster id. */
const listSetAside = () =>
  [...servers.map((node) => [node, 'version-2']), ...brokers.map((node) => [node, 'meta.properties'])].map(
    ([node = '', file = '']) => {
      const folder = path.join(getSandboxLabs(sandbox), NAME, node)
      return { used: path.join(folder, 'data', file), aside: path.join(folder, `old-${file}`) }
    },
  )

const start = (names: readonly string[]) =>
  Promise.all(names.map((name) => clients.platform.start({ name, uid: null }, newDeadline())))

const stopAll = async (): Promise<void> => {
  const uids = await clients.uids()
  for (const names of [brokers, servers])
    await Promise.all(
      names.map((name) =>
        clients.platform.stop({ name, uid: uids[name] ?? null }, { grace: 60_000 }, newDeadline(TIMEOUT_MS)),
      ),
    )
}

beforeAll(async () => {
  expectExit(await sandbox.kdr(['lab', 'up', '--name', NAME, '--kafka', '3.5']), 0)
  clients = openLabClients(sandbox, NAME)
  const nodes = await clients.platform.members(newDeadline())
  brokers = nodes.filter(({ roles }) => roles.includes('broker')).map(({ name }) => name)
  servers = nodes.filter(({ roles }) => roles.includes('zookeeper')).map(({ name }) => name)
})
afterAll(async () => {
  await clients?.close()
  await sandbox.clear()
})

it('names the key that kdr lacks if it has only --bootstrap, and asks for no other login', async () => {
  const flags = ['--bootstrap', clients.endpoints.join(), '--timeout', '30s']
  const { out } = expectExit(await sandbox.kdr(['diagnose', ...flags]), 7)
  expect(out).toMatch(/Verdict: unknown.*\n +kdr lacks zookeeper\.servers, --namespace or --project/)
  expect(out).not.toContain('doctor')
  expect(flattenOutput(await sandbox.kdr(['doctor', ...flags]))).not.toContain('DESCRIBE on all topics')
})

it('prints the ways out of lost ZooKeeper data instead of kdr doctor', async () => {
  await stopAll()
  for (const { used, aside } of listSetAside()) renameSync(used, aside)
  await start(servers)
  await start(brokers)
  await waitUntil(
    'every broker has joined the empty ZooKeeper',
    async () => (await clients.kafka.metadata(newDeadline())).brokers.length === brokers.length,
    TIMEOUT_MS,
  )
  const screen = flattenOutput(expectExit(await sandbox.kdr(['diagnose', ...CLUSTER]), 7))
  expect(screen).toContain('whether the quorum has lost the metadata')
  expect(screen).toContain('create the topics again')
  expect(screen).toMatch(/old ZooKeeper disks.*--snapshot COPY.*restore a backup/)
  expect(screen).not.toContain('doctor')
})

it('brings every record back from the old ZooKeeper disks', async () => {
  await stopAll()
  for (const { used, aside } of listSetAside()) {
    rmSync(used, { recursive: true })
    renameSync(aside, used)
  }
  expectExit(await sandbox.kdr(['recover', 'zookeeper', ...CLUSTER, ...grantRecovery(NAME)]), 0)
  expectExit(await sandbox.kdr(['recover', ...CLUSTER, ...grantRecovery(NAME)]), 0)
  const rows = (await clients.rows()).filter(({ topic }) => topic === 'sample-orders')
  const ends = await clients.kafka.offsets({ kind: 'high-watermark' }, rows, newDeadline())
  expect(ends.reduce((sum, { offset }) => sum + (offset.known ? Number(offset.value) : 0), 0)).toBe(SAMPLE_RECORDS)
})
