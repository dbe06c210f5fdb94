// The deployments of the sweep on Kubernetes: kdr's own manifests with fewer nodes and shorter timeouts.
import path from 'node:path'
import type { KubernetesObject, V1Container, V1PodSpec, V1StatefulSet } from '@kubernetes/client-node'
import { parseAllDocuments } from 'yaml'
import { kubectl, LAB_SCRIPTS } from './lab.ts'

/** `quorum` is the name of the StatefulSet beside `kafka`, and `voters` the number of its pods. */
export const POD_SHAPES = {
  'zk-1': { quorum: 'zookeeper', voters: 1, brokers: 1 },
  'zk-2': { quorum: 'zookeeper', voters: 1, brokers: 2 },
  'zk-3': { quorum: 'zookeeper', voters: 1, brokers: 3 },
  ensemble: { quorum: 'zookeeper', voters: 3, brokers: 1 },
  'kraft-1': { quorum: 'controller', voters: 1, brokers: 1 },
  'kraft-2': { quorum: 'controller', voters: 1, brokers: 2 },
} as const
export type PodShape = keyof typeof POD_SHAPES

const GRACE_SECONDS = 15

export interface PodTemplate {
  readonly pod: V1PodSpec
  readonly container: V1Container
}

export const getTemplate = ({ metadata, spec }: V1StatefulSet): PodTemplate => {
  const pod = spec?.template.spec
  const container = pod?.containers[0]
  if (pod === undefined || container === undefined) throw new Error(`${metadata?.name} has no container`)
  return { pod, container }
}

export const setVariable = (container: V1Container, name: string, value: string): void => {
  container.env = [...(container.env ?? []).filter((each) => each.name !== name), { name, value }]
}

const shrinkValue = (name: string, value: string, shape: PodShape): string => {
  const { voters, brokers } = POD_SHAPES[shape]
  if (name === 'ZOOKEEPER_SERVERS') return value.split(';').slice(0, voters).join(';')
  if (/ZOOKEEPER_CONNECT$|QUORUM_VOTERS$/.test(name)) return value.split(',').slice(0, voters).join()
  if (name.endsWith('REPLICATION_FACTOR')) return String(brokers)
  if (/MIN_I(SR|NSYNC)/.test(name)) return String(Math.max(1, brokers - 1))
  if (/_(TOPIC|LOG)_NUM_PARTITIONS$/.test(name)) return '3'
  if (name.endsWith('CONNECTION_TIMEOUT_MS')) return '15000'
  // The judge's parser of segments reads no compressed batch.
  return name === 'KAFKA_COMPRESSION_TYPE' ? 'producer' : value
}

const shrinkStatefulSet = (set: V1StatefulSet, shape: PodShape): void => {
  const { pod, container } = getTemplate(set)
  const isBroker = set.metadata?.name === 'kafka'
  Object.assign(set.spec ?? {}, { replicas: POD_SHAPES[shape][isBroker ? 'brokers' : 'voters'] })
  pod.terminationGracePeriodSeconds = GRACE_SECONDS
  // A pod could otherwise take the only node that another one can use.
  delete pod.affinity
  for (const variable of container.env ?? [])
    if (variable.value !== undefined) variable.value = shrinkValue(variable.name, variable.value, shape)
  if (isBroker) setVariable(container, 'KAFKA_REPLICA_LAG_TIME_MAX_MS', '10000')
}

export const buildManifests = async (shape: PodShape, namespace: string): Promise<KubernetesObject[]> => {
  const overlay = path.join(LAB_SCRIPTS, 'overlay', POD_SHAPES[shape].quorum === 'zookeeper' ? 'zookeeper' : 'kraft')
  const text = await kubectl('kustomize', '--load-restrictor', 'LoadRestrictionsNone', overlay)
  return parseAllDocuments(text).map((document) => {
    const object: KubernetesObject = document.toJS()
    object.metadata = { ...object.metadata, [object.kind === 'Namespace' ? 'name' : 'namespace']: namespace }
    if (object.kind === 'StatefulSet') shrinkStatefulSet(object, shape)
    return object
  })
}
