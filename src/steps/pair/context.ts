// The types and helpers that all tasks of a failover or failback share.
//
// In a failover the source is the primary, and in a failback it is the standby.
//
// kdr keeps the state of both clusters in the topic `__kdr_pair` on each of them, and calls it the "pair's record".
//
// In the code, `now` is a survey of the target cluster, and `getPair(now).source` is that of the source. A task's
// `resolve` returns the task's data as `{ target: … }`, which has nothing to do with the target cluster.

import { omitUndefined } from '../../collections.ts'
import { isWriteTask, type Task, type TaskResolution } from '../../engine/task.ts'
import { KdrError, unlessAborted } from '../../errors.ts'
import { rightPairGuard } from '../../judgement/guards/pair.ts'
import {
  explainUnreadSide,
  findClusterId,
  getPair,
  getPairRecord,
  hasSwitched,
  listTopicsOf,
} from '../../judgement/pair.ts'
import type { Known } from '../../model/known.ts'
import { mayStillCome } from '../../model/known.ts'
import { PAIR_RECORD_TOPIC, type PairRecord, type PairRunKind, type PairSettings } from '../../model/pair/pair.ts'
import { BLOCKING_SIZE_LIMIT, SIZE_LIMIT_KEY } from '../../model/size-block.ts'
import type { PairView, Survey, SurveyAspect } from '../../model/survey.ts'
import { callWithin, createSharedSignal } from '../../ports/async.ts'
import type { RecordInput } from '../../ports/kafka.ts'
import type { MirrorDirection, PairSide } from '../../ports/pair.ts'
import type { PairSideWriter, ReadWorld, WriteWorld } from '../../ports/world.ts'
import { toPairRecordKey } from '../../survey/pair/record.ts'
import { asProjected, PROJECTED_SOURCE } from '../../survey/projection.ts'
import { minutes, seconds } from '../../units.ts'
import { appendToCompactedTopic } from '../compacted-topic.ts'
import type { RecoveryStoreOpener } from '../data-context.ts'
import type { ScramPasswordLookup } from '../rebuild/users-and-configs.ts'

/** What the configuration says about one cluster. */
interface PairClusterInput {
  /** The cluster's applications, in the order in which they start. */
  readonly applications: readonly { readonly name: string; readonly health: readonly string[] }[]
  readonly schemasTopic: string
}

/** What every task knows about the move: its kind, the pair's settings, and the means to reach both clusters. */
export interface PairMove {
  readonly kind: PairRunKind
  readonly settings: PairSettings
  /** The mirror that copies from the source to the target. */
  readonly incoming: MirrorDirection
  /** The mirror that copies from the target back to the source. */
  readonly outgoing: MirrorDirection
  readonly source: PairClusterInput
  readonly target: PairClusterInput
  /** Returns the configured password of a SCRAM user, so that kdr can create that user on the target. */
  readonly passwordOf: ScramPasswordLookup
  /** Opens the store with the primary's backups. It is null if no store is known. */
  readonly openBackups: RecoveryStoreOpener | null
  /** Opens the store for stranded records. With `create`, a missing folder is created. */
  readonly openStranded: (create: boolean) => ReturnType<RecoveryStoreOpener>
}

/** The parts of a survey that a move reads: the topics (`contents`), the ACLs and groups (`rights`), and the pair. */
export const PAIR_ASPECTS: readonly SurveyAspect[] = ['contents', 'rights', 'pair']
/** The budget of a task that sends only a few requests. */
export const SHORT_BUDGET = { expected: seconds(3), scalesWithCluster: true } as const

/** Returns the deadline for reading records while a task resolves. */
export const startReadDeadline = ({ clock }: ReadWorld): AbortSignal => createSharedSignal(clock.deadline(minutes(30)))

type PairResolver<T> = (now: Survey, world: ReadWorld) => TaskResolution<T> | Promise<TaskResolution<T>>

/** How long a survey is reused. Surveying both clusters is expensive, and most tasks begin right after one. */
const REUSE_SURVEY_MS = 500

/**
 * Surveys both clusters, or reuses a survey that has just ended. Reusing one is safe: a new survey follows every
 * change, and the safety checks before a change always take their own.
 */
const reuseOrSurveyPair = async (
  world: ReadWorld,
  selectWanted?: (now: Survey) => readonly Known<unknown>[],
): Promise<Survey> => {
  // With an empty list of parts, `survey` reads nothing and returns the last survey.
  const last = await world.survey([])
  const isFresh = last.pair?.record.known === true && world.clock.monotonic() - last.pair.endedAt < REUSE_SURVEY_MS
  return isFresh && !selectWanted?.(last).some(mayStillCome) ? last : world.survey(PAIR_ASPECTS, selectWanted)
}

/** Takes a new survey in which the pair's record and the selected values are known. Throws `not-seen`. */
export const requirePairFacts = async (
  world: ReadWorld,
  selectMore: (now: Survey) => readonly Known<unknown>[] = () => [],
): Promise<Survey> => {
  const select = (now: Survey) => [getPair(now).record, ...selectMore(now)]
  const now = await world.survey(PAIR_ASPECTS, select)
  for (const value of select(now))
    if (!value.known)
      throw new KdrError(`kdr cannot read the state of the pair: ${value.why}`, { code: 'not-seen', exit: 'unknown' })
  return now
}

/** Returns a recent survey of both clusters, and asks again while the pair's record is unread. */
export const surveyPair = (world: ReadWorld): Promise<Survey> =>
  reuseOrSurveyPair(world, (now) => [getPair(now).record])

/** Wraps a task's `resolve`, so that it gets a survey in which the pair's record is known. */
export const resolveOnPair =
  <T>(resolve: PairResolver<T>) =>
  (world: ReadWorld): Promise<TaskResolution<T>> =>
    reuseOrSurveyPair(world).then((now) => {
      const { record } = getPair(now)
      return record.known ? resolve(now, world) : { unknown: `kdr cannot read which side is active: ${record.why}` }
    })

/** Wraps a task that prepares the switch, so that it has nothing to do after the switch, even in a resumed run. */
export const beforeSwitch = (step: Task): Task =>
  ({
    ...step,
    ...(isWriteTask(step) && { guards: [rightPairGuard, ...step.guards] }),
    aspects: [...new Set([...PAIR_ASPECTS, ...step.aspects])],
    resolve: async (world) => {
      const switchCheck = await resolveOnPair((now) => {
        const { to, isPlanned } = getPair(now)
        if (hasSwitched(now)) return { nothing: `${to.cluster} is the active side already` }
        // Without the source's topics, the tasks of a planned move would find nothing to block, copy or replay.
        const unread = isPlanned ? explainUnreadSide(now, 'source', 'topics') : null
        return unread === null ? { target: null } : { unknown: unread }
      })(world)
      // A `target` in the answer means that the switch is still to come. Any other answer says why the task does not
      // run.
      return 'target' in switchCheck ? step.resolve(world) : switchCheck
    },
    done: (now: Survey, data: unknown) =>
      getPair(now).record.known && hasSwitched(now)
        ? { state: 'done', detail: 'the clients have moved' }
        : step.done(now, data),
  }) as Task

/** Returns the survey with this change to its pair. A dry run continues from such a prediction ("projection"). */
export const projectPair = (now: Survey, change: Partial<PairView>): Survey => ({
  ...now,
  pair: { ...getPair(now), ...change },
})

/** Returns the survey with this change to the pair's record, and marks it as a prediction, even without a change. */
export const projectRecord = (now: Survey, change: Partial<PairRecord>): Survey =>
  projectPair(now, { record: asProjected({ ...getPairRecord(now), ...change }) })

/** Whether the survey is only a dry run's prediction of the state after a change, and not a reading of the clusters. */
export const isMoveProjected = (now: Survey): boolean => getPair(now).record.by === PROJECTED_SOURCE

/** Returns the clients that can change one cluster of the pair. */
export const getWriter = ({ change }: WriteWorld, { alias }: Pick<PairSide, 'alias'>): PairSideWriter => {
  const writer = change.pair?.[alias]
  if (writer === undefined) throw new Error(`this run cannot change ${alias}`)
  return writer
}

/** Appends records to a compacted topic on one side of the pair. */
export const appendByKey = (
  world: WriteWorld,
  side: PairSide,
  topic: string,
  records: readonly RecordInput[],
  signal: AbortSignal,
): Promise<void> =>
  appendToCompactedTopic(
    { clock: world.clock, backup: side.ports.backup, change: getWriter(world, side) },
    topic,
    records,
    signal,
  )

/**
 * Changes the pair's record, and writes it to the target and then to the source. `change` returns the fields to
 * replace, or null if there is nothing to write. In an unplanned move the source may be down, so a failure to write
 * there is ignored.
 */
export const updatePairRecord = async (
  world: WriteWorld,
  { incoming: { source, target } }: PairMove,
  change: (now: Survey) => Partial<PairRecord> | null,
  signal: AbortSignal,
): Promise<void> => {
  const now = await requirePairFacts(world)
  const pair = getPair(now)

  const changedFields = change(now)
  if (changedFields === null) return
  const before = getPairRecord(now)
  const knownClusterIds = omitUndefined({
    [source.alias]: findClusterId(pair.source) ?? undefined,
    [target.alias]: findClusterId(now) ?? undefined,
  })
  const stamp = { revision: before.revision + 1, at: world.clock.now(), run: world.run }
  const record = { ...before, ...changedFields, ...stamp, clusterIds: { ...before.clusterIds, ...knownClusterIds } }
  const text = JSON.stringify(record, (_, value: unknown) => (typeof value === 'bigint' ? String(value) : value))
  const records = [{ key: Buffer.from(toPairRecordKey([source.alias, target.alias])), value: Buffer.from(text) }]

  await appendByKey(world, target, PAIR_RECORD_TOPIC, records, signal)
  if (!pair.source.contents.known) return
  if (pair.isPlanned) return appendByKey(world, source, PAIR_RECORD_TOPIC, records, signal)
  // In an unplanned move, the source gets the record only after the switch. The source may fail at any moment, and a
  // record from before the switch would then stay there and say that the move can still be cancelled.
  if (record.active !== target.alias) return

  const append = (limit: AbortSignal) => appendByKey(world, source, PAIR_RECORD_TOPIC, records, limit)
  await callWithin(world.clock, seconds(2), append, { parent: signal }).catch(unlessAborted(signal, () => {}))
}

/** Returns each source topic's own max.message.bytes. A topic whose settings are unread keeps its saved value. */
export const collectSizeLimits = (now: Survey): PairRecord['sizeLimits'] => {
  const limits = new Map(Object.entries(getPairRecord(now).sizeLimits))
  for (const [topic, { overrides }] of listTopicsOf(getPair(now).source)) {
    if (!overrides.known) continue
    const limit = overrides.value.get(SIZE_LIMIT_KEY) ?? null
    if (limit === null) limits.delete(topic)
    // A limit of 0 is a write block from an earlier run, and must not replace the topic's saved value.
    else if (limit !== BLOCKING_SIZE_LIMIT) limits.set(topic, limit)
  }

  return Object.fromEntries(limits)
}

/**
 * Returns the change to the record that marks the move as begun, or null if it is already marked.
 *
 * A write block of the kind `size` sets max.message.bytes to 0, so the change then also saves each topic's own value.
 */
const beginMove = (now: Survey): Partial<PairRecord> | null => {
  const { to } = getPair(now)
  const { movingTo } = getPairRecord(now)
  if (movingTo === to.alias || hasSwitched(now)) return null

  const blocksBySize = getPair(now).settings.writeBlock.kind === 'size'
  return { movingTo: to.alias, isSourceClosed: false, sizeLimits: blocksBySize ? collectSizeLimits(now) : {} }
}

/** Wraps a task, so that the record marks the move as begun before the task changes anything. */
export const asPartOfMove = (move: PairMove, step: Task): Task =>
  beforeSwitch(
    isWriteTask(step)
      ? {
          ...step,
          act: async (world, data, signal) => {
            if (beginMove(await surveyPair(world)) !== null) await updatePairRecord(world, move, beginMove, signal)
            return step.act(world, data, signal)
          },
          expect: (now, data) => projectRecord(step.expect(now, data), beginMove(now) ?? {}),
        }
      : step,
  )

/**
 * Adapts a task that was written for a single cluster, so that it works on the source of the move. Without this, it
 * would work on the target, which is the cluster of the run.
 */
export const onSource = ({ incoming: { source } }: PairMove, step: Task): Task => {
  const toSource = (now: Survey) => getPair(now).source
  const adapt = <World extends ReadWorld>(world: World): World => ({
    ...world,
    ...source.ports,
    survey: async (...[, selectWanted]: Parameters<ReadWorld['survey']>) =>
      toSource(
        await reuseOrSurveyPair(world, (now) => [getPair(now).record, ...(selectWanted?.(toSource(now)) ?? [])]),
      ),
  })
  return {
    ...step,
    resolve: (world) => step.resolve(adapt(world)),
    preview: (data) => step.preview(data, source.ports.platform.commands),
    expect: (now, data) => projectPair(now, { source: step.expect(toSource(now), data) }),
    done: (now, data) => step.done(toSource(now), data),
    ...(isWriteTask(step) && {
      guards: step.guards.map(({ name, check }) => ({
        name,
        check: (now: Survey, data: unknown) => check(toSource(now), data),
      })),
      warnings: (now: Survey, data: unknown) => step.warnings?.(toSource(now), data) ?? [],
      act: (world: WriteWorld, data: unknown, signal: AbortSignal) =>
        step.act({ ...adapt(world), change: getWriter(world, source) }, data, signal),
    }),
  } as Task
}
