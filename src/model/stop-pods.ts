// Tells a person how to keep pods stopped. All such advice comes from here, because a plain scale-down can delete the
// data: a StatefulSet with `whenScaled: Delete` deletes the claims of the pods that it removes (KEP-1847).
import { compact, joinTruncated, unique } from '../collections.ts'
import { advise, type Message, shellLine } from './advice.ts'
import { shellQuote } from './escaping.ts'
import { valueOrSafeChoice } from './known.ts'
import { formatKubectlAt } from './location.ts'
import { type ClusterNode, type NodeWorkload, parsePodOrdinal } from './node.ts'

type Place = Parameters<typeof formatKubectlAt>[0]
type PodToStop = Pick<ClusterNode, 'name' | 'roles' | 'workload' | 'owner' | 'operator'>

/** `workloads` stops every pod of the pods' workloads. `pods` leaves as many others running as their workloads can. */
type StopExtent = 'workloads' | 'pods'

export interface PodStop {
  /** Each part of the command runs only if the one before it has worked. Null if kdr knows no safe command. */
  readonly command: string | null
  readonly cautions: readonly string[]
}

const formatPatch = (statefulSet: string, spec: object): string =>
  `patch statefulset ${shellQuote(statefulSet)} -p ${shellQuote(JSON.stringify({ spec }))}`

/** Returns the arguments of the kubectl command after which a StatefulSet deletes no volume claim. */
export const formatKeepClaimsArguments = (statefulSet: string): string =>
  formatPatch(statefulSet, { persistentVolumeClaimRetentionPolicy: { whenScaled: 'Retain', whenDeleted: 'Retain' } })

/** A StatefulSet runs one unbroken range of ordinals, so only the pods on one side of the stopped ones can stay. */
const chooseRemainingRange = ({ first, replicas }: NodeWorkload, ordinals: readonly number[]) => {
  const above = Math.max(...ordinals) + 1
  const [lower, upper] = [Math.min(Math.min(...ordinals) - first, replicas), first + replicas - above]
  return upper > Math.max(lower, 0) && above > first
    ? { first: above, replicas: upper }
    : { first, replicas: Math.max(lower, 0) }
}

const planStatefulSetStop = (set: NodeWorkload, pods: readonly PodToStop[], extent: StopExtent) => {
  const ordinals = pods.map(({ name }) => parsePodOrdinal(name))
  const { first, replicas } = extent === 'pods' ? chooseRemainingRange(set, ordinals) : { ...set, replicas: 0 }
  const others = Array.from({ length: extent === 'pods' ? set.replicas : 0 }, (_, at) => set.first + at)
    .filter((each) => !ordinals.includes(each) && (each < first || each >= first + replicas))
    .map((each) => `${set.name}-${each}`)
  const deletesClaims = set.deletesClaims.whenScaled || set.deletesClaims.whenDeleted
  return {
    steps: compact([
      deletesClaims && formatKeepClaimsArguments(set.name),
      first === set.first
        ? `scale statefulset ${shellQuote(set.name)} --replicas=${replicas}`
        : formatPatch(set.name, { ordinals: { start: first }, replicas }),
    ]),
    cautions: [
      others.length > 0 && `that also stops ${joinTruncated(others)}`,
      deletesClaims && `${set.name} then keeps its volume claims, until you set its policy back`,
    ],
  }
}

/** Returns null for a workload that kdr cannot see, or cannot stop without a risk to its volume claims. */
const planWorkloadStop = (place: Place, pods: readonly PodToStop[], extent: StopExtent): PodStop | null => {
  const [pod] = pods
  const workload = pod && valueOrSafeChoice(pod.workload, null)
  if (!pod || !workload) return null
  const [{ operator }, { kind, name }] = [pod, workload]
  const kubectl = (args: string) => formatKubectlAt(place, args)

  if (kind === 'StrimziPodSet' && operator !== undefined) {
    // The operator reads the pause only when a reconciliation begins. The claims do not belong to the pod set.
    const resource = shellQuote(operator.resource.replace('Kafka ', 'kafka/'))
    const steps = [
      operator.commands.pause,
      kubectl(`wait ${resource} --for=condition=ReconciliationPaused --timeout=10m`),
      kubectl(`delete strimzipodset ${shellQuote(name)}`),
    ]
    const caution = `that stops every pod of ${name}, until you run ${operator.commands.unpause}`
    return { command: steps.join(' && '), cautions: [caution] }
  }
  if (kind !== 'StatefulSet') return null

  // A tool that reconciles would bring back the pods, and also the policy that deletes their claims.
  const tool = valueOrSafeChoice(pod.owner, null)
  const isReconciled = tool !== null && tool.isPassive !== true
  if (isReconciled && tool.pause === null) return null
  const { steps, cautions } = planStatefulSetStop(workload, pods, extent)
  return {
    command: compact([isReconciled && tool.pause, ...steps.map(kubectl)]).join(' && '),
    cautions: compact([...cautions, isReconciled && tool.pauseNote]),
  }
}

export const planPodStop = (place: Place, pods: readonly PodToStop[], extent: StopExtent = 'workloads'): PodStop => {
  // Brokers need the quorum to hand over their partitions, so they stop first.
  const ordered = pods.toSorted((a, b) => Number(b.roles.includes('broker')) - Number(a.roles.includes('broker')))
  const groups = Map.groupBy(ordered, ({ name, workload }) => (workload.known && workload.value?.name) || name)
  const stops = [...groups.values()].map((group) => planWorkloadStop(place, group, extent))
  if (stops.length === 0 || stops.includes(null)) return { command: null, cautions: [] }
  return {
    command: unique(compact(stops).flatMap(({ command }) => command?.split(' && ') ?? [])).join(' && '),
    cautions: unique(compact(stops).flatMap(({ cautions }) => cautions)),
  }
}

/** Puts a planned stop into words. `what` names the pods. */
export const describePodStop = (what: string, { command, cautions }: PodStop): Message =>
  command === null
    ? `stop ${what} (make sure first that this deletes no volume claim)`
    : advise`stop ${what} (${cautions.map((each) => `${each}; `).join('')}${shellLine(command)})`

/** Advises how to keep these pods stopped, as a clause that begins with "stop" and `what`. */
export const adviseStoppingPods = (what: string, ...request: Parameters<typeof planPodStop>): Message =>
  describePodStop(what, planPodStop(...request))
