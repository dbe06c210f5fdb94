// Causes the drill's fault `scale-to-zero` in a disposable cluster: one broker is left with the only current copy of
// all data, and then all brokers are stopped. The other brokers are killed first. A finalizer keeps their pods from
// being recreated until the StatefulSet has been scaled to 0.
import { PatchStrategy, setHeaderOptions } from '@kubernetes/client-node'
import type { ClusterClient } from '../../adapters/kafka/connection/cluster.ts'
import { readPod } from '../../adapters/kubernetes/read/pods.ts'
import { scaleKubeWorkload } from '../../adapters/kubernetes/workload-writes.ts'
import { systemClock } from '../../adapters/system/clock.ts'
import type { ClusterNode } from '../../model/node.ts'
import { seconds } from '../../units.ts'
import { FAULT_TIMEOUT_MS, type FaultCandidate, nothingToBreakError, requireFaultEffect } from '../fault-targets.ts'
import { withLabCluster } from '../inject-fault.ts'
import {
  deleteLabPod,
  KILL_POD_OPTIONS,
  type KubeFaultContext,
  readLabPod,
  requireNodeStatefulSet,
} from './fault-actions.ts'

const HOLD_FINALIZER = 'kdr.dev/held'

/** Adds or removes kdr's finalizer. With it, a deleted pod ends but keeps its name, so it cannot be recreated. */
const setHoldFinalizer = async (
  { client }: KubeFaultContext,
  name: string,
  held: boolean,
  signal: AbortSignal,
): Promise<void> => {
  const { core, namespace } = client
  const pod = await readPod(client, name, signal)
  if (pod === null) return
  const current = pod.metadata?.finalizers ?? []
  const body = {
    metadata: { finalizers: held ? [...current, HOLD_FINALIZER] : current.filter((each) => each !== HOLD_FINALIZER) },
  }
  await client.call(signal, { verb: 'patch', resource: 'pods', name }, (options) =>
    core.patchNamespacedPod(
      { name, namespace, body },
      setHeaderOptions('Content-Type', PatchStrategy.MergePatch, options),
    ),
  )
}

const waitForScaleFaultEffect = (
  { signal }: KubeFaultContext,
  what: string,
  condition: () => Promise<boolean>,
): Promise<void> => requireFaultEffect(`not within ${FAULT_TIMEOUT_MS / 1000} s: ${what}`, condition, signal)

/**
 * A condition on Metadata. It gets the ISRs of all partitions that have a replica on the broker, and the number of
 * brokers.
 */
type MetadataCondition = (isrs: readonly (readonly number[])[], brokers: number) => boolean

const waitForMetadata = (
  cluster: KubeFaultContext,
  { address, id }: FaultCandidate<ClusterNode>,
  what: string,
  condition: MetadataCondition,
) => {
  const isMet = async (kafka: ClusterClient) => {
    const { answer } = await kafka.metadata(null, cluster.signal).catch(() => ({ answer: null }))
    if (answer === null) return false
    const isrs = answer.topics
      .flatMap(({ partitions }) => partitions)
      .flatMap(({ replicas, isr }) => (replicas.includes(id) ? [isr] : []))
    return condition(isrs, answer.brokers.length)
  }
  return withLabCluster(
    { bootstrap: [address], dial: cluster.dial },
    (kafka) => waitForScaleFaultEffect(cluster, `broker ${id} ${what}`, () => isMet(kafka)),
    seconds(5),
  )
}

/**
 * Kills the other brokers, waits until `lastInIsr` is alone in its ISRs, and then scales the StatefulSet to 0.
 * Resolves when no pod of it is left.
 */
export const injectScaleToZero = async (
  cluster: KubeFaultContext,
  [lastInIsr, ...others]: readonly FaultCandidate<ClusterNode>[],
): Promise<readonly ClusterNode[]> => {
  if (lastInIsr === undefined) return []
  const { client, signal } = cluster
  const statefulSet = requireNodeStatefulSet(lastInIsr.target)
  cluster.scaled.set(statefulSet.name, statefulSet)
  if (lastInIsr.address === '') throw nothingToBreakError(`${lastInIsr.target.name} has no known address`)
  const waitUntilGone = (name: string) =>
    waitForScaleFaultEffect(cluster, `${name} is gone`, async () => (await readLabPod(cluster, name)) === null)

  // First wait until `lastInIsr` is in sync everywhere. Otherwise another broker would have the only current copy of a
  // partition.
  await waitForMetadata(cluster, lastInIsr, 'has everything', (isrs) => isrs.every((ids) => ids.includes(lastInIsr.id)))

  const otherPods = others.map(({ target }) => target.name)
  try {
    for (const name of otherPods) await setHoldFinalizer(cluster, name, true, signal)
    for (const name of otherPods) await deleteLabPod(cluster, name, KILL_POD_OPTIONS)
    const isAlone: MetadataCondition = (isrs, brokers) =>
      brokers === 1 && isrs.every((ids) => ids.join() === String(lastInIsr.id))
    await waitForMetadata(cluster, lastInIsr, 'has the last copy of everything', isAlone)
    await scaleKubeWorkload(client, statefulSet, 0, signal)
    await deleteLabPod(cluster, lastInIsr.target.name, KILL_POD_OPTIONS)
    await waitUntilGone(lastInIsr.target.name)
  } finally {
    // This has a timeout of its own, so that the finalizers are also removed after Ctrl-C.
    for (const name of otherPods) await setHoldFinalizer(cluster, name, false, systemClock.deadline(FAULT_TIMEOUT_MS))
  }
  for (const name of otherPods) await waitUntilGone(name)
  return [lastInIsr, ...others].map(({ target }) => target)
}
