// Connect and MirrorMaker 2 under Strimzi. Their pods belong to a StrimziPodSet, which only their own resource scales.
import type { V1Pod } from '@kubernetes/client-node'
import { groupBy } from '../../../collections.ts'
import { known } from '../../../model/known.ts'
import type { KafkaApplication } from '../../../model/rebuild.ts'
import { hasPodEnded, isPodReady } from '../read/pods.ts'
import { STRIMZI_CLUSTER_LABEL } from './resources.ts'

const getKind = ({ metadata }: V1Pod): string => metadata?.labels?.['strimzi.io/kind']?.toLowerCase() ?? ''

const isWorker = (pod: V1Pod): boolean =>
  ['kafkaconnect', 'kafkamirrormaker2'].includes(getKind(pod)) &&
  pod.metadata?.ownerReferences?.some(({ kind }) => kind === 'StrimziPodSet') === true &&
  !hasPodEnded(pod)

export const listStrimziApplications = (pods: readonly V1Pod[], namespace: string): readonly KafkaApplication[] =>
  Array.from(
    groupBy(pods.filter(isWorker), (pod) => `${getKind(pod)}/${pod.metadata?.labels?.[STRIMZI_CLUSTER_LABEL]}`),
    ([name, own]) => {
      const pause = `kubectl -n ${namespace} scale ${name} --replicas=0; afterwards scale it back to ${own.length}`
      return {
        name,
        role: 'application',
        version: '',
        replicas: own.length,
        ready: known(own.filter(isPodReady).length, 'Pods'),
        held: null,
        because: 'it keeps its data in Kafka',
        owner: known({ name: 'Strimzi', minds: 'spec', instead: pause, pause }, 'labels and owner references'),
        isUnscalable: true,
      }
    },
  )
