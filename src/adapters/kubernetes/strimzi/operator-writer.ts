// Implements `OperatorWriter` for Strimzi: it pauses and resumes the reconciliation of a Kafka, restarts the Cluster
// Operator, and holds a node. Each call first reads the node and its resources again.
import { KdrError } from '../../../errors.ts'
import { advise, kdrNext } from '../../../model/advice.ts'
import { isKnownFalse } from '../../../model/known.ts'
import type { OperatorWriter } from '../../../ports/platform.ts'
import type { KubeClient } from '../client.ts'
import { getPodIncarnation } from '../read/pods.ts'
import type { ExpectedPod } from '../read/roster.ts'
import type { KubeSnapshot } from '../read/snapshot.ts'
import { listVisibleObjects } from '../resources.ts'
import { isOperatorRunning, restartClusterOperator } from './cluster-operator.ts'
import { isPauseInEffect, isPauseRequested, pauseKafka, unpauseKafka } from './pause.ts'
import { movePodSetEntry, touchPodSet } from './pod-set-writes.ts'
import { isHeldDown } from './pod-sets.ts'

/** A node's entry in the list of expected pods, and the snapshot of the namespace from which it was just read. */
interface FreshEntry {
  readonly entry: ExpectedPod
  readonly snapshot: KubeSnapshot
}

const operatorChangeRefusedError = (message: string): KdrError =>
  new KdrError(message, { code: 'workload-changed', exit: 'refused', hint: advise`Look again: ${kdrNext('diagnose')}` })

/** Makes the operator create the pod of a node that is about to start. Throws `workload-changed`. */
export const prepareStrimziStart = async (client: KubeClient, { entry, snapshot }: FreshEntry, signal: AbortSignal) => {
  const { strimzi: node, pod } = entry
  // There is nothing to do if Strimzi does not run the node, or if its container is already running.
  if (node?.kafka === undefined || snapshot.strimzi === undefined || getPodIncarnation(pod) !== null) return
  // Without a running operator, kdr would delete the node's pod, and nothing would create it again.
  if (isKnownFalse(isOperatorRunning(snapshot.strimzi)))
    throw operatorChangeRefusedError(`kdr cannot start ${node.name}: Strimzi's Cluster Operator does not run`)

  // kdr puts back an entry that it took out of the pod set (`saved`). Any other held node starts when the pause ends.
  if (node.listing === 'saved') await movePodSetEntry(client, node, 'listed', signal)
  else if (isHeldDown(node)) await unpauseKafka(client, node.kafka.metadata.name, signal)
}

export const createStrimziWriter = (
  client: KubeClient,
  readEntry: (name: string, signal: AbortSignal) => Promise<FreshEntry>,
): OperatorWriter => {
  const readNode = async (name: string, signal: AbortSignal) => {
    const { entry, snapshot } = await readEntry(name, signal)
    const [node, { strimzi }] = [entry.strimzi, snapshot]
    if (node?.kafka === undefined || strimzi === undefined)
      throw operatorChangeRefusedError(`kdr no longer finds the Kafka resource of ${name}`)
    return { node, strimzi, kafka: node.kafka }
  }

  return {
    pause: async (name, run, signal) =>
      pauseKafka(client, (await readNode(name, signal)).kafka.metadata.name, run, signal),
    unpause: async (name, signal) => unpauseKafka(client, (await readNode(name, signal)).kafka.metadata.name, signal),
    restart: async (name, signal) => {
      const { strimzi } = await readNode(name, signal)
      for (const operator of strimzi.operators) await restartClusterOperator(client, operator, signal)
      for (const podSet of listVisibleObjects(strimzi.podSets)) await touchPodSet(client, podSet, signal)
    },
    hold: async (name, saveManifest, signal) => {
      const { node, strimzi, kafka } = await readNode(name, signal)
      // A pause that is only requested is enough if the operator is down, because it reads the pause first when it
      // starts.
      if (!isPauseInEffect(kafka) && !(isPauseRequested(kafka) && isKnownFalse(isOperatorRunning(strimzi))))
        throw operatorChangeRefusedError(`kdr cannot hold ${name} down: Kafka ${kafka.metadata.name} is not paused`)
      // A node that is not `listed` in its pod set is already held.
      if (node.listing !== 'listed') return
      saveManifest(`${JSON.stringify(node.template, null, 2)}\n`)
      await movePodSetEntry(client, node, 'saved', signal)
    },
  }
}
