// Builds the runbooks that move clients between a primary cluster and its standby: an unplanned failover, a planned
// one, and the failback. They work on a pair of clusters, so `kdr recover` does not offer them. steps.ts lists
// their numbered steps, and this file builds the tasks.
//
// In this file:
// - In a failback the source is the standby, so the incoming mirror is then the reverse mirror, from standby to
//   primary.
// - Messages and the configuration call the write block the fence.
// - `beforeSwitch` makes a task do nothing after the switch. `asPartOfMove` does the same, and also records on the
//   clusters that the move has begun.
import { pick } from '../../collections.ts'
import { arrangeTasks, toOutline } from '../../engine/outline.ts'
import { type Decision, type Guard, isWriteTask, type Runbook, type Task } from '../../engine/task.ts'
import { DEFAULT_HEALTH_THRESHOLDS, type HealthThresholds } from '../../judgement/findings.ts'
import { canDrainGuard, replayReadGuard, seedsReadGuard, strandedSavedGuard } from '../../judgement/guards/pair.ts'
import { getPairRecord } from '../../judgement/pair.ts'
import { DEFAULT_PAIR_SETTINGS, type PairRunKind, type PairSettings } from '../../model/pair/pair.ts'
import type { Survey } from '../../model/survey.ts'
import type { PairSide } from '../../ports/pair.ts'
import { type FoundApplications, startApplications, stopApplications } from '../../steps/applications/applications.ts'
import { sendCanaryRecords } from '../../steps/canary.ts'
import { compareWithSource } from '../../steps/pair/comparison.ts'
import { asPartOfMove, beforeSwitch, onSource, PAIR_ASPECTS, type PairMove } from '../../steps/pair/context.ts'
import { recordCut, waitForConsumers, waitUntilCaughtUp, waitUntilDrained } from '../../steps/pair/cut.ts'
import { findPositions, setGroups } from '../../steps/pair/groups.ts'
import { findLateWrites, judgeLateWrites } from '../../steps/pair/late-writes.ts'
import { explainNoOutgoingMirror, seedMirror, startMirror, stopMirror } from '../../steps/pair/mirror.ts'
import { acceptFailoverLoss, checkPair, forecastLoss } from '../../steps/pair/plan.ts'
import { leaveOutStranded, replayStranded } from '../../steps/pair/replay.ts'
import { moveSchemas } from '../../steps/pair/schemas.ts'
import {
  copyRights,
  copyTopicSettings,
  createSourceSettingsReader,
  verifyCopiedRights,
} from '../../steps/pair/settings.ts'
import { archiveRecords, findStrandedRecords, noNewStrandedGuard } from '../../steps/pair/stranded.ts'
import { finishMove, reportMove, switchActiveSide, verifyMove, verifyWriteAcls } from '../../steps/pair/switch.ts'
import { verifyStableOffsets } from '../../steps/pair/transactions.ts'
import { createUncopiedTopics, findUncopiedTopics } from '../../steps/pair/uncopied-topics.ts'
import { compareBeforeWriteBlock, unreadCopiedGuard } from '../../steps/pair/unread.ts'
import {
  acceptUnblockedSource,
  blockSourceWrites,
  blockTargetWrites,
  holdBrokersDown,
} from '../../steps/pair/write-block.ts'
import { hours } from '../../units.ts'
import { NO_SCENARIO_SOURCES } from '../shared/scenario.ts'
import { listPairSteps, type PairTasks } from './steps.ts'

/** The options of a move. They are journalled, so they must contain no secrets. */
export interface PairRunOptions {
  /** Whether a failback replays the stranded records. */
  readonly replay: boolean
  /** The backup store as the operator has named it, or null if there is none. */
  readonly store: string | null
  readonly thresholds: HealthThresholds
}

/**
 * Wraps the configured applications in the form that the task which discovers applications returns. A move does not run
 * that task, because it would also find the mirror among the programs that use Kafka.
 */
const toFoundApplications = ({ applications }: PairMove['source']): Pick<Decision<FoundApplications>, 'value'> => {
  const found = {
    applications: applications.map(({ name }) => ({ name, role: 'application' as const, count: 1 })),
    missing: [],
  }
  return { value: () => found }
}

/** Returns the task that stops the source's applications, if it has any. It adapts the task that a rebuild uses. */
const stopSourceApplications = (move: PairMove, writeBlockGuards: readonly Guard<unknown>[]): readonly Task[] => {
  if (move.source.applications.length === 0) return []

  const step = stopApplications(toFoundApplications(move.source), null)
  const title = `Stop the applications of ${move.incoming.source.cluster}`
  const resolve: Task['resolve'] = async (world) => {
    const resolution = await step.resolve(world)
    // In an unplanned failover, the source's platform may be lost too. That must not hold up the failover.
    return move.kind === 'failover' && 'unknown' in resolution
      ? { nothing: resolution.unknown, warning: { toDo: `stop the applications of ${move.incoming.source.cluster}` } }
      : resolution
  }

  const stop = onSource(move, { ...step, title, why: 'They would go on using the side that is left.', resolve })
  // Also give this step the safety checks of the write block, which comes next. If one of those refused only after the
  // applications had stopped, the refusal would leave an outage behind.
  return [isWriteTask(stop) ? { ...stop, guards: [...stop.guards, ...writeBlockGuards] } : stop]
}

const startTargetApplications = ({ target }: PairMove): readonly Task[] => {
  const health = new Map(target.applications.map(({ name, health }) => [name, health]))
  return health.size === 0
    ? []
    : [startApplications('application', toFoundApplications(target), health, { mustRun: true })]
}

/** Builds the tasks that all three moves share. From the cut on, the moves are the same. */
const buildSharedMoveTasks = (move: PairMove, { thresholds }: PairRunOptions) => {
  const plan = checkPair(move)
  const readSettings = createSourceSettingsReader(move)
  const schemas = moveSchemas(move, readSettings)

  // A planned move checks that the target has every record that a consumer group has not read yet. It compares most of
  // these records while producers still write, and the rest when it records the cut.
  const unreadComparison = compareBeforeWriteBlock(move)
  const getCompared = () => unreadComparison.valueOrNull()?.partitions ?? []
  const cut = recordCut(move, getCompared)

  // If the run will seed the outgoing mirror, no process of that mirror may run, because it would ignore the seeds.
  const outgoingMirrorEndedGuard = seedsReadGuard('outgoing', (now) => explainNoOutgoingMirror(move, now) === null)
  // Producers wait from the write block on, so refuse before it if the move could not finish: if the mirror cannot copy
  // everything, a group has yet to read the replayed records, or the target lacks unread records.
  const writeBlockGuards = [canDrainGuard, replayReadGuard, unreadCopiedGuard(getCompared), outgoingMirrorEndedGuard]

  const groupPositions = findPositions(move, cut, readSettings)

  // Late writes are records that producers wrote to the primary while a failback was copying the standby's back to it.
  const lateWrites = findLateWrites(move)
  const { save: saveLate, verified: lateSaved } = archiveRecords(move, {
    id: 'late-writes',
    noun: 'late record',
    found: lateWrites,
  })
  const whyStopMirror =
    'A mirror that keeps running appends old records after the new ones, and overwrites the offsets of groups.'

  return {
    plan,
    readSettings,
    compare: unreadComparison.step,
    blockSource: [...stopSourceApplications(move, writeBlockGuards), blockSourceWrites(move, writeBlockGuards)],
    /** The tasks that copy ACLs, quotas and SCRAM users. */
    rights: copyRights(move, readSettings).map(beforeSwitch),
    stopMirror: asPartOfMove(move, stopMirror(move, { id: 'stop-mirror', which: 'incoming', why: whyStopMirror })),
    /** Returns the tasks from the cut to the end. The tasks in `afterCut` come right after the cut. */
    switchOver: (...afterCut: readonly Task[]): PairTasks => ({
      copyToTarget: [
        cut.step,
        ...afterCut,
        beforeSwitch(copyTopicSettings(readSettings)),
        ...schemas.copy,
        groupPositions.step,
        beforeSwitch(setGroups(move, cut, groupPositions)),
      ],
      switchSides: switchActiveSide(move, cut),
      verify: [
        ...startTargetApplications(move),
        sendCanaryRecords({ through: () => [], thresholds }),
        verifyMove(move, cut, plan),
        ...(move.kind === 'failback' ? [lateWrites.step, judgeLateWrites(lateWrites)] : []),
      ],
      finish: [
        finishMove(move),
        // Save the late writes only here, at the end, so that a failing backup store cannot hold up the mirror or the
        // end of the move.
        ...(move.kind === 'failback' ? [saveLate, lateSaved.step] : []),
        compareWithSource(move, readSettings, () => plan.value().task === 'cancel'),
        reportMove(move, { plan, found: groupPositions, late: lateWrites, lateSaved, readSettings }),
        ...(move.kind === 'failover' ? [verifyWriteAcls(move, readSettings)] : []),
        verifyStableOffsets(),
        schemas.check,
        verifyCopiedRights(move, readSettings),
      ],
    }),
  }
}

/** Builds the tasks of an unplanned failover, which accepts the loss of records that are not mirrored yet. */
const wireFailover = (move: PairMove, options: PairRunOptions): PairTasks => {
  const {
    plan,
    readSettings,
    rights: copyPermissions,
    blockSource,
    stopMirror,
    switchOver,
  } = buildSharedMoveTasks(move, options)
  const forecast = forecastLoss(move, readSettings)
  const uncopied = findUncopiedTopics(move, readSettings)
  const closeSource = [
    ...blockSource,
    onSource(move, holdBrokersDown(move.incoming.source.cluster)),
    acceptUnblockedSource(move),
  ]
  return {
    checkPair: plan.step,
    acceptLoss: [forecast.step, uncopied.step, beforeSwitch(acceptFailoverLoss(move, forecast, uncopied))],
    // The write block and the cut cover only the topics that the standby has by then.
    stopMirror: [stopMirror, beforeSwitch(createUncopiedTopics(move, readSettings))],
    blockSourceWrites: closeSource.map((step) => asPartOfMove(move, step)),
    ...switchOver(...copyPermissions),
  }
}

/** Builds the tasks of a failback that save the stranded records, and only then start the incoming (reverse) mirror. */
const wireStrandedRecords = (move: PairMove, { replay }: PairRunOptions): PairTasks => {
  const strandedSearch = findStrandedRecords(move)
  // Seeding also stores the archive's name on the clusters. So if the mirror is seeded, the records are already saved.
  const isRecorded = (now: Survey) => getPairRecord(now).seeded
  const { save, verified } = archiveRecords(move, {
    id: 'stranded',
    noun: 'stranded record',
    found: strandedSearch,
    isRecorded,
  })
  const savedGuard = strandedSavedGuard(verified.value)

  const seeding = {
    id: 'seed-mirror',
    which: 'incoming',
    guards: [savedGuard, noNewStrandedGuard(strandedSearch), seedsReadGuard('outgoing')],
    getFindings: () => ({
      stranded: { ...strandedSearch.value(), ...pick(verified.value(), ['archive']) },
      replay: [],
    }),
  } as const
  const whyStopMirror = 'A mirror takes its offsets only while it is stopped.'
  const findReasonToRun = (now: Survey) => (getPairRecord(now).seeded ? 'it is seeded' : null)

  const reverseMirrorTasks = [
    ...(replay ? [] : [leaveOutStranded(move, strandedSearch, savedGuard)]),
    stopMirror(move, {
      id: 'stop-unseeded-mirror',
      which: 'incoming',
      why: whyStopMirror,
      isRecheck: true,
      findReasonToRun,
    }),
    seedMirror(move, seeding),
    startMirror(move, 'start-mirror', 'incoming'),
    ...(replay ? [replayStranded(move, strandedSearch, savedGuard)] : []),
  ]
  return {
    saveStranded: [strandedSearch.step, beforeSwitch(save), verified.step],
    reverseMirror: reverseMirrorTasks.map((step) => asPartOfMove(move, step)),
  }
}

/** Builds the tasks of a planned failover or a failback, which drain the source so that nothing is lost. */
const wirePlannedMove = (move: PairMove, options: PairRunOptions): PairTasks => {
  const {
    plan,
    rights: copyPermissions,
    compare: compareUnreadRecords,
    blockSource,
    stopMirror: stopIncoming,
    switchOver,
  } = buildSharedMoveTasks(move, options)
  const stopOutgoing = stopMirror(move, {
    id: 'stop-outgoing-mirror',
    which: 'outgoing',
    why: 'With both directions running, each record would go round for ever.',
    isRecheck: true,
    findReasonToRun: (now) => explainNoOutgoingMirror(move, now),
  })
  const isFailback = move.kind === 'failback'
  return {
    checkPair: plan.step,
    prepareTarget: [beforeSwitch(stopOutgoing), beforeSwitch(blockTargetWrites(move))],
    ...(isFailback && wireStrandedRecords(move, options)),
    catchUp: [
      // A failback has already started the incoming mirror, in `wireStrandedRecords`.
      ...(isFailback ? [] : [beforeSwitch(startMirror(move, 'start-mirror', 'incoming'))]),
      beforeSwitch(waitUntilCaughtUp(move)),
      ...copyPermissions,
      compareUnreadRecords,
    ],
    blockSourceWrites: blockSource.map((step) => asPartOfMove(move, step)),
    drain: [beforeSwitch(waitUntilDrained(move)), beforeSwitch(waitForConsumers(move))],
    stopMirror: stopIncoming,
    ...switchOver(),
    // After the switch, the outgoing mirror copies the target's new records back to the source.
    mirrorBack: [
      seedMirror(move, { id: 'seed-outgoing-mirror', which: 'outgoing' }),
      startMirror(move, 'start-outgoing-mirror', 'outgoing'),
    ],
  }
}

const PAGES = {
  failover: {
    title: 'Fail over to the standby',
    symptoms: ['The primary is lost, or its recovery would take longer than the business can wait'],
  },
  'failover-planned': {
    title: 'Move to the standby without a loss',
    symptoms: ['Both clusters serve, and the primary has to be taken out of use'],
  },
  failback: {
    title: 'Fail back to the primary',
    symptoms: ['The clients use the standby, and the primary serves again'],
  },
} as const

/** Builds the runbook for one kind of move on one pair. */
export const buildPairRunbook = (move: PairMove): Runbook<PairRunOptions> => {
  const { kind, settings, target } = move
  const { rto, rpo } = settings.objectives
  const applications = target.applications.map(({ name }) => name)
  const numberedSteps = listPairSteps(kind, move.incoming.target.cluster)
  return {
    id: kind,
    ...PAGES[kind],
    // As in a complete loss, the engine then treats it as normal if it cannot save the cluster's state first.
    verdict: 'complete-loss',
    // A failback gets more time: it first copies everything that was written to the standby, while the clients keep
    // working.
    objectives: {
      rto: kind === 'failback' ? Math.max(rto, hours(4)) : rto,
      rpoRecords: 0,
      ...(kind === 'failover' && { rpoWindow: rpo }),
    },
    aspects: applications.length === 0 ? PAIR_ASPECTS : [...PAIR_ASPECTS, 'applications'],
    rebuildQuery: () => ({ applications, deployment: [] }),
    outline: toOutline(numberedSteps),
    steps: (options) =>
      arrangeTasks(numberedSteps, (kind === 'failover' ? wireFailover : wirePlannedMove)(move, options)),
  }
}

/** Builds a runbook for a made-up pair, in order to list or print its steps. These steps cannot run. */
export const outlinePairRunbook = (
  kind: PairRunKind,
  objectives: PairSettings['objectives'] = DEFAULT_PAIR_SETTINGS.objectives,
) => {
  const [primary, standby] = ['primary', 'standby'].map(
    (alias) => ({ alias, cluster: `the ${alias}` }) as PairSide,
  ) as [PairSide, PairSide]
  const [source, target] = kind === 'failback' ? [standby, primary] : [primary, standby]
  const control = { kind: 'manual' } as const
  const cluster = { applications: [{ name: 'application', health: [] }], schemasTopic: '_schemas' }
  const runbook = buildPairRunbook({
    kind,
    settings: { ...DEFAULT_PAIR_SETTINGS, name: 'PAIR', primary, standby, forward: control, objectives },
    incoming: { source, target, control },
    outgoing: { source: target, target: source, control },
    source: cluster,
    target: cluster,
    passwordOf: NO_SCENARIO_SOURCES.passwordOf,
    openBackups: null,
    openStranded: NO_SCENARIO_SOURCES.openStore,
  })
  const options: PairRunOptions = { replay: true, store: null, thresholds: DEFAULT_HEALTH_THRESHOLDS }
  return { runbook, options, parts: runbook.steps(options) }
}
