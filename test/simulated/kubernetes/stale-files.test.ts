// What a repair says of the deployment files before it starts nodes from them on their old disks.
import { expect, it } from 'vitest'
import { updateStatefulSet } from '../../../src/adapters/simulated/lifecycle.ts'
import type { DeployedNode } from '../../../src/model/deployment-facts.ts'
import { toOnlyStore } from '../../../src/operations/backups.ts'
import { recover } from '../../../src/operations/recover/recover.ts'
import type { BackupStore } from '../../../src/ports/backup-store.ts'
import type { Clock } from '../../../src/ports/clock.ts'
import type { DeploymentFactReader } from '../../../src/ports/platform.ts'
import { zookeeperScenario } from '../../../src/scenarios/zookeeper/index.ts'
import { minutes } from '../../../src/units.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { quorumRunbook } from '../../helpers/runbooks.ts'
import { SAMPLE_METADATA, writeSampleArchive } from '../../helpers/sample-archive.ts'
import { composeRun, openSimulation } from '../harness.ts'
import { openPorts } from '../operations.ts'

const retaining = (value: string): readonly DeployedNode[] => [{ name: 'kafka', facts: [{ name: 'RETENTION', value }] }]
const DIFFERENCE = '- kafka: RETENTION is 2160 at the backup, but 168 in the files'

/** What a listing of the store waits for until the run begins. null: there is no store. */
type StoreFault = ((clock: Clock) => Promise<unknown>) | null

/** Returns the notes that came before the run. Every run must recover the cluster. */
const listNotes = async (reader: Partial<DeploymentFactReader> = {}, fault?: StoreFault): Promise<string> => {
  const opened = openSimulation({ set: true })
  const { state, clock, ports } = opened
  const addresses = (await ports.platform.members(NO_ABORT)).flatMap((node) => node.addresses)
  for (const set of state.statefulSets) updateStatefulSet(state, set, { replicas: 0 })
  await clock.sleep(minutes(2))

  const store = createMemoryStore()
  for (const [day, hours, id, brokers] of [
    [20, '168', 'own', addresses.join()],
    [21, '2160', 'own', addresses.join()],
    [22, '1', 'other', 'other:9092'],
  ] as const)
    await writeSampleArchive({
      ...{ store, name: `full_backup_202511${day}_031500`, date: `2025-11-${day}T03:15:00.000Z` },
      chain: { id: `c${day}`, sequence: 0, parent: null },
      metadata: { ...SAMPLE_METADATA, deployedNodes: retaining(hours) },
      change: (manifest) => ({ ...manifest, cluster_id: id, kafka_brokers: brokers }),
    })

  const facts: DeploymentFactReader = {
    readRunning: async () => [],
    readFiles: async () => retaining('168'),
    listFilesOfMissingNodes: async () => ['/deployment'],
    adviseRefresh: async () => ({ fix: '', commands: [] }),
    ...reader,
  }
  const rebuild = ports.platform.rebuild && { ...ports.platform.rebuild, facts }
  const simulation = { ...opened, ports: { ...ports, platform: { ...ports.platform, rebuild } } }
  const { deps } = composeRun(simulation, { scenario: quorumRunbook, ifNeeded: true })
  const notes: string[] = []
  const events: unknown[] = []
  const faulty: BackupStore = {
    ...store,
    async *list(...request) {
      if (events.length === 0) await fault?.(clock)
      yield* store.list(...request)
    },
  }
  const result = await recover(
    { scenario: zookeeperScenario, choices: { ifNeeded: true } },
    {
      ...openPorts({ ...deps, events: (event) => void events.push(event) }),
      stores: toOnlyStore(fault === null ? null : faulty),
      note: (text) => void (events.length > 0 || notes.push(String(text))),
    },
  )
  expect(result).toMatchObject({ outcome: 'recovered' })
  return notes.join('\n')
}

it("names the differences to the cluster's newest backup, and what they do to surviving records", async () => {
  const notes = await listNotes()
  expect(notes).toContain(DIFFERENCE)
  expect(notes).toContain('a shorter retention deletes them')
})

it('compares in the folder in which the files will run, and names it', async () => {
  const notes = await listNotes({
    findOtherFolder: async () => '/srv/kafka',
    readFiles: async (_files, _names, _signal, folder) => retaining(folder === '/srv/kafka' ? '168' : '2160'),
  })
  expect(notes).toContain(DIFFERENCE)
  expect(notes).toContain('comes from /srv/kafka')
})

it('compares a container that has never started, even if the files were corrected since', async () => {
  const notes = await listNotes({
    listFilesOfMissingNodes: async () => [],
    readFiles: async () => retaining('2160'),
    readUnstarted: async () => retaining('168'),
  })
  expect(notes).toContain(DIFFERENCE)
  expect(notes).toContain('create the containers again')
})

it('says nothing if the files are up to date, or create no node', async () => {
  expect(await listNotes({ readFiles: async () => retaining('2160') })).toBe('')
  expect(await listNotes({ listFilesOfMissingNodes: async () => [] })).toBe('')
})

it.each<[string, StoreFault]>([
  ['it has found no backup of this cluster', null],
  ['access denied', () => Promise.reject(new Error('access denied'))],
  ['the backup store did not answer within 20 s', (clock) => clock.sleep(minutes(1))],
])('goes on without a comparison: %s', async (why, fault) => {
  expect(await listNotes({}, fault)).toBe(`note: kdr cannot tell whether the files are out of date: ${why}`)
})
