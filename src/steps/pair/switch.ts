// The last tasks of a failover or failback:
// 1. `switchActiveSide` makes the "switch": it records the target as the active cluster, and lets applications write
//    there.
// 2. `verifyMove` checks that the target serves, and that the source takes no writes.
// 3. `finishMove` marks the move as finished, and `reportMove` lists what is left for the operator.
//
// The code also calls the source and the target of a move `from` and `to`. Until the switch, a write block keeps
// applications from writing to the target. Messages call that block the fence.
//
// In the code, `now` is a survey of the target cluster, and `getPair(now).source` is that of the source.
// `getPairRecord(now)` is the state of the move, which kdr stores on both clusters. A task's `resolve` returns the
// task's data as `{ target: … }`, which has nothing to do with the target cluster.
import { compact, sumBy, unique } from '../../collections.ts'
import { act, type Decision, decide, inspect, type Task, verify } from '../../engine/task.ts'
import { joinTruncated, joinTruncatedNames } from '../../judgement/findings.ts'
import {
  drainedGuard,
  findEndOffset,
  hasMirrorWorkers,
  mirrorStoppedGuard,
  oneWriterGuard,
  rightPairGuard,
} from '../../judgement/guards/pair.ts'
import { describeRestartedApplications, stillStoppedGuard } from '../../judgement/guards/still-stopped.ts'
import {
  divideDenials,
  explainUnreadSettings,
  explainUnreadSide,
  explainUnseenWriteBlock,
  getPair,
  getPairRecord,
  hasSwitched,
  isCancelling,
  judgeWriteAccess,
  listGroupsOf,
  listLockedOutWriters,
  listMovedCopies,
  listMovedTopics,
  listPairTopics,
  listTopicsOf,
  listTopicsToOpen,
  listUnblockedWriters,
  listUnservedPartitions,
} from '../../judgement/pair.ts'
import { advise, joinAdvice, kdr, kdrOn, type Message } from '../../model/advice.ts'
import { toEvidence } from '../../model/evidence.ts'
import { explainUnread, hasFacts, listNodesWithRole } from '../../model/facts.ts'
import { nameCommand } from '../../model/kdr-command.ts'
import { isKnownAs, mapKnown, valueOrSafeChoice } from '../../model/known.ts'
import { buildLossFinding } from '../../model/loss.ts'
import { toSourceTopic, toTargetTopic } from '../../model/pair/mirror.ts'
import type { PairRecord, PairRunKind } from '../../model/pair/pair.ts'
import { formatPartition } from '../../model/partitions.ts'
import { isNamedBy, type KafkaApplication } from '../../model/rebuild.ts'
import type { Survey } from '../../model/survey.ts'
import { type Coverage, shortfall } from '../../model/verdict.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { type RereadForecast, summarizeGroupPositions } from '../../survey/mirror/positions.ts'
import { minutes, plural, seconds } from '../../units.ts'
import { listUserItems } from '../restore/mend-missing.ts'
import { explainNoAcls } from '../restore/permissions.ts'
import { compareUsers } from './comparison.ts'
import {
  isMoveProjected,
  PAIR_ASPECTS,
  type PairMove,
  projectRecord,
  resolveOnPair,
  SHORT_BUDGET,
  updatePairRecord,
} from './context.ts'
import { listWatchedCut, type MoveCut } from './cut.ts'
import type { MovedPositions } from './groups.ts'
import { type LateWrites, listCopiedBack } from './late-writes.ts'
import { explainNoOutgoingMirror } from './mirror.ts'
import type { MovePlan } from './plan.ts'
import type { SourceSettingsReader } from './settings.ts'
import { countStranded, describeCopiedAfterCut, listStrandedPartitions, type SavedStranded } from './stranded.ts'
import { listInexactApplications, listOpenStateLines } from './streams.ts'
import { describeLacking, unreadCopiedGuard } from './unread.ts'
import { liftWriteBlock } from './write-block.ts'

/** Explains why applications cannot write to the target yet, or returns null if they can. */
const explainClosedTarget = (now: Survey): string | null => {
  const { record, settings, to } = getPair(now)
  if (!record.known) return record.why
  if (!hasSwitched(now)) return `the record does not name ${to.cluster} as the active side`
  const blockedTopics = listTopicsToOpen(now, 'target')
  return (
    explainUnseenWriteBlock(now, settings.writeBlock) ??
    (settings.writeBlock.kind === 'size' ? explainUnreadSettings(now, listPairTopics(now)) : null) ??
    (blockedTopics.length === 0 ? null : `${joinTruncated(blockedTopics)} is fenced`)
  )
}

/**
 * Returns the survey of the source, reduced to the applications that the move has stopped there. Returns null if there
 * is nothing to check: the source has no applications, the move is being cancelled, or the source's platform does not
 * answer in an unplanned failover.
 */
const findStoppedApplications = ({ kind, source }: PairMove, now: Survey): Survey | null => {
  const side = getPair(now).source
  if (source.applications.length === 0 || isCancelling(now)) return null
  if (kind === 'failover' && !side.applications.known) return null
  const isNamed = (application: KafkaApplication) =>
    source.applications.some(({ name }) => isNamedBy(name, application))
  return { ...side, applications: mapKnown(side.applications, (all) => all.filter(isNamed)) }
}

/**
 * Builds the task that makes the switch, and then lets applications write to the target. `cut` has the target's end
 * offsets from the moment when the mirror had stopped. The task stores them on the clusters, for the next move.
 */
export const switchActiveSide = (move: PairMove, cut: Decision<MoveCut>): Task => {
  const { alias, cluster } = move.incoming.target
  const toSwitched = (now: Survey): Partial<PairRecord> | null => {
    if (hasSwitched(now)) return null
    const unplanned = move.kind === 'failover'
    // A failback keeps its findings about the stranded records, because its report needs them. A failover clears the
    // findings of the last failback.
    const findings =
      move.kind === 'failback'
        ? { copiedBack: listCopiedBack(move, now, cut.value().partitions) }
        : { stranded: null, replay: [], copiedBack: [] }
    // `unfenced` says that the operator has accepted a source without a write block.
    const unfenced = unplanned && getPairRecord(now).unfenced

    return {
      active: alias,
      // The move stays unfinished until `finishMove` clears this.
      movingTo: alias,
      cut: cut.value().partitions,
      // kdr has not yet set the start offsets of the mirror that will copy the target's new records.
      seeded: false,
      unplanned,
      unfenced,
      ...findings,
    }
  }
  return act<{ readonly cluster: string }>({
    id: 'switch-active',
    title: `Make ${cluster} the active side`,
    brief: true,
    why: 'kdr records that on each cluster that answers, and only then lets applications write.',
    effect: 'change',
    recheckOnResume: true,
    aspects: PAIR_ASPECTS,
    guards: [
      rightPairGuard,
      stillStoppedGuard((now) => findStoppedApplications(move, now)),
      oneWriterGuard,
      drainedGuard(() => cut.value().sourceEnds),
      unreadCopiedGuard(() => cut.value().compared),
      mirrorStoppedGuard('incoming', () => listWatchedCut(cut.value())),
    ],
    budget: SHORT_BUDGET,
    resolve: resolveOnPair((now) =>
      explainClosedTarget(now) === null ? { nothing: 'it is open' } : { target: { cluster } },
    ),
    preview: () => ({
      sentence: `record ${cluster} as the active side, and open it`,
      changes: ['from now on, the way back is another move'],
    }),
    act: async (world, _, signal) => {
      await updatePairRecord(world, move, toSwitched, signal)
      await liftWriteBlock(world, move, 'target', signal)
    },
    expect: (now) => projectRecord(now, toSwitched(now) ?? {}),
    done: (now) => {
      const whyClosed = explainClosedTarget(now)
      return whyClosed === null
        ? { state: 'done', detail: `${cluster} takes writes` }
        : { state: 'not-started', detail: whyClosed }
    },
  })
}

/**
 * Returns the partitions that got new records on the source after the mirror had stopped, in spite of the write block.
 * Once kdr has set up the outgoing mirror (`seeded`), that mirror writes to the source, so the list is then empty.
 */
const listLatePartitions = (now: Survey): readonly string[] => {
  const { cut, seeded, policy } = getPairRecord(now)
  const { isPlanned, source, incoming } = getPair(now)
  if (!isPlanned || seeded || isCancelling(now)) return []
  // `copied` is the last source offset that the mirror has copied, so the source's log should end right after it.
  const isLate = ({ topic, partition, copied }: PairRecord['cut'][number]) =>
    copied !== null &&
    (findEndOffset(source, { topic: toSourceTopic({ ...incoming.route, policy }, topic) ?? '', partition }) ?? 0n) >
      copied + 1n
  return cut.filter(isLate).map(formatPartition)
}

/** Whether the source may take writes again after an unplanned failover. */
const isSourceBack = (now: Survey): boolean => {
  const sourceAccess = judgeWriteAccess(now, 'source')
  if (sourceAccess !== 'unknown' || getPairRecord(now).isSourceClosed) return sourceAccess === 'open'
  // kdr cannot read the source, and has set no write block there (`isSourceClosed`). It has only kept the brokers
  // stopped, so the source is back as soon as one of them starts.
  // A lost site may not answer at all, and that must not fail the failover.
  const { source } = getPair(now)
  return (
    hasFacts(source, 'members') &&
    listNodesWithRole(source, 'broker').some(({ state }) => isKnownAs(state, 'running') || isKnownAs(state, 'pending'))
  )
}

/** Explains why the source takes writes too, or returns null if only the target does. */
const explainSecondWriter = (now: Survey): Message | null => {
  const { from, isPlanned, settings } = getPair(now)
  const late = listLatePartitions(now)
  if (late.length > 0) return `${from.cluster} has got records after the cut, in ${joinTruncated(late)}`
  const isBack = !isPlanned && !isCancelling(now) && !getPairRecord(now).unfenced && isSourceBack(now)
  return isBack
    ? advise`${from.cluster} is back without a fence; stop it, or run ${kdr('failback', settings.name)}`
    : null
}

const explainUnreadyApplications = (target: PairMove['target'], now: Survey): string | null => {
  if (!hasFacts(now, 'applications')) return explainUnread(now, 'applications').unknown
  const unready = target.applications
    .flatMap(({ name }) => now.applications.value.filter((each) => isNamedBy(name, each)))
    .filter(({ ready, replicas }) => valueOrSafeChoice(ready, 0) < Math.max(1, replicas))
  return unready.length === 0 ? null : `${joinTruncatedNames(unready)} is not ready`
}

/** Lists the reasons why the target does not serve yet. A canary record is a test record that kdr has sent. */
const listMoveProblems = ({ target }: PairMove, now: Survey): readonly string[] => {
  const { incoming } = getPair(now)
  const unserved = listUnservedPartitions(now, listMovedCopies(now))
  return compact([
    explainClosedTarget(now),
    unserved.length > 0 && `${joinTruncated(unserved)} has no leader that answers`,
    incoming.state === 'running' && `the mirror runs again: ${incoming.detail}`,
    !(now.canary.known && now.canary.value.received > 0) && 'no canary record has come back',
    target.applications.length > 0 && explainUnreadyApplications(target, now),
  ])
}

const countMovedPartitions = (now: Survey): number =>
  sumBy(listMovedCopies(now), (topic) => listTopicsOf(now).get(topic)?.partitions.length ?? 0)

/**
 * A planned move checks that the target has every record that the consumer groups have not read yet. This says whether
 * that check has covered all of these records, and names the ones that it has not. A cancelled move counts as fully
 * covered, because it has moved no group.
 */
const judgeComparison = (now: Survey, { compared }: MoveCut, { leftOut }: MovePlan): Coverage => {
  const subject = 'the records that groups have still to read'
  const readTopics = new Set(
    [...listGroupsOf(getPair(now).source).values()].flatMap(({ offsets }) =>
      Array.from(offsets, ([{ topic }]) => topic),
    ),
  )
  const unmirrored = leftOut.filter((topic) => readTopics.has(topic))
  const ambiguous = unique(compared.flatMap(({ topic, isAmbiguous }) => (isAmbiguous ? topic : [])))
  const unchecked = compact([
    compared.length === 0 && `${subject}, because an earlier run has made the cut`,
    unmirrored.length > 0 && `${joinTruncated(unmirrored)}, which groups read and the mirror leaves out`,
    leftOut.length > 0 &&
      explainUnreadSide(now, 'source', 'groups') !== null &&
      `${joinTruncated(leftOut)}, which the mirror leaves out and groups may read`,
    ambiguous.length > 0 &&
      `records with equal key and value in ${joinTruncated(ambiguous)}, whose copies have other timestamps`,
  ]).join('; ')
  return unchecked === '' || isCancelling(now)
    ? { extent: 'all', what: subject }
    : { extent: 'nothing', what: unchecked }
}

/** Builds the task that waits until the target serves. It fails at once if the source takes writes too. */
export const verifyMove = (move: PairMove, cut: Decision<MoveCut>, plan: Decision<MovePlan>): Task =>
  verify<null>({
    id: 'verify-move',
    title: `Verify that ${move.incoming.target.cluster} serves, and that only it takes writes`,
    why: 'Every partition must have a leader, the fence must be gone, and the mirror must still be stopped.',
    proves: 'recovery',
    aspects: move.target.applications.length === 0 ? PAIR_ASPECTS : [...PAIR_ASPECTS, 'applications'],
    budget: { expected: seconds(3) },
    resolve: async () => ({ target: null }),
    preview: () => 'check both clusters and the mirror',
    examined: (now) => toEvidence(countMovedPartitions(now), 'partition'),
    done: (now) => {
      const problems = listMoveProblems(move, now)
      if (problems.length > 0) return { state: 'under-way', detail: problems.join('; ') }
      const detail = `${plural(countMovedPartitions(now), 'partition')} served`
      const secondWriter = explainSecondWriter(now)
      return secondWriter === null
        ? { state: 'done', detail }
        : { state: 'under-way', detail, fatalReason: advise`BOTH CLUSTERS TAKE WRITES: ${secondWriter}` }
    },
    // Only a planned failover and a failback compare the records of both clusters. An unplanned failover has reported
    // its loss in an earlier task.
    ...(move.kind !== 'failover' && {
      loss: (now) => {
        const { extent, what } = judgeComparison(now, cut.value(), plan.value())
        return buildLossFinding('mirror', 'both logs', { doubts: extent === 'all' ? [] : [`not checked: ${what}`] })
      },
      coverage: (now) => judgeComparison(now, cut.value(), plan.value()),
      // Records can be missing here only if the operator has passed --force and --accept-loss.
      shortfalls: () =>
        cut
          .value()
          .compared.flatMap((row) =>
            row.missing
              ? shortfall('records-lost', describeLacking([row]), { records: row.missing, accepted: true })
              : [],
          ),
    }),
  })

/** Builds the task that marks the move as finished. It changes only kdr's own record, so it asks no question. */
export const finishMove = (move: PairMove): Task =>
  act<{ readonly pair: string }>({
    id: 'finish-move',
    title: 'Record that the move is finished',
    brief: true,
    why: 'kdr protect then saves bookmarks of the new active side.',
    effect: 'probe',
    aspects: PAIR_ASPECTS,
    guards: [],
    budget: SHORT_BUDGET,
    resolve: resolveOnPair((now) =>
      getPairRecord(now).movingTo === null ? { nothing: 'it is recorded' } : { target: { pair: move.settings.name } },
    ),
    preview: () => 'write the record to each cluster that answers',
    act: (world, _, signal) => {
      const finished = { movingTo: null, isSourceClosed: false, ...(move.kind === 'failback' && { unfenced: false }) }
      const withoutTargetBlock = (now: Survey) => {
        const { [move.incoming.target.alias]: _lifted, ...userDenials } = getPairRecord(now).userDenials
        return { ...finished, userDenials }
      }
      return updatePairRecord(world, move, withoutTargetBlock, signal)
    },
    expect: (now) => projectRecord(now, { movingTo: null }),
    done: (now) =>
      getPair(now).record.known && getPairRecord(now).movingTo === null
        ? { state: 'done', detail: `${move.incoming.target.cluster} is active` }
        : { state: 'not-started', detail: 'not recorded' },
  })

/** The field `pair` of the run's JSON; see docs/reference/json.md. */
export interface PairReport {
  readonly kind: PairRunKind
  readonly from: string
  readonly to: string
  readonly groups: readonly ({ readonly name: string } & Pick<RereadForecast, 'method' | 'reread' | 'rereadIfIdle'>)[]
  /** The stranded records of a failback. `heldBack` were not replayed, and `readTwice` is the sum over all groups. */
  readonly stranded: {
    readonly records: number
    readonly exact: boolean
    readonly replayed: number
    readonly heldBack: number
    readonly readTwice: number
    readonly archive: string | null
  } | null
  /** What the operator still has to do or to know. */
  readonly open: readonly Message[]
}

export const PAIR_REPORT_TASK_ID = 'report-move'

interface ReportInputs {
  readonly plan: Decision<MovePlan>
  /** The positions at which the consumer groups continue on the target. */
  readonly found: Decision<MovedPositions>
  /**
   * The records that producers wrote to the primary too early, while a failback was still copying records back to it.
   */
  readonly late: Decision<LateWrites>
  /** The archive in which kdr has saved those records. */
  readonly lateSaved: Decision<SavedStranded>
  readonly readSettings: SourceSettingsReader
}

/** Lists what the operator still has to do or to know after the move. */
const listOpenItems = async (
  move: PairMove,
  now: Survey,
  world: ReadWorld,
  { plan, found, late, lateSaved, readSettings }: ReportInputs,
) => {
  const { from, to, incoming, outgoing } = getPair(now)
  if (plan.value().task === 'cancel')
    return compact([
      !getPair(now).source.contents.known &&
        advise`${from.cluster} does not answer, and its mirror may be stopped: ${kdrOn(from.cluster, 'readiness')}`,
    ])

  const settings = await readSettings(world)
  const whyNoMirror = explainNoOutgoingMirror(move, now)
  const { stranded } = getPairRecord(now)
  const hasStrandedSchemas =
    stranded !== null && listStrandedPartitions(stranded).some(({ topic }) => topic === move.target.schemasTopic)
  const withLostRecords = stranded?.partitions.filter(({ lacksFrom }) => lacksFrom !== null) ?? []
  const unblockedWriters = listUnblockedWriters(
    move.settings.writeBlock,
    settings.metadata?.acls ?? [],
    listMovedTopics(now),
  )
  const denied = divideDenials(now, 'target').user.map(
    ({ principal, resourceName }) => `${principal} to ${resourceName}`,
  )
  const renamesTopics = incoming.route.policy === 'default'
  // If the mirrors rename topics (the default policy), both may run at once, so the outgoing one may already copy.
  const copiesBack =
    renamesTopics &&
    outgoing.settings?.isPaused === false &&
    (outgoing.state === 'running' || hasMirrorWorkers(now, 'outgoing'))
  // If the mirror renames all topics, one line with the placeholder TOPIC stands for all of them.
  const renamed = renamesTopics
    ? ['TOPIC']
    : listMovedTopics(now).filter((topic) => toTargetTopic(incoming.route, topic) !== topic)
  const lateArchive = lateSaved.valueOrNull()?.archive ?? null
  const stoppedApplications = findStoppedApplications(move, now)
  const restarted =
    stoppedApplications &&
    (hasFacts(stoppedApplications, 'applications')
      ? describeRestartedApplications(stoppedApplications)
      : explainUnread(stoppedApplications, 'applications').unknown)

  return compact([
    restarted !== null && `${restarted}: make sure that no application uses ${from.cluster}`,
    late.valueOrNull()?.problem,
    lateArchive !== null && `${lateArchive} has those partitions from those offsets on, with the mirror's copies`,
    stranded !== null && describeCopiedAfterCut(stranded),
    hasStrandedSchemas &&
      `the stranded records of ${move.target.schemasTopic} are NOT REPLAYED, because ${from.cluster} may have given ` +
        `their ids to other schemas: compare those in ${stranded.archive} with both registries`,
    unblockedWriters.length > 0 &&
      `${joinTruncated(unblockedWriters)} can write to BOTH CLUSTERS: name every application in pairs.${move.settings.name}.fence`,
    denied.length > 0 && `${to.cluster} keeps your DENY ACLs against writes of ${joinTruncated(denied)}`,
    move.kind === 'failover' &&
      judgeWriteAccess(now, 'source') === 'down' &&
      `${from.cluster} is not fenced when it starts: keep clients away until ${nameCommand('failback')} runs`,
    whyNoMirror !== null && !copiesBack && advise`no mirror copies the new records of ${to.cluster}: ${whyNoMirror}`,
    ...renamed.map((topic) => `consumers must read both ${toTargetTopic(incoming.route, topic)} and ${topic}`),
    ...listOpenStateLines(now, summarizeGroupPositions(found.value().positions)),
    plan.value().leftOut.length > 0 &&
      `not mirrored, so only on ${from.cluster}: ${joinTruncated(plan.value().leftOut)}`,
    settings.metadata === null && `kdr has brought no ACLs, quotas, settings and schemas: ${settings.origin}`,
    ...settings.incomplete,
    ...listUserItems(compareUsers(now, settings).missing).map(({ what, why }) => advise`${what}: ${why}`),
    withLostRecords.length > 0 &&
      `${to.cluster} had lost records, and may now have some twice, in ${joinTruncated(withLostRecords.map(formatPartition))}`,
    ...found.value().notes,
  ])
}

/** Builds the task that collects the report of the move: the groups, the stranded records and the open items. */
export const reportMove = (move: PairMove, inputs: ReportInputs): Task =>
  decide<PairReport>({
    id: PAIR_REPORT_TASK_ID,
    title: 'Name what remains open',
    why: 'The next shift needs to know what kdr could not do.',
    budget: { ...SHORT_BUDGET, deadline: minutes(10) },
    resolve: resolveOnPair<PairReport>(async (now, world) => {
      const { from, to } = getPair(now)
      const { stranded, replay } = getPairRecord(now)
      const strandedFindings = move.kind === 'failback' && inputs.plan.value().task !== 'cancel' ? stranded : null
      const readTwiceByGroup = replay.length === 0 ? [] : (strandedFindings?.readTwice ?? [])
      // `reread` is the most records that a group reads twice, and `rereadIfIdle` is that number if it has read nothing
      // since its position was saved. A failback appends the stranded records to the standby (the `replay`), so add
      // those that the group had already read on the primary.
      const groups = summarizeGroupPositions(inputs.found.value().positions).map(
        ({ group, method, reread, rereadIfIdle }) => {
          const { records: committedTwice = 0, atMost = 0 } =
            readTwiceByGroup.find((each) => each.group === group) ?? {}
          return {
            name: group,
            method,
            reread: reread + atMost,
            rereadIfIdle: rereadIfIdle === null ? null : rereadIfIdle + committedTwice,
          }
        },
      )

      const replayed = sumBy(replay, ({ records }) => records)
      const counts = strandedFindings && {
        records: countStranded(strandedFindings),
        exact: strandedFindings.exact,
        replayed,
        heldBack: Math.max(0, countStranded(strandedFindings) - replayed),
        readTwice: sumBy(readTwiceByGroup, ({ records }) => records),
        archive: strandedFindings.archive,
      }
      const open = await listOpenItems(move, now, world, inputs)
      return { target: { kind: move.kind, from: from.cluster, to: to.cluster, groups, stranded: counts, open } }
    }),
    summary: ({ open }) => plural(open.length, 'open item'),
    coverage: (now, { groups }) => {
      const forecasts = groups.map(({ name, reread }) => ({ group: name, reread }))
      const inexact = inputs.plan.value().task === 'cancel' ? [] : listInexactApplications(now, forecasts)
      const what = joinAdvice(
        inexact.map((each) => advise`the state of ${each.what}: ${each.why}`),
        '; ',
      )
      return what === '' ? { extent: 'all', what: 'the topics of Kafka Streams' } : { extent: 'nothing', what }
    },
  }).step

/**
 * Builds the task that checks whether applications may write to the target. It matters only if kdr could not read the
 * source's ACLs, and so has copied none. It comes last in a failover, so that its failure does not keep the clients
 * from the standby.
 */
export const verifyWriteAcls = ({ incoming: { target } }: PairMove, readSettings: SourceSettingsReader): Task =>
  inspect<null>({
    id: 'verify-acls',
    title: `Verify that the applications may write to ${target.cluster}`,
    why: 'MirrorMaker copies no permission to write.',
    budget: SHORT_BUDGET,
    resolve: resolveOnPair<null>(async (now, world) => {
      // Do not refuse in a dry run. kdr makes one before the real run, so a refusal there would prevent the whole
      // failover.
      if (isMoveProjected(now)) return { nothing: 'kdr checks this after the switch' }
      const { metadata, origin, incomplete } = await readSettings(world)
      if (metadata !== null && (metadata.acls.length > 0 || incomplete.length === 0))
        return { nothing: `kdr has brought the ACLs of ${origin}` }

      const noAcls = explainNoAcls(now)
      if (noAcls !== null) return { nothing: noAcls }
      const acls = await world.backup.acls(world.clock.deadline(minutes(1)))
      if (!acls.known) return { unknown: `the ACLs of ${target.cluster} could not be read: ${acls.why}` }

      const lockedOut = listLockedOutWriters(now, acls.value)
      if (lockedOut.length === 0) return { target: null }
      return {
        blocked:
          `${target.cluster} is active, but kdr sees no ACL that lets ${joinTruncated(lockedOut)} write there, ` +
          `and had none to bring: ${origin}`,
        hint: advise`create the ACLs with kafka-acls, then: ${kdr('runs', 'resume')}`,
      }
    }),
    summary: () => 'they have ACLs to write',
  })
