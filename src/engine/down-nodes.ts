// Notes which nodes are down when a process of kdr first sees the cluster, and since when. The journal keeps that, and
// incident-time.ts finds the beginning of the incident in it. All functions are pure.
import { isKnownAs, isKnownFalse, isKnownTrue, valueForDisplay } from '../model/known.ts'
import { type ClusterNode, isScaleDownLeftover, wasKilled } from '../model/node.ts'
import type { Survey } from '../model/survey.ts'
import { formatInstant, type Instant } from '../units.ts'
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

const toDownNode = (node: ClusterNode): DownNode => {
  const hasProcess = isKnownAs(node.state, 'running') || isKnownAs(node.state, 'paused')
  const since = hasProcess ? valueForDisplay(node.startedAt, null) : (findWitnessedStop(node) ?? null)
  return { member: node.name, hasProcess, since: since === null ? null : formatInstant(since) }
}

/** Lists the nodes that are down. The result has no field if the platform has shown no node. */
export const listDownNodes = ({ members, brokers }: Pick<Survey, 'members' | 'brokers'>): DownNodes => {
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
  const down = nodes.filter(
    (node) => !node.roles.includes('service') && (stopped.includes(node) || notServing.includes(node.name)),
  )
  return { ...(times.length > 0 && { stoppedAt: Object.fromEntries(times), untimed }), down: down.map(toDownNode) }
}
