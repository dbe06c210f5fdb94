// Lists the Connect and MirrorMaker 2 clusters that Strimzi runs, as applications of the Kafka cluster. kdr cannot
// scale them itself: their pods belong to a StrimziPodSet, which follows only their custom resource.
import type { V1Pod } from '@kubernetes/client-node'
import { onCode } from '../../../errors.ts'
import { known } from '../../../model/known.ts'
import type { KafkaApplication } from '../../../model/rebuild.ts'
import type { KubeClient } from '../client.ts'
import { formatClientKubectl, getKubectlScope } from '../kubectl-commands.ts'
import { combineManagingTools, detectDeployingTool, toOwnerChainLink } from '../read/owners.ts'
import { hasPodEnded, isPodReady } from '../read/pods.ts'
import { listStrimziResources, STRIMZI_CLUSTER_LABEL } from './resources.ts'

const getKind = ({ metadata }: V1Pod): string => metadata?.labels?.['strimzi.io/kind']?.toLowerCase() ?? ''

const isWorker = (pod: V1Pod): boolean =>
  ['kafkaconnect', 'kafkamirrormaker2'].includes(getKind(pod)) &&
  pod.metadata?.ownerReferences?.some(({ kind }) => kind === 'StrimziPodSet') === true &&
  !hasPodEnded(pod)

const UNREAD_RESOURCE_NOTE = 'if Argo CD or Flux deploys that resource, pause it first'

/**
 * Returns the tools that manage the workers of this pod: Strimzi, and any tool that deploys their resource and would
 * undo a scale-down. `pause` is the command with which the user stops the workers.
 */
const findWorkerTools = async (client: KubeClient, pod: V1Pod, pause: string, signal: AbortSignal) => {
  const kind = getKind(pod) === 'kafkaconnect' ? 'KafkaConnect' : 'KafkaMirrorMaker2'
  const resources = await listStrimziResources(client, kind, signal).catch(onCode(null, 'forbidden'))
  const resource = resources?.find(({ metadata }) => metadata.name === pod.metadata?.labels?.[STRIMZI_CLUSTER_LABEL])
  return combineManagingTools([
    {
      name: 'Strimzi',
      reconciles: 'spec',
      instead: pause,
      pause,
      ...(resources === null && { pauseNote: UNREAD_RESOURCE_NOTE }),
    },
    detectDeployingTool([toOwnerChainLink(kind, (resource ?? pod).metadata)], getKubectlScope(client)),
  ])
}

export const listStrimziApplications = (client: KubeClient, pods: readonly V1Pod[], signal: AbortSignal) =>
  Promise.all(
    Array.from(
      Map.groupBy(pods.filter(isWorker), (pod) => `${getKind(pod)}/${pod.metadata?.labels?.[STRIMZI_CLUSTER_LABEL]}`),
      async ([name, workers]): Promise<KafkaApplication> => {
        const scaleDown = formatClientKubectl(client, `scale ${name} --replicas=0`)
        const pause = `${scaleDown}; afterwards scale it back to ${workers.length}`
        return {
          name,
          role: 'application',
          version: '',
          replicas: workers.length,
          ready: known(workers.filter(isPodReady).length, 'Pods'),
          savedReplicas: null,
          because: 'it keeps its data in Kafka',
          owner: known(await findWorkerTools(client, workers[0] ?? {}, pause, signal), 'labels and owner references'),
          isUnscalable: true,
        }
      },
    ),
  )
