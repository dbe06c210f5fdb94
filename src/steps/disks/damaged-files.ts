// Repairs the damaged files of a broker or controller before it starts. Kafka names only the first damaged file at each
// start, so kdr checks all of them at once. `repairDamagedFiles` builds these tasks:
// 1. Read the node's log and its small files, and find the damage. On Docker, a container of kdr may have to read them.
// 2. Stop the node if its platform keeps restarting it.
// 3. Read the files through a pod or container, if kdr cannot reach them directly.
// 4. Move aside the files that Kafka can rebuild or fetch again. Nothing is deleted.
//
// A `uid` of null means that the node has no running process.

import { posix } from 'node:path'
import { compact, sumBy } from '../../collections.ts'
import { describeRefusal } from '../../engine/approval.ts'
import { SETTLE_TIMEOUT_MS } from '../../engine/ask-again.ts'
import {
  act,
  forEach,
  type Guard,
  inspect,
  nothingUnless,
  type RunbookPart,
  type Task,
  type TaskResolution,
} from '../../engine/task.ts'
import { adviseFormatInPlace } from '../../judgement/brokers/failure-rules.ts'
import { isBrokerUp, listFailedLogDirs } from '../../judgement/brokers/status.ts'
import {
  type DamagedFilesTarget,
  type DamageFinding,
  describeDamagedFiles,
  describeManualRepair,
  findDamagedFiles,
  lastCopyGuard,
  listEntriesToMove,
  listUnmovableFindings,
  movesWholeDir,
  refuseUnmovableFindings,
} from '../../judgement/damaged-files.ts'
import { buildRefusal, buildUnknownRefusal, joinTruncated, joinTruncatedBy } from '../../judgement/findings.ts'
import { defineGuard } from '../../judgement/guards/define.ts'
import { noToolManagesNodeGuard } from '../../judgement/guards/platform.ts'
import { recordLossOnNodesGuard } from '../../judgement/guards/replicas.ts'
import { checkBrokerStartOnNode } from '../../judgement/guards/start-stop.ts'
import {
  describeTrimmedReplica,
  listLogBeginnings,
  type TrimmedReplica,
} from '../../judgement/loss/removed-segments.ts'
import { usesKraft } from '../../judgement/quorum/identity.ts'
import { getQuorumStatus } from '../../judgement/quorum/status.ts'
import { findLoggedDamage, isWaitingFor, listBrokersOnNodes } from '../../judgement/survey-views.ts'
import { findUnread } from '../../judgement/unread-facts.ts'
import { advise, kdr } from '../../model/advice.ts'
import { KEPT_FILES_DIR, type LogDirFiles } from '../../model/damaged-files/formats.ts'
import { REMOVED_SEGMENTS } from '../../model/damaged-files/table.ts'
import { OLD_DISK_PREFIX } from '../../model/disks.ts'
import type { UnreadFact } from '../../model/facts.ts'
import { BLANK_DISK_GUARD } from '../../model/guards.ts'
import {
  isKnownAs,
  type Known,
  known,
  listKnownValues,
  toKnown,
  unknown,
  unknownAfter,
  valueForDisplay,
  valueOrSafeChoice,
} from '../../model/known.ts'
import { type ClusterNode, hasUninspectedDisks, type LogSignal } from '../../model/node.ts'
import { formatPartition } from '../../model/partitions.ts'
import { findBrokerById, findNodeByName, type Survey, type SurveyAspect } from '../../model/survey.ts'
import { callWithin } from '../../ports/async.ts'
import type { Clock } from '../../ports/clock.ts'
import { GRACEFUL_STOP_MS } from '../../ports/platform.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { parseLogSignals } from '../../survey/log-signals.ts'
import { type Millis, minutes, plural, seconds } from '../../units.ts'
import {
  askAgainAfterExit,
  getNodeState,
  hasJustCrashed,
  listNodeVolumes,
  type NodeTarget,
  observeNode,
  unknownNodeState,
  withNodeStopped,
  withVolumesChanged,
} from '../nodes.ts'
import { CRASH_WATCH_TIMEOUT_MS, reportCrashWatch, surveyUntil } from '../polling.ts'
import { SILENT_LISTING_TIMEOUT_MS } from '../replicas/disk-listings.ts'
import type { ReplicaDisks } from '../replicas/replica-disks.ts'
import { checkNodeStopped, listCrashLoopGuards, stopCurrentIncarnation } from './delete-leftovers.ts'
import { checkRoomForRefetch, findTrimmedReplicas } from './trimmed-replicas.ts'

interface FileRepairInputs {
  readonly member: () => string
  readonly disks: ReplicaDisks
  /**
   * When the check runs, which is also part of the tasks' keys. `files` is before a start, and `files-again` after a
   * failed one. `failed-dirs` checks the log directories that a serving broker has given up.
   */
  readonly round: 'files' | 'files-again' | 'failed-dirs'
  /**
   * Whether the run will try this node again after other nodes have started. If so, a repair that is not safe yet is
   * postponed instead of ending the run.
   */
  readonly mayPostpone?: boolean
}

/** The results of the check. They are not journalled: a resume checks again, as the files may have been repaired. */
interface FileCheckState {
  signals: readonly LogSignal[]
  dirs: Known<readonly LogDirFiles[]>
  /** The replicas that lack old records of their leaders. */
  trimmed: readonly TrimmedReplica[]
  /** What the question before the move says about them. */
  refetchNotes: readonly string[]
  needsRepair: boolean
  /** Whether a container of kdr reads the files, although nothing has shown damage so far. */
  readsFirst: boolean
  /** Whether a pod or container of kdr has tried to read the files. */
  inspected: boolean
  /** The folders that the files were moved to, or null if nothing was moved. */
  kept: readonly string[] | null
}

type FileRepairContext = FileRepairInputs & { readonly state: FileCheckState }

const DAMAGED_FILES_TIMEOUT_MS = minutes(5)
/** A disk pod may take 10 min to attach its volume. */
const MOUNT_AND_READ_TIMEOUT_MS = minutes(15)
const DAMAGE_TAIL_LINES = 5000
const FILES_SOURCE = 'the files of the node'
const NODE_ASPECTS: readonly SurveyAspect[] = ['members', 'brokers', 'coordination']

const findBrokerId = (now: Survey, member: string): number | null => listBrokersOnNodes(now, [member])[0] ?? null

/** Whether the node works: as a broker that is up, or else as a part of the quorum. */
export const isServing = (now: Survey, member: string): boolean => {
  const broker = findBrokerId(now, member)
  if (broker !== null) return isBrokerUp(now, broker)
  return (
    valueOrSafeChoice(getQuorumStatus(now), null)?.members.some(({ name, serves }) => name === member && serves) ===
    true
  )
}

export const listFailedDirPaths = (now: Survey, member: string): readonly string[] =>
  listBrokersOnNodes(now, [member]).flatMap((broker) => listFailedLogDirs(now, broker).map(({ path }) => path))

const listPathsToCheck = (now: Survey, { member, round }: FileRepairInputs): readonly string[] =>
  round === 'failed-dirs' ? listFailedDirPaths(now, member()) : listNodeVolumes(now, member()).map(({ path }) => path)

const readFiles = (
  clock: Clock,
  read: (signal: AbortSignal) => Promise<readonly LogDirFiles[]>,
  timeout = DAMAGED_FILES_TIMEOUT_MS,
) => toKnown(callWithin(clock, timeout, read), FILES_SOURCE)

/** A dry run reads the real disk of a hung broker, whose stop it only predicts. That disk may have stalled. */
const getReadTimeout = (now: Survey, id: number | null): Millis => {
  const broker = id === null ? undefined : findBrokerById(now, id)
  return (broker?.droppedBy ?? broker?.unreachedBy) ? SILENT_LISTING_TIMEOUT_MS : DAMAGED_FILES_TIMEOUT_MS
}

const readNodeFiles = ({ clock, platform }: ReadWorld, now: Survey, inputs: FileRepairInputs) =>
  readFiles(
    clock,
    (signal) => platform.dataFiles(inputs.member(), listPathsToCheck(now, inputs), signal),
    getReadTimeout(now, findBrokerId(now, inputs.member())),
  )

/** Returns the known error patterns in the node's log, or none if it cannot be read. The files are checked anyway. */
const readSignals = (
  { clock, platform }: ReadWorld,
  member: string,
  previous: boolean,
): Promise<Known<readonly LogSignal[]>> =>
  callWithin(clock, seconds(15), (signal) => platform.logs(member, { tail: DAMAGE_TAIL_LINES, previous }, signal)).then(
    (lines) => known(parseLogSignals(lines), `log of ${member}`),
    (error) => unknownAfter(error, `log of ${member}`),
  )

/** Whether the node serves, and not just between two crashes. */
const hasHealed = (now: Survey, member: string): boolean =>
  isServing(now, member) && findNodeByName(now, member)?.hasBeenCrashing !== true

/** Waits until the node's current process has ended, or the node has healed. */
const waitForCrash = (world: ReadWorld, now: Survey, member: string): Promise<Survey> => {
  const isOver = (next: Survey) => {
    const observed = observeNode(next, member)
    const hasEnded =
      observed !== null && (observed.state !== 'running' || observed.uid !== observeNode(now, member)?.uid)
    return hasEnded || hasHealed(next, member)
  }
  const onWait = () => reportCrashWatch(world, [member])
  return surveyUntil(world, isOver, { aspects: NODE_ASPECTS, timeout: CRASH_WATCH_TIMEOUT_MS, onWait })
}

/** Returns the log signals of the last exit if the node keeps crashing on the same damage, and otherwise null. */
const findRepeatedDamageSignals = async (
  world: ReadWorld,
  now: Survey,
  node: ClusterNode,
): Promise<readonly LogSignal[] | UnreadFact | null> => {
  const { name, restartPolicy, restarts } = node
  if (restartPolicy === 'never' || isKnownAs(restarts, 0) || hasHealed(now, name)) return null
  // Read the logs of the current process and of the previous one.
  const logs = [await readSignals(world, name, false), await readSignals(world, name, true)]
  const signals = listKnownValues(logs).find((each) => findLoggedDamage(now, each) !== null)
  // A platform need not keep the log of the previous process.
  if (signals === undefined) return findUnread(`the log of ${name}`, [logs[0]])
  if (getNodeState(node) !== 'running') return signals
  // The node is running again. Its files may have been repaired since the last exit, so see whether it exits again.
  const later = await waitForCrash(world, now, name)
  return hasHealed(later, name) || observeNode(later, name)?.uid === observeNode(now, name)?.uid ? null : signals
}

const listDamageFindings = (now: Survey, { signals, trimmed }: FileCheckState, dirs: readonly LogDirFiles[]) =>
  findDamagedFiles(now, dirs, signals, trimmed.map(formatPartition))

/**
 * Compares the beginnings of a broker's logs with those of their leaders. If kdr cannot reach the files from here, it
 * goes by the replicas that a pod of its own has listed.
 */
const compareLogStarts = async (world: ReadWorld, now: Survey, { member, disks, state }: FileRepairContext) => {
  const broker = findBrokerId(now, member())
  if (broker === null) return []
  disks.noteUnrepaired(broker, null)
  if (state.dirs.known)
    return findTrimmedReplicas(world, now, disks.leaderStarts, broker, listLogBeginnings(state.dirs.value))

  const node = findNodeByName(now, member())
  const list = (signal: AbortSignal) => world.platform.replicas(member(), signal)
  const isInspected = node !== undefined && isWaitingFor(node, 'ScaledDown') && !hasUninspectedDisks(node)
  // A replica that kdr misses here is found after the start, before any election.
  const listed = isInspected ? await callWithin(world.clock, getReadTimeout(now, broker), list).catch(() => []) : []
  return findTrimmedReplicas(world, now, disks.leaderStarts, broker, listed)
}

const describeCheck = (
  member: string,
  { dirs, trimmed }: FileCheckState,
  findings: readonly DamageFinding[],
): string => {
  if (!dirs.known && trimmed.length > 0) return joinTruncatedBy(trimmed, describeTrimmedReplica, 3)
  if (!dirs.known) return `the files of ${member} were not checked: ${dirs.why}`
  if (findings.length > 0) return describeDamagedFiles(findings).join('; ')
  if (dirs.value.length === 0) return `the files of ${member} were not checked: kdr found no log directory`
  const folders = sumBy(dirs.value, (dir) => dir.folders.length)
  return `found nothing that stops a start in ${plural(folders, 'folder')}; kdr does not read segments`
}

const hasSoundFiles = ({ needsRepair, dirs }: FileCheckState): boolean =>
  !needsRepair && dirs.known && dirs.value.length > 0

/** A container of kdr reads the files within a second. A pod may need minutes, so it waits for a sign of damage. */
const isQuickToInspect = ({ platform }: ReadWorld, node: ClusterNode): boolean =>
  platform.kind === 'docker' && getNodeState(node) === 'stopped' && !isWaitingFor(node, 'NoContainer')

const checkNodeFiles = (context: FileRepairContext): Task =>
  inspect<{ readonly result: string }>({
    id: 'check-files',
    title: 'Check the files of the node',
    why: 'Kafka exits at the first damaged file. kdr finds all of them before a start.',
    budget: { expected: seconds(2), deadline: minutes(10) },
    resolve: async (world) => {
      const { state, round } = context
      const [member, now] = [context.member(), await world.survey(NODE_ASPECTS)]
      const observed = observeNode(now, member)
      if (observed === null) return unknownNodeState(member)

      // Without its log, the files of a stopped node are checked all the same.
      const signals =
        observed.state === 'stopped' || round === 'failed-dirs'
          ? valueOrSafeChoice(await readSignals(world, member, false), [])
          : await findRepeatedDamageSignals(world, now, observed.node)
      if (signals === null || 'unknown' in signals)
        return nothingUnless(signals ?? findUnread('the quorum', [now.coordination]), `${member} is ${observed.state}`)

      Object.assign(state, { signals, dirs: await readNodeFiles(world, now, context) })
      const trimmed = await compareLogStarts(world, now, context)
      if ('unknown' in trimmed) return trimmed
      state.trimmed = trimmed
      const findings = listDamageFindings(now, state, valueForDisplay(state.dirs, []))
      state.needsRepair = state.dirs.known
        ? findings.length > 0
        : trimmed.length > 0 || findLoggedDamage(now, signals) !== null
      state.readsFirst = !state.dirs.known && !state.needsRepair && isQuickToInspect(world, observed.node)
      if (state.readsFirst) return { target: { result: `a container of kdr reads the files of ${member}` } }
      return { target: { result: describeCheck(member, state, findings) } }
    },
    isRoutine: () => context.state.readsFirst || hasSoundFiles(context.state),
    summary: ({ result }) => result,
  })

/**
 * The node to stop. The target names no process uid, because a node that crashes at every start gets a new one every
 * few seconds.
 */
interface CrashLoopTarget {
  readonly member: string
}

/** Whether the damage that the check found is gone. Returns false if the files cannot be read. */
const isRepaired = async (world: ReadWorld, now: Survey, context: FileRepairContext): Promise<boolean> => {
  if (hasHealed(now, context.member())) return true
  const dirs = await readNodeFiles(world, now, context)
  return dirs.known && dirs.value.length > 0 && listDamageFindings(now, context.state, dirs.value).length === 0
}

const stopCrashLoop = (context: FileRepairContext): Task =>
  act<CrashLoopTarget>({
    id: 'stop-crash-loop',
    title: 'Stop the node, so that its platform does not start it again',
    brief: true,
    why: 'kdr moves no file while Kafka may open it.',
    effect: 'stop',
    recheckOnResume: true,
    aspects: ['members'],
    budget: { expected: seconds(10), deadline: minutes(10) },
    guards: listCrashLoopGuards(),
    guardTimeout: CRASH_WATCH_TIMEOUT_MS,
    challenge: ({ member }) => member,
    resolve: async (world) => {
      const [member, now] = [context.member(), await world.survey(NODE_ASPECTS)]
      const observed = observeNode(now, member)
      if (observed === null) return unknownNodeState(member)
      if (observed.state === 'stopped') return { nothing: `${member} does not run` }
      if (observed.node.restartPolicy !== 'crashes')
        return { nothing: `${member} cannot be kept stopped: kdr waits for its next exit`, warning: 'notice' }
      return (await isRepaired(world, now, context))
        ? { nothing: `kdr leaves ${member} running: its files are no longer damaged` }
        : { target: { member } }
    },
    preview: ({ member }, commands) => ({
      sentence: `stop ${member}, which exits at every start`,
      changes: [`${member} stays stopped until kdr starts it`],
      commands: [commands.stop(member, GRACEFUL_STOP_MS)],
    }),
    act: (world, { member }, signal) => stopCurrentIncarnation(world, member, signal),
    expect: (now, { member }) => withNodeStopped(now, member),
    done: checkNodeStopped,
  })

const judgeInspectedFiles = async (world: ReadWorld, context: FileRepairContext): Promise<void> => {
  const { state } = context
  if (!state.dirs.known) return
  const now = await world.survey(NODE_ASPECTS)
  const trimmed = await compareLogStarts(world, now, context)
  // A replica that kdr misses here is found after the start, before any election.
  if (!('unknown' in trimmed)) state.trimmed = trimmed
  state.needsRepair = listDamageFindings(now, state, state.dirs.value).length > 0
}

const inspectFiles = (context: FileRepairContext): Task =>
  act<{ readonly member: string; readonly paths: readonly string[] }>({
    id: 'look-at-files',
    title: 'Read the files of the node through a pod or container',
    why: 'The node may have a damaged file, and kdr cannot reach its disks from here.',
    effect: 'probe',
    aspects: ['members'],
    budget: { expected: seconds(15), deadline: minutes(20) },
    guards: [],
    resolve: async (world) => ({
      target: { member: context.member(), paths: listPathsToCheck(await world.survey(['members']), context) },
    }),
    preview: ({ member }) =>
      `mount the disks of ${member} read-only in a pod or container of kdr, read the small files, then delete it`,
    act: async (world, { member, paths }) => {
      const { clock, change } = world
      const { inspectDataFiles } = change.platform
      if (inspectDataFiles !== undefined)
        context.state.dirs = await readFiles(
          clock,
          (signal) => inspectDataFiles(member, paths, signal),
          MOUNT_AND_READ_TIMEOUT_MS,
        )
      context.state.inspected = true
      if (context.state.readsFirst) await judgeInspectedFiles(world, context)
    },
    expect: (now, { member }) => withNodeStopped(now, member),
    done: (now, { member }) => {
      const { state } = context
      if (!state.inspected) return { state: 'not-started', detail: `the files of ${member} were not read yet` }
      const findings = listDamageFindings(now, state, valueForDisplay(state.dirs, []))
      return {
        state: 'done',
        detail: describeCheck(member, state, findings),
        ...(hasSoundFiles(state) && { routine: true }),
      }
    },
  })

interface MoveFilesTarget extends DamagedFilesTarget, NodeTarget {
  /** Describes the damaged files that are not moved, with the reason. */
  readonly left: readonly string[]
}

/**
 * Refuses to move files that Kafka may be using. Moving is safe if the node is stopped, or if the broker has marked
 * their log directory as failed (KIP-112).
 */
const filesUnusedGuard: Guard<MoveFilesTarget> = defineGuard({
  name: 'RUNNING',
  needs: ['members'],
  check: (now, { member, findings }) => {
    const state = getNodeState(findNodeByName(now, member))
    const failed = listFailedDirPaths(now, member).map((path) => posix.join(path, '.'))
    if (state === 'stopped' || (findings.length > 0 && findings.every(({ dir }) => failed.includes(dir)))) return null
    if (state === null) return buildUnknownRefusal('RUNNING', `kdr cannot tell whether ${member} runs`, [member])
    const because = `${member} is ${state}, and kdr moves no file that Kafka may use`
    return buildRefusal('RUNNING', because, [member], kdr('diagnose'), { lacksData: !isServing(now, member) })
  },
})

/** Whether the platform will start the node by itself as soon as the damaged files are gone. */
const startsByItself = (now: Survey, { member, uid }: MoveFilesTarget): boolean =>
  uid === null && findNodeByName(now, member)?.restartPolicy === 'always'

const listMoveGuards = ({ disks }: FileRepairContext): readonly Guard<MoveFilesTarget>[] => [
  noToolManagesNodeGuard(),
  filesUnusedGuard,
  lastCopyGuard(),
  defineGuard({
    name: BLANK_DISK_GUARD,
    needs: ['members'],
    check: (now, target) =>
      startsByItself(now, target) && findBrokerId(now, target.member) !== null
        ? checkBrokerStartOnNode(now, target.member)
        : null,
  }),
  // Do not discard a replica that has records which its leader lacks, or start a broker that would lose records.
  recordLossOnNodesGuard(disks.facts, (now, target) =>
    startsByItself(now, target) ||
    (target.uid === null && target.findings.some((each) => each.partition !== null || movesWholeDir(each)))
      ? [target.member]
      : [],
  ),
]

/**
 * Decides what the moving task does if the files could not be read. In a dry run, no pod has read them yet, so the task
 * is shown with an empty list of files.
 */
const resolveUnreadFiles = (now: Survey, context: FileRepairContext): TaskResolution<MoveFilesTarget> => {
  const [member, { state }] = [context.member(), context]
  const logged = findLoggedDamage(now, state.signals)
  if (state.inspected && logged === null && state.trimmed.length > 0)
    return {
      nothing: `NOT REPAIRED: ${describeCheck(member, state, [])}; kdr could not read its files`,
      warning: 'followed-up',
    }
  if (!state.inspected || logged === null) return { target: { member, uid: null, findings: [], left: [] } }
  const because = `${logged.damage.cause} (${logged.line}), but ${describeCheck(member, state, [])}`
  const hint = describeManualRepair(logged.damage)
  // Stop the run only if the platform keeps restarting the node. Otherwise continue: the operator may have repaired the
  // files since the log was written, and only a start can show that.
  return findNodeByName(now, member)?.restartPolicy === 'always' && !context.mayPostpone
    ? { blocked: because, hint }
    : { nothing: advise`NOT REPAIRED: ${because}. To repair it: ${hint}`, warning: 'followed-up' }
}

/** Reads the files again, and returns the damaged ones that are safe to move, or a refusal if the node cannot start. */
const resolveFilesToMove = async (
  world: ReadWorld,
  context: FileRepairContext,
): Promise<TaskResolution<MoveFilesTarget>> => {
  const { state, round, disks } = context
  const member = context.member()
  const isIdle = (now: Survey) =>
    observeNode(now, member)?.state === 'stopped' || (round === 'failed-dirs' ? isServing : hasHealed)(now, member)
  const onWait = () => reportCrashWatch(world, [member])
  const first = await surveyUntil(world, isIdle, { timeout: CRASH_WATCH_TIMEOUT_MS, onWait })
  const observed = observeNode(first, member)
  if (observed === null) return unknownNodeState(member)
  if (round !== 'failed-dirs' && observed.state !== 'stopped') return { nothing: `${member} is ${observed.state}` }

  const reread = await readNodeFiles(world, first, context)
  // If the files cannot be read from here, keep what a pod or container of kdr has read.
  if (reread.known) state.dirs = reread
  if (!state.dirs.known) return resolveUnreadFiles(first, context)

  // The leaders may have changed since the check.
  const trimmed = state.trimmed.length === 0 ? [] : await compareLogStarts(world, first, context)
  if ('unknown' in trimmed) return trimmed
  const found = listDamageFindings(first, { ...state, trimmed }, state.dirs.value)
  const { shortage, notes } = await checkRoomForRefetch(world, first, trimmed, found)
  state.refetchNotes = notes
  // The guard of the start then refuses it, so that other brokers can start first, and the operator can force it.
  if (shortage !== null)
    for (const broker of listBrokersOnNodes(first, [member])) disks.noteUnrepaired(broker, shortage)
  const allFindings = found.filter(({ damage }) => shortage === null || damage !== REMOVED_SEGMENTS)
  if (shortage !== null && allFindings.length === 0)
    return {
      nothing: `NOT MOVED: ${member} has no room to fetch ${joinTruncated(shortage.partitions, 3)} again`,
      warning: 'followed-up',
    }

  // A finding may be unmovable only for lack of information (`lacksData`). kdr then surveys again for a while.
  const listUnmovable = (now: Survey) => listUnmovableFindings(now, observed.node, allFindings)
  const isDecided = (now: Survey) => !listUnmovable(now).some(({ lacksData }) => lacksData)
  const now = isDecided(first) ? first : await surveyUntil(world, isDecided, { timeout: SETTLE_TIMEOUT_MS })
  const unmovable = listUnmovable(now)
  const refusal = unmovable.length === 0 ? null : refuseUnmovableFindings(member, unmovable)
  const formatAdvice = unmovable.some(({ finding }) => movesWholeDir(finding))
    ? adviseFormatInPlace(now, (id) => world.platform.commands.format(member, id, true))
    : null
  // Refuse only if the damage is confirmed and certain to stop Kafka. Otherwise a start may still succeed: some
  // versions of Kafka tolerate such a file, and the operator may have repaired it since the log was written.
  if (refusal !== null && !context.mayPostpone && unmovable.some(({ finding }) => finding.fatal && finding.confirmed))
    return { blocked: describeRefusal(refusal), hint: formatAdvice ?? refusal.instead ?? kdr('diagnose') }

  const unmovableFindings = new Set(unmovable.map(({ finding }) => finding))
  const findings = allFindings.filter((finding) => !unmovableFindings.has(finding))
  const left = refusal === null ? [] : [`NOT MOVED: ${refusal.because}`]
  if (findings.length === 0) {
    const [unknown] = unmovable.some(({ lacksData }) => lacksData) ? left : []
    const unread = unknown === undefined ? findUnread('the quorum', [now.coordination]) : { unknown }
    if (unread === null && left[0] !== undefined) return { nothing: left[0], warning: 'followed-up' }
    return nothingUnless(unread, 'no file is damaged any more')
  }

  if (observed.uid === null) await disks.refresh(world, now, listBrokersOnNodes(now, [member]))
  return { target: { member, uid: observed.uid, findings, left } }
}

const withMovedDirsBlank = (now: Survey, { member, findings }: MoveFilesTarget): Survey => {
  const dirs = findings.filter(movesWholeDir).map(({ dir }) => dir)
  const blank = { state: known('blank' as const, 'projected'), clusterId: known(null, 'projected') }
  return dirs.length === 0
    ? now
    : withVolumesChanged(now, member, (volume) => (dirs.includes(volume.path) ? { ...volume, ...blank } : volume))
}

const moveFilesAside = (context: FileRepairContext): Task => {
  const { state, round, disks } = context
  return act<MoveFilesTarget>({
    id: 'move-files-aside',
    title: 'Move the damaged files aside',
    why: 'Kafka rebuilds these files, or copies them from other nodes, once they are gone.',
    effect: 'change',
    recheckOnResume: true,
    aspects: ['members'],
    budget: { expected: seconds(5), deadline: minutes(15) },
    guards: listMoveGuards(context).map(askAgainAfterExit),
    // The platform may start the node again while the operator reads the question.
    guardTimeout: CRASH_WATCH_TIMEOUT_MS,
    resolve: (world) => resolveFilesToMove(world, context),
    preview: ({ member, findings, left }) => ({
      sentence: `move the damaged files of ${member} aside`,
      changes: compact([
        ...describeDamagedFiles(findings, ({ cure }) => `: ${cure}`),
        ...state.refetchNotes,
        findings.length === 0 && 'kdr lists them once it has read them',
        ...left,
        `nothing is deleted: they stay in ${findings.some(movesWholeDir) ? `${OLD_DISK_PREFIX}*` : KEPT_FILES_DIR} of the log directory, which Kafka ignores`,
      ]),
    }),
    act: async (world, { member, uid, findings }, signal) => {
      const now = await world.survey(['members'])
      disks.expire(listBrokersOnNodes(now, [member]))
      const hasSeveralDirs = round === 'failed-dirs' || !state.dirs.known || state.dirs.value.length > 1
      const entries = listEntriesToMove(findings, hasSeveralDirs && !usesKraft(now))
      state.kept = await world.change.platform.moveAside({ name: member, uid }, entries, signal)
    },
    expect: withMovedDirsBlank,
    // A survey does not include these files, so go by the result of the move. A resumed run reads the files again, and
    // moves those that are left.
    done: (now, { member }) => {
      if (state.kept === null) return { state: 'not-started', detail: `${member} may still have damaged files` }
      // Later tasks would otherwise take the old exits for a failure of the repair.
      return hasJustCrashed(findNodeByName(now, member))
        ? { state: 'under-way', detail: 'the files are moved; waiting for the platform to handle the last exit' }
        : { state: 'done', detail: `they are kept in ${state.kept.join(', ')}` }
    },
  })
}

interface FileRepair {
  readonly parts: readonly RunbookPart[]
  /** Whether this process has moved files. If so, the node's last log is outdated. */
  readonly hasMoved: () => boolean
  /** Returns the known error patterns that the check found in the node's log. */
  readonly signals: () => readonly LogSignal[]
}

export const repairDamagedFiles = (inputs: FileRepairInputs): FileRepair => {
  const dirs = unknown<readonly LogDirFiles[]>('not read yet', FILES_SOURCE)
  const state: FileCheckState = {
    signals: [],
    dirs,
    trimmed: [],
    refetchNotes: [],
    needsRepair: false,
    readsFirst: false,
    inspected: false,
    kept: null,
  }
  const context = { ...inputs, state }
  const { round } = inputs

  const listParts = () =>
    compact([
      round !== 'failed-dirs' && stopCrashLoop(context),
      !state.dirs.known && inspectFiles(context),
      moveFilesAside(context),
    ])

  const repair = forEach({
    id: `damaged-${round}`,
    title: 'if files are damaged: move aside what Kafka can rebuild or fetch again',
    sample: () => listParts(),
    items: () =>
      compact([
        state.readsFirst && { key: `read-${round}`, title: inputs.member(), parts: [inspectFiles(context)] },
        state.needsRepair && { key: round, title: inputs.member(), parts: listParts() },
      ]),
  })
  return { parts: [checkNodeFiles(context), repair], hasMoved: () => state.kept !== null, signals: () => state.signals }
}
