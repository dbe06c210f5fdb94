// Notes which nodes are down when a process of kdr first sees the cluster, and since when. The journal keeps that, and
// incident-time.ts finds the beginning of the incident in it. All functions are pure.
import { omitUndefined } from '../collections.ts'
import { isKnownAs, isKnownFalse, isKnownTrue, valueForDisplay } from '../model/known.ts'
import { CLEAN_EXIT_CODES, type ClusterNode, isScaleDownLeftover, wasKilled } from '../model/node.ts'
import type { Survey } from '../model/survey.ts'
import { formatInstant, hours, type Instant, minutes, seconds } from '../units.ts'
import type { DownNode, JournalEntry } from './events.ts'

export type DownNodes = Pick<
  Extract<JournalEntry, { readonly type: 'cluster.sampled' }>,
  'stoppedAt' | 'untimed' | 'down'
>

/**
 * Docker and containerd record this exit code for a container that they find gone at their own start, as after a crash
 * of the machine. They give that moment as its end.
 */
const UNWITNESSED_EXIT_CODE = 255

/** Returns when the node stopped, if the platform saw that happen, and the process had got past its start. */
const findWitnessedStop = (node: ClusterNode): Instant | undefined => {
  const isWitnessed = node.lastExit.known && node.lastExit.value?.code !== UNWITNESSED_EXIT_CODE
  return isWitnessed && (node.startErrors === undefined || wasKilled(node)) ? node.stoppedAt : undefined
}

/** The platform knows only the last stop of a node. If it has restarted the node before, the failure may be older. */
const hasFailureTime = (node: ClusterNode): boolean =>
  findWitnessedStop(node) !== undefined && isKnownAs(node.restarts, 0)

/** A process that lasts this long is no part of a crash loop. The kubelet then forgets the earlier exits too. */
export const STEADY_RUN_MS = minutes(10)
/** A restarted process may exit like its predecessor until it has outlived that one by this time. */
const RELAPSE_MS = minutes(1)
/** No start takes this long. By then, the end of the log may have lost the line that says that it is complete. */
const MAX_START_MS = hours(1)

/** Kubernetes records whole seconds, and `unreadySince` is rounded up. */
const CLOCK_STEP_MS = seconds(1)

const isAlive = ({ state }: ClusterNode): boolean => isKnownAs(state, 'running') || isKnownAs(state, 'paused')

/** Returns how long the last process lasted, or 0 if the platform does not say. */
const measureLastProcess = ({ lastProcess }: ClusterNode) =>
  lastProcess?.startedAt == null ? 0 : lastProcess.endedAt - lastProcess.startedAt

/** Whether the platform has restarted the node, and neither its last process nor its present one has lasted. */
const keepsCrashing = (node: ClusterNode, now: Instant): boolean => {
  if (!node.restarts.known || node.restarts.value === 0) return false
  if (node.hasBeenCrashing && node.lastProcess === undefined) return true
  const lasted = measureLastProcess(node)
  if (!isAlive(node)) return lasted < STEADY_RUN_MS
  const startedAt = valueForDisplay(node.startedAt, null)
  return startedAt !== null && lasted < STEADY_RUN_MS && now - startedAt < lasted + RELAPSE_MS
}

/**
 * Returns when the node's present or last process started, if that process shows that the node has worked. A start
 * alone does not, because a broker may register and then crash. The process must have got past its start and lasted, or
 * have been ended from outside.
 */
const findWorkingStart = (node: ClusterNode, now: Instant): Instant | null => {
  const { state, restarts, lastExit, signals, lastProcess } = node
  const startedAt = isAlive(node) ? valueForDisplay(node.startedAt, null) : null
  if (startedAt !== null) {
    const isStarted = valueForDisplay(signals, []).some(({ kind }) => kind === 'started')
    const isPaused = isKnownAs(state, 'paused') && isKnownAs(restarts, 0)
    if (isPaused || now - startedAt >= (isStarted ? STEADY_RUN_MS : MAX_START_MS)) return startedAt
  }
  if (!isAlive(node) && findWitnessedStop(node) === undefined) return null
  const wasStopped = wasKilled(node) || CLEAN_EXIT_CODES.includes(valueForDisplay(lastExit, null)?.code ?? null)
  const hasWorked = measureLastProcess(node) >= STEADY_RUN_MS || (wasStopped && isKnownAs(restarts, 0))
  return hasWorked ? (lastProcess?.startedAt ?? null) : null
}

/**
 * Returns since when a restarted node has been failing. The platform keeps only the last exit of a crash loop, but a pod
 * may have been unready since the first one.
 */
const findLoopStart = (node: ClusterNode, now: Instant): Instant | null => {
  const { lastProcess, unreadySince = Number.POSITIVE_INFINITY } = node
  if (lastProcess === undefined) return null
  if (keepsCrashing(node, now)) return Math.min(lastProcess.endedAt, unreadySince)
  const startedAt = valueForDisplay(node.startedAt, null)
  return startedAt !== null && unreadySince <= startedAt + CLOCK_STEP_MS ? lastProcess.endedAt : null
}

const formatTime = (time: Instant | null | undefined) => (time == null ? undefined : formatInstant(time))

const toDownNode = (node: ClusterNode, now: Instant): DownNode => {
  const { name, restarts, createdAt } = node
  const since = isAlive(node) ? valueForDisplay(node.startedAt, null) : findWitnessedStop(node)
  const lastSeconds = measureLastProcess(node) / 1000
  return {
    member: name,
    hasProcess: isAlive(node),
    since: formatTime(since) ?? null,
    ...omitUndefined({
      workedFrom: formatTime(findWorkingStart(node, now)),
      failingSince: formatTime(findLoopStart(node, now)),
    }),
    ...(createdAt !== undefined &&
      restarts.known &&
      restarts.value > 0 && { restarts: { count: restarts.value, since: formatInstant(createdAt), lastSeconds } }),
  }
}

/** Lists the nodes that are down. The result has no field if the platform has shown no node. */
export const listDownNodes = ({
  members,
  brokers,
  takenAt,
}: Pick<Survey, 'members' | 'brokers' | 'takenAt'>): DownNodes => {
  const nodes = valueForDisplay(members, []).filter((node) => !isScaleDownLeftover(node))
  if (nodes.length === 0) return {}
  const stopped = nodes.filter((node) => !isKnownAs(node.state, 'running'))
  const times = stopped.flatMap(({ name, stoppedAt }) =>
    stoppedAt === undefined ? [] : [[name, formatInstant(stoppedAt)]],
  )
  const untimed = stopped.filter((node) => !hasFailureTime(node)).map(({ name }) => name)

  const notServing = valueForDisplay(brokers, [])
    .filter(({ registered, reachable }) => isKnownFalse(registered) || !isKnownTrue(reachable))
    .map(({ member }) => valueForDisplay(member, null))
  // Another service may be a job that has ended for good.
  const servers = nodes.filter(({ roles }) => !roles.includes('service'))
  const failed = servers.filter((node) => stopped.includes(node) || notServing.includes(node.name))
  // A node in a crash loop may serve for a moment. It may also have just healed, so it dates no failure of another node.
  const doubtful = servers.filter((node) => !failed.includes(node) && keepsCrashing(node, takenAt))
  const down = [...failed, ...doubtful].map((node) => {
    const { failingSince, ...undated } = toDownNode(node, takenAt)
    return failed.length > 0 && doubtful.includes(node) ? undated : { ...undated, ...omitUndefined({ failingSince }) }
  })
  return { ...(times.length > 0 && { stoppedAt: Object.fromEntries(times), untimed }), down }
}
