// The first tasks of a failover or failback. `checkPair` decides whether it is possible and what is left to do. For an
// unplanned failover, `forecastLoss` finds what the standby lacks, and `acceptFailoverLoss` asks the operator to accept
// that.
//
// The code also calls the source and the target of a move `from` and `to`.
//
// In the code, `now` is a survey of the target cluster, and `getPair(now).source` is that of the source. A task's
// `resolve` returns the task's data as `{ target: … }`, which has nothing to do with the target cluster.
import { compact, unique } from '../../collections.ts'
import { act, type Decision, decide, type Task, type TaskResolution } from '../../engine/task.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import { primaryLostGuard } from '../../judgement/guards/pair.ts'
import {
  findUnsupported,
  getPair,
  getPairRecord,
  hasSwitched,
  isCancelling,
  judgeWriteAccess,
  listMovedCopies,
  listMovedTopics,
  listTopicsOf,
} from '../../judgement/pair.ts'
import { advise, kdr, kdrOn, type Message } from '../../model/advice.ts'
import { nameCommand } from '../../model/kdr-command.ts'
import { known, unknown, valueOrSafeChoice } from '../../model/known.ts'
import { isTopicMirrored, toTargetTopic } from '../../model/pair/mirror.ts'
import { formatPartition } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import { shortfall } from '../../model/verdict.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { readSourceOffsets } from '../../survey/mirror/mirror-topics.ts'
import { findGroupPositions, type RereadForecast, summarizeGroupPositions } from '../../survey/mirror/positions.ts'
import { listTopicPartitions } from '../../survey/mirror/records.ts'
import { toMirrorLink } from '../../survey/pair/observe-pair.ts'
import { formatDuration, formatInstant, type Instant, minutes, plural, seconds } from '../../units.ts'
import { explainNoAcls } from '../restore/permissions.ts'
import { compareSides } from './comparison.ts'
import { type PairMove, resolveOnPair, SHORT_BUDGET, startReadDeadline } from './context.ts'
import { listEnds, listWatchedTopics, type MoveCut } from './cut.ts'
import { explainNoOutgoingMirror } from './mirror.ts'
import type { SourceSettingsReader } from './settings.ts'
import { listOpenStateLines } from './streams.ts'
import { adviseOnUncopiedRecords, describeUncopiedTopic, type UncopiedTopics } from './uncopied-topics.ts'

export interface MovePlan {
  /**
   * What the run has to do:
   * - `move`: make the move.
   * - `finish`: complete an earlier run that has already made the switch.
   * - `cancel`: undo a move in the other direction that stopped before its switch.
   */
  readonly task: 'move' | 'finish' | 'cancel'
  /** The number of topics that the mirror copies. */
  readonly topics: number
  /** The source's topics that the mirror does not copy. The list is empty if the source does not answer. */
  readonly leftOut: readonly string[]
}

/** Returns a refusal if this cluster does not answer, and otherwise null. */
const refuseIfNoAnswer = (side: Survey, cluster: string, hint: Message): TaskResolution<never> | null => {
  if (side.contents.known) return null
  const why = `${cluster} does not answer: ${side.contents.why}`
  return { blocked: why, hint }
}

/** Returns the refusal if this move is not possible or not needed, and otherwise null. */
const findMoveRefusal = (move: PairMove, now: Survey): TaskResolution<never> | null => {
  const { kind, settings } = move
  const { source, from, to, isPlanned, incoming } = getPair(now)
  // kdr stores the state of the last move on both clusters. `movingTo` is set while a move is unfinished. `seeded` says
  // that kdr has set the offsets from which the mirror copies the active cluster's records.
  const { movingTo, policy, seeded } = getPairRecord(now)
  if (hasSwitched(now)) {
    // Refuse only if no move is unfinished. Otherwise this run has to finish or cancel that move.
    const hint = kind === 'failback' ? kdrOn(to.cluster, 'readiness') : kdr('failback', settings.name)
    return movingTo === null ? { blocked: `${to.cluster} is the active side already`, hint } : null
  }

  // Under the identity policy, a copy has the same name as its original.
  if (kind === 'failback' && policy !== 'identity')
    return {
      blocked:
        `kdr fails back only under the identity policy. Here the records of a topic lie in two topics on ` +
        `${from.cluster}, as ${toTargetTopic({ ...getPair(now).outgoing.route, policy }, 'orders')} and orders, ` +
        `and kdr cannot prove where a group goes on reading on ${to.cluster}`,
      hint: `keep ${from.cluster} as the primary, and fill ${to.cluster} from it as a new standby`,
    }

  const noAnswerHint =
    kind === 'failback' ? kdrOn(from.cluster, 'diagnose') : advise`if it is lost: ${kdr('failover', settings.name)}`
  const noAnswer = isPlanned ? refuseIfNoAnswer(source, from.cluster, noAnswerHint) : null
  if (noAnswer !== null) return noAnswer

  const noAcls = settings.writeBlock.kind === 'acl' && isPlanned ? (explainNoAcls(source) ?? explainNoAcls(now)) : null
  if (noAcls !== null)
    return { blocked: `kdr cannot fence by ACLs: ${noAcls}`, hint: `change pairs.${settings.name}.fence` }

  // Check that each mirror is set up for what this run will do with it: start it, or set its offsets (`seed`). A
  // problem that kdr only suspects (`isDoubt`) is no reason to refuse here.
  const unsupported = compact([
    isPlanned && findUnsupported(now, 'incoming', 'start'),
    kind === 'failback' && !seeded && findUnsupported(now, 'incoming', 'seed'),
    explainNoOutgoingMirror(move, now) === null && findUnsupported(now, 'outgoing', 'seed', 'start'),
  ]).find(({ isDoubt }) => !isDoubt)
  if (unsupported !== undefined) return { blocked: unsupported.because, hint: unsupported.instead }
  if (listMovedTopics(now).length > 0) return null

  return {
    blocked: `kdr finds no topic that the mirror copies from ${from.cluster} under the ${incoming.route.policy} policy`,
    hint: `check the aliases and the policy in pairs.${settings.name}`,
  }
}

/** Builds the task that refuses a move which is not possible, and otherwise decides what the run has to do. */
export const checkPair = (move: PairMove): Decision<MovePlan> => {
  const [from, to] = [move.incoming.source.cluster, move.incoming.target.cluster]
  const resolve = resolveOnPair<MovePlan>((now) => {
    const { source, incoming } = getPair(now)
    const moved = new Set(listMovedTopics(now))
    // In a failback, ignore the topics that the standby already had at the failover (the record's `cut` lists them) and
    // that no mirror copies. They belong to the standby.
    const standbyTopics = new Set(move.kind === 'failback' ? getPairRecord(now).cut.map(({ topic }) => topic) : [])
    const leftOut = [...listTopicsOf(source).keys()].filter(
      // Without settings, `isTopicMirrored` applies MirrorMaker's default filter, which drops internal topics.
      (topic) => !moved.has(topic) && !standbyTopics.has(topic) && isTopicMirrored(incoming.route, null, topic),
    )
    const taskAfterSwitch = isCancelling(now) ? 'cancel' : 'finish'
    return (
      findMoveRefusal(move, now) ?? {
        target: { task: hasSwitched(now) ? taskAfterSwitch : 'move', topics: moved.size, leftOut },
      }
    )
  })
  return decide<MovePlan>({
    id: 'check-pair',
    title: `Check ${from}, ${to} and the mirror`,
    why: 'The clusters themselves record which side is active, so every machine sees the same.',
    budget: SHORT_BUDGET,
    // If a cluster does not answer, refuse instead of starting it. Its brokers may need a certain start order, which
    // `kdr recover` takes care of.
    resolve: async (world) => {
      const now = await world.survey()
      const refuseIfDown = (side: Survey, cluster: string) =>
        refuseIfNoAnswer(side, cluster, advise`bring it back first: ${kdrOn(cluster, 'diagnose')}`)
      const needsSource = move.kind === 'failback' && !getPair(now).record.known
      return refuseIfDown(now, to) ?? (needsSource ? refuseIfDown(getPair(now).source, from) : null) ?? resolve(world)
    },
    warning: ({ task, leftOut }) =>
      task === 'move' &&
      leftOut.length > 0 && { toDo: 'check whether clients need the topics that the mirror leaves out' },
    summary: ({ task, topics, leftOut }) =>
      ({
        move: `${plural(topics, 'mirrored topic')}${leftOut.length === 0 ? '' : `; NOT MIRRORED: ${joinTruncated(leftOut)}`}`,
        finish: `an earlier run has made ${to} the active side, and has not finished`,
        cancel: `kdr takes back the unfinished move to ${from}`,
      })[task],
  })
}

export interface LossForecast {
  /** The time of the forecast. */
  readonly at: Instant
  /** When the mirror last copied a heartbeat or a record, or null if that is not known. */
  readonly copiedAt: Instant | null
  /** Says whether `copiedAt` is the time of the mirror's last heartbeat, or of the newest copied record. */
  readonly by: 'heartbeat' | 'record'
  /** How many records each consumer group will read a second time. */
  readonly groups: readonly RereadForecast[]
  /**
   * The end offsets of the mirrored topics on the standby, if kdr cannot reach the primary. If these topics grow later,
   * the primary is still alive.
   */
  readonly ends: MoveCut['sourceEnds']
  /** What the standby lacks, and what makes the forecast less exact. */
  readonly notes: readonly Message[]
}

/** Returns the newest timestamp in the mirrored topics on the target, or null if there is none. */
const findNewestRecordTime = async (now: Survey, world: ReadWorld, signal: AbortSignal): Promise<Instant | null> => {
  const partitions = listTopicPartitions((await world.backup.topics(listMovedCopies(now), signal)).topics)
  const rows = await world.kafka.offsets({ kind: 'latest-time' }, partitions, signal)
  // Ignore timestamps in the future: a producer may set any time.
  const newest = rows.reduce(
    (most, { timestamp = 0 }) => (timestamp <= now.takenAt ? Math.max(most, timestamp) : most),
    0,
  )
  return newest > 0 ? newest : null
}

/**
 * How long the mirror must have copied nothing before a primary that kdr cannot reach counts as down. The time is short
 * if kdr goes by heartbeats, which MirrorMaker sends each second by default. It is longer for records, because
 * applications may pause.
 */
const MIN_MIRROR_IDLE_MS = { heartbeat: seconds(3), record: seconds(15) } as const

/** Builds the task that estimates what an unplanned failover loses, and how much each group will read again. */
export const forecastLoss = (move: PairMove, readSettings: SourceSettingsReader): Decision<LossForecast> =>
  decide<LossForecast>({
    id: 'forecast-loss',
    title: 'Find out what the standby lacks, and what each group will read again',
    why: 'Tasks stay RUNNING when their source is dead. Only the copies show when records last crossed.',
    budget: { expected: seconds(5), deadline: minutes(30) },
    resolve: resolveOnPair<LossForecast>(async (now, world) => {
      const { incoming, source, from, to } = getPair(now)
      if (hasSwitched(now))
        return { target: { at: now.takenAt, copiedAt: null, by: 'record', groups: [], ends: [], notes: [] } }

      const signal = startReadDeadline(world)
      const by = incoming.heartbeat.known ? 'heartbeat' : 'record'
      const copiedAt = valueOrSafeChoice(incoming.heartbeat, null) ?? (await findNewestRecordTime(now, world, signal))

      // A primary that kdr cannot reach may still work for its clients and for the mirror. To find that out, this task
      // notes where the mirrored topics end, and then sleeps, so that a working mirror has time to copy something.
      // `acceptFailoverLoss` refuses if one of these topics has grown.
      const isPrimaryUnreachable = judgeWriteAccess(now, 'source') === 'unknown'
      const mirrorOffsets = valueOrSafeChoice(await readSourceOffsets(world, incoming.route, signal), [])
      const watchedTopics = [
        ...listWatchedTopics(move, now, mirrorOffsets),
        toTargetTopic(incoming.route, 'heartbeats'),
      ]
      const mirrorIdleTime = now.takenAt - (copiedAt ?? 0)
      // Sleep until the mirror has been idle for long enough, but at least for the short time.
      if (isPrimaryUnreachable)
        await world.clock.sleep(
          Math.max(MIN_MIRROR_IDLE_MS.heartbeat, MIN_MIRROR_IDLE_MS[by] - Math.max(0, mirrorIdleTime)),
          signal,
        )

      const settings = await readSettings(world)
      const { metadata, origin: settingsOrigin, commits } = settings
      const {
        positions,
        missing: uncopiedPartitions,
        notes,
      } = await findGroupPositions(toMirrorLink(move.incoming, incoming), { commits }, signal)

      const incompleteNames = unique([
        ...compareSides(move, now, settings).all.map(({ topic }) => topic),
        ...uncopiedPartitions.map(formatPartition),
      ])

      return {
        target: {
          at: now.takenAt,
          copiedAt,
          by,
          ends: isPrimaryUnreachable ? listEnds(now, watchedTopics) : [],
          groups: summarizeGroupPositions(positions),
          notes: compact([
            !source.contents.known && `${from.cluster} does not answer: ${source.contents.why}`,
            incompleteNames.length > 0 && `${to.cluster} lacks all or part of ${joinTruncated(incompleteNames, 10)}`,
            metadata === null && `kdr cannot bring the ACLs, quotas, settings and schemas: ${settingsOrigin}`,
            incoming.settings?.readsCommitted === false &&
              'the mirror has copied aborted transactions as ordinary records',
            ...notes,
            ...listOpenStateLines(now, summarizeGroupPositions(positions)),
          ]),
        },
      }
    }),
    summary: (forecast) => `${describeLastCopy(forecast)}; ${plural(forecast.groups.length, 'group')}`,
  })

const describeLastCopy = ({ at, copiedAt, by }: LossForecast): string =>
  copiedAt === null
    ? 'kdr cannot tell when the mirror last copied a record'
    : `the newest mirrored ${by} is of ${formatInstant(copiedAt)}, ${formatDuration(Math.max(0, at - copiedAt))} ago`

/** The ways in which kdr finds a group's position on the standby. */
const METHOD_NAMES = {
  bookmark: 'its bookmark',
  checkpoint: "MirrorMaker's checkpoint",
  'log-start': 'the start of the log',
}

const describeReread = ({ group, method, bookmarkAge, reread, rereadIfIdle }: RereadForecast): string => {
  const age = method === 'bookmark' && (bookmarkAge ?? 0) >= 1000 ? ` of ${formatDuration(bookmarkAge ?? 0)} ago` : ''
  const ifIdle = rereadIfIdle === null || rereadIfIdle === reread ? '' : `, ${rereadIfIdle} if it has not read since`
  const amount = reread === 0 ? 'no record' : `at most ${plural(reread, 'record')}`
  return `group ${group} goes on at ${METHOD_NAMES[method]}${age}: it reads ${amount} again${ifIdle}`
}

const MAX_LISTED_GROUPS = 15
const MAX_LISTED_PAIR_TOPICS = 10

/** Returns a line for each group about the records that it will read again, the largest counts first. */
export const listRereadLines = (groups: readonly RereadForecast[]): readonly string[] =>
  compact([
    ...groups
      .toSorted((a, b) => b.reread - a.reread)
      .slice(0, MAX_LISTED_GROUPS)
      .map(describeReread),
    groups.length > MAX_LISTED_GROUPS && `and ${groups.length - MAX_LISTED_GROUPS} more groups that read less again`,
  ])

/** Builds the task in which the operator accepts that the records which the mirror has not copied are lost. */
export const acceptFailoverLoss = (
  { incoming: { source, target: standby } }: PairMove,
  forecast: Decision<LossForecast>,
  uncopied: Decision<UncopiedTopics>,
): Task =>
  act<{ readonly since: Instant | null; readonly at: Instant }>({
    id: 'accept-failover',
    title: `Accept that ${standby.cluster} lacks the newest records`,
    brief: true,
    why: 'The mirror is always behind. kdr never fails over by itself.',
    effect: 'lose-data',
    guards: [primaryLostGuard(() => forecast.value().ends)],
    budget: SHORT_BUDGET,
    losses: () => ({
      headline: `The records that the mirror has not copied from ${source.cluster} will be missing on ${standby.cluster}.`,
      partitions: [],
      allPartitions: true,
      statement: [
        describeLastCopy(forecast.value()),
        `at least the records that ${source.cluster} took after that are missing; if its disks come back, ${nameCommand('failback')} saves them`,
        ...uncopied.value().topics.slice(0, MAX_LISTED_PAIR_TOPICS).map(describeUncopiedTopic),
        ...listRereadLines(forecast.value().groups),
        ...forecast.value().notes,
      ],
      challenge: `fail over to ${standby.cluster}`,
    }),
    resolve: async () => ({ target: { since: forecast.value().copiedAt, at: forecast.value().at } }),
    preview: () => `give up ${source.cluster}, and move its clients to ${standby.cluster}`,
    // There is nothing to change: the task exists only to get and journal the operator's approval.
    act: async () => undefined,
    expect: (now) => now,
    done: () => ({ state: 'done', detail: describeLastCopy(forecast.value()) }),
    // kdr cannot see when the primary took its last record. So count the lost period from the last copied record until
    // the time of the forecast. A partition that the mirror has never copied has lost its older records too.
    lossWindow: (_, { since, at }) => {
      if (since === null) return unknown('the mirror sends no heartbeats', 'mirror')
      const { topics } = uncopied.value()
      const undated = topics.find((topic) => topic.since === null)
      if (undated !== undefined) return unknown(describeUncopiedTopic(undated), 'mirror')
      return known(Math.max(0, at - since, ...topics.map((topic) => at - (topic.since ?? at))), 'mirror')
    },
    shortfalls: () =>
      uncopied
        .value()
        .topics.flatMap((topic) =>
          topic.records
            ? shortfall('records-lost', describeUncopiedTopic(topic), { records: topic.records, accepted: true })
            : [],
        ),
    followUps: () => adviseOnUncopiedRecords(standby.cluster, uncopied.value()),
  })
