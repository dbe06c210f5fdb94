// Implements kdr's platform interfaces (`PlatformReader` and `PlatformWriter`) for a cluster in one Kubernetes
// namespace. The "roster" in this file is the list of pods that the cluster should have, including missing ones.

import { KdrError } from '../../errors.ts'
import type { DiskPodSettings } from '../../model/disks.ts'
import { isKnownAs } from '../../model/known.ts'
import type { NodeOperator } from '../../model/node.ts'
import { type ClusterNode, extendOrdinalRange, type PodSelectors } from '../../model/node.ts'
import { meansPreviousStart, type NodeRef, type PlatformReader, type PlatformWriter } from '../../ports/platform.ts'
import type { Millis } from '../../units.ts'
import { readCleanerLogByShell } from '../log-dir/cleaner-log.ts'
import { copyReplicasByShell } from '../log-dir/copy-replicas.ts'
import { moveAsideByShell, readDataFilesByShell } from '../log-dir/data-files.ts'
import { installZkData } from '../log-dir/install-files.ts'
import { installMetadataLog } from '../log-dir/metadata-log.ts'
import type { ListenerChoice } from '../nodes/listeners.ts'
import { type KubeListenerSource, openListenerSource } from './access/listener.ts'
import type { ListenerRequest } from './access/request.ts'
import { type KubeClient, openKubeClient } from './client.ts'
import { listBackupVolumes } from './disks/backup-claims.ts'
import { growVolumeClaim } from './disks/claims.ts'
import {
  copyPodData,
  listPodKraftDirs,
  openPodDiskReader,
  openPodShell,
  readPodMetadataLog,
  readReplicasInPod,
} from './disks/contents.ts'
import { readVolumeDeletion, retainVolumes } from './disks/deletion.ts'
import {
  clearLeftoversOnClaims,
  findPodZooKeeperDirs,
  moveAsideOnClaims,
  openDiskPodRunner,
  placeCopyOnClaims,
  readDataFilesOnClaims,
  readMetadataLogOnClaims,
  readMountedDisks,
  readUnmountedDisks,
  tryDiskPod,
  withBrokerClaims,
} from './disks/disk-pod.ts'
import { replaceVolumeClaims } from './disks/replace-claims.ts'
import type { KubeconfigChoice } from './kubeconfig-files.ts'
import { buildKubectlCommands, createKubectlScope, type KubectlNode, toCommandTarget } from './kubectl-commands.ts'
import { openKubeDialer, withoutLoopback } from './network/dial.ts'
import { execInPod } from './network/exec.ts'
import { checkKubePermissions } from './permissions.ts'
import { podChangedError, startNodePod, stopNodePod } from './pod-writes.ts'
import { getClaimsFingerprint, openPodInspector, type PodInspector } from './read/inspector.ts'
import { listRoster } from './read/missing-sets.ts'
import { openObjectFinder } from './read/needed-objects.ts'
import { getNetworkIdentity, listPodAddresses, readPodNodes } from './read/nodes.ts'
import { applyOwnSettings } from './read/own-settings.ts'
import { getMainContainer, getPodIncarnation, getPodState, readPod, readPodLog } from './read/pods.ts'
import { listKubePrecautions } from './read/precautions.ts'
import { requireOneCluster } from './read/releases.ts'
import { isStuckOnOldRevision } from './read/rollouts.ts'
import {
  type ExpectedPod,
  getOrdinalRange,
  getRolesOfPod,
  listDeclaredPods,
  parseRoleSelectors,
  type RoleSelectors,
} from './read/roster.ts'
import { readNamespaceEvents, takeKubeSnapshot } from './read/snapshot.ts'
import { identifyManifests } from './read/unlabelled.ts'
import { openManifestReader, readKubeManifests } from './rebuild/manifests.ts'
import { type KubeRebuild, openKubeRebuild } from './rebuild/open-rebuild.ts'
import { findRegistryReplicas } from './registry-replicas.ts'
import { openStrimziDeclarations } from './strimzi/entity-operator.ts'
import { probeHang } from './strimzi/hang-probe.ts'
import { createStrimziWriter, prepareStrimziStart } from './strimzi/operator-writer.ts'
import { createOrderedStatefulSet, recreateKubeStatefulSet, scaleKubeWorkload } from './workload-writes.ts'

const computeScaleUp = (entry: ExpectedPod, manifests?: readonly string[]): KubectlNode['scale'] => {
  const { name, statefulSet, deployment } = entry
  const declared = findRegistryReplicas(entry, manifests)
  if (statefulSet === null)
    return {
      kind: 'deployment',
      name: deployment?.metadata?.name ?? name,
      replicas: declared,
      first: 0,
      currentFirst: 0,
    }
  const { first, replicas } = getOrdinalRange(statefulSet)
  const range = extendOrdinalRange({ first, replicas }, { name })
  return {
    kind: 'statefulset',
    name: statefulSet.metadata?.name ?? '',
    replicas: Math.max(range.replicas, declared),
    first: range.first,
    currentFirst: first,
  }
}

const formatHeldStart = ({ heldDown, commands }: NodeOperator): string =>
  `${commands.unpause}  # starts all held nodes${heldDown === 'alone' ? '; kdr starts only those of this step' : ''}`

const toKubectlNode = (
  node: ClusterNode,
  entry: ExpectedPod | undefined,
  manifests?: readonly string[],
): KubectlNode => ({
  container: entry?.container?.name ?? null,
  image: entry?.container?.image ?? '',
  command: entry?.container?.args,
  isBroker: node.roles.includes('broker'),
  running: node.state.known && node.state.value === 'running',
  address: node.addresses[0] ?? null,
  scale:
    entry?.absent?.reason === 'ScaledDown' && entry.strimzi === undefined ? computeScaleUp(entry, manifests) : null,
  ...(node.operator?.heldDown != null && { start: formatHeldStart(node.operator) }),
})

const noSuchNodeError = (cluster: string, name: string, members: Iterable<string>): KdrError =>
  new KdrError(`${cluster} has no node ${name}`, {
    code: 'no-such-member',
    exit: 'usage',
    hint: `its nodes: ${[...members].join(', ') || 'none'}`,
  })

/**
 * The settings with the one `roleSelectors` object that all parts share. It remembers the workloads that kdr has
 * identified.
 */
type OpenedKubeSettings = KubernetesSettings & { readonly roleSelectors: RoleSelectors }

/**
 * Reads the namespace again, and returns one node's roster entry. `claims` is a fingerprint of its volume claims, under
 * which kdr caches what it has read from its disks. Throws `no-such-member`.
 */
const readRosterEntry = async (
  client: KubeClient,
  { cluster, roleSelectors }: OpenedKubeSettings,
  name: string,
  signal: AbortSignal,
) => {
  const snapshot = await takeKubeSnapshot(client, signal)
  const roster = new Map(listRoster(snapshot, roleSelectors, client.namespace).map((entry) => [entry.name, entry]))
  const entry = roster.get(name)
  if (entry === undefined) throw noSuchNodeError(cluster, name, roster.keys())
  return { entry, snapshot, claims: getClaimsFingerprint(entry, snapshot) }
}

const logGoneError = (name: string): KdrError =>
  new KdrError(`pod ${name} does not exist, and its log is gone with it`, {
    code: 'log-unreadable',
    hint: "look in the system that collects the cluster's logs",
  })

/** Creates the part of the platform that only reads. Calls with an unknown node name throw `no-such-member`. */
const createKubeReader = (
  client: KubeClient,
  settings: OpenedKubeSettings,
  inspector: PodInspector,
  listener: KubeListenerSource,
  rebuild: KubeRebuild,
  onRoster: (roster: readonly ExpectedPod[]) => void,
): Omit<PlatformReader, 'dial' | 'close'> => {
  const { namespace } = client
  const selectors = settings.roleSelectors
  const finder = openObjectFinder(client, selectors.readManifests)
  let lastNodes: ReadonlyMap<string, KubectlNode> = new Map()

  const listNodes = async (signal: AbortSignal): Promise<readonly ClusterNode[]> => {
    const listed = await readPodNodes(client, inspector, selectors, signal, settings, listener.setRoster, finder)
    // This is checked only at the first reading, because a disaster during a run must not look like a second cluster.
    if (lastNodes.size === 0 && settings.selectors.release === undefined)
      requireOneCluster(listed.roster, listed.members)
    onRoster(listed.roster)
    const members = await listener.arrange(listed, signal)
    const entries = new Map(listed.roster.map((entry) => [entry.name, entry]))
    lastNodes = new Map(
      members.map((node) => [node.name, toKubectlNode(node, entries.get(node.name), settings.deployment)]),
    )
    return members
  }

  const names = async (signal: AbortSignal): Promise<readonly string[]> =>
    lastNodes.size > 0 ? [...lastNodes.keys()] : (await listNodes(signal)).map(({ name }) => name)
  return {
    kind: 'kubernetes',
    commands: buildKubectlCommands({
      namespace,
      context: settings.context,
      kubeconfig: settings.kubeconfig,
      getLastNodes: () => lastNodes,
      getToolLogin: () => listener.current()?.toolLogin ?? null,
    }),
    listener,
    identity: async (signal) => {
      const { context, server } = client.target()
      const id = await rebuild.readNamespaceId(signal)
      return { platform: 'kubernetes', cluster: settings.cluster, identity: `${context}|${server}|${id}` }
    },
    members: listNodes,
    findMissingServices: finder.findMissingServices,
    logs: async (node, range, signal) => {
      const pod = await readPod(client, node, signal)
      if (pod !== null && getRolesOfPod(pod, selectors).length > 0) {
        const previous = meansPreviousStart(range, getPodIncarnation(pod) !== null)
        return readPodLog(client, pod, { previous, part: { tail: range.tail } }, signal)
      }
      const members = await names(signal)
      throw members.includes(node) ? logGoneError(node) : noSuchNodeError(settings.cluster, node, members)
    },
    cleanerLog: async (name, tail, signal) => {
      const { entry } = await readRosterEntry(client, settings, name, signal)
      return readCleanerLogByShell(openPodShell(client, entry, signal), null, tail)
    },
    archiveDataDirs: async (name, signal) => {
      const node = (await listNodes(signal)).find((each) => each.name === name)
      if (node === undefined) throw noSuchNodeError(settings.cluster, name, lastNodes.keys())
      const paths = node.volumes.map(({ path }) => path)
      return copyPodData(client, name, paths, signal)
    },
    replicas: async (name, signal) => {
      const { entry, claims } = await readRosterEntry(client, settings, name, signal)
      return inspector.replicas(entry, claims) ?? readReplicasInPod(client, entry, signal)
    },
    dataFiles: async (name, paths, signal) => {
      const { entry } = await readRosterEntry(client, settings, name, signal)
      return readDataFilesByShell(openPodShell(client, entry, signal), paths)
    },
    metadataLog: async (name, previous, signal) => {
      const { entry } = await readRosterEntry(client, settings, name, signal)
      return readPodMetadataLog(openPodShell(client, entry, signal), entry, previous, signal)
    },
    tryDiskPod: async (name, signal) =>
      tryDiskPod(client, settings, (await readRosterEntry(client, settings, name, signal)).entry, signal),
    events: async (since, signal) => readNamespaceEvents(client, since, await names(signal), signal),
    permissions: async (need, signal) =>
      need === 'operator' && (await takeKubeSnapshot(client, signal).catch(() => null))?.strimzi === undefined
        ? []
        : checkKubePermissions(client, need, signal, listener.current(), settings.applications),
    rebuild: rebuild.reader,
    volumeDeletion: (signal) => readVolumeDeletion(client, selectors, inspector, signal),
    backupVolumes: (signal) => listBackupVolumes(client, signal),
  }
}

// The code below changes the cluster. Before every write, kdr reads the object again. The write names the version that
// kdr has read, so the API server refuses it if the object has changed since.

/** A frozen process gets only a short grace period, because it cannot act on SIGTERM. */
const FROZEN_STOP_OPTIONS = { grace: 5000, skipMinGrace: true } as const

/**
 * Creates the part of the platform that changes the cluster. Calls throw `no-such-member`, and `forbidden` if a
 * permission is missing.
 */
const createKubeWriter = (
  client: KubeClient,
  settings: OpenedKubeSettings,
  inspector: PodInspector,
): Omit<PlatformWriter, 'builder'> => {
  const withDiskPod = openDiskPodRunner(client, settings)
  const findWithClaims = (name: string, signal: AbortSignal) => readRosterEntry(client, settings, name, signal)
  const find = async (name: string, signal: AbortSignal): Promise<ExpectedPod> =>
    (await findWithClaims(name, signal)).entry

  const findWithoutPod = async (ref: NodeRef, signal: AbortSignal): Promise<ExpectedPod> => {
    const entry = await find(ref.name, signal)
    if (entry.pod !== null || ref.uid !== null) throw podChangedError(ref, getPodIncarnation(entry.pod))
    return entry
  }

  const placeCopy = async (entry: ExpectedPod, write: Parameters<typeof placeCopyOnClaims>[3], signal: AbortSignal) => {
    const { kept, disks } = await placeCopyOnClaims(client, withDiskPod, entry, write, signal)
    const { claims } = await findWithClaims(entry.name, signal)
    if (claims !== null) inspector.remember(entry.name, claims, { disks, replicas: null })
    return kept
  }

  const exec = async (ref: NodeRef, argv: readonly string[], signal: AbortSignal) => {
    const { pod } = await find(ref.name, signal)
    const now = getPodIncarnation(pod)
    if (now !== ref.uid) throw podChangedError(ref, now)
    const container = pod === null ? undefined : getMainContainer(pod)
    if (now === null || container === undefined)
      throw new KdrError(`${ref.name} does not run, so kdr cannot run a command in it`, { code: 'exec-failed' })
    return execInPod(client, ref.name, container.name, argv, signal)
  }

  return {
    stop: async (ref, options, signal) => {
      const entry = await find(ref.name, signal)
      const isFrozen =
        entry.strimzi !== undefined && ref.uid !== null && (await probeHang(client, entry, signal)).isFrozen
      return stopNodePod(client, ref, entry, isFrozen ? FROZEN_STOP_OPTIONS : options, signal)
    },
    start: (ref, signal) => {
      const findToStart = async () => {
        const fresh = await findWithClaims(ref.name, signal)
        await prepareStrimziStart(client, fresh, signal)
        return fresh.entry
      }
      return startNodePod(client, findToStart, ref, signal, settings.deployment)
    },
    operator: createStrimziWriter(client, findWithClaims),
    replaceVolumes: async (name, claims, signal) =>
      replaceVolumeClaims(client, await findWithClaims(name, signal), claims, signal),
    retainVolumes: (volumes, signal) => retainVolumes(client, volumes, signal),
    reconnect: async ({ name }) => {
      throw new KdrError(`pod ${name} needs no reconnecting: Kubernetes manages its network`, {
        code: 'not-on-this-platform',
      })
    },
    exec,
    inspect: async (ref, { replicas }, signal) => {
      const { entry, claims } = await findWithClaims(ref.name, signal)
      // kdr may mount the disks beside a pod that has ended, or that waits on its Kubernetes node. It must not before the
      // scheduler has placed the pod, because that decides where the disks are attached.
      const { pod } = entry
      const waits = pod?.status?.phase === 'Pending' && pod.spec?.nodeName !== undefined
      const isIdle =
        pod === null || waits || isKnownAs(getPodState(pod, null), 'stopped') || isStuckOnOldRevision(entry)
      if (!isIdle || ref.uid !== null) throw podChangedError(ref, getPodIncarnation(entry.pod))
      if (claims === null)
        throw new KdrError(`kdr cannot read the disks of ${ref.name}: not all of its volume claims exist`, {
          code: 'disk-unreachable',
        })
      inspector.remember(ref.name, claims, await readUnmountedDisks(withDiskPod, entry, replicas, signal))
    },
    installZooKeeperData: async (ref, files, signal) => {
      const entry = await findWithoutPod(ref, signal)
      const dirs = findPodZooKeeperDirs(entry)
      return placeCopy(entry, (install) => installZkData(install, dirs, files), signal)
    },
    installMetadataLog: async (ref, copy, signal) => {
      const entry = await findWithoutPod(ref, signal)
      return placeCopy(entry, (install) => installMetadataLog(install, listPodKraftDirs(entry), copy), signal)
    },
    mountMetadataLog: async (ref, signal) => {
      const entry = await find(ref.name, signal)
      const now = getPodIncarnation(entry.pod)
      if (now !== null) throw podChangedError(ref, now)
      return readMetadataLogOnClaims(withDiskPod, entry, signal)
    },
    inspectDataFiles: async (name, paths, signal) => {
      const { entry, claims } = await findWithClaims(name, signal)
      const replicas = inspector.replicas(entry, claims) !== null
      const { files, ...contents } = await readDataFilesOnClaims(withDiskPod, entry, { paths, replicas }, signal)
      // The plan that follows must not call these disks unread.
      if (claims !== null) inspector.remember(name, claims, contents)
      return files
    },
    moveAside: async (ref, entries, signal) => {
      const { entry, claims } = await findWithClaims(ref.name, signal)
      if (ref.uid !== null) {
        if (getPodIncarnation(entry.pod) !== ref.uid) throw podChangedError(ref, getPodIncarnation(entry.pod))
        return moveAsideByShell(openPodShell(client, entry, signal), entries)
      }
      const replicas = inspector.replicas(entry, claims) !== null
      const { kept, ...contents } = await moveAsideOnClaims(client, withDiskPod, entry, { entries, replicas }, signal)
      if (claims !== null) inspector.remember(ref.name, claims, contents)
      return kept
    },
    copyReplicas: async ({ from, to, ...request }, signal) => {
      const requireStopped = () => Promise.all([findWithoutPod(from, signal), findWithoutPod(to, signal)])
      const [[source, target], { claims }] = [await requireStopped(), await findWithClaims(to.name, signal)]
      return withBrokerClaims(withDiskPod, source, 'ro', signal, (read) =>
        withBrokerClaims(withDiskPod, target, 'rw', signal, async (write) => {
          try {
            return await copyReplicasByShell(read, { ...write, requireStopped }, request)
          } finally {
            if (claims !== null) inspector.remember(to.name, claims, await readMountedDisks(write, true))
          }
        }),
      )
    },
    diskSpace: {
      clear: async (name, signal) => {
        const entry = await find(name, signal)
        const now = getPodIncarnation(entry.pod)
        if (now !== null) throw podChangedError({ name, uid: null }, now)
        return clearLeftoversOnClaims(withDiskPod, entry, signal)
      },
      grow: (claim, bytes, signal) => growVolumeClaim(client, claim, bytes, signal).finally(inspector.forgetSizes),
    },
    workloads: {
      scale: (workload, replicas, signal) => scaleKubeWorkload(client, workload, replicas, signal),
      recreate: (workload, change, keep, signal) => recreateKubeStatefulSet(client, workload, change, keep, signal),
      createOrdered: (manifest, signal) => createOrderedStatefulSet(client, manifest, signal),
    },
  }
}

export interface KubernetesSettings extends KubeconfigChoice {
  /** The cluster's name in the configuration. */
  readonly cluster: string
  readonly namespace: string
  /** Label selectors that replace a role's defaults. */
  readonly selectors: PodSelectors
  readonly diskPod?: DiskPodSettings
  /** The configured connection to Kafka. It is omitted if nothing is configured. */
  readonly connection?: ListenerRequest
  readonly requestTimeout?: Millis
  readonly listeners?: ListenerChoice
  /** The configured applications. kdr needs permissions in their namespaces. */
  readonly applications?: readonly string[]
  /** The configured manifests. */
  readonly deployment?: readonly string[]
  readonly readSavedNodes?: RoleSelectors['readSavedNodes']
}

/**
 * Opens a cluster on Kubernetes, without connecting yet. Throws the usage error `bad-selector`, and those of
 * `openKubeClient`.
 */
export const openKubernetes = (given: KubernetesSettings): PlatformReader & PlatformWriter => {
  const client = openKubeClient(given)
  // Printed commands name the context, also if it is only the current one.
  const settings = { ...given, ...toCommandTarget(client) }
  const inspector = openPodInspector(client, settings.requestTimeout)
  const dialer = openKubeDialer(client)
  const listener = openListenerSource(
    client,
    settings.connection ?? { bootstrap: [], tls: null, sasl: null },
    (signal): Promise<unknown> => reader.members(signal),
    settings.listeners,
  )
  const readManifests = openManifestReader(settings.deployment ?? [], client.namespace)
  const roleSelectors = parseRoleSelectors(settings.selectors, settings.readSavedNodes, readManifests)
  const opened = { ...settings, roleSelectors }
  const rebuild = openKubeRebuild(
    { client, selectors: opened.roleSelectors },
    inspector,
    settings.deployment,
    settings.applications,
  )
  const declared = openStrimziDeclarations(client, settings, (signal): Promise<unknown> => reader.members(signal))
  const reader = createKubeReader(client, opened, inspector, listener, rebuild, declared.onRoster)

  return {
    ...reader,
    ...createKubeWriter(client, opened, inspector),
    ...declared.ports,
    builder: rebuild.writer,
    disks: openPodDiskReader(client, reader.members),
    precautions: async (signal) =>
      listKubePrecautions(
        await takeKubeSnapshot(client, signal),
        opened.roleSelectors,
        createKubectlScope({ ...settings, namespace: client.namespace }),
      ),
    dial: dialer.dial,
    dialAdvertised: withoutLoopback(dialer.dial, settings.connection?.bootstrap ?? []),
    close: async () => {
      listener.close()
      dialer.close()
      client.close()
    },
  }
}

/** The nodes that these manifests would create, for a namespace that has lost them all. Throws `bad-deployment`. */
export const listDeclaredNodes = async (
  { namespace, selectors }: Pick<KubernetesSettings, 'namespace' | 'selectors'>,
  files: readonly string[],
  readSavedNodes?: RoleSelectors['readSavedNodes'],
) => {
  const manifests = readKubeManifests(files, namespace)
  const roleSelectors = parseRoleSelectors(selectors, readSavedNodes)
  await identifyManifests(roleSelectors, manifests, namespace)
  const own = manifests.filter(({ kind, metadata }) => kind === 'StatefulSet' && metadata.namespace === namespace)
  return applyOwnSettings(listDeclaredPods(own, roleSelectors), new Map(), roleSelectors).map((entry) => ({
    roles: entry.roles,
    addresses: listPodAddresses(getNetworkIdentity(entry, namespace), entry.roles, entry.container),
  }))
}
