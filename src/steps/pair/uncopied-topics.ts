// The tasks of an unplanned failover for the topics and partitions that the mirror had not found yet. All their records
// are part of the loss. kdr creates them empty on the standby, so that their clients can work.
import { openBackupChain } from '../../backup/read/chain.ts'
import { listStoredPartitions } from '../../backup/read/stored-partitions.ts'
import { joinTruncated, sumBy } from '../../collections.ts'
import { type Decision, decide, perform, type Task } from '../../engine/task.ts'
import { getPair, hasSwitched, listTopicsOf } from '../../judgement/pair.ts'
import { kdrOn, type Message } from '../../model/advice.ts'
import { countRecords, selectMissing } from '../../model/inventory/compare.ts'
import { describeMissing } from '../../model/inventory/describe.ts'
import { listKnownValues, toKnown } from '../../model/known.ts'
import type { Survey } from '../../model/survey.ts'
import type { FollowUp } from '../../model/verdict.ts'
import { callWithin } from '../../ports/async.ts'
import type { NewTopic } from '../../ports/kafka-backup.ts'
import { type Instant, minutes, parseInstant, plural, seconds } from '../../units.ts'
import { formatAddPartitions } from '../restore/mend-missing.ts'
import { compareSides, formatCreateTopic, type LackingTopic, planCopy } from './comparison.ts'
import { type PairMove, resolveOnPair, SHORT_BUDGET } from './context.ts'
import type { SourceSettings, SourceSettingsReader } from './settings.ts'

interface UncopiedTopic {
  readonly topic: string
  /** Such as `topic refunds` or `2 partitions of orders`. */
  readonly what: string
  /** The number of its records that kdr knows of, and the time from which they are lost. Null if unread. */
  readonly records: number | null
  readonly since: Instant | null
  /** The backup that has these records. */
  readonly backup: { readonly name: string; readonly store: string } | null
}

export interface UncopiedTopics {
  readonly topics: readonly UncopiedTopic[]
}

/** Clients are waiting, so kdr gives up the count after this time. */
const COUNT_TIMEOUT_MS = seconds(30)

const getFirstLacking = (item: LackingTopic): number => (item.kind === 'partitions' ? item.found : 0)

const toUncounted = (item: LackingTopic): UncopiedTopic => ({
  topic: item.topic,
  what: describeMissing([item]).join(),
  records: null,
  since: null,
  backup: null,
})

/** Returns the oldest time, ignoring the -1 of records without a timestamp. */
const findOldest = (times: readonly Instant[], latest: Instant): Instant =>
  times.reduce((oldest, time) => (time < 0 ? oldest : Math.min(oldest, time)), latest)

const countOnSource = async (
  { incoming }: PairMove,
  now: Survey,
  item: LackingTopic,
  signal: AbortSignal,
): Promise<UncopiedTopic> => {
  const first = getFirstLacking(item)
  const logs = listKnownValues(listTopicsOf(getPair(now).source).get(item.topic)?.partitions.slice(first) ?? [])
  if (first + logs.length < item.partitions) return toUncounted(item)
  const partitions = logs.map((_, at) => ({ topic: item.topic, partition: first + at }))
  const oldest = await incoming.source.ports.kafka.offsets({ kind: 'since', time: 0 }, partitions, signal)
  const times = oldest.flatMap(({ timestamp }) => timestamp ?? [])
  const since = oldest.every(({ offset }) => offset.known) ? findOldest(times, now.takenAt) : null
  return { ...toUncounted(item), records: sumBy(logs, countRecords), since }
}

const countInBackup = async (
  { openBackups }: PairMove,
  name: string | undefined,
  items: readonly LackingTopic[],
  signal: AbortSignal,
): Promise<readonly UncopiedTopic[]> => {
  if (openBackups === null || name === undefined) return items.map(toUncounted)
  const { store, keyring } = await openBackups()
  const archives = await openBackupChain(store, name, keyring, signal)
  const backedUpAt = Math.max(...archives.map(({ manifest }) => parseInstant(manifest.backup_date)))
  const names = items.map(({ topic }) => topic)
  const stored = Map.groupBy(listStoredPartitions(archives, names), ({ topic }) => topic)
  return items.map((item) => {
    const lacking = (stored.get(item.topic) ?? []).filter(({ partition }) => partition >= getFirstLacking(item))
    const times = lacking.flatMap(({ segments }) => segments.map(({ segment }) => segment.minTimestamp))
    return {
      ...toUncounted(item),
      records: sumBy(lacking, ({ records }) => records),
      since: findOldest(times, backedUpAt),
      backup: { name, store: store.location },
    }
  })
}

const countUncopied = async (
  move: PairMove,
  now: Survey,
  { backupOf }: SourceSettings,
  items: readonly LackingTopic[],
  signal: AbortSignal,
): Promise<readonly UncopiedTopic[]> => {
  if (backupOf === undefined) return Promise.all(items.map((item) => countOnSource(move, now, item, signal)))
  const byBackup = [...Map.groupBy(items, ({ topic }) => backupOf.get(topic))]
  return (await Promise.all(byBackup.map(([name, same]) => countInBackup(move, name, same, signal)))).flat()
}

export const describeUncopiedTopic = ({ what, records }: UncopiedTopic): string =>
  `the mirror has not copied ${what}${records ? `, with at least ${plural(records, 'record')}` : ''}`

export const findUncopiedTopics = (move: PairMove, read: SourceSettingsReader): Decision<UncopiedTopics> =>
  decide<UncopiedTopics>({
    id: 'find-uncopied-topics',
    title: 'Look for topics and partitions that the mirror has not found',
    why: 'The standby lacks all their records, however recent its other copies are.',
    budget: { ...SHORT_BUDGET, deadline: minutes(10) },
    resolve: resolveOnPair<UncopiedTopics>(async (now, world) => {
      if (hasSwitched(now)) return { target: { topics: [] } }
      const settings = await read(world)
      const { missing } = compareSides(move, now, settings)
      const count = (signal: AbortSignal) => countUncopied(move, now, settings, missing, signal)
      const counted = await toKnown(callWithin(world.clock, COUNT_TIMEOUT_MS, count), settings.origin)
      return { target: { topics: counted.known ? counted.value : missing.map(toUncounted) } }
    }),
    isRoutine: () => true,
    summary: ({ topics }) => joinTruncated(topics.map(({ what }) => what)) || 'kdr knows of none',
  })

/** A failback appends these records to their own topics, so a restore into those topics would double them. */
export const adviseOnUncopiedRecords = (cluster: string, { topics }: UncopiedTopics): readonly FollowUp<Message>[] =>
  [...Map.groupBy(topics, ({ backup }) => backup?.name).values()].flatMap((same) => {
    const [backup, names] = [same[0]?.backup, same.flatMap(({ topic, records }) => (records ? topic : []))]
    if (!backup || names.length === 0) return []
    const flags = [...names.flatMap((name) => ['--topic', name]), '--topic-prefix', 'restored.', '--no-groups']
    return {
      text: `if clients need the uncopied records of ${joinTruncated(names)} before a failback, restore them into new topics`,
      command: kdrOn(cluster, 'backup', 'restore', backup.name, 'all', ...flags, '--store', backup.store),
      missing: 'records',
    }
  })

interface CreationTarget {
  readonly what: string
  readonly created: readonly NewTopic[]
  readonly grown: readonly NewTopic[]
}

/** Builds the task that creates them. A failure does not hold up the failover: the closing comparison reports it. */
export const createUncopiedTopics = (move: PairMove, read: SourceSettingsReader): Task =>
  perform<CreationTarget, readonly string[]>({
    id: 'create-uncopied-topics',
    title: 'Create the topics and partitions that the standby lacks',
    brief: true,
    why: 'Clients cannot use a missing topic. With fewer partitions, a key would go to another partition than before.',
    effect: 'change',
    optional: true,
    guards: [],
    budget: SHORT_BUDGET,
    resolve: resolveOnPair<CreationTarget>(async (now, world) => {
      const settings = await read(world)
      const { missing } = compareSides(move, now, settings)
      if (missing.length === 0) return { nothing: 'kdr knows of none' }
      const plan = (kind: LackingTopic['kind']) =>
        selectMissing(missing, kind).map((item) => planCopy(now, settings, item))
      return {
        target: { what: describeMissing(missing, 10).join(' and '), created: plan('topic'), grown: plan('partitions') },
      }
    }),
    preview: ({ what, created, grown }, commands) => ({
      sentence: `create ${what} on ${move.incoming.target.cluster}, without records`,
      commands: [
        ...created.map((topic) => formatCreateTopic(commands, topic)),
        ...grown.map(({ name, partitions }) => formatAddPartitions(commands, name, partitions)),
      ].slice(0, 5),
    }),
    act: async ({ change: { restore } }, { created, grown }, signal) => {
      const counts = new Map(grown.map(({ name, partitions }) => [name, partitions]))
      const answers = [
        await toKnown(restore.createTopics(created, signal), 'CreateTopics', signal),
        await toKnown(restore.createPartitions(counts, signal), 'CreatePartitions', signal),
      ]
      return answers.flatMap((refused) =>
        refused.known ? Array.from(refused.value, (each) => each.join(': ')) : refused.why,
      )
    },
    warning: (problems) => problems.length > 0 && 'followed-up',
    summary: (problems, { what }) =>
      problems.length === 0 ? `created ${what}` : `NOT CREATED: ${joinTruncated(problems)}`,
  })
