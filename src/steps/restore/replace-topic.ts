// Replaces "live topics", which are topics as the cluster has them now, without losing one of their records. Both
// `kdr recover topic` (replace-live-topics.ts) and a rebuild (restore/replace-written.ts) are built from these tasks:
// 1. `saveTopicsInOneCopy` backs up the live topics. That backup is called the "saved copy".
// 2. `replaceSavedTopics` deletes and recreates each topic, but only if the saved copy still has all its records.
//    It blocks writes before that last comparison (block-writes.ts).
//
// A topic that cannot be saved or replaced is left as it is, and the others go on.

import { createBackup } from '../../backup/create/create-backup.ts'
import type { BackupEventListener, CreateBackupOptions } from '../../backup/create/options.ts'
import { maxOffset } from '../../backup/format/offsets.ts'
import { SAVED_COPY_CHAIN_PREFIX } from '../../backup/read/chain-ids.ts'
import { inChunks, joinTruncated, sumBy } from '../../collections.ts'
import { act, type Guard, perform, type Receipt, type Task, type TaskResolution } from '../../engine/task.ts'
import { errorMessage, hasCode, KdrError } from '../../errors.ts'
import { advise, kdr } from '../../model/advice.ts'
import type { GroupContents } from '../../model/contents.ts'
import { nameCommand } from '../../model/kdr-command.ts'
import { mapKnown } from '../../model/known.ts'
import { PartitionMap } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import { phraseTopicDeletion } from '../../model/typed-answers.ts'
import { isStillBeingDeleted, type TopicMetadata } from '../../ports/kafka-backup.ts'
import { firstTimeOnly, poll, retry } from '../../ports/retry.ts'
import type { ReadWorld, WriteWorld } from '../../ports/world.ts'
import { asProjected, projectAccessAndGroups, projectTopics } from '../../survey/projection.ts'
import { hours, minutes, plural, seconds } from '../../units.ts'
import type { RecoveryStoreOpener, TopicObstacle } from '../data-context.ts'
import { type BlockedDeletion, describeLateWrites, type TopicErrors, WriteBlocker } from './block-writes.ts'
import { protectTask, type RestoreContext, requireReadableChain } from './context.ts'
import { describeLateCommits, getLateCommits, type LateCommit, listLateCommitFollowUps } from './late-commits.ts'
import { countOffsets, findLiveTopic, isInLoadMode, type LiveTopic } from './live-topic.ts'
import { getTopicPlans, toNewTopics, withTopicOverrides } from './topics.ts'

export const LIVE_TOPIC_ASPECTS = ['partitions', 'contents'] as const

/** Counts the offsets that the topic has gained since its copy was saved. With empty `ends`, every offset counts. */
export const countUnsaved = ({ extents }: Pick<LiveTopic, 'extents'>, ends: readonly bigint[]): number =>
  sumBy(extents.entries(), ([partition, { start, end }]) =>
    Math.max(0, Number(end - maxOffset(start, ends[partition] ?? 0n))),
  )

/** How long to wait for the lock of the store, which a scheduled backup may hold for a long time. */
const SAVE_TOPIC_LOCK_TIMEOUT_MS = minutes(30)

/** Makes a full backup of the selected topics from within a task. */
export const saveCopy = async (
  world: WriteWorld,
  openStore: RecoveryStoreOpener,
  selection: Pick<CreateBackupOptions, 'topics' | 'chainId' | 'startAt'>,
  signal: AbortSignal,
) => {
  const { store, saveOptions } = await openStore()
  const { backup, kafka, clock } = world
  const options: CreateBackupOptions = {
    ...(await saveOptions()),
    type: 'full',
    chainId: `${SAVED_COPY_CHAIN_PREFIX}${clock.randomHex(8)}`,
    readsLoadingTopics: true,
    ...selection,
    schemasTopic: '',
    compression: 'auto',
    bytesPerSecond: null,
    stallTimeout: world.stallTimeout,
    rack: null,
    parallel: 8,
  }

  const report: BackupEventListener = (event) => {
    if (event.type === 'note') world.reportProgress({ detail: event.text })
    else world.reportProgress({ detail: `saving: ${plural(event.progress.records, 'record')}` })
  }

  const stopping = AbortSignal.any([signal, world.interruptSignal])
  return retry(
    clock,
    () => createBackup(options, { backup, kafka, clock, store, schemas: async () => null }, report, stopping),
    {
      when: (error) => hasCode(error, 'store-locked'),
      every: seconds(1),
      timeout: SAVE_TOPIC_LOCK_TIMEOUT_MS,
      signal: stopping,
      onWait: firstTimeOnly((error) => world.reportProgress({ detail: `waiting: ${errorMessage(error)}` })),
    },
  )
}

export interface TopicList {
  readonly topics: readonly string[]
}

export interface SaveResult {
  readonly detail: string
  /** The topics that could not be saved. */
  readonly obstacles: readonly TopicObstacle[]
}

interface SaveSpec extends Pick<Task, 'id' | 'title'> {
  readonly receipt: Receipt<SaveResult>
  readonly openStore: RecoveryStoreOpener
  readonly guards: readonly Guard<TopicList>[]
  readonly closes?: 'itself'
  /** Finds the topics that need a copy. */
  readonly resolve: (world: ReadWorld) => Promise<TaskResolution<TopicList>>
  /** Returns the beginning of the copy's chain id, by which a later task finds the copy. */
  readonly findChainPrefix?: (world: WriteWorld, signal: AbortSignal) => Promise<string>
  /** Whether the run has other work if these topics cannot be saved, as in a read-only store. */
  readonly hasOtherWork: (topics: readonly string[]) => boolean
}

/** Builds the task that backs up live topics, all in one copy. */
export const saveTopicsInOneCopy = ({ openStore, findChainPrefix, hasOtherWork, ...spec }: SaveSpec): Task =>
  perform<TopicList, SaveResult>({
    ...spec,
    brief: true,
    why: 'They and the offsets of their groups are in no backup yet. kdr deletes nothing that the store lacks.',
    effect: 'probe',
    budget: { expected: minutes(1), deadline: hours(24) },
    preview: ({ topics }) => ({
      sentence: `back up ${joinTruncated(topics, 10)} into the store`,
      commands: [kdr('backup', 'create', ...topics.flatMap((topic) => ['--topic', topic]))],
    }),
    act: async (world, { topics }, signal) => {
      const prefix = (await findChainPrefix?.(world, signal)) ?? SAVED_COPY_CHAIN_PREFIX
      try {
        const chainId = `${prefix}${world.clock.randomHex(8)}`
        const { name, records } = await saveCopy(world, openStore, { topics, chainId }, signal)
        return { detail: `${plural(records, 'record')} saved as ${name}`, obstacles: [] }
      } catch (error) {
        const isStopped = signal.aborted || world.interruptSignal.aborted
        if (!(error instanceof KdrError) || isStopped || !hasOtherWork(topics)) throw error
        const why = `repair the store first, because kdr could not save it: ${error.message}`
        return { detail: `NOT SAVED: ${error.message}`, obstacles: topics.map((topic) => ({ topic, why })) }
      }
    },
    warning: ({ obstacles }) => obstacles.length > 0 && 'followed-up',
    summary: ({ detail }) => detail,
  })

/** Returns the survey as it would look without these topics. */
export const withoutTopics = (now: Survey, names: readonly string[]): Survey =>
  projectTopics(
    now,
    names.map((name) => ({ name, partitions: 0, replicationFactor: 0 })),
    () => null,
  )

/** Returns the survey after a deletion of these topics. Kafka also deletes the group offsets in them. */
export const projectDeletion = (now: Survey, names: readonly string[]): Survey => {
  const deleted = new Set(names)
  const keepOthers = ({ offsets }: GroupContents) =>
    new PartitionMap([...offsets].filter(([{ topic }]) => !deleted.has(topic)))
  return projectAccessAndGroups(withoutTopics(now, names), (rights) => ({
    ...rights,
    groups: mapKnown(
      rights.groups,
      (all) => new Map(Array.from(all, ([id, group]) => [id, { ...group, offsets: keepOthers(group) }])),
    ),
  }))
}

export interface ReplacedTopic {
  readonly topic: string
  readonly id: string | null
  /** The offset up to which each partition is saved. The list is empty for a topic that appeared during the run. */
  readonly ends: readonly bigint[]
}

export const runAgainHint = (topic: string): string =>
  `stop the producers of ${topic} and end their transactions, ` +
  `then run the same ${nameCommand('recover')} topic again: it saves these records too`

export const describeRecordsNotInCopy = (topic: string, count: number): string =>
  `${topic} has ${plural(count, 'record')} that the saved copy lacks`

/**
 * Whether this is the new topic that kdr has created to load the records into. `replaced` is the id of the old topic.
 * On a Kafka without topic ids, kdr can only check that the topic is empty and has the settings for loading.
 */
const isRecreatedByKdr = (live: LiveTopic, replaced: string | null): boolean =>
  isInLoadMode(live) && (live.shape.id === null ? countOffsets(live.extents) === 0 : live.shape.id !== replaced)

/** Whether kdr has recreated the topic. Returns null if the topic could not be read. */
export const isReplaced = (now: Survey, { topic, id }: Pick<ReplacedTopic, 'topic' | 'id'>): boolean | null => {
  const found = findLiveTopic(now, topic)
  return 'target' in found ? found.target !== null && isRecreatedByKdr(found.target, id) : null
}

/**
 * Deletes topics, and waits until their ids are gone. Waiting for their names to disappear would not work, because a
 * client can recreate a topic at once.
 */
const deleteTopicsById = async (
  world: WriteWorld,
  topics: readonly Pick<ReplacedTopic, 'topic' | 'id'>[],
  signal: AbortSignal,
): Promise<void> => {
  const finished = new AbortController()
  const waiting = AbortSignal.any([signal, finished.signal])
  const ids = new Map(topics.map(({ topic, id }) => [topic, id]))
  const readLive = async () => (await world.backup.topics([...ids.keys()], waiting)).topics
  try {
    await Promise.race([
      world.change.restore.deleteTopics([...ids.keys()], waiting),
      poll(world.clock, readLive, {
        until: (live) => live.length > 0 && live.every(({ name, id }) => id !== ids.get(name)),
        every: 100,
        signal: waiting,
      }),
    ])
  } finally {
    finished.abort()
  }
}

/**
 * Reads where the leaders' logs end. That is beyond the high watermark while a follower lacks a record, which a producer
 * with acks=1 already takes for stored. Older Kafkas and restricted logins answer only the second request.
 */
const readLogEnds = async ({ kafka }: WriteWorld, topics: readonly TopicMetadata[], signal: AbortSignal) => {
  const ends = new PartitionMap<bigint>()
  const rows = topics.flatMap(({ name, partitions }) => partitions.map((row) => ({ ...row, topic: name })))
  for (const [broker, led] of Map.groupBy(rows, ({ leader }) => leader))
    for (const answer of broker < 0 ? [] : await kafka.offsets({ kind: 'local-end', broker }, led, signal))
      if (answer.offset.known) ends.set(answer, answer.offset.value)
  const unread = rows.flatMap(({ leaderEpoch: epoch, ...at }) =>
    ends.get(at) !== undefined || epoch === null ? [] : { ...at, epoch },
  )
  for (const answer of unread.length === 0 ? [] : await kafka.endOfEpoch(unread, signal))
    if (answer.endOffset.known && answer.endOffset.value >= 0n) ends.set(answer, answer.endOffset.value)
  return ends
}

/**
 * Reads the id and the offset ranges of those topics that exist. A topic has null if its offsets cannot be read. The
 * ranges of the `blocked` topics reach to the ends of their logs.
 */
const readTopicExtents = async (
  world: WriteWorld,
  names: readonly string[],
  blocked: ReadonlySet<string>,
  signal: AbortSignal,
) => {
  const { topics } = await world.backup.topics(names, signal)
  const partitions = topics.flatMap(({ name, partitions: own }) =>
    own.map((_, partition) => ({ topic: name, partition })),
  )
  const read = async (kind: 'log-start' | 'high-watermark') => {
    const answers = partitions.length === 0 ? [] : await world.kafka.offsets({ kind }, partitions, signal)
    return new PartitionMap(answers.flatMap((at) => (at.offset.known ? [[at, at.offset.value] as const] : [])))
  }
  const [starts, watermarks] = [await read('log-start'), await read('high-watermark')]
  const logEnds = await readLogEnds(
    world,
    topics.filter(({ name }) => blocked.has(name)),
    signal,
  )
  return new Map(
    topics.map(({ name: topic, id, partitions: own }) => {
      const extents = own.flatMap((_, partition) => {
        const sources = [starts, watermarks, blocked.has(topic) ? logEnds : watermarks]
        const [start, watermark, end] = sources.map((offsets) => offsets.get({ topic, partition }))
        if (start === undefined || watermark === undefined || end === undefined) return []
        return { start, end: maxOffset(watermark, end) }
      })
      return [topic, own.length > 0 && extents.length === own.length ? { id, extents } : null] as const
    }),
  )
}

const EXTENTS_RETRY = { every: seconds(1), timeout: seconds(20) }

/** Reads directly from the brokers, because the end offsets in a survey of many topics may already be outdated. */
const pollTopicExtents = (
  world: WriteWorld,
  names: readonly string[],
  signal: AbortSignal,
  blocked: ReadonlySet<string> = new Set(),
) => {
  const when = (error: unknown) => error instanceof KdrError
  const read = () =>
    retry(world.clock, () => readTopicExtents(world, names, blocked, signal), { ...EXTENTS_RETRY, when, signal })
  return poll(world.clock, read, { ...EXTENTS_RETRY, until: (all) => ![...all.values()].includes(null), signal })
}

const unreadOffsetsError = (topic: string): KdrError =>
  new KdrError(`the offsets of ${topic} could not be read`, { code: 'not-seen', hint: kdr('diagnose') })

/** Returns null if the topic does not exist. Throws `not-seen` if its offsets cannot be read. */
export const readExtentsBeforeDeletion = async (world: WriteWorld, topic: string, signal: AbortSignal) => {
  const live = (await pollTopicExtents(world, [topic], signal)).get(topic)
  if (live === null) throw unreadOffsetsError(topic)
  return live ?? null
}

/** The state of one action that deletes saved topics. */
interface SavedDeletion {
  readonly blocker: WriteBlocker
  readonly deletion: BlockedDeletion
  /** Gets the topics that stay. */
  readonly errors: TopicErrors
  /** Whether a topic with another id is deleted too, provided that it is empty. Otherwise it is left alone. */
  readonly deletesRecreated: boolean
}

/** Deletes those of the topics whose records are all saved. */
export const deleteSavedTopics = async (
  world: WriteWorld,
  topics: readonly ReplacedTopic[],
  { blocker, deletion, errors, deletesRecreated }: SavedDeletion,
  signal: AbortSignal,
): Promise<void> => {
  const compare = async (names: readonly string[], blocked?: ReadonlySet<string>) => {
    const found = names.length === 0 ? null : await pollTopicExtents(world, names, signal, blocked)
    const saved = topics.flatMap(({ topic, id, ends }) => {
      const live = found?.get(topic)
      if (live === null) errors.set(topic, unreadOffsetsError(topic))
      if (!live || (live.id !== id && !deletesRecreated)) return []
      // A topic with another id was created since, so none of its records is saved.
      const unsaved = countUnsaved(live, live.id === id ? ends : [])
      if (unsaved === 0) return [{ topic, id: live.id }]
      const why = describeRecordsNotInCopy(topic, unsaved)
      errors.set(topic, new KdrError(why, { code: 'records-unsaved', hint: runAgainHint(topic) }))
      return []
    })
    return { existing: [...(found?.keys() ?? [])], saved, names: saved.map(({ topic }) => topic) }
  }

  // Compare before the block too, so that a topic which stays anyway refuses no write.
  const { existing, names: wanted } = await compare(topics.map(({ topic }) => topic))
  const remove = async (ready: readonly string[], blocked: ReadonlySet<string>) => {
    const { saved, names } = await compare(ready, blocked)
    if (saved.length > 0) await deleteTopicsById(world, saved, signal)
    return names
  }
  await blocker.deleteBlocked(world, { names: existing, wanted, deletion, errors }, remove, signal)
}

/** Creates the topics, ready for their records. Returns those that a client has created first. */
const createDeletedTopics = async (
  world: WriteWorld,
  restore: RestoreContext,
  names: readonly string[],
  errors: TopicErrors,
  signal: AbortSignal,
): Promise<readonly string[]> => {
  const refusals = new Map<string, string>()
  const create = async () => {
    const topics = refusals.size === 0 ? names : names.filter((name) => isStillBeingDeleted(refusals.get(name)))
    const planned = toNewTopics(restore, getTopicPlans(restore, { topics }))
    const refused = topics.length === 0 ? [] : await world.change.restore.createTopics(planned, signal)
    for (const name of topics) refusals.delete(name)
    for (const [name, why] of refused) refusals.set(name, why)
    return [...refusals.values()].some(isStillBeingDeleted)
  }
  await poll(world.clock, create, { until: (mustWait) => !mustWait, every: 200, timeout: minutes(2), signal })

  return [...refusals].flatMap(([topic, why]) => {
    if (why.includes('TOPIC_ALREADY_EXISTS') && !isStillBeingDeleted(why)) return [topic]
    errors.set(topic, new KdrError(`topic ${topic} was not created: ${why}`, { code: 'topic-not-created' }))
    return []
  })
}

/** How often kdr tries again when a client recreates a topic first, through auto.create.topics.enable. */
const MAX_REPLACE_ATTEMPTS = 5

/** Deletes the topics and creates them again. Starts over for those that a client recreates first. */
const recreateTopics = async (
  world: WriteWorld,
  restore: RestoreContext,
  topics: readonly ReplacedTopic[],
  state: SavedDeletion,
  signal: AbortSignal,
): Promise<void> => {
  const { errors } = state
  let left = topics
  for (let attempt = 1; attempt <= MAX_REPLACE_ATTEMPTS && left.length > 0; attempt += 1) {
    if (attempt > 1) await world.clock.sleep(seconds(1), signal)
    await deleteSavedTopics(world, left, state, signal)
    const deleted = left.flatMap(({ topic }) => (errors.has(topic) ? [] : [topic]))
    // The next attempt deletes the topics of clients too, if they are still empty.
    const taken = await createDeletedTopics(world, restore, deleted, errors, signal)
    left = taken.map((topic) => ({ topic, id: null, ends: [] }))
  }

  for (const { topic } of left) {
    const why = `a client creates ${topic} again each time that kdr deletes it (auto.create.topics.enable)`
    const hint = advise`stop every client that knows the topic, then run ${kdr('runs', 'resume')}`
    errors.set(topic, new KdrError(why, { code: 'topic-not-created', hint }))
  }
}

/** Larger requests would lengthen the time for which a topic refuses writes. */
export const REPLACED_TOPICS_PER_REQUEST = 100

/** The result of the replacement. kdr 0.4.0 journalled only the number of replaced topics. */
export type ReplaceResult = number | { readonly replaced: number; readonly obstacles: readonly TopicObstacle[] }

export const listReplaceObstacles = ({ value }: Receipt<ReplaceResult>): readonly TopicObstacle[] =>
  typeof value === 'object' ? value.obstacles : []

export interface Replacement extends TopicList, BlockedDeletion {
  /** The listed topics that do not exist, so that kdr only creates them. */
  readonly missing: readonly string[]
  readonly late: readonly LateCommit[]
}

const listDeleted = ({ topics, missing }: Replacement): TopicList => ({
  topics: topics.length === missing.length ? topics : topics.filter((topic) => !missing.includes(topic)),
})

interface ReplaceSpec extends Pick<Task, 'id' | 'title'> {
  readonly receipt: Receipt<ReplaceResult>
  readonly restore: RestoreContext
  readonly guards?: readonly Guard<Replacement>[]
  readonly closes?: 'itself'
  readonly needsConfirmation?: (target: Replacement) => boolean
  /** Lists the topics, each with the id and the end offsets of its saved copy. */
  readonly listSaved: () => readonly ReplacedTopic[]
  /** Whether kdr knows that no producer can write to a topic. */
  readonly isKeptOut: (now: Survey, topic: string) => boolean
  /** Completes the target, or says why the task has none. */
  readonly refine?: (world: ReadWorld, target: Replacement) => Promise<TaskResolution<Replacement>>
  /** Says for the question what the topics get. `suffix` ends its first sentence. */
  readonly describe: (target: Replacement) => { readonly changes: readonly string[]; readonly suffix?: string }
  /** Whether the run has other work if these topics cannot be replaced. */
  readonly hasOtherWork: (topics: readonly string[]) => boolean
}

/** Builds the task that deletes topics, and creates them again with the settings for their load. */
export const replaceSavedTopics = (spec: ReplaceSpec): Task => {
  const { restore, guards = [], listSaved, isKeptOut, refine, describe, hasOtherWork, ...fields } = spec
  const { receipt } = spec
  const blocker = new WriteBlocker()
  const selectSaved = (topics: readonly string[]) => listSaved().filter(({ topic }) => topics.includes(topic))
  return act<Replacement>({
    ...fields,
    brief: true,
    why: 'Records keep their order only in an empty topic. kdr deletes a topic only if the saved copy has all its records.',
    effect: 'delete',
    undo: blocker.undo,
    aspects: LIVE_TOPIC_ASPECTS,
    ...protectTask(restore, ...guards),
    budget: { expected: seconds(10), deadline: minutes(15) },
    challenge: (target) => phraseTopicDeletion(listDeleted(target).topics),
    resolve: async (world) => {
      await requireReadableChain(restore, world)
      const now = await world.survey([...LIVE_TOPIC_ASPECTS, 'rights'])
      const topics = listSaved().flatMap((saved) => (isReplaced(now, saved) ? [] : [saved.topic]))
      if (topics.length === 0) return { nothing: 'kdr has already created the topics' }
      const missing = topics.filter((topic) => now.contents.known && !now.contents.value.topics.has(topic))
      const unfenced = topics.filter((topic) => !isKeptOut(now, topic))
      const target = { topics, missing, unfenced, unblocked: await blocker.listUnblocked(world, topics), late: [] }
      return refine?.(world, target) ?? { target }
    },
    followUps: (target) => listLateCommitFollowUps(getLateCommits(target)),
    preview: (target, commands) => {
      const [{ topics }, { changes, suffix = '' }] = [listDeleted(target), describe(target)]
      return {
        sentence: `delete ${joinTruncated(topics, 10)} and create ${topics.length === 1 ? 'it' : 'them'} again${suffix}`,
        changes: [...changes, ...describeLateCommits(target.late), ...describeLateWrites(target)],
        commands: topics.slice(0, 5).map((topic) => commands.kafka('kafka-topics', ['--delete', '--topic', topic])),
      }
    },
    act: async (world, deletion, signal) => {
      const { topics } = deletion
      receipt.value = undefined
      const errors: TopicErrors = new Map()
      let done = 0
      for (const chunk of inChunks(selectSaved(topics), REPLACED_TOPICS_PER_REQUEST)) {
        await recreateTopics(world, restore, chunk, { blocker, deletion, errors, deletesRecreated: true }, signal)
        done += chunk.length
        world.reportProgress({ detail: 'replacing', measure: { done, total: topics.length, unit: 'topics' } })
      }
      blocker.finish(deletion)
      const [first] = errors.values()
      if (first !== undefined && !hasOtherWork([...errors.keys()])) throw first
      const obstacles = Array.from(errors, ([topic, error]) => ({ topic, why: errorMessage(error) }))
      receipt.value = { replaced: done - errors.size, obstacles }
    },
    expect: (now, target) => {
      const deleted = projectDeletion(now, target.topics)
      return withTopicOverrides(restore, deleted, target, ({ load }) => asProjected(new Map(Object.entries(load))))
    },
    done: (now, { topics }) => {
      const left = listReplaceObstacles(receipt).map(({ topic }) => topic)
      const waiting = selectSaved(topics).filter((saved) => !left.includes(saved.topic) && !isReplaced(now, saved))
      // Once the action has ended, a client may have replaced a topic again. The load finds that out.
      if (waiting.length === 0 || receipt.value !== undefined)
        return {
          state: 'done',
          detail: `${topics.length - left.length} of ${plural(topics.length, 'topic')} replaced`,
          warning: left.length > 0 && 'followed-up',
        }
      const unread = waiting.find((saved) => isReplaced(now, saved) === null)
      return unread === undefined
        ? { state: 'not-started', detail: `${joinTruncated(waiting.map(({ topic }) => topic))} not replaced yet` }
        : { state: 'unknown', detail: `${unread.topic} could not be read` }
    },
  })
}
