// Compares the topics in the journal of an unfinished restore with the cluster, to find out which of them
// `kdr runs abandon` may delete or has to open.

import type { TopicRestorePlan } from '../../backup/restore/plan.ts'
import {
  matchRunTopic,
  RESTORE_KINDS,
  type RestoreRun,
  type RunTopic,
  readRestoreRun,
  readRestoreRuns,
} from '../../backup/restore/restore-run.ts'
import { compact, unique } from '../../collections.ts'
import { KEEP_TOPICS_ID, readAbandonAttempt, type TopicChoice } from '../../engine/abandonment.ts'
import type { JournalLine } from '../../engine/journal.ts'
import type { TaskResolution } from '../../engine/task.ts'
import type { FenceNames } from '../../judgement/client-fence.ts'
import { explainUnread, hasFacts } from '../../model/facts.ts'
import { toSharedIdentity } from '../../model/node.ts'
import { ABANDON_RUNBOOK_ID } from '../../model/run-id.ts'
import type { Survey } from '../../model/survey.ts'
import { type Instant, parseInstant } from '../../units.ts'
import { indexTopicPlans } from '../restore/context.ts'
import { describeFenceAcls, type RaisedFence } from '../restore/fence.ts'
import { findLiveTopic, isInLoadMode, type LiveTopic } from '../restore/live-topic.ts'
import type { FenceReceipt } from '../restore/raise-fence.ts'
import { refuseRegistryTopic } from '../restore/schemas.ts'
import type { AbandonedRun } from './close-run.ts'

export const TOPIC_ASPECTS = ['partitions', 'contents', 'rights', 'registry'] as const

export interface AbandonedRestore extends RestoreRun, Pick<AbandonedRun, 'mayLackLines'> {
  readonly startedAt: Instant
  readonly fence: FenceNames & FenceReceipt & Pick<RaisedFence, 'existing'>
  /** The topics that the run has replaced because clients came first. They may have the records of those clients. */
  readonly replaced: ReadonlySet<string>
  /** The topics in which the run has found records that its fence should have kept out. */
  readonly breached: ReadonlySet<string>
  /** The topics that `--topics keep` has begun to open: by name for this run, and by id for other runs. */
  readonly kept: ReadonlySet<string>
  /** Whether an earlier `--topics keep` of this run has finished. */
  readonly isKept: boolean
  /** Whether the run has passed the task that ends the pause of kdr protect. */
  readonly isNoted: boolean
  /** The groups of the backup, each with the topics that it reads. */
  readonly readers: readonly { readonly group: string; readonly topics: readonly string[] }[]
  readonly connectTopics: readonly string[]
  /** The topics that a later restore has begun and not finished, and that no abandon has kept or deleted. */
  readonly unfinishedElsewhere: ReadonlySet<string>
  /** The earlier restores with unfinished topics that this run has fenced or planned, but has not worked on. */
  readonly predecessors: readonly Predecessor[]
}

interface Predecessor {
  readonly run: string
  readonly topics: readonly RunTopic[]
  /** The choices with which it was abandoned. */
  readonly choices: readonly TopicChoice[]
}

/** Returns the targets of a task. An older release may have written fewer fields. */
const listJournalledTargets = <T>(lines: readonly JournalLine[], type: 'step.intent' | 'step.settled', step: string) =>
  lines.flatMap((line) => (line.type === type && line.step === step ? [(line.target ?? {}) as Partial<T>] : []))

const readFence = (lines: readonly JournalLine[]): AbandonedRestore['fence'] => {
  const plan = listJournalledTargets<FenceNames & { doubt: string | null }>(lines, 'step.settled', 'plan-fence').at(-1)
  const raised = listJournalledTargets<RaisedFence>(lines, 'step.settled', 'record-fence').at(-1)
  return {
    topics: plan?.topics ?? [],
    groups: plan?.groups ?? [],
    existing: raised?.existing ?? [],
    ownPrincipals: raised?.ownPrincipals ?? [],
    obstacle: raised === undefined ? 'the restore has set no DENY ACLs' : (raised.obstacle ?? plan?.doubt ?? null),
  }
}

const isUnfinished = ({ state }: RunTopic): boolean => state !== 'planned' && state !== 'open'

/**
 * Whether the topic counts as the run's own: the run has created it, or has taken it over without records and fenced
 * it. A running client makes Kafka create such a topic, before the run has made its plan or after that.
 */
const isOwnTopic = ({ plan }: RestoreRun, { name, origin }: RunTopic, isFenced: boolean): boolean => {
  const wasMissing = plan !== null && indexTopicPlans(plan).get(name)?.was === 'missing'
  return origin === 'created' || (isFenced && (origin === 'empty' || wasMissing))
}

/** Finds the topics that the restore shares with other unfinished ones. */
const findSharedTopics = (
  restore: RestoreRun,
  fence: FenceNames,
  all: readonly RestoreRun[],
  listChoices: (run: string) => readonly TopicChoice[],
  fencedRuns: ReadonlySet<string>,
): Pick<AbandonedRestore, 'unfinishedElsewhere' | 'predecessors'> => {
  const names = new Set([...fence.topics, ...restore.topics.keys(), ...restore.takenOver.keys()])
  const [unfinishedElsewhere, predecessors] = [new Set<string>(), [] as Predecessor[]]
  for (const other of all) {
    const { run, changedAt } = other
    const choices = listChoices(run)
    if (run === restore.run || choices.includes('keep')) continue
    const topics = listTopicsWithRecordLoad(other).filter((topic) => names.has(topic.name) && isUnfinished(topic))
    const isEarlier = ({ name }: RunTopic) => changedAt < restore.changedAt && !restore.takenOver.has(name)
    if (topics.some(isEarlier)) predecessors.push({ run, choices, topics: topics.filter(isEarlier) })
    for (const topic of topics) {
      const isDeleted = choices.includes('delete') && isOwnTopic(other, topic, fencedRuns.has(run))
      if (!isEarlier(topic) && !isDeleted) unfinishedElsewhere.add(topic.name)
    }
  }
  return { unfinishedElsewhere, predecessors }
}

/** Returns null if the run is no restore. The result lacks the topics that a later restore has taken over. */
export const readAbandonedRestore = ({ id, lines, mayLackLines, readRuns }: AbandonedRun): AbandonedRestore | null => {
  const own = readRestoreRun(lines)
  if (own === null) return null
  const others = readRuns(RESTORE_KINDS).filter(
    ([first]) =>
      first?.type === 'run.started' &&
      first.run !== id &&
      toSharedIdentity(first) === toSharedIdentity({ ...first, identity: own.identity }),
  )
  const all = readRestoreRuns([...others, lines])
  const restore = all.find(({ run }) => run === id) ?? own
  const abandons = readRuns([ABANDON_RUNBOOK_ID])
  const finished = abandons.flatMap((each) => readAbandonAttempt(each) ?? []).filter(({ isFinished }) => isFinished)
  const listChoices = (run: string) => compact(finished.map(({ options }) => options.run === run && options.topics))
  const fence = readFence(lines)
  const fencedRuns = new Set(
    others.flatMap((each) => (each[0]?.type === 'run.started' && readFence(each).obstacle === null ? each[0].run : [])),
  )
  const kept = abandons.flatMap((each) =>
    listJournalledTargets<Record<'topics' | 'ids', readonly string[]>>(each, 'step.intent', KEEP_TOPICS_ID).flatMap(
      ({ topics = [], ids = [] }) => (readAbandonAttempt(each)?.options.run === id ? topics : ids),
    ),
  )

  type Names = Record<'topics' | 'unfenced', readonly string[]>
  type Order = { groups: AbandonedRestore['readers']; connect: { outside: readonly string[] } }
  const replacements = listJournalledTargets<Names>(lines, 'step.intent', 'written-replace-topics')
  const order = listJournalledTargets<Order>(lines, 'step.settled', 'order-topics').at(-1)
  const clients = listJournalledTargets<Pick<AbandonedRestore, 'readers'>>(lines, 'step.settled', 'find-clients').at(-1)
  return {
    ...restore,
    mayLackLines,
    startedAt: parseInstant(lines[0]?.at ?? ''),
    fence,
    ...findSharedTopics(restore, fence, all, listChoices, fencedRuns),
    replaced: new Set(replacements.flatMap(({ topics = [] }) => topics)),
    breached: new Set(replacements.flatMap(({ unfenced = [] }) => unfenced)),
    kept: new Set(kept),
    isNoted: lines.some(
      (line) => (line.type === 'step.settled' || line.type === 'step.nothing') && line.step === 'note-restore',
    ),
    isKept: listChoices(id).includes('keep'),
    readers: order?.groups ?? clients?.readers ?? [],
    connectTopics: order?.connect?.outside ?? [],
  }
}

/** A topic whose records the restore leaves out has its final settings at once, and is never closed to clients. */
const listTopicsWithRecordLoad = ({ topics, options }: RestoreRun): readonly RunTopic[] =>
  options.what === 'metadata' ? [] : [...topics.values()].filter(({ isWithoutRecords }) => !isWithoutRecords)

export const isRestoreOfCluster = ({ options }: RestoreRun): boolean =>
  options.topics.length === 0 && options.topicPrefix === null

export const hasChangedTopics = (restore: RestoreRun): boolean =>
  listTopicsWithRecordLoad(restore).some(({ state }) => state !== 'planned')

/** Whether the run has changed a topic that it has not opened, so that the operator must say what becomes of it. */
export const needsTopicChoice = (restore: RestoreRun): boolean => listTopicsWithRecordLoad(restore).some(isUnfinished)

/** Why kdr does not delete a topic. */
export const REASONS_TO_STAY = {
  opened: 'they were opened to clients',
  'maybe-opened': 'the journal is incomplete, and they may have been opened to clients',
  'not-created': 'the restore has not created them',
  unproven: 'the journal does not prove that the restore has created them',
  registry: 'a running Schema Registry uses them',
  other: 'they were created again since the restore',
  untouched: 'the restore has not changed them',
} as const

export interface RestoredTopic {
  readonly topic: string
  readonly journalled: RunTopic
  readonly plan: TopicRestorePlan
  readonly live: LiveTopic
  /** Why kdr must not delete it, or null if it may. */
  readonly stays: keyof typeof REASONS_TO_STAY | null
}

export interface RestoredTopics {
  readonly present: readonly RestoredTopic[]
  /** The topics of the plan that the cluster lacks. */
  readonly absent: readonly string[]
}

/** Returns why clients may be able to write to the topic, or null if DENY ACLs keep them out. */
export const explainUnfenced = ({ fence, breached }: AbandonedRestore, now: Survey, topic: string): string | null => {
  const { isFenced, why } = describeFenceAcls(fence, now, topic)
  if (!isFenced) return why
  return breached.has(topic) ? BREACHED_FENCE : null
}

export const BREACHED_FENCE = 'a client has written in spite of the DENY ACLs'

const findReasonToStay = (
  restore: AbandonedRestore,
  now: Survey,
  journalled: RunTopic,
  live: LiveTopic,
): RestoredTopic['stays'] => {
  const { name, state } = journalled
  if (state === 'planned') return 'untouched'
  const match = matchRunTopic(journalled, { id: live.shape.id, hasLoadMarker: isInLoadMode(live) })
  if (match === 'other') return live.shape.id === journalled.formerId ? 'untouched' : 'other'
  if (state === 'open' || restore.kept.has(name) || restore.kept.has(live.shape.id ?? name)) return 'opened'
  if (restore.mayLackLines && !isInLoadMode(live) && !describeFenceAcls(restore.fence, now, name).isFenced)
    return 'maybe-opened'
  if (!isOwnTopic(restore, journalled, explainUnfenced(restore, now, name) === null)) return 'not-created'
  if (match === 'unknown') return 'unproven'
  const isUsed = refuseRegistryTopic(now, name, '') !== null && explainUnfenced(restore, now, name) !== null
  return isUsed ? 'registry' : null
}

/** Finds the topics of the restore in a survey with `TOPIC_ASPECTS`. */
export const findRestoredTopics = (restore: AbandonedRestore, now: Survey): TaskResolution<RestoredTopics> => {
  if (!hasFacts(now, 'contents')) return explainUnread(now, 'contents')
  const [present, absent]: [RestoredTopic[], string[]] = [[], []]
  for (const journalled of listTopicsWithRecordLoad(restore)) {
    const { name: topic } = journalled
    const [found, plan] = [findLiveTopic(now, topic), restore.plan && indexTopicPlans(restore.plan).get(topic)]
    if (!('target' in found)) return found
    const live = found.target
    if (live === null) absent.push(topic)
    else if (plan)
      present.push({ topic, journalled, plan, live, stays: findReasonToStay(restore, now, journalled, live) })
  }
  const unplanned = restore.plan === null ? restore.fence.topics : []
  return {
    target: {
      present,
      absent: unique([...absent, ...unplanned.filter((name) => !now.contents.value.topics.has(name))]),
    },
  }
}

/** Whether this is the topic that the restore has worked on. */
export const isChangedByRun = ({ stays }: RestoredTopic): boolean => stays !== 'other' && stays !== 'untouched'

export const listTopicNames = (topics: readonly { readonly topic: string }[]): readonly string[] =>
  topics.map(({ topic }) => topic)
