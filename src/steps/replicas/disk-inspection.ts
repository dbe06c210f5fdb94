// Builds every task that reads the Kubernetes volume claims of stopped nodes, be they brokers, controllers or ZooKeeper
// servers. For each node, kdr starts a pod of its own that mounts the claims read-only. The platform remembers what it
// has read there, so later surveys of this process show it. A resumed run reads the claims again.
//
// A disk that cannot be read stays unknown, and the guards of later tasks decide whether that matters. The engine
// repeats the inspection of such a disk before it tries one of those tasks again.
import { compact, unique } from '../../collections.ts'
import { doneWith } from '../../engine/task/facts.ts'
import { act, type Task, type TaskResolution } from '../../engine/task.ts'
import { errorMessage, hasCode } from '../../errors.ts'
import { joinTruncated, listNames } from '../../judgement/findings.ts'
import { groupByReason } from '../../judgement/shared-reasons.ts'
import { isWaitingFor } from '../../judgement/survey-views.ts'
import { adviseDoctor } from '../../model/advice.ts'
import { explainUnread, hasFacts, type SurveyWith } from '../../model/facts.ts'
import type { MetadataLogCopy } from '../../model/formats/metadata-log.ts'
import { type Known, known, unknown } from '../../model/known.ts'
import type { ClusterNode } from '../../model/node.ts'
import { findNodeByName, type Survey } from '../../model/survey.ts'
import { callWithin, mapConcurrently } from '../../ports/async.ts'
import type { ReadWorld, WriteWorld } from '../../ports/world.ts'
import { projectDisksInspected } from '../../survey/projection.ts'
import { minutes, seconds } from '../../units.ts'
import { getNodeState, isAutoRestarting, observeNode, unknownNodeState } from '../nodes.ts'

/** The timeout of one inspection, so that a claim that hangs does not block the others forever. */
const INSPECTION_TIMEOUT_MS = minutes(15)
/** How many pods run at once. More would not be faster, as they share the API server and a Kubernetes node's disks. */
const PARALLEL_INSPECTIONS = 8
/**
 * How many metadata logs kdr reads at once. Each is in memory while it is checked, and may have hundreds of megabytes.
 */
export const PARALLEL_METADATA_READS = 3

interface ClaimInspection {
  readonly name: string
  /** Whether to also list the replicas on the disks. */
  readonly replicas: boolean
}

interface InspectionFailure {
  readonly name: string
  /** What kdr could not read: the whole disk, or only one part of it. */
  readonly part: 'disk' | 'replicas' | 'metadata log'
  readonly error: unknown
}

/**
 * Mounts and reads the volume claims of these nodes, and returns the failures once every pod is deleted again. If the
 * replicas on a disk cannot be listed, it reads that disk again without them, to learn at least which broker owns it.
 */
export const inspectVolumeClaims = async (
  { reportProgress, clock, change }: Pick<WriteWorld, 'reportProgress' | 'clock' | 'change'>,
  nodes: readonly ClaimInspection[],
  signal: AbortSignal,
): Promise<readonly InspectionFailure[]> => {
  let done = 0
  const inspectOne = async ({ name, replicas }: ClaimInspection): Promise<InspectionFailure | null> => {
    if (signal.aborted) return null
    const measure = { done, total: nodes.length, unit: 'disks' }
    reportProgress({ detail: `looking at ${name}`, measure, activity: replicas ? `replicas of ${name}` : name })
    try {
      await change.platform.inspect({ name, uid: null }, { replicas }, clock.deadline(INSPECTION_TIMEOUT_MS, signal))
      return null
    } catch (error) {
      // `member-changed` is no failure: the node has got its own pod again, and kdr reads the disk through that.
      if (hasCode(error, 'member-changed')) return null
      // With `disk-unreachable`, the pod itself has failed, and would fail again.
      if (!replicas || hasCode(error, 'disk-unreachable')) return { name, part: 'disk', error }
      return (await inspectOne({ name, replicas: false })) ?? { name, part: 'replicas', error }
    }
  }

  const failures = await mapConcurrently(nodes, PARALLEL_INSPECTIONS, async (node) => {
    const failure = await inspectOne(node)
    done += 1
    return failure
  })
  signal.throwIfAborted()
  return compact(failures)
}

interface MetadataLogRequest {
  readonly isNeeded: (node: ClusterNode) => boolean
  readonly onRead: (name: string, copy: Known<MetadataLogCopy>) => void
}

const inspectMetadataLog = async (
  { reportProgress, clock, platform, change }: WriteWorld,
  name: string,
  { onRead }: MetadataLogRequest,
): Promise<InspectionFailure | null> => {
  reportProgress({ detail: `reading ${name}`, activity: `metadata log of ${name}` })
  const read = (limit: AbortSignal) =>
    change.platform.mountMetadataLog?.({ name, uid: null }, limit) ?? platform.metadataLog(name, null, limit)
  try {
    onRead(name, known(await callWithin(clock, INSPECTION_TIMEOUT_MS, read), `the disk of ${name}`))
    return null
  } catch (error) {
    onRead(name, unknown(errorMessage(error), `the disk of ${name}`))
    return { name, part: 'metadata log', error }
  }
}

const describeDisk = (now: Survey, name: string): string => {
  const node = findNodeByName(now, name)
  const state = node?.volumes[0]?.state
  if (node === undefined || state === undefined) return `${name}: no volume`
  const broker = node.id.known && node.roles.includes('broker') ? `, broker ${node.id.value}` : ''
  return `${name}: ${state.known ? state.value : `NOT READ (${state.why})`}${broker}`
}

const describeFailures = (failures: readonly InspectionFailure[]): readonly string[] =>
  groupByReason(
    failures.map(({ name, part, error }) => ({
      name,
      why: `${part === 'disk' ? '' : `${part} `}NOT READ (${errorMessage(error)})`,
    })),
  ).map(({ items, why }) => `${joinTruncated(listNames(items))}: ${why}`)

interface InspectionSpec extends Pick<Task, 'id' | 'title' | 'why'> {
  /** If this is false, the task has nothing to do, and takes no survey. */
  readonly applies?: () => boolean
  readonly survey?: (world: ReadWorld) => Promise<Survey>
  /** Picks the nodes whose disks kdr needs. */
  readonly select: (now: SurveyWith<'members'>, world: ReadWorld) => readonly ClusterNode[]
  readonly metadataLog?: MetadataLogRequest
  /** What the task must have read in order not to fail. By default, it never fails. */
  readonly requires?: 'one-disk' | 'everything' | undefined
  /** Predicts what the inspection finds. By default, every node has its data. */
  readonly expect?: (now: Survey, members: readonly string[]) => Survey
}

interface InspectionTarget {
  readonly members: readonly string[]
}

export const buildDiskInspection = (spec: InspectionSpec): Task => {
  const { id, title, why, metadataLog, requires, survey, expect = projectDisksInspected } = spec
  let nodes: readonly ClusterNode[] = []
  /** The failures of the latest attempt, or null if none has ended in this process. */
  let failures: readonly InspectionFailure[] | null = null
  /** Whether the run has passed this task, and only repeats it for the disks that are still unread. */
  let isRepeat = false

  const isWhollyUnread = (name: string) => failures?.some((each) => each.name === name && each.part === 'disk') === true
  const findFatalFailure = (members: readonly string[]): InspectionFailure | undefined =>
    !isRepeat && (requires === 'everything' || (requires === 'one-disk' && members.every(isWhollyUnread)))
      ? failures?.[0]
      : undefined

  const resolve = async (world: ReadWorld): Promise<TaskResolution<InspectionTarget>> => {
    if (!isRepeat && spec.applies?.() === false) return { nothing: 'kdr needs no pod of its own' }
    const now = await (isRepeat || survey === undefined ? world.survey() : survey(world))
    if (!hasFacts(now, 'members')) return { hint: adviseDoctor(), ...explainUnread(now, 'members') }

    const unseen = now.members.value.find((node) => isWaitingFor(node, 'ScaledDown') && !observeNode(now, node.name))
    if (unseen !== undefined) return unknownNodeState(unseen.name)

    // A disk of which only a part was read looks inspected in the survey, so `select` would not pick it again.
    const failedBefore = now.members.value.filter(
      (node) =>
        failures?.some(({ name }) => name === node.name) && getNodeState(node) === 'stopped' && !isAutoRestarting(node),
    )
    nodes = isRepeat ? failedBefore : unique([...spec.select(now, world), ...failedBefore])
    return nodes.length === 0
      ? { nothing: 'kdr has already seen every disk that it needs' }
      : { target: { members: listNames(nodes) } }
  }

  return act<InspectionTarget>({
    ...{ id, title, why, resolve },
    effect: 'probe',
    aspects: ['members', 'brokers', 'coordination'],
    budget: { expected: seconds(15), deadline: minutes(30) },
    guards: [],
    preview: ({ members }) => ({
      sentence:
        `look at the disks of ${joinTruncated(members)}: ` +
        'for each, kdr starts a pod that mounts its volume claims read-only, then deletes it',
      changes: members.map((name) => `pod kdr-look-${name}, for a few seconds`),
    }),
    act: async (world, { members }, signal) => {
      failures = null
      const claims = nodes.map(({ name, roles }) => ({ name, replicas: roles.includes('broker') }))
      const ofDisks = await inspectVolumeClaims(world, claims, signal)
      const ofLogs = metadataLog
        ? await mapConcurrently(nodes.filter(metadataLog.isNeeded), PARALLEL_METADATA_READS, ({ name }) =>
            inspectMetadataLog(world, name, metadataLog),
          )
        : []
      failures = [...ofDisks, ...compact(ofLogs).filter(({ name }) => !listNames(ofDisks).includes(name))]
      const fatal = findFatalFailure(members)
      if (fatal !== undefined) throw fatal.error
    },
    expect: (now, { members }) => expect(now, members),
    done: doneWith(['members'], (now, { members }) => {
      if (failures === null || findFatalFailure(members) !== undefined) {
        // The task's error has quoted the first reason.
        const unread = `kdr has not read the disks of ${joinTruncated(failures ? listNames(failures) : members)}`
        return { state: 'not-started', detail: [unread, ...describeFailures(failures ?? []).slice(1)].join('; ') }
      }
      const read = members.filter((name) => !isWhollyUnread(name)).map((name) => describeDisk(now, name))
      return {
        state: 'done',
        detail: [...read, ...describeFailures(failures)].join('; '),
        warning: failures.length > 0 && 'followed-up',
      }
    }),
    failedReads: {
      count: () => failures?.length ?? 0,
      retry: async () => {
        isRepeat = true
      },
    },
  })
}
