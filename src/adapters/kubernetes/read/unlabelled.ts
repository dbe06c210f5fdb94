// Finds Kafka and ZooKeeper nodes among the workloads whose labels kdr does not know, by their commands and settings.
// It looks only for what the labels have not found: the brokers, or the quorum that the brokers name. So it does not
// pick up the ZooKeeper of another program in the same namespace.

import { posix } from 'node:path'
import type { V1ConfigMap, V1Deployment, V1StatefulSet } from '@kubernetes/client-node'
import { compact } from '../../../collections.ts'
import { type ContainerFileReader, findMountedSettings, readCommandEvidence } from '../../nodes/command-evidence.ts'
import {
  findZooKeeperConnect,
  getKafkaVariable,
  hasKafkaRole,
  listQuorumHosts,
  type NodeEnvironment,
} from '../../nodes/environment.ts'
import {
  hasAllSettings,
  identifyNode,
  type NodeEvidence,
  type NodeIdentity,
  type ProcessEvidence,
  type RoleEvidence,
} from '../../nodes/identify.ts'
import { toSavedNode } from '../../nodes/saved-node.ts'
import { UNKNOWN_TEXT } from '../../nodes/start-command.ts'
import { isInsideFolder } from '../../system/platforms.ts'
import type { KubeManifest } from '../objects.ts'
import { getTemplateContainer, getTemplateRoles, type RoleSelectors, toVariables } from './roster.ts'

type PodWorkload = V1StatefulSet | V1Deployment

/** Reads a ConfigMap, or the settings of a workload's running process. Both return null instead of failing. */
interface WorkloadReader {
  configMap(name: string): Promise<V1ConfigMap | null>
  process(workload: PodWorkload): Promise<ProcessEvidence | null>
}

/** Returns a reader for the files that ConfigMaps put into the workload's container. Any other path gives null. */
const openConfigMapReader =
  (workload: PodWorkload, reader: WorkloadReader): ContainerFileReader =>
  async (path) => {
    const mount = getTemplateContainer(workload)?.volumeMounts?.findLast(({ mountPath }) =>
      isInsideFolder(path, mountPath),
    )
    const source = workload.spec?.template.spec?.volumes?.find(({ name }) => name === mount?.name)?.configMap
    if (mount === undefined || source?.name === undefined) return null
    const file = posix.join(mount.subPath ?? '', posix.relative(mount.mountPath, path))
    const text = (await reader.configMap(source.name))?.data?.[
      source.items?.find((item) => item.path === file)?.key ?? file
    ]
    return text === undefined ? null : { text, isStock: false }
  }

const hasContainerPort = (workload: PodWorkload, ...ports: readonly number[]): boolean =>
  (getTemplateContainer(workload)?.ports ?? []).some(({ containerPort }) => ports.includes(containerPort))

/**
 * Guesses whether a workload may run Kafka or ZooKeeper. kdr examines only those, so that it runs no command in the
 * pods of applications.
 */
const mayWorkloadRunServer = (workload: PodWorkload): boolean => {
  const container = getTemplateContainer(workload)
  const { name, image, command = [], args = [] } = container ?? {}
  const isStateful = ['serviceName', 'volumeClaimTemplates'].some((key) => Reflect.get(workload.spec ?? {}, key))
  return (
    hasContainerPort(workload, 9092, 2181) ||
    getKafkaVariable(toVariables(container), 'ADVERTISED_LISTENERS') !== undefined ||
    (isStateful && /kafka|zookeeper/i.test([name, image, ...command, ...args].join(' ')))
  )
}

/**
 * Returns the evidence from a workload's manifest and from the process in one of its pods. Null if it runs only a tool.
 */
const gatherEvidence = async (workload: PodWorkload, reader: WorkloadReader) => {
  const container = getTemplateContainer(workload)
  // Kubernetes calls `command` what an image calls its entrypoint, and `args` what an image calls its command.
  const {
    command: entrypoint = [],
    args: command = [],
    workingDir: folder = UNKNOWN_TEXT,
    volumeMounts = [],
  } = container ?? {}
  const [variables, readFile] = [toVariables(container), openConfigMapReader(workload, reader)]
  const [declared, process, mounted] = await Promise.all([
    readCommandEvidence({ entrypoint, command, variables, folder }, readFile),
    // Port 2181 means ZooKeeper, and `reader.process` can read only the settings of a Kafka process.
    hasContainerPort(workload, 2181) ? null : reader.process(workload),
    findMountedSettings(
      volumeMounts.map(({ mountPath }) => mountPath),
      readFile,
    ),
  ])
  return declared.isTool && process === null ? null : { manifest: { ...declared, variables, mounted }, process }
}

/**
 * Works out the roles and settings of a workload. If it has no running pod and its manifest is not enough, kdr uses
 * what it has saved about the node in the backup store. `roleByAddress` is set if the brokers name it as their quorum.
 */
const identifyWorkload = async (
  selectors: RoleSelectors,
  workload: PodWorkload,
  reader: WorkloadReader,
  roleByAddress: RoleEvidence | null,
): Promise<NodeIdentity | null> => {
  const gathered = await gatherEvidence(workload, reader)
  if (gathered === null) return null
  const [name, evidence] = [workload.metadata?.name ?? '', { ...gathered.manifest, addresses: roleByAddress }]
  const declared = identifyNode(evidence)
  if (gathered.process !== null) {
    const identity = identifyNode({ ...evidence, process: gathered.process })
    const isDeclared = identity.roles.toSorted().join() === declared.roles.toSorted().join()
    // A backup must save the node's roles only if the manifest alone would give other ones.
    selectors.toSave.set(name, isDeclared ? null : toSavedNode(name, identity, evidence.variables))
    return identity
  }

  if (hasAllSettings(evidence.process) || hasContainerPort(workload, 2181) || declared.roles.includes('zookeeper'))
    return declared
  const saved = (await selectors.readSavedNodes()).find((each) => each.name === name)
  if (saved === undefined) return declared
  const settings = new Map(Object.entries(saved.settings))
  return identifyNode({ ...evidence, saved: { roles: saved.roles, settings, by: 'a saved state' } })
}

/**
 * Returns whether a host name leads to this workload, through a pod or a Service that is named after it. For `zk`,
 * examples are `zk-0.zk-hs` and `zk-cs`.
 */
const isHostOf = (host: string, { metadata, spec }: PodWorkload): boolean => {
  const [first = '', ...rest] = host.replace(/\.svc(?:\..*)?$/, '').split('.')
  const service = (spec as V1StatefulSet['spec'])?.serviceName
  const isLocal = rest.every((part) => part === service || part === metadata?.namespace)
  return isLocal && (first === service || `${first}-`.startsWith(`${metadata?.name}-`))
}

/**
 * Adds the nodes that it finds to `selectors.identified`, and returns whether it found any. `brokers` has the settings
 * of the brokers that are already known.
 */
export const identifyWorkloads = async (
  selectors: RoleSelectors,
  workloads: readonly PodWorkload[],
  brokers: readonly NodeEnvironment[],
  reader: WorkloadReader,
): Promise<boolean> => {
  const countBefore = selectors.identified.length
  const listRoles = () => workloads.flatMap((each) => getTemplateRoles(each, selectors))

  const listCandidates = () =>
    workloads.filter(
      (each) =>
        each.spec?.selector &&
        // `releases` is ignored here, so that a labelled node of another release does not look like an unlabelled one.
        getTemplateRoles(each, { ...selectors, releases: undefined }).length === 0 &&
        mayWorkloadRunServer(each),
    )

  const addIdentified = async (
    candidates: readonly PodWorkload[],
    isWanted: typeof hasKafkaRole,
    addresses: NodeEvidence['addresses'] = null,
  ) => {
    const found = candidates.map(async (workload) => {
      const identity = await identifyWorkload(selectors, workload, reader, addresses)
      return identity && isWanted(identity.roles) && { selector: workload.spec?.selector, identity }
    })
    selectors.identified.push(...compact(await Promise.all(found)))
  }

  // First find the brokers. Their settings then say whether the quorum is ZooKeeper or controllers, and name its hosts.
  if (brokers.length === 0 && !selectors.configured.includes('broker'))
    await addIdentified(listCandidates(), hasKafkaRole)

  const settings = [...brokers, ...selectors.identified.map(({ identity }) => identity.env)]
  const quorumRole = settings.some((env) => findZooKeeperConnect(env, [])) ? 'zookeeper' : 'controller'
  if (!selectors.configured.includes(quorumRole) && !listRoles().includes(quorumRole)) {
    const hosts = settings.flatMap((env) => listQuorumHosts(env, []))
    await addIdentified(
      listCandidates().filter((workload) => hosts.some((host) => isHostOf(host, workload))),
      (roles) => roles.includes(quorumRole),
      { roles: [quorumRole], settings: new Map(), by: 'the quorum that the brokers name' },
    )
  }
  return selectors.identified.length > countBefore
}

/** Runs `identifyWorkloads` on the StatefulSets in the manifests of a cluster that no longer exists. */
export const identifyManifests = async (
  selectors: RoleSelectors,
  manifests: readonly KubeManifest[],
  namespace: string,
): Promise<void> => {
  const list = (wanted: string) =>
    manifests.filter(({ kind, metadata }) => kind === wanted && metadata.namespace === namespace)
  const workloads: readonly V1StatefulSet[] = list('StatefulSet')
  const brokers = workloads.filter((each) => getTemplateRoles(each, selectors).includes('broker'))
  await identifyWorkloads(
    selectors,
    workloads,
    brokers.map((each) => toVariables(getTemplateContainer(each))),
    {
      configMap: async (name) => list('ConfigMap').find(({ metadata }) => metadata.name === name) ?? null,
      process: async () => null,
    },
  )
}
