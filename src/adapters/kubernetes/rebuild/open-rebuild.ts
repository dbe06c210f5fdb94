// Connects the Kubernetes code for rebuilding a lost cluster to kdr's `RebuildReader` and `RebuildWriter` interfaces. A
// rebuild normally uses manifests or the remaining StatefulSets. Once a run has called `saved.use`, it uses the Strimzi
// resources that are saved in a backup instead.

import { KdrError } from '../../../errors.ts'
import { advise, kdr } from '../../../model/advice.ts'
import type { RebuildReader, RebuildWriter, SavedDeploymentSource } from '../../../ports/platform.ts'
import { IDENTITY_ANNOTATION, toLostNamespaceId } from '../lease.ts'
import type { PodInspector } from '../read/inspector.ts'
import { getRolesOfPod } from '../read/roster.ts'
import { takeKubeSnapshot } from '../read/snapshot.ts'
import { listResources } from '../resources.ts'
import { readNodePools } from '../strimzi/pools.ts'
import { rebuildStrimziCluster } from '../strimzi/rebuild.ts'
import { inspectRebuild, toStrimziPlan } from '../strimzi/rebuild-plan.ts'
import { STRIMZI_CLUSTER_LABEL } from '../strimzi/resources.ts'
import { isBackupOfNamespace, listBackupReads, listSavedObjects, saveStrimziDeployment } from '../strimzi/save.ts'
import { readStrimziSupport } from '../strimzi/version.ts'
import { listStrimziVolumes } from '../strimzi/volumes.ts'
import { deployKubeCluster, listUnboundVolumes } from './deploy.ts'
import { openKubeFacts } from './deployment-facts.ts'
import { badDeploymentError, readKubeManifests } from './manifests.ts'
import { createMissingObjects, findManifest } from './missing-objects.ts'
import { applyMissingSets, planMissingSets } from './missing-sets.ts'
import { isNamespaceLost, readNamespace } from './namespaces.ts'
import { findKubeObstacles } from './obstacles.ts'
import { openKubeApplications } from './open-applications.ts'
import { type KubeRebuildContext, planKubeRebuild } from './plan.ts'
import { releaseVolumes } from './release-volumes.ts'

export interface KubeRebuild {
  readonly reader: RebuildReader
  readonly writer: RebuildWriter
  /**
   * Returns the namespace's id, which is the last part of the cluster's identity. Throws `not-found` if the namespace
   * does not exist, unless a run is about to create it.
   */
  readonly readNamespaceId: (signal: AbortSignal) => Promise<string | undefined>
}

/**
 * Refuses a rebuild if the namespace has brokers of another cluster than the backup's. kdr would otherwise build the
 * saved Kafka, but then restore the data into those other brokers.
 */
const refuseOtherBrokers = async (
  { client, selectors }: KubeRebuildContext,
  source: SavedDeploymentSource,
  signal: AbortSignal,
): Promise<void> => {
  const kafka = listSavedObjects(source, 'Kafka')[0]?.metadata.name
  const otherBroker = (await listResources(client, 'pods', signal)).find(
    (pod) =>
      pod.metadata?.deletionTimestamp === undefined &&
      pod.metadata?.labels?.[STRIMZI_CLUSTER_LABEL] !== kafka &&
      getRolesOfPod(pod, selectors).includes('broker'),
  )
  if (otherBroker === undefined) return
  throw badDeploymentError(
    `${source.name} is a backup of Kafka ${kafka}, but broker ${otherBroker.metadata?.name} belongs to another cluster`,
    advise`to rebuild ${kafka} beside it, set selectors: { broker: ${STRIMZI_CLUSTER_LABEL}=${kafka} } in the configuration.
      To restore into that cluster: ${kdr('backup', 'restore', source.name, 'all')}`,
  )
}

const noNamespaceError = (name: string): KdrError =>
  new KdrError(`namespace ${name} does not exist`, {
    code: 'not-found',
    hint: advise`check its name and the context. If it was deleted: ${kdr('recover', 'complete-loss', '--deployment', 'PATH')}`,
  })

/** `deployment` has the paths of the cluster's manifests. */
export const openKubeRebuild = (
  context: KubeRebuildContext,
  inspector: PodInspector,
  deployment: readonly string[] = [],
  configuredApplications: readonly string[] = [],
): KubeRebuild => {
  const { client, selectors } = context
  const { namespace: name } = client
  // These two change during a run: `source` is the backup that `saved.use` has chosen, and `allowLostNamespace` sets
  // `mayBeLost`.
  let source: SavedDeploymentSource | null = null
  let mayBeLost = false
  const applications = openKubeApplications(context, configuredApplications, () => source)

  /** Whether nodes have outlived their StatefulSet or namespace, so that any recovery of nodes creates that. */
  const hasKeptNodes = async (signal: AbortSignal): Promise<boolean> =>
    selectors.readManifests().length > 0 &&
    (await inspector.readRoster(await takeKubeSnapshot(client, signal), selectors, signal)).some(
      ({ missingSet }) => missingSet !== undefined,
    )

  return {
    readNamespaceId: async (signal) => {
      const namespace = await readNamespace(client, name, signal)
      // A run that will create the namespace uses a made-up id. It then stores that id in the annotation that is read
      // below.
      if ((mayBeLost || source !== null) && isNamespaceLost(namespace)) return toLostNamespaceId(client)
      if (namespace === null && (await hasKeptNodes(signal))) return toLostNamespaceId(client)
      if (namespace === null) throw noNamespaceError(name)
      return namespace.metadata?.annotations?.[IDENTITY_ANNOTATION] ?? namespace.metadata?.uid
    },
    reader: {
      ...applications.reader,
      facts: {
        ...openKubeFacts(context, inspector),
        listFilesOfMissingNodes: async (signal) => ((await hasKeptNodes(signal)) ? deployment : []),
      },
      unusedVolumes: async (signal) =>
        listStrimziVolumes(client, await listUnboundVolumes(client, selectors, signal), source, signal),
      plan: async (files, signal) => {
        if (source !== null) {
          await refuseOtherBrokers(context, source, signal)
          return toStrimziPlan(await inspectRebuild(client, source, signal), source, name)
        }
        const { parts: _, lostNamespaces: __, ...plan } = await planKubeRebuild(context, files, signal)
        return plan
      },
      findObstacles: (files, signal) => findKubeObstacles(client, files, signal),
      isInDeployment: (object) => findManifest(readKubeManifests(deployment, name), object, name) !== undefined,
      planMissingSets: (query, signal) => planMissingSets(context, deployment, query, signal),
      listNodesToSave: async () => selectors.toSave,
      allowLostNamespace: () => {
        mayBeLost = true
      },
      saved: {
        read: (cluster, signal) => saveStrimziDeployment(client, cluster, signal),
        readPools: (signal) => readNodePools(client, selectors, signal),
        listReads: (encrypted, signal) => listBackupReads(client, encrypted, signal),
        support: (signal) => readStrimziSupport(client, source, signal),
        isOwn: (brokers, saved) => isBackupOfNamespace(name, brokers, saved),
        use: (chosenSource) => {
          source = chosenSource
        },
      },
    },
    writer: {
      ...applications.writer,
      createMissing: (objects, signal) => createMissingObjects(client, deployment, objects, signal),
      createMissingSets: (request, signal) => applyMissingSets(context, deployment, request, signal),
      releaseVolumes: (release, signal) => releaseVolumes(client, release, signal),
      deploy: (files, request, signal) =>
        source === null
          ? deployKubeCluster(context, inspector, files, request, signal)
          : rebuildStrimziCluster(client, source, request, signal),
    },
  }
}
