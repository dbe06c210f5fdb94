// A restore or a rebuild loses one thing of each kind, through the cluster or through its own plan. None may end well.
import { describe, expect, it } from 'vitest'
import type { RestoreOptions } from '../../../src/backup/restore/options.ts'
import type { RestorePlan } from '../../../src/backup/restore/plan.ts'
import { readAllNotes } from '../../../src/backup/store/reset-notes.ts'
import type { RunDeps } from '../../../src/engine/interaction.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import type { Task } from '../../../src/engine/task.ts'
import { walkBatches } from '../../../src/model/batches/batch.ts'
import type { WritePorts } from '../../../src/ports/world.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { isSampled } from '../../helpers/repetitions.ts'
import { composeRebuild } from '../complete-loss-setup.ts'
import { getDisasters } from '../disasters.ts'
import { openSimulation } from '../harness.ts'
import { mapParts } from '../map-parts.ts'
import { APP_ACL } from '../pair.ts'
import { exportManifestFile, openWithSchemas } from '../registry-setup.ts'
import {
  backUpSimulation,
  composeRestore,
  findRestoreReport,
  openSourceCluster,
  SOURCE_TOPICS,
} from '../restore-setup.ts'

const users = [{ user: 'alice', mechanisms: [{ mechanism: 'SCRAM-SHA-512', iterations: 8192 }] }]
const quotas = [{ entity: [{ type: 'user', name: 'alice' }], values: { producer_byte_rate: 1_000_000 } }]

/** Only the export has the schemas, so a restore has to append them to their topic. */
const backUp = async () => {
  const simulation = await openSourceCluster({
    mode: 'kraft',
    topics: [...SOURCE_TOPICS, { name: '_schemas', partitions: 1, configs: { 'cleanup.policy': 'compact' } }],
    applications: [{ name: 'billing', topic: 'bills' }],
    rights: { acls: [APP_ACL], users, quotas },
  })
  const { manifest } = await exportManifestFile(await openWithSchemas())
  const store = createMemoryStore()
  return { simulation, store, name: await backUpSimulation(simulation, store, 'full', [], null, manifest), before: {} }
}

const stageRestore = async (options: Partial<RestoreOptions> = {}, rights: object = { acls: [], users }) => {
  const { store, name } = await backUp()
  const simulation = openSimulation({ seed: 2, mode: 'kraft', topics: SOURCE_TOPICS.slice(3), groups: [], rights })
  return { simulation, store, ...composeRestore(simulation, store, { name, ...options }) }
}

const stageRebuild = async () => {
  const loss = await backUp()
  getDisasters(loss.simulation).loseEverything()
  await loss.simulation.clock.sleep(30_000)
  return { ...loss, ...composeRebuild(loss, { applications: [{ name: 'billing', health: [] }] }) }
}

type Staged = Awaited<ReturnType<typeof stageRestore | typeof stageRebuild>>
type TaskChanges = Readonly<Record<string, (resolve: Task['resolve']) => Task['resolve']>>

const run = (staged: Staged, changes: TaskChanges = {}, write = staged.deps.write) => {
  const deps = staged.deps as RunDeps<unknown>
  const step = (task: Task): Task => ({ ...task, resolve: changes[task.id]?.(task.resolve) ?? task.resolve })
  const steps = (options: unknown) =>
    mapParts(deps.scenario.steps(options), { step, loop: (same) => same, choice: (same) => same })
  // A wait for a dropped change lasts up to 30 min.
  const pace = write === deps.write ? deps.pace : { poll: 60_000, heartbeat: 60_000 }
  return executeRun({ ...deps, write, pace, scenario: { ...deps.scenario, steps } })
}

const ignore = async () => {}
const DROPS: Record<string, (ports: WritePorts['restore']) => Partial<WritePorts['restore'] & WritePorts['kafka']>> = {
  topic: ({ createTopics }) => ({
    createTopics: (all, signal) =>
      createTopics(
        all.filter(({ name }) => name !== 'empty'),
        signal,
      ),
  }),
  records: ({ produceRaw }) => {
    let end = 0n
    return {
      produceRaw: async (rows, signal) => {
        const dropped = rows
          .filter(({ topic }) => topic === 'people')
          .map(({ topic, partition, batch }) => {
            const baseOffset = end
            for (const { count } of walkBatches(batch)) end += BigInt(count)
            return { topic, partition, error: null, message: null, baseOffset }
          })
        const written = [
          ...dropped,
          ...(await produceRaw(
            rows.filter(({ topic }) => topic !== 'people'),
            signal,
          )),
        ]
        return rows.flatMap((row) =>
          written.filter(({ topic, partition }) => topic === row.topic && partition === row.partition),
        )
      },
    }
  },
  setting: ({ alterTopics }) => ({
    alterTopics: (all, signal) => alterTopics(new Map([...all].filter(([name]) => name !== 'people')), signal),
  }),
  acl: ({ createAcls }) => ({
    createAcls: (all, signal) =>
      createAcls(
        all.filter(({ principal }) => principal !== APP_ACL.principal),
        signal,
      ),
  }),
  user: () => ({ setScramUser: ignore }),
  quota: () => ({ alterQuotas: ignore }),
  schema: () => ({ append: async () => 0n }),
  group: () => ({ commitOffsets: ignore }),
}

const forget = () => async () => ({ nothing: 'forgotten' })
const changeTarget =
  <T>(change: (target: T) => Partial<T>): TaskChanges[string] =>
  (resolve) =>
  async (world) => {
    const found = await resolve(world)
    return 'target' in found ? { target: { ...(found.target as T), ...change(found.target as T) } } : found
  }
const changePlan = (change: (plan: RestorePlan) => Partial<RestorePlan>) => ({ 'check-target': changeTarget(change) })
const omitPeople = <T extends { readonly topic: string }>(all: readonly T[]) =>
  all.filter(({ topic }) => topic !== 'people')
const FORGET_RECORDS = changePlan(({ partitions }) => ({ partitions: omitPeople(partitions) }))

const MISTAKES: readonly (readonly [kind: string, changes: TaskChanges, lack: string, command: string])[] = [
  [
    'topic',
    changePlan(({ topics, partitions }) => ({ topics: omitPeople(topics), partitions: omitPeople(partitions) })),
    'topic people',
    'all --topic people',
  ],
  ['records', FORGET_RECORDS, '30 records of people-0', 'recover topic people --backup'],
  [
    'topic-setting',
    changePlan(({ topics }) => ({
      topics: topics.map((each) => (each.topic === 'people' ? { ...each, final: {} } : each)),
    })),
    'topic setting cleanup.policy=compact of people',
    '--add-config cleanup.policy=compact',
  ],
  ['acl', { 'restore-acls': forget }, 'ACL ALLOW User:shop WRITE on TOPIC *', "metadata --exclude-topic '*'"],
  ['user', { 'restore-users': forget }, 'SCRAM user alice', `[iterations=8192,password'"=\${PW:?}"']`],
  ['quota', { 'restore-quotas': forget, 'restore-own-quotas': forget }, 'quota producer_byte_rate', 'metadata'],
  [
    'schema',
    { 'restore-schemas': forget, 'find-schema-clashes': changeTarget(() => ({ lacking: 0 })) },
    'schemas ',
    'recover schema-registry --backup',
  ],
  [
    'group',
    { 'map-groups': changeTarget(() => ({ groups: [] })) },
    '3 group offsets of billing',
    'recover offsets --group billing',
  ],
]

describe.each([
  ['restore', (kind?: string) => stageRestore({}, { acls: [], users: kind === 'user' ? [] : users })],
  ['rebuild', stageRebuild],
])('a %s', (name, stage) => {
  // Both end with the same comparison, so CI gives a rebuild only its records, ACLs and schemas.
  const isPlayed = ([kind]: readonly [string, ...unknown[]]) =>
    isSampled(name === 'restore' || ['records', 'acl', 'schema'].includes(kind))
  const [drops, mistakes] = [Object.entries(DROPS).filter(isPlayed), MISTAKES.filter(isPlayed)]

  it('ends well without sabotage, and reports nothing that the cluster has', async () => {
    const staged = await stage()
    const { exit, why, verdict } = await run(staged)
    expect(exit, why).toBe('ok')
    expect(verdict.followUps?.filter(({ missing }) => missing) ?? []).toEqual([])
    expect(findRestoreReport(staged.events)?.notRestored).toEqual([])
  })

  it.each(drops)('does not end well if the cluster acknowledges and drops: %s', async (kind, drop) => {
    const staged = await stage(kind)
    const { write } = staged.deps
    const dropping = drop(write.restore)
    const { exit, why } = await run(
      staged,
      {},
      { ...write, restore: { ...write.restore, ...dropping }, kafka: { ...write.kafka, ...dropping } },
    )
    expect(exit, why).not.toBe('ok')
  })

  it.each(mistakes)('finishes as incomplete if its own plan forgets: %s', async (kind, changes, lack, command) => {
    const staged = await stage(kind)
    const { exit, why } = await run(staged, changes)
    expect(why).toContain(`the cluster lacks ${lack}`)
    expect(exit).toBe('backupIncomplete')
    const ending = staged.events.find((event) => event.type === 'run.finished')
    expect(ending?.verdict?.followUps?.filter(({ missing }) => missing)).toMatchObject([
      { missing: kind, command: expect.stringContaining(command) },
    ])
    expect(staged.events.flatMap((event) => (event.type === 'step.settled' && event.opened?.topics) || [])).toContain(
      'orders',
    )
    expect(staged.simulation.state.applications.every(({ replicas }) => replicas > 0)).toBe(true)
  })
})

it('raises no alarm for what clients and retention change after the opening', async () => {
  const staged = await stageRebuild()
  const { restore } = staged.simulation.write
  const { exit, why } = await run(staged, {
    'compare-inventory': (resolve) => async (world) => {
      await restore.deleteRecords([{ topic: 'orders', partition: 1, before: -1n }], NO_ABORT)
      await restore.alterTopics(new Map([['orders', { 'retention.ms': '1000' }]]), NO_ABORT)
      await restore.deleteTopics(['empty', 'people'], NO_ABORT)
      await restore.createTopics([{ name: 'people', partitions: 1, replicationFactor: 3, configs: {} }], NO_ABORT)
      staged.simulation.state.groups.delete('billing')
      return resolve(world)
    },
  })
  expect(exit, why).toBe('ok')
})

it('tells the prune which topics lack records, in the note that lets the backups continue', async () => {
  const staged = await stageRebuild()
  await run(staged, FORGET_RECORDS)
  expect(await readAllNotes(staged.store, NO_ABORT)).toMatchObject([{ restore: { pending: [] }, lacking: ['people'] }])
})

it('asks for no user after the restore of one topic', async () => {
  const { exit, verdict } = await run(await stageRestore({ topics: ['orders'], topicPrefix: 'trial.' }, { acls: [] }))
  expect([exit, verdict.followUps]).toEqual(['ok', undefined])
})

it('says so if it cannot compare a part', async () => {
  const staged = await stageRebuild()
  staged.simulation.ports.backup.scramUsers = async () => ({ known: false, why: 'denied', by: 'test', code: 'refused' })
  expect(await run(staged)).toMatchObject({
    exit: 'backupIncomplete',
    why: expect.stringContaining('not compared with the backup: SCRAM users (denied)'),
  })
})

it.each([{}, { excludeTopics: ['people'] }])(
  'accepts a dropped setting that the report names, with %o',
  async (flags) => {
    const [source, store] = [await openSourceCluster(), createMemoryStore()]
    source.state.topics.get('people')?.configs.set('leader.replication.throttled.replicas', '0:1')
    const name = await backUpSimulation(source, store)
    const { deps, events } = composeRestore(openSimulation({ topics: [] }), store, { name, ...flags })
    const { verdict } = await executeRun(deps)
    expect(verdict.followUps?.filter(({ missing }) => missing) ?? []).toEqual([])
    expect(findRestoreReport(events)?.notRestored).toContainEqual({
      what: 'topic people: leader.replication.throttled.replicas',
      why: 'it names replicas of the old cluster',
    })
  },
)

it('notices an existing topic that the plan of a metadata restore forgets', async () => {
  const staged = await stageRestore({ what: 'metadata' })
  const people = { name: 'people', partitions: 1, replicationFactor: 3, configs: {} }
  await staged.simulation.write.restore.createTopics([people], NO_ABORT)
  const { why } = await run(
    staged,
    changePlan(({ topics }) => ({ topics: omitPeople(topics) })),
  )
  expect(why).toContain('the cluster lacks topic setting cleanup.policy=compact of people')
})
