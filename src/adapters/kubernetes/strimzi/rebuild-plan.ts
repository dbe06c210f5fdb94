// Plans the rebuild of a Strimzi cluster by comparing the objects in a backup with the namespace. It finds what must be
// created, and whether the cluster starts on its old ("kept") volumes or on new ones. It changes nothing, and the plan
// shows only the names of objects.
import { createHash } from 'node:crypto'
import { compact } from '../../../collections.ts'
import type { DeploymentChange, DeploymentPlan } from '../../../model/rebuild.ts'
import type { SavedDeploymentSource } from '../../../ports/platform.ts'
import type { KubeClient } from '../client.ts'
import { getKubectlScope } from '../kubectl-commands.ts'
import { findApiResource } from '../objects.ts'
import { describeKeptVolume } from '../read/missing-sets.ts'
import { badDeploymentError } from '../rebuild/manifests.ts'
import { isClaimLost } from '../rebuild/statefulsets.ts'
import { listResources } from '../resources.ts'
import { convertResource } from './convert.ts'
import { isPauseRequested, PAUSED_BY_ANNOTATION } from './pause.ts'
import { describeReplacedPool, hasPool, judgeSavedPools, parseClaimNode } from './pools.ts'
import { STRIMZI_API_VERSIONS, STRIMZI_CLUSTER_LABEL } from './resources.ts'
import {
  findObject,
  formatObjectName,
  listCaSecrets,
  listClusterObjects,
  listSavedObjects,
  listUserSecrets,
  type StrimziObject,
  toCoreObject,
  usesNodePools,
} from './save.ts'
import { getClaimPod, getVolumeClaim, isClusterClaim, judgeKeptVolumes, listClusterVolumes } from './volumes.ts'

/**
 * The mark on a Kafka that kdr is rebuilding, until its brokers are registered. `kept`: it starts on its old volumes.
 * `new`: on empty ones. `certificates`: on empty ones, and kdr has begun to put the saved CAs back.
 */
export const REBUILD_MARK_ANNOTATION = 'kdr.dev/rebuilding'

const RESOURCE_KINDS = ['Kafka', 'KafkaNodePool', 'KafkaUser', 'KafkaTopic'] as const

/** Lists the names of the pods of these pools, which are `<cluster>-<pool>-<node id>`. */
export const listPoolPods = (cluster: string, pools: readonly StrimziObject[]): readonly string[] =>
  pools.flatMap(({ metadata, status }) => (status?.nodeIds ?? []).map((id) => `${cluster}-${metadata.name}-${id}`))

/** Returns the API version of the backup if it is still served, or else the installed one. Throws `bad-deployment`. */
const chooseApiVersion = async (client: KubeClient, kafka: StrimziObject, signal: AbortSignal): Promise<string> => {
  for (const apiVersion of [kafka.apiVersion, ...STRIMZI_API_VERSIONS.map((each) => `kafka.strimzi.io/${each}`)])
    if ((await findApiResource(client, { ...kafka, apiVersion }, signal)) !== null) return apiVersion
  throw badDeploymentError(
    `the backup has Kafka ${kafka.metadata.name}, but Strimzi is not installed in context ${client.context}`,
    `install Strimzi so that it watches namespace ${client.namespace}, then run the same command again`,
  )
}

/**
 * Returns whether the namespace has other CA keys than the backup. A renewal keeps a CA's key, but a Kafka that was
 * applied again gets new keys, which no client trusts.
 */
const hasOtherCas = async (client: KubeClient, source: SavedDeploymentSource, name: string, signal: AbortSignal) => {
  const keySecretNames = (['cluster', 'clients'] as const).map((ca) => listCaSecrets(name, ca)[0]?.metadata.name)
  for (const saved of listSavedObjects(source, 'Secret').filter(({ metadata }) =>
    keySecretNames.includes(metadata.name),
  )) {
    const live = await findObject(client, saved, signal)
    if (live !== null && live.data?.['ca.key'] !== saved.data?.['ca.key']) return true
  }
  return false
}

/**
 * Compares the backup with the namespace, and returns everything that a rebuild needs to know. All objects in a
 * namespace that is being deleted count as gone. Throws `bad-deployment`, and the API server's errors.
 */
export const inspectRebuild = async (client: KubeClient, source: SavedDeploymentSource, signal: AbortSignal) => {
  const saved = listSavedObjects(source, 'Kafka')[0] as StrimziObject
  const { name } = saved.metadata
  const [apiVersion, namespace] = await Promise.all([
    chooseApiVersion(client, saved, signal),
    findObject(client, toCoreObject('Namespace', client.namespace), signal),
  ])

  const hasNamespace = namespace !== null && namespace.metadata.deletionTimestamp === undefined
  const [allClaims, ...resourcesByKind] = await Promise.all([
    hasNamespace ? listResources(client, 'persistentvolumeclaims', signal) : [],
    ...RESOURCE_KINDS.map((kind) => (hasNamespace ? listClusterObjects(client, kind, signal) : [])),
  ])

  const existing = resourcesByKind.flat()
  const kafka = existing.find((each) => formatObjectName(each) === formatObjectName(saved))
  const isPaused = kafka !== undefined && isPauseRequested(kafka)
  const deletedTopics = existing.filter(
    ({ kind, metadata }) =>
      kind === 'KafkaTopic' &&
      metadata.deletionTimestamp !== undefined &&
      metadata.labels?.[STRIMZI_CLUSTER_LABEL] === name &&
      (kafka === undefined || isPaused),
  )
  const liveByName = new Map(
    existing.filter((each) => !deletedTopics.includes(each)).map((each) => [formatObjectName(each), each]),
  )

  const mark = kafka?.metadata.annotations?.[REBUILD_MARK_ANNOTATION]
  const savedPools = listSavedObjects(source, 'KafkaNodePool')
  const pools = savedPools.flatMap((pool) => liveByName.get(formatObjectName(pool)) ?? [])

  const livePools = existing.filter(
    ({ kind, metadata }) => kind === 'KafkaNodePool' && metadata.labels?.[STRIMZI_CLUSTER_LABEL] === name,
  )
  const { missing: missingPools, replaced: replacedPools } = judgeSavedPools(source, livePools)
  // The pools of a cluster that has run keep their nodes, which may be newer than the backup.
  const withIds = (pool: StrimziObject) =>
    kafka?.status?.clusterId !== undefined && pool.status?.nodeIds !== undefined
      ? pool
      : (savedPools.find(({ metadata }) => metadata.name === pool.metadata.name) ?? pool)
  const futurePools = [...missingPools, ...livePools.map(withIds)]

  const claims = allClaims.filter((claim) => isClusterClaim(claim, name))
  const volumes = await listClusterVolumes(client, source, livePools, signal)
  const getPool = (claim: string) => parseClaimNode(claim, name)?.pool
  const isBound = (volume: (typeof volumes)[number]) =>
    claims.some(({ spec }) => spec?.volumeName === volume.metadata?.name)
  const hasOutlivedPool = (volume: (typeof volumes)[number]) =>
    usesNodePools(saved) && !hasPool(livePools, getPool(getVolumeClaim(volume)))
  const futurePods = listPoolPods(name, futurePools)
  const savedClaims = listSavedObjects(source, 'PersistentVolumeClaim').filter(({ metadata }) =>
    futurePods.includes(getClaimPod(metadata.name) ?? ''),
  )
  const wanted = savedClaims.map(({ metadata }) => metadata.name)

  // The volumes that the existing Kafka uses are no leftovers. They count too once the cluster is to start on old ones:
  // those of a deleted pool, or those that an interrupted rebuild has bound. A node that is newer than the backup has
  // its pool, and needs nothing.
  const startsOnKept = mark === 'kept' || volumes.some(hasOutlivedPool)
  const isInUse = (volume: (typeof volumes)[number]) =>
    kafka !== undefined &&
    isBound(volume) &&
    (!startsOnKept || !(hasOutlivedPool(volume) || wanted.includes(getVolumeClaim(volume))))
  const kept = volumes.filter((volume) => !isInUse(volume))

  const missingResources = RESOURCE_KINDS.flatMap((kind) => listSavedObjects(source, kind))
    .filter((each) => !liveByName.has(formatObjectName(each)))
    .filter((each) => each.kind !== 'KafkaNodePool' || missingPools.includes(each))
    .map((each) => convertResource(each, saved, apiVersion))

  // An existing user keeps its Secret: the User Operator creates a missing one within seconds.
  const userSecrets = listSavedObjects(source, 'KafkaUser')
    .filter((user) => liveByName.has(formatObjectName(user)))
    .flatMap(listUserSecrets)
    .map(formatObjectName)
  const savedCoreObjects = [...listSavedObjects(source, 'ConfigMap'), ...listSavedObjects(source, 'Secret')].filter(
    (each) => !userSecrets.includes(formatObjectName(each)),
  )
  const liveCoreObjects = hasNamespace
    ? await Promise.all(savedCoreObjects.map((each) => findObject(client, each, signal)))
    : []

  const pods = listPoolPods(name, pools)
  const clusterId = kafka?.status?.clusterId

  return {
    name,
    /** The Kafka resource in the backup. */
    saved,
    savedPools,
    /** The pools as they will be after the rebuild, each with its node ids. */
    futurePools,
    missingPools,
    replacedPools,
    /** The Kafka resource in the namespace, or undefined if it is gone. */
    kafka,
    mark,
    isPaused,
    /**
     * True if kdr must write the cluster id and the node ids. The pools are checked too, because a late reconciliation
     * of the deleted Kafka may write its id into the new Kafka, but not into the new pools.
     */
    needsIds:
      kafka === undefined ||
      missingPools.length > 0 ||
      (isPaused && (clusterId === undefined || pools.some(({ status }) => status?.nodeIds === undefined))),
    namespace,
    hasNamespace,
    missingResources,
    /** The volumes that have outlived the old cluster. */
    kept,
    /** Says whether the cluster can start on the kept volumes. It is null if there are none. */
    keptVolumes:
      kept.length === 0
        ? null
        : judgeKeptVolumes({
            kept,
            wanted,
            replaced: replacedPools,
            claims,
            // The Kafka has another id than the volumes, or has none and is not paused, so that it will get a new one.
            isForeign:
              kafka !== undefined && (clusterId === undefined ? !isPaused : clusterId !== saved.status?.clusterId),
            cluster: name,
            kubectl: getKubectlScope(client).kubectl,
          }),
    /**
     * The KafkaTopics that were deleted with the Kafka. Their finalizers would make the new Topic Operator delete the
     * topics.
     */
    deletedTopics,
    lostClaims: claims.filter(isClaimLost),
    /** The claims that kdr must create. The operator does not create them while it waits for pods that lack them. */
    missingClaims: savedClaims.filter(
      ({ metadata }) =>
        claims.every((claim) => claim.metadata?.name !== metadata.name) &&
        (kept.length > 0 || (kafka !== undefined && pods.includes(getClaimPod(metadata.name) ?? ''))),
    ),
    /**
     * The objects to create, in order. Secrets come first, because a KafkaUser without its Secret would get a new one.
     */
    missing: [...savedCoreObjects.filter((_, at) => (liveCoreObjects[at] ?? null) === null), ...missingResources],
    /** True if the Kafka was recreated with new CAs and no volume is kept, so that kdr must put the saved CAs back. */
    replacesCas:
      mark === 'certificates' ||
      (kept.length === 0 &&
        kafka !== undefined &&
        kafka.metadata.uid !== saved.metadata.uid &&
        (await hasOtherCas(client, source, name, signal))),
  }
}

export type StrimziRebuildState = Awaited<ReturnType<typeof inspectRebuild>>

const toChange = (change: DeploymentChange['change'], what: string): DeploymentChange => ({
  what,
  change,
  diff: [],
})

const listStrimziChanges = (state: StrimziRebuildState, namespaceName: string): readonly DeploymentChange[] => {
  const { name, saved, kafka, mark, isPaused, namespace, kept, lostClaims, missingClaims, missing } = state
  const isTerminating = namespace?.metadata.deletionTimestamp !== undefined
  const findVolume = (claim: string) =>
    kept.filter((volume) => getVolumeClaim(volume) === claim).map(describeKeptVolume)[0]
  const topics = missing.filter(({ kind }) => kind === 'KafkaTopic')
  const changes = compact([
    isTerminating &&
      toChange('change', `the KafkaTopics that keep namespace ${namespaceName} Terminating: remove their finalizers`),
    (namespace === null || isTerminating) && toChange('create', `namespace ${namespaceName}`),
    ...state.deletedTopics.map((each) =>
      toChange('change', `${formatObjectName(each)}, which is being deleted: remove its finalizer, so its topic stays`),
    ),
    ...lostClaims.map(({ metadata }) => toChange('create', `volume claim ${metadata?.name}, whose volume is gone`)),
    ...missingClaims.map(({ metadata }) =>
      toChange('create', `volume claim ${metadata.name} on ${findVolume(metadata.name) ?? 'a new volume'}`),
    ),
    state.replacesCas &&
      toChange('change', `the Secrets of the CAs and users of Kafka ${name} to the saved ones, and restart its pods`),
    ...missing.filter(({ kind }) => kind !== 'KafkaTopic').map((each) => toChange('create', formatObjectName(each))),
    ...topics.map((each) => toChange('create', `${formatObjectName(each)}, unmanaged at first`)),
    state.needsIds &&
      toChange('change', `Kafka ${name} under a pause: cluster id ${saved.status?.clusterId}, and its old node ids`),
  ])
  const isOwnPause = kafka?.metadata.annotations?.[PAUSED_BY_ANNOTATION] !== undefined

  return compact([
    ...changes,
    // A person's pause is ended only if the rebuild has something else to change.
    isPaused && (isOwnPause || changes.length > 0) && toChange('change', `Kafka ${name}: end its pause`),
    mark !== undefined &&
      toChange('change', `the record of the rebuild on Kafka ${name}: it is finished once every broker is registered`),
  ])
}

/** Turns the state into the plan that the user sees and approves. `begun` means that a rebuild was interrupted. */
export const toStrimziPlan = (
  state: StrimziRebuildState,
  source: SavedDeploymentSource,
  namespace: string,
): DeploymentPlan => {
  const { keptVolumes, mark } = state
  const skipped = compact([
    ...source.lacks.map((lack) => `what the backup lacks: ${lack}`),
    ...state.replacedPools.map(describeReplacedPool),
    keptVolumes !== null &&
      'KafkaUsers that are newer than the backup: the User Operator removes their ACLs until you apply them again',
  ])

  return {
    source: `the resources in ${source.name}`,
    // The progress of the rebuild does not affect this hash. It changes if volumes turn up after the user's
    // approval.
    digest: createHash('sha256')
      .update(JSON.stringify([source.name, keptVolumes?.names.toSorted()]))
      .digest('hex'),
    changes: listStrimziChanges(state, namespace),
    brokerIds: state.futurePools
      .filter(({ spec }) => [spec?.['roles']].flat().includes('broker'))
      .flatMap(({ status }) => status?.nodeIds ?? []),
    createsTopics: true,
    ...(skipped.length > 0 && { skipped }),
    ...(keptVolumes === null ? mark !== undefined && { begun: true } : { keptVolumes }),
  }
}
