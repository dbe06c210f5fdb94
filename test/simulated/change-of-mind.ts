// A lost cluster with several backups, and an operator who stops its rebuild in order to choose other records.
import { expect } from 'vitest'
import { openBackupChain } from '../../src/backup/read/chain.ts'
import type { RestoreOptions } from '../../src/backup/restore/options.ts'
import type { AbandonOptions, TopicChoice } from '../../src/engine/abandonment.ts'
import type { RunDeps } from '../../src/engine/interaction.ts'
import { readJournal } from '../../src/engine/journal.ts'
import { listOpenings } from '../../src/engine/run-state.ts'
import { executeRun } from '../../src/engine/runner.ts'
import { buildRestoreRunbook } from '../../src/scenarios/restore/runbook.ts'
import { loadRunbook, type ScenarioSources } from '../../src/scenarios/shared/scenario.ts'
import { topicScenario } from '../../src/scenarios/topic/index.ts'
import { days, seconds } from '../../src/units.ts'
import { createMemoryStore } from '../helpers/memory-store.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import {
  type AbandonIncident,
  abandonAndRecover,
  composeAbandon,
  listStopPoints,
  type StopPoint,
} from './abandon-and-recover.ts'
import { parseAcl } from './authorizer.ts'
import { APPLICATIONS, composeRebuild } from './complete-loss-setup.ts'
import { toStoreSources } from './data-recovery-setup.ts'
import { getDisasters } from './disasters.ts'
import {
  backUpSimulation,
  DEFAULT_RESTORE_OPTIONS,
  dumpPartition,
  FIRST_TIMESTAMP,
  openSourceCluster,
  produceSampleRecords,
} from './restore-setup.ts'

export const CHOICES = ['newest', 'older', 'next chain', 'retained', 'to-time', 'mapped', 'excluded'] as const
export type Choice = (typeof CHOICES)[number]

export interface Variant {
  readonly hasAcls?: boolean
  /** The topics of --first. */
  readonly first?: readonly string[]
}

const TOPICS = ['orders', 'people', 'empty', 'later']
const PACE = { poll: seconds(2), heartbeat: seconds(60) }

/** The topic `later` is newer than the older backup. After that backup, Kafka deleted the first 100 records of orders-0. */
export const openChangeOfMind = async ({ hasAcls = false, first = [] }: Variant = {}) => {
  const rights = hasAcls && {
    rights: { acls: ['TOPIC', 'GROUP'].map((type) => parseAcl(`ALLOW User:app ALL ${type} *`)) },
  }
  const applications = APPLICATIONS.map((each) => ({ ...each, topic: 'bills' }))
  let simulation = await openSourceCluster({ mode: 'kraft', applications, ...rights })
  const store = createMemoryStore()
  const backUp = async (type: 'full' | 'incremental') => {
    await simulation.clock.sleep(seconds(5))
    return backUpSimulation(simulation, store, type)
  }
  const older = await backUp('full')
  const { restore } = simulation.write
  await restore.createTopics([{ name: 'later', partitions: 1, replicationFactor: 3, configs: {} }], NO_ABORT)
  await simulation.clock.sleep(seconds(5))
  for (const topic of ['orders', 'people', 'later']) await produceSampleRecords(simulation, topic, 0, 200, 20, 10)
  await restore.deleteRecords([{ topic: 'orders', partition: 0, before: 100n }], NO_ABORT)
  const newest = await backUp('incremental')
  await produceSampleRecords(simulation, 'orders', 0, 300, 10, 10)
  const nextChain = await backUp('full')
  getDisasters(simulation).loseEverything()
  await simulation.clock.sleep(seconds(30))

  const flags: Record<Choice, Partial<RestoreOptions>> = {
    newest: {},
    older: { name: older },
    'next chain': { name: nextChain },
    retained: { retainedOnly: true },
    'to-time': { toTime: FIRST_TIMESTAMP + 205 },
    mapped: { offsets: 'mapped' },
    excluded: { excludeTopics: ['orders'] },
  }
  const toOptions = (choice: Choice, more: Partial<RestoreOptions>): RestoreOptions => ({
    ...DEFAULT_RESTORE_OPTIONS,
    name: newest,
    // Every choice but `retained` has --restore-purged.
    retainedOnly: false,
    first,
    ...flags[choice],
    ...more,
  })
  const sources: ScenarioSources = {
    ...toStoreSources(store),
    archives: { open: async (name) => ({ archives: await openBackupChain(store, name, null, NO_ABORT), lossy: null }) },
  }
  const topicRunbook = await loadRunbook(topicScenario, sources)

  /** Each of these starts a new process of kdr. */
  const rebuild = (choice: Choice, more: Partial<RestoreOptions> = {}) => {
    simulation = simulation.reboot()
    const backup = toOptions(choice, { restoreRetention: true, ...more })
    const { deps } = composeRebuild({ simulation, store, name: newest, before: {} }, { backup }, { pace: PACE })
    // The sample records are two weeks old, so --to-time would miss the usual objective.
    const objectives = { ...deps.scenario.objectives, rpoWindow: days(30) }
    return { ...deps, scenario: { ...deps.scenario, objectives } } as RunDeps<unknown>
  }
  const backupRestore = (choice: Choice, more: Partial<RestoreOptions> = {}) =>
    ({
      ...rebuild(choice),
      scenario: buildRestoreRunbook(sources.archives, undefined, sources.openStore),
      options: toOptions(choice, more),
    }) as RunDeps<unknown>
  const recoverTopic = (choice: Choice) => {
    const [deps, { name: backup, toTime, retainedOnly }] = [rebuild(choice), toOptions(choice, {})]
    const data = { store: 'memory', name: 'orders', backup, toTime, retainedOnly: retainedOnly || undefined }
    return { ...deps, scenario: topicRunbook, options: { ...(deps.options as object), data } } as RunDeps<unknown>
  }

  const describeTopic = async (topic: string) => {
    const [found] = (await simulation.ports.backup.topics([topic], NO_ABORT)).topics
    if (found === undefined) return null
    const [group] = await simulation.ports.backup.groupOffsets(['billing'], NO_ABORT)
    const records = await Promise.all(found.partitions.map((_, at) => dumpPartition(simulation, topic, at)))
    return {
      records: records.map((lines) => lines.map((line) => line.replace(/-x+/, ''))),
      settings: Object.fromEntries(simulation.state.topics.get(topic)?.configs ?? []),
      offsets: (group?.offsets ?? [])
        .flatMap((at) => (at.topic === topic ? [`${at.partition} ${at.offset}`] : []))
        .sort(),
    }
  }

  return {
    store,
    sources,
    rebuild,
    backupRestore,
    recoverTopic,
    getSimulation: () => simulation,
    abandon: async (run: string, topics: TopicChoice | null, more: Partial<AbandonOptions> = {}) => {
      const result = await executeRun(
        await composeAbandon(rebuild('newest'), run, { sources, options: { topics, producersStopped: true, ...more } }),
      )
      expect(result.outcome, result.why).toBe('abandoned')
      return result
    },
    describe: async () => {
      const { applications } = await rebuild('newest').observe(['applications'], null, NO_ABORT)
      const topics: Record<string, Awaited<ReturnType<typeof describeTopic>>> = {}
      for (const topic of TOPICS) topics[topic] = await describeTopic(topic)
      return {
        topics,
        acls: [...(simulation.state.security.acls?.keys() ?? [])].sort(),
        applications: applications.known ? applications.value.map(({ name, replicas }) => `${name} ${replicas}`) : null,
      }
    },
  }
}

export type ChangeOfMind = Awaited<ReturnType<typeof openChangeOfMind>>

const firstRuns = new Map<string, ReturnType<ChangeOfMind['describe']>>()

/** Returns the cluster after one undisturbed rebuild with this choice. */
export const describeFirstRun = (choice: Choice, { hasAcls = false }: Variant = {}) => {
  const run = async () => {
    const lost = await openChangeOfMind({ hasAcls })
    const { exit, why } = await executeRun(lost.rebuild(choice))
    expect(exit, why).toBe('ok')
    return lost.describe()
  }
  const end = firstRuns.get(`${choice} ${hasAcls}`) ?? run()
  firstRuns.set(`${choice} ${hasAcls}`, end)
  return end
}

const toBoot =
  (lost: ChangeOfMind, choice: Choice): AbandonIncident['boot'] =>
  () => ({ deps: lost.rebuild(choice), kill: lost.getSimulation().kill })

export const listRebuildStops = async (choice: Choice, variant: Variant): Promise<readonly StopPoint[]> =>
  listStopPoints({ boot: toBoot(await openChangeOfMind(variant), choice) })

/**
 * Stops a rebuild, abandons it, and rebuilds with another choice. A topic that was open must stay as it was, and all
 * else must be as after a first run. Returns the lines in the journal of the abandon.
 */
export const checkChangeOfMind = async (
  [from, to]: readonly [Choice, Choice],
  variant: Variant,
  point: StopPoint,
  killLine?: number,
): Promise<readonly string[]> => {
  const label = `${from} to ${to}, ${point.when} ${point.key}, line ${killLine}`
  const lost = await openChangeOfMind(variant)
  const [before, wanted] = [await describeFirstRun(from, variant), await describeFirstRun(to, variant)]

  const recoverAgain = async () => {
    const { store } = lost.getSimulation()
    const { lines } = readJournal(store.find(store.list().find((run) => run.includes('complete-loss')) ?? ''))
    const isRestored = lines.some((line) => line.type === 'step.settled' && line.step === 'verify-restore')
    const unfenced = lines.flatMap((line) =>
      line.type === 'step.intent' && line.step.endsWith('lift-fence')
        ? (line.target as { topics: string[] }).topics
        : [],
    )
    const open = isRestored ? TOPICS : [...listOpenings(lines).flatMap(({ topics }) => topics), ...unfenced]

    // A complete restore leaves nothing to rebuild.
    const { exit, why } = await executeRun(lost.rebuild(to))
    expect.soft(isRestored ? ['ok', 'refused'] : ['ok'], `${label}: ${why}`).toContain(exit)
    const topics = { ...wanted.topics, ...Object.fromEntries(open.map((name) => [name, before.topics[name]])) }
    expect.soft(await lost.describe(), label).toEqual({ ...wanted, topics })
  }
  const options = { topics: 'delete', producersStopped: !variant.hasAcls } as const
  const incident = {
    boot: toBoot(lost, from),
    sources: lost.sources,
    options,
    recoverAgain,
    describeEnd: lost.describe,
  }
  return abandonAndRecover(incident, point, killLine)
}
