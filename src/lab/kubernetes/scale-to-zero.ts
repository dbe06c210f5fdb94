// Leaves all current data with one broker and then stops all brokers. A finalizer keeps the pods of the
// others from being recreated until the StatefulSet has been scaled to 0.
import { setTimeout as sleep } from 'node:timers/promises'
import { PatchStrategy, setHeaderOptions } from '@kubernetes/client-node'
import { ClusterClient } from '../../adapters/kafka/connection/cluster.ts'
import type { KubeClient } from '../../adapters/kubernetes/client.ts'
import { readPod } from '../../adapters/kubernetes/read/pods.ts'
import { scaleKubeWorkload } from '../../adapters/kubernetes/workload-writes.ts'
import { KdrError } from '../../errors.ts'
import type { ClusterNode, NodeWorkload } from '../../model/node.ts'
import { impossibleFaultError } from '../../ports/faults.ts'
import type { PlatformReader } from '../../ports/platform.ts'
import { type Millis, minutes, seconds } from '../../units.ts'

const HOLD_FINALIZER = 'kdr.dev/held'
const POLL_INTERVAL_MS = 300
const WAIT_TIMEOUT_MS: Millis = minutes(2)

interface ScaleToZeroContext {
  readonly client: KubeClient
  readonly dial: PlatformReader['dial']
}

const updateFinalizers = async (
  { client }: ScaleToZeroContext,
  name: string,
  change: (current: readonly string[]) => readonly string[],
  signal: AbortSignal,
): Promise<void> => {
  const { core, namespace } = client
  const pod = await readPod(client, name, signal)
  if (pod === null) return
  const body = { metadata: { finalizers: change(pod.metadata?.finalizers ?? []) } }
  await client.call(signal, { verb: 'patch', resource: 'pods', name }, (options) =>
    core.patchNamespacedPod({ name, namespace, body }, setHeaderOptions('Content-Type', PatchStrategy.MergePatch, options)),
  )
}

const addHoldFinalizer = (context: ScaleToZeroContext, name: string, signal: AbortSignal) =>
  updateFinalizers(context, name, (current) => [...current, HOLD_FINALIZER], signal)
const removeHoldFinalizer = (context: ScaleToZeroContext, name: string, signal: AbortSignal) =>
  updateFinalizers(context, name, (current) => current.filter((each) => each !== HOLD_FINALIZER), signal)

const deletePod = ({ client }: ScaleToZeroContext, name: string, signal: AbortSignal): Promise<unknown> =>
  client.call(signal, { verb: 'delete', resource: 'pods', name }, (options) =>
    client.core.deleteNamespacedPod({ name, namespace: client.namespace, body: { gracePeriodSeconds: 1 } }, options),
  )

const waitUntil = async (what: string, signal: AbortSignal, condition: () => Promise<boolean>): Promise<void> => {
  const deadline = performance.now() + WAIT_TIMEOUT_MS
  while (!(await condition())) {
    if (performance.now() > deadline) throw new KdrError(`not within ${WAIT_TIMEOUT_MS / 1000} s: ${what}`, { code: 'not-broken' })
    await sleep(POLL_INTERVAL_MS, undefined, { signal })
  }
}

/** `condition` gets the number of brokers in Metadata, and the ISRs of all partitions that have a replica on the broker. */
const waitForMetadata = async (
  { dial }: ScaleToZeroContext,
  { address, id }: { readonly address: string; readonly id: number },
  what: string,
  condition: (brokers: number, isr: readonly (readonly number[])[]) => boolean,
  signal: AbortSignal,
): Promise<void> => {
  const kafka = new ClusterClient([address], { clientId: 'kdr-lab', tls: null, sasl: null, dial, requestTimeout: seconds(5) })
  try {
    await waitUntil(`broker ${id} ${what}`, signal, async () => {
      const { answer } = await kafka.metadata(null, signal).catch(() => ({ answer: null }))
      if (answer === null) return false
      const rows = answer.topics.flatMap(({ partitions }) => partitions).filter(({ replicas }) => replicas.includes(id))
      return condition(
        answer.brokers.length,
        rows.map(({ isr }) => isr),
      )
    })
  } finally {
    kafka.close()
  }
}

/**
 * Kills the other brokers, waits until `last` leads everything with ISRs of one, then scales the
 * StatefulSet to 0. Resolves when no pod of it is left.
 */
export const injectScaleToZero = async (
  context: ScaleToZeroContext,
  statefulSet: NodeWorkload,
  { last, others }: { readonly last: { readonly id: number; readonly member: ClusterNode }; readonly others: readonly ClusterNode[] },
  signal: AbortSignal,
): Promise<void> => {
  const { client } = context
  const [address] = last.member.addresses
  if (address === undefined) throw impossibleFaultError(`${last.member.name} has no known address`, 'nothing-to-break')
  const broker = { address, id: last.id }
  // Otherwise another one would keep the last copy of some partition, and this one could never get it.
  await waitForMetadata(context, broker, 'has everything', (_, isr) => isr.every((ids) => ids.includes(last.id)), signal)
  const names = others.map(({ name }) => name)
  try {
    for (const name of names) await addHoldFinalizer(context, name, signal)
    for (const name of names) await deletePod(context, name, signal)
    const alone = (brokers: number, isr: readonly (readonly number[])[]) => brokers === 1 && isr.every((ids) => ids.join() === String(last.id))
    await waitForMetadata(context, broker, 'has the last copy of everything', alone, signal)
    await scaleKubeWorkload(client, statefulSet, 0, signal)
    await deletePod(context, last.member.name, signal)
    await waitUntil(`${last.member.name} is gone`, signal, async () => (await readPod(client, last.member.name, signal)) === null)
  } finally {
    for (const name of names) await removeHoldFinalizer(context, name, AbortSignal.timeout(WAIT_TIMEOUT_MS))
  }
  for (const name of names) await waitUntil(`${name} is gone`, signal, async () => (await readPod(client, name, signal)) === null)
}
