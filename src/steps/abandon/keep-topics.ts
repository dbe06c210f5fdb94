// The tasks of `kdr runs abandon` that give topics their final settings although their restore is unfinished:
// `keepTopics` for `--topics keep`, and `resetUnloadedTopics` for the topics that `--topics delete` leaves.

import { maxOffset, minOffset } from '../../backup/format/offsets.ts'
import { isFillerRecord, readTargetRecord } from '../../backup/restore/checkpoint.ts'
import { diffTopicConfigs } from '../../backup/restore/topic-configs.ts'
import { compact, joinTruncated, sumBy, unique } from '../../collections.ts'
import { KEEP_TOPICS_ID } from '../../engine/abandonment.ts'
import { act, perform, type Task, type TaskResolution } from '../../engine/task.ts'
import { KdrError } from '../../errors.ts'
import { getRegistryView } from '../../judgement/schema-registry.ts'
import { advise, kdr, type Message } from '../../model/advice.ts'
import { findBrokerDefaults } from '../../model/contents.ts'
import { valueForDisplay } from '../../model/known.ts'
import { formatPartition } from '../../model/partitions.ts'
import { describeRetention, getRetentionBytes, getRetentionMs, hasUnlimitedRetention } from '../../model/retention.ts'
import type { Survey } from '../../model/survey.ts'
import type { FollowUp } from '../../model/verdict.ts'
import type { ReadWorld, WriteWorld } from '../../ports/world.ts'
import { asProjected, projectTopics } from '../../survey/projection.ts'
import { type Instant, minutes, plural, seconds } from '../../units.ts'
import { readFirstOffsetsSince } from '../restore/client-writes.ts'
import {
  findDeclaredTopic,
  getAccessPart,
  getPlannedEndOffset,
  listLoadOnlyConfigs,
  TOPICS_UNREADABLE,
  toTargetPartition,
} from '../restore/context.ts'
import { isInLoadMode } from '../restore/live-topic.ts'
import { formatBackupCommand } from '../restore/note-restore.ts'
import { applyTopicConfigChanges, checkConfigsChanged } from '../restore/topic-configs.ts'
import { listPlannedExtents } from './copies.ts'
import {
  type AbandonedRestore,
  findRestoredTopics,
  isChangedByRun,
  isRestoreOfCluster,
  listTopicNames,
  type RestoredTopic,
  type RestoredTopics,
  TOPIC_ASPECTS,
} from './restore.ts'

const ASPECTS = [...TOPIC_ASPECTS, 'declarations'] as const
const BUDGET = { expected: seconds(10), deadline: minutes(30) }
const MAX_LISTED_KEPT_TOPICS = 20

const getOverrides = ({ live }: RestoredTopic) => new Map(Object.entries(live.shape.configs ?? {}))

/** Whether the topic still has settings that the restore gave it for the time being. */
const hasTemporarySettings = (now: Survey, each: RestoredTopic): boolean =>
  isChangedByRun(each) &&
  findDeclaredTopic(now, each.topic)?.isManaged !== true &&
  (isInLoadMode(each.live) || hasUnlimitedRetention(getOverrides(each)))

/** A topic that a client has created may have fewer replicas than the plan, and must still accept writes. */
const computeChanges = (each: RestoredTopic) => {
  const { final } = each.plan
  const { replicationFactor } = each.live.shape
  const isTooHigh = Number(final['min.insync.replicas']) > replicationFactor
  const wanted = { ...final, ...(isTooHigh && { 'min.insync.replicas': String(replicationFactor) }) }
  return diffTopicConfigs(getOverrides(each), wanted, listLoadOnlyConfigs(each.plan))
}

/** Returns those of the named topics that have temporary settings, or null if the topics could not be read. */
const listUnsettled = (restore: AbandonedRestore, now: Survey, topics: readonly string[]) => {
  const [found, names] = [findRestoredTopics(restore, now), new Set(topics)]
  if (!('target' in found)) return null
  return found.target.present.filter(
    (each) => names.has(each.topic) && hasTemporarySettings(now, each) && Object.keys(computeChanges(each)).length > 0,
  )
}

/**
 * Deletes the filler of an interrupted restore, which consumers would read. It stops at the first record of a client.
 */
const deleteFiller = async (
  world: WriteWorld,
  restore: AbandonedRestore,
  topics: readonly RestoredTopic[],
  signal: AbortSignal,
): Promise<void> => {
  const loading = topics.filter(({ journalled, live }) => journalled.mayHaveRecords && isInLoadMode(live))
  const rows = listPlannedExtents(restore, loading).filter(({ plan, start, end }) => start < minOffset(end, plan.base))
  // Filler has no timestamp.
  const firstRecords = await readFirstOffsetsSince(
    world,
    rows.map(({ plan }) => plan),
    0,
    signal,
  )
  const deletions = []
  for (const [at, { plan, start, end }] of rows.entries()) {
    const [partition, first] = [toTargetPartition(plan), firstRecords[at] ?? start]
    const before = minOffset(minOffset(end, plan.base), first < 0n ? end : first)
    if (before <= start) continue
    const edges = await Promise.all(
      [start, before - 1n].map((offset) => readTargetRecord(world.backup, partition, offset, signal)),
    )
    if (edges.every((record) => record !== null && isFillerRecord(record))) deletions.push({ ...partition, before })
  }
  if (deletions.length > 0) await world.change.restore.deleteRecords(deletions, signal)
}

const applyFinalSettings = async (
  world: WriteWorld,
  restore: AbandonedRestore,
  names: readonly string[],
  signal: AbortSignal,
): Promise<void> => {
  const topics = listUnsettled(restore, await world.survey(ASPECTS), names)
  if (topics === null) throw new KdrError(TOPICS_UNREADABLE, { code: 'not-seen', exit: 'unknown' })
  if (topics.length === 0) return
  // This comes first, because a compacted topic refuses the deletion of records.
  await deleteFiller(world, restore, topics, signal)
  await applyTopicConfigChanges(world, new Map(topics.map((each) => [each.topic, computeChanges(each)])), signal)
}

const projectFinalSettings = (restore: AbandonedRestore, now: Survey, names: readonly string[]): Survey => {
  const topics = listUnsettled(restore, now, names) ?? []
  const finals = new Map(topics.map(({ topic, plan }) => [topic, plan.final]))
  return projectTopics(
    now,
    topics.map(({ live }) => live.shape),
    (topic, name) => ({
      ...topic,
      overrides: asProjected(new Map(Object.entries(finals.get(name) ?? {}))),
    }),
  )
}

interface Expiry {
  readonly topic: string
  readonly partitions: readonly number[]
  readonly what: string
}

/** Finds the records that the final retention of these topics would delete at the time `at`. */
const findExpiries = async (
  world: ReadWorld,
  restore: AbandonedRestore,
  now: Survey,
  topics: readonly RestoredTopic[],
  at: Instant,
): Promise<readonly Expiry[]> => {
  const [defaults, signal] = [findBrokerDefaults(now.contents), world.clock.deadline(BUDGET.deadline)]
  const expiries: Expiry[] = []
  for (const [retention, same] of Map.groupBy(topics, ({ plan }) => getRetentionMs(plan.final, defaults))) {
    const rows = listPlannedExtents(restore, same).filter(({ start, end }) => end > start)
    const read = (time: Instant) =>
      readFirstOffsetsSince(
        world,
        rows.map(({ plan }) => plan),
        Math.max(0, time),
        signal,
      )
    const [oldest, young] = retention === null ? [[], []] : [await read(0), await read(at - retention)]
    const counted = rows.map(({ plan, end }, index) => {
      const orEnd = (offset = -1n) => (offset < 0n ? end : offset)
      return { ...plan, old: Number(orEnd(young[index]) - orEnd(oldest[index])) }
    })
    const byTopic = Map.groupBy(counted, ({ target }) => target)
    for (const { topic, plan } of same) {
      // kdr does not know the size of a half-loaded partition, so any limit by size may delete records.
      const hasSizeLimit = getRetentionBytes(plan.final, defaults) !== null
      const losing = (byTopic.get(topic) ?? []).filter(({ old }) => old > 0 || hasSizeLimit)
      const records = hasSizeLimit
        ? 'the records'
        : `up to ${plural(
            sumBy(losing, ({ old }) => old),
            'record',
          )}`
      const what = `${records} beyond its retention of ${describeRetention(plan.final, defaults)}`
      if (losing.length > 0) expiries.push({ topic, partitions: losing.map(({ partition }) => partition), what })
    }
  }
  return expiries
}

/** Says for each topic which records of the backup it lacks. */
const describeTopicsLackingRecords = (
  restore: AbandonedRestore,
  { present, absent }: RestoredTopics,
): readonly string[] => {
  const plans = Map.groupBy(restore.plan?.partitions ?? [], ({ target }) => target)
  const countAll = (topic: string) => sumBy(plans.get(topic) ?? [], ({ records }) => records)
  const describe = (each: RestoredTopic): string | false => {
    const { topic, journalled, live, plan, stays } = each
    const all = plural(countAll(topic), 'record')
    if (stays !== 'other' && (journalled.state === 'open' || journalled.state === 'verified')) return false
    if (restore.replaced.has(topic)) return `${topic} may lack any of its ${all}, and those that clients wrote early`
    const isForeign =
      journalled.state === 'written' || stays === 'other' || (!journalled.mayHaveRecords && plan.was !== 'there')
    const lacking = sumBy(plans.get(topic) ?? [], (row) => {
      const end = maxOffset(live.extents[row.partition]?.end ?? 0n, row.base)
      return Math.max(0, Number(getPlannedEndOffset(row) - end))
    })
    if (isForeign && countAll(topic) > 0)
      return `${topic} lacks ${journalled.mayHaveRecords ? 'up to ' : ''}all of its ${all}`
    return lacking > 0 && `${topic} lacks ${lacking} of its ${all}`
  }
  return compact([
    ...present.map(describe),
    ...absent.map(
      (topic) =>
        `${topic} does not exist${countAll(topic) > 0 ? `, and had ${plural(countAll(topic), 'record')}` : ''}`,
    ),
  ])
}

/** Lists the groups of the backup that have no offset in one of these topics, as far as kdr can see. */
const listUnplacedGroups = ({ readers }: AbandonedRestore, now: Survey, closed: ReadonlySet<string>) => {
  const groups = valueForDisplay(getAccessPart(now, 'groups'), null)
  return readers.flatMap(({ group, topics }) => {
    const placed = new Set(Array.from(groups?.get(group)?.offsets ?? [], ([{ topic }]) => topic))
    return topics.some((topic) => closed.has(topic) && !placed.has(topic)) ? [group] : []
  })
}

interface KeptTopics {
  readonly topics: readonly string[]
  /** A later `kdr runs abandon` recognises the opened topics by these ids. */
  readonly ids: readonly string[]
  readonly missing: readonly string[]
  readonly expiries: readonly Expiry[]
  /** The groups that lack their offsets. */
  readonly groups: readonly string[]
  readonly lacksSchemas: boolean
}

const listMissingRecordLines = ({ missing }: KeptTopics): readonly string[] =>
  compact([
    ...missing.slice(0, MAX_LISTED_KEPT_TOPICS),
    missing.length > MAX_LISTED_KEPT_TOPICS && `${missing.length - MAX_LISTED_KEPT_TOPICS} more topics lack records`,
  ])

/** Lists the consequences that need a person. Both the question and the ending have them. */
const listKeptTopicConsequences = (restore: AbandonedRestore, kept: KeptTopics): readonly FollowUp<Message>[] => {
  const backup = restore.chosen?.name ?? restore.options.name
  const connect = restore.connectTopics.filter((topic) => kept.topics.includes(topic))
  return compact([
    kept.groups.length > 0 && {
      text: `set the missing offsets of ${joinTruncated(kept.groups, 10)}, or the consumers begin where auto.offset.reset says`,
      command: null,
    },
    kept.lacksSchemas && {
      text: 'restore the missing schemas before a producer registers one, or one id may mean two schemas',
      command: kdr('recover', 'schema-registry', '--backup', backup),
    },
    connect.length > 0 && {
      text: `stop every Kafka Connect worker that has run since before the loss, or it stores its positions in ${joinTruncated(connect)} and skips the lost records`,
      command: null,
    },
    {
      text: 'if the backups are paused, let them continue with a full backup of the topics as they are',
      command: formatBackupCommand(restore),
    },
    isRestoreOfCluster(restore) && {
      text: 'if you do without the missing records, accept that, or the diagnosis goes on reporting lost data',
      command: kdr('assess', '--accept-reset', '--store', restore.options.store),
    },
  ])
}

export const keepTopics = (restore: AbandonedRestore): Task => {
  /**
   * The figures are counted once for a set of topics. Running clients change them, and kdr would ask again and again.
   */
  let counted: { readonly key: string; readonly target: KeptTopics } | null = null

  const resolve = async (world: ReadWorld): Promise<TaskResolution<KeptTopics>> => {
    const now = await world.survey(ASPECTS)
    const found = findRestoredTopics(restore, now)
    if (!('target' in found)) return found
    const { present, absent } = found.target
    const closed = present.filter(({ journalled }) => journalled.state !== 'open')
    if (closed.length + absent.length === 0) return { nothing: 'the restore has opened all its topics' }

    const topics = unique([...listTopicNames(closed), ...absent])
    const unsettled = listUnsettled(restore, now, topics) ?? []
    if (restore.isKept && unsettled.length === 0 && topics.every((topic) => restore.kept.has(topic)))
      return { nothing: 'the topics are already kept' }
    const key = JSON.stringify([topics, unsettled.map(({ live }) => live.shape.id)])
    if (counted?.key === key) return { target: counted.target }

    const isSchemas = (topic: string) => topic === (getRegistryView(now)?.topic ?? '_schemas')
    const schemas = { present: closed.filter(({ topic }) => isSchemas(topic)), absent: absent.filter(isSchemas) }
    const target = {
      topics,
      ids: compact(closed.map(({ live }) => live.shape.id)),
      missing: describeTopicsLackingRecords(restore, { present: closed, absent }),
      expiries: await findExpiries(world, restore, now, unsettled, now.takenAt),
      groups: listUnplacedGroups(restore, now, new Set(topics)),
      lacksSchemas: describeTopicsLackingRecords(restore, schemas).length > 0,
    }
    counted = { key, target }
    return { target }
  }

  return perform<KeptTopics, void>({
    id: KEEP_TOPICS_ID,
    title: 'Keep the topics as they are',
    brief: true,
    why: 'They get their own settings back. Once clients write to them, no restore can continue their load.',
    effect: 'change',
    raiseEffect: ({ expiries }) => (expiries.length > 0 ? 'lose-data' : 'change'),
    aspects: ASPECTS,
    guards: [],
    budget: BUDGET,
    resolve,
    losses: ({ expiries }) =>
      expiries.length === 0
        ? undefined
        : {
            headline: `Retention will delete records of ${plural(expiries.length, 'topic')} within minutes.`,
            partitions: expiries.flatMap(({ topic, partitions }) =>
              partitions.map((partition) => formatPartition({ topic, partition })),
            ),
            allPartitions: true,
            statement: expiries.map(({ topic, what }) => `${topic}: ${what}`),
            challenge: 'expire',
          },
    preview: (kept) => ({
      sentence: `give up the restore of ${joinTruncated(kept.topics, 10)}, and let clients use what is there`,
      changes: compact([
        ...listMissingRecordLines(kept).map((line) => `missing: ${line}`),
        kept.missing.length === 0 && 'by their offsets, no record of the backup is missing',
        kept.expiries.length === 0 && 'retention and compaction apply again; no record is beyond its retention now',
        ...listKeptTopicConsequences(restore, kept).map(({ text, command }) =>
          command === null ? text : advise`${text}: ${command}`,
        ),
      ]),
    }),
    act: (world, { topics }, signal) => applyFinalSettings(world, restore, topics, signal),
    expect: (now, { topics }) => projectFinalSettings(restore, now, topics),
    followUps: (kept) =>
      compact([
        kept.missing.length > 0 && {
          text: `keep the backup while you need the missing records: ${listMissingRecordLines(kept).join('; ')}`,
          command: null,
        },
        ...listKeptTopicConsequences(restore, kept),
      ]),
    summary: () => 'the topics have their own settings again',
  })
}

/**
 * Ends the load mode of the topics that the restore has neither created nor loaded. A later restore would not do that
 * if its backup lacks them.
 */
export const resetUnloadedTopics = (restore: AbandonedRestore): Task =>
  act<{ readonly topics: readonly string[] }>({
    id: 'abandon-reset-settings',
    title: 'Restore the settings of the topics that stay',
    brief: true,
    why: 'They have no record of the restore, but still have its temporary settings.',
    effect: 'change',
    aspects: ASPECTS,
    guards: [],
    budget: BUDGET,
    resolve: async (world) => {
      const now = await world.survey(ASPECTS)
      const found = findRestoredTopics(restore, now)
      if (!('target' in found)) return found
      const unloaded = found.target.present.filter(
        ({ stays, journalled }) => stays === 'not-created' && !journalled.mayHaveRecords,
      )
      const unsettled = listUnsettled(restore, now, listTopicNames(unloaded)) ?? []
      const expiring = listTopicNames(await findExpiries(world, restore, now, unsettled, now.takenAt))
      const topics = listTopicNames(unsettled).filter((topic) => !expiring.includes(topic))
      return topics.length === 0 ? { nothing: 'there is no such topic' } : { target: { topics } }
    },
    preview: ({ topics }) => ({
      sentence: `restore the settings of ${joinTruncated(topics, 10)}`,
      outcome: 'retention, compaction and limits apply as before',
    }),
    act: (world, { topics }, signal) => applyFinalSettings(world, restore, topics, signal),
    expect: (now, { topics }) => projectFinalSettings(restore, now, topics),
    done: (now, { topics }) =>
      checkConfigsChanged(
        listUnsettled(restore, now, topics)?.map(computeChanges) ?? [null],
        `the settings of ${plural(topics.length, 'topic')} are restored`,
        (left) => `${plural(left, 'topic has', 'topics have')} the temporary settings of a restore`,
      ),
  })
