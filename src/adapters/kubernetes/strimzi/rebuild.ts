// Rebuilds a Strimzi cluster from the Kubernetes objects in a backup. If kdr is killed at any point, the next call
// continues where it stopped.
//
// 1. Create the namespace. If the old one is still being deleted, first remove the finalizers of its KafkaTopics.
// 2. Bind each volume that was kept from the old cluster to its claim, and replace the claims whose volume is gone.
// 3. Create the missing objects, with the Kafka paused. If someone has recreated it, put the saved CAs back.
// 4. Under the pause, set the cluster id and the node ids. Otherwise Strimzi would choose new ones.
// 5. End the pause, and wait for the brokers and the users.
import { isDeepStrictEqual } from 'node:util'
import type { V1PersistentVolume } from '@kubernetes/client-node'
import { omitUndefined } from '../../../collections.ts'
import { KdrError, onCode } from '../../../errors.ts'
import type { DeployRequest, SavedDeploymentSource } from '../../../ports/platform.ts'
import { poll } from '../../../ports/retry.ts'
import { type Millis, minutes, seconds } from '../../../units.ts'
import { systemClock } from '../../system/clock.ts'
import type { KubeClient } from '../client.ts'
import { releaseManagedFields } from '../field-managers.ts'
import { HELM_RELEASE_ANNOTATION } from '../helm.ts'
import { formatClientKubectl } from '../kubectl-commands.ts'
import {
  createKubeObject,
  deleteKubeObject,
  type KubeJsonObject,
  type KubeManifest,
  nullIfNotFound,
  patchKubeObject,
} from '../objects.ts'
import { createLostNamespace } from '../rebuild/namespaces.ts'
import { deleteLostClaim } from '../rebuild/statefulsets.ts'
import { askThroughOutages, type RebuildWait } from '../rebuild/waits.ts'
import { listResources } from '../resources.ts'
import { dryRunCreations, toCreatableObject } from './convert.ts'
import {
  annotateStrimziResource,
  isPauseInEffect,
  PAUSE_ANNOTATION,
  PAUSED_BY_ANNOTATION,
  pauseKafka,
  readKafkaResource,
  unpauseKafka,
} from './pause.ts'
import {
  inspectRebuild,
  listPoolPods,
  REBUILD_MARK_ANNOTATION,
  type StrimziRebuildState,
  toStrimziPlan,
} from './rebuild-plan.ts'
import { hasStrimziCondition, listStrimziResources, STRIMZI_CLUSTER_LABEL } from './resources.ts'
import {
  findObject,
  listCaSecrets,
  listClusterObjects,
  listSavedObjects,
  listUserSecrets,
  type StrimziObject,
  toCoreObject,
} from './save.ts'
import { MANAGED_ANNOTATION, UNMANAGED_BY_KDR } from './topics.ts'
import { getVolumeClaim, retainVolume } from './volumes.ts'

interface StrimziRebuild extends RebuildWait {
  readonly client: KubeClient
  readonly source: SavedDeploymentSource
  readonly state: StrimziRebuildState
  readonly signal: AbortSignal
}

/**
 * Polls until `findPending` returns null instead of a text about what is still missing. Without `timeout`, only the
 * signal ends the wait.
 */
const waitUntilNothingPending = (
  rebuild: StrimziRebuild,
  findPending: (attempt: AbortSignal) => Promise<string | null>,
  timeout?: Millis,
) => {
  const { report, signal } = rebuild
  let reported: string | null = null
  return poll(systemClock, () => askThroughOutages(findPending, rebuild, signal), {
    until: (pending) => pending === null,
    // Only a changed text is reported. `findPending` may report too, and two alternating texts would print at every
    // poll.
    onWait: (pending) => {
      if (pending !== reported) report?.(pending ?? '')
      reported = pending
    },
    every: seconds(1),
    signal,
    ...omitUndefined({ timeout }),
  })
}

const mergeInto = ({ client, signal }: StrimziRebuild, object: KubeManifest, body: object, subresource?: 'status') =>
  patchKubeObject(client, object, { type: 'merge-patch+json', body, ...omitUndefined({ subresource }) }, signal, {})

/** Repeats `work` after a missed answer. It gets the rebuild with the signal of one attempt. */
const repeatThroughOutages = <T>(rebuild: StrimziRebuild, work: (attempt: StrimziRebuild) => Promise<T>): Promise<T> =>
  askThroughOutages((signal) => work({ ...rebuild, signal }), rebuild, rebuild.signal)

/** Creates an object from the backup. If it already exists, it is left as it is. */
const createSaved = (
  rebuild: StrimziRebuild,
  object: StrimziObject,
  annotations?: Readonly<Record<string, string>>,
): Promise<void> => {
  let wasSent = false
  return repeatThroughOutages(rebuild, async ({ client, signal }) => {
    const found = wasSent ? await findObject(client, object, signal) : null
    wasSent = true
    const created =
      found ??
      (await createKubeObject(client, toCreatableObject(object, annotations), signal).catch(onCode(null, 'conflict')))
    // Only Helm's objects need kdr removed as their field manager. Argo CD and Flux override conflicts, and there may
    // be thousands of objects.
    if (created?.metadata.annotations?.[HELM_RELEASE_ANNOTATION])
      await releaseManagedFields(client, () => created, signal)
  })
}

const TOPIC_FINALIZER = 'strimzi.io/topic-operator'

const removeTopicFinalizer = async (rebuild: StrimziRebuild, topic: StrimziObject): Promise<void> => {
  const { finalizers = [], uid } = topic.metadata
  const metadata = { uid, finalizers: finalizers.filter((each) => each !== TOPIC_FINALIZER) }
  if (finalizers.includes(TOPIC_FINALIZER)) await nullIfNotFound(mergeInto(rebuild, topic, { metadata }))
}

/** Lets the deleted KafkaTopics of the old cluster go. Otherwise the new Topic Operator would delete their topics. */
const releaseDeletedTopics = async (rebuild: StrimziRebuild): Promise<void> => {
  const { client, state } = rebuild
  if (state.deletedTopics.length === 0) return
  for (const topic of state.deletedTopics) await removeTopicFinalizer(rebuild, topic)
  await waitUntilNothingPending(rebuild, async (attempt) => {
    const topics = await listClusterObjects(client, 'KafkaTopic', attempt, state.name)
    const stillDeleting = topics.find(({ metadata }) => metadata.deletionTimestamp !== undefined)?.metadata
    return stillDeleting === undefined
      ? null
      : `KafkaTopic ${stillDeleting.name} waits for its finalizers: ${stillDeleting.finalizers?.join(', ')}`
  })
}

const createNamespace = async (rebuild: StrimziRebuild): Promise<void> => {
  const { client, source, signal } = rebuild
  const namespace = toCoreObject('Namespace', client.namespace)
  await waitUntilNothingPending(rebuild, async (attempt) => {
    if ((await findObject(client, namespace, attempt))?.metadata.deletionTimestamp === undefined) return null
    for (const topic of await listClusterObjects(client, 'KafkaTopic', attempt))
      await removeTopicFinalizer({ ...rebuild, signal: attempt }, topic)
    return `namespace ${client.namespace} is Terminating: ${formatClientKubectl(client, `describe namespace ${client.namespace}`, 'cluster')} shows what is left`
  })

  const [saved = namespace] = listSavedObjects(source, 'Namespace')
  const { uid: _, ...metadata } = saved.metadata
  await createLostNamespace(client, { ...namespace, metadata: { ...metadata, ...namespace.metadata } }, signal)
}

/**
 * Replaces lost claims, creates missing ones, and waits until the kept volumes are bound. kdr creates their claims
 * itself, because a claim from the operator would get a new volume if the old one did not fit.
 */
const createClaims = async (rebuild: StrimziRebuild): Promise<void> => {
  const { client, state, signal } = rebuild

  const createClaim = (claim: StrimziObject, volume?: V1PersistentVolume) => {
    const classOfVolume = volume && { storageClassName: volume.spec?.storageClassName ?? '' }
    return createSaved(rebuild, {
      ...claim,
      spec: { ...claim.spec, ...classOfVolume, volumeName: volume?.metadata?.name },
    })
  }

  for (const lost of state.lostClaims) {
    const { name = '', uid, labels = {} } = lost.metadata ?? {}
    const claim = { ...toCoreObject('PersistentVolumeClaim', name), metadata: { name, labels } }
    await deleteLostClaim(client, lost, signal)
    await waitUntilNothingPending(rebuild, async (attempt) =>
      (await listResources(client, 'persistentvolumeclaims', attempt)).some(({ metadata }) => metadata?.uid === uid)
        ? `volume claim ${name} is being deleted`
        : null,
    )
    await createClaim({ ...claim, spec: lost.spec as KubeJsonObject })
  }

  for (const claim of state.missingClaims) {
    const volume = state.kept.find((each) => getVolumeClaim(each) === claim.metadata.name)
    if (volume !== undefined) await retainVolume(client, volume, true, signal)
    await createClaim(claim, volume)
  }

  await waitUntilNothingPending(rebuild, async (attempt) => {
    const claims = await listResources(client, 'persistentvolumeclaims', attempt)
    const unbound = state.kept.find((volume) =>
      claims.every(({ spec, status }) => spec?.volumeName !== volume.metadata?.name || status?.phase !== 'Bound'),
    )
    return unbound === undefined ? null : `volume ${unbound.metadata?.name} is not bound to ${getVolumeClaim(unbound)}`
  })
}

const waitForPause = (rebuild: StrimziRebuild): Promise<unknown> => {
  const { client, state } = rebuild
  return waitUntilNothingPending(rebuild, async (attempt) =>
    isPauseInEffect(await readKafkaResource(client, state.name, attempt))
      ? null
      : `Strimzi has not paused Kafka ${state.name} yet. If this lasts, restart its Cluster Operator, ` +
        `and check that it watches namespace ${client.namespace} and has its RoleBindings there`,
  )
}

/**
 * The Deployments that the operator creates beside the nodes, as `<cluster>-<suffix>`. It recreates them if deleted.
 */
const DEPLOYMENT_SUFFIXES = ['entity-operator', 'kafka-exporter', 'extra-metrics', 'cruise-control']
const CERTIFICATE_SUFFIXES = [
  'kafka-brokers',
  'cluster-operator-certs',
  'entity-topic-operator-certs',
  'entity-user-operator-certs',
  'kafka-exporter-certs',
  'extra-metrics-certs',
  'cruise-control-certs',
]

/**
 * Keeps a copy of a Secret as `NAME-before-kdr`. A number is appended if an earlier rebuild has left a different one
 * there.
 */
const copySecret = async (rebuild: StrimziRebuild, secret: StrimziObject): Promise<void> => {
  for (let count = 1; ; count += 1) {
    const copy = { ...secret, metadata: { name: `${secret.metadata.name}-before-kdr${count > 1 ? `-${count}` : ''}` } }
    const earlier = await findObject(rebuild.client, copy, rebuild.signal)
    if (earlier === null) return createSaved(rebuild, copy)
    if (isDeepStrictEqual(earlier.data, secret.data)) return
  }
}

/** Returns the backup's Secrets of the two CAs and of the users. */
const listSavedLogins = (source: SavedDeploymentSource, name: string): readonly StrimziObject[] => {
  const users = listSavedObjects(source, 'KafkaUser').flatMap(listUserSecrets)
  const names = [...listCaSecrets(name, 'cluster'), ...listCaSecrets(name, 'clients'), ...users].map(
    ({ metadata }) => metadata.name,
  )
  return listSavedObjects(source, 'Secret').filter(({ metadata }) => names.includes(metadata.name))
}

/**
 * Puts the saved CAs and user Secrets back into a paused Kafka. It first stops the pods, and keeps a copy of each
 * Secret that it replaces. Then it deletes the certificates that the replaced CA has signed. The claims stay.
 */
const restoreCertificates = async (rebuild: StrimziRebuild): Promise<void> => {
  const { client, source, state, signal } = rebuild
  const { name } = state
  const remove = (object: KubeManifest) => nullIfNotFound(deleteKubeObject(client, object, signal))

  for (const suffix of DEPLOYMENT_SUFFIXES)
    await remove({ apiVersion: 'apps/v1', kind: 'Deployment', metadata: { name: `${name}-${suffix}` } })
  for (const podSet of await listClusterObjects(client, 'StrimziPodSet', signal, name)) await remove(podSet)
  await waitUntilNothingPending(rebuild, async (attempt) => {
    const labelSelector = `${STRIMZI_CLUSTER_LABEL}=${name},strimzi.io/kind=Kafka`
    const [pod] = await listResources(client, 'pods', attempt, { labelSelector })
    return pod === undefined ? null : `pod ${pod.metadata?.name} is stopping`
  })

  for (const saved of listSavedLogins(source, name)) {
    const live = await findObject(client, saved, signal)
    if (live !== null) {
      if (!isDeepStrictEqual(live.data, saved.data)) await copySecret(rebuild, live)
      await remove(live)
    }
    await createSaved(rebuild, saved)
  }

  const pods = listPoolPods(name, await listClusterObjects(client, 'KafkaNodePool', signal, name))
  for (const secret of [...pods, ...CERTIFICATE_SUFFIXES.map((suffix) => `${name}-${suffix}`)])
    await remove(toCoreObject('Secret', secret))
}

/** Writes the cluster id and the node ids into the status of a paused Kafka and of its pools. */
const restoreIds = async (rebuild: StrimziRebuild): Promise<void> => {
  const { client, state, signal } = rebuild
  const clusterId = state.kafka?.status?.clusterId ?? state.saved.status?.clusterId
  for (const pool of await listClusterObjects(client, 'KafkaNodePool', signal, state.name)) {
    const nodeIds = state.futurePools.find(({ metadata }) => metadata.name === pool.metadata.name)?.status?.nodeIds
    await mergeInto(rebuild, pool, { status: { clusterId, nodeIds, roles: pool.spec?.['roles'] } }, 'status')
  }
  await mergeInto(rebuild, await readKafkaResource(client, state.name, signal), { status: { clusterId } }, 'status')
}

/**
 * How long kdr waits for Strimzi to report Ready once the brokers serve. A part that stays unready, such as Cruise
 * Control, must not block the restore.
 */
const OPERATORS_TIMEOUT_MS = minutes(5)

/** Names a KafkaUser that the User Operator has not reconciled yet, and that so lacks its ACLs and SCRAM login. */
const findPendingUser = async ({ client, state, signal }: StrimziRebuild): Promise<string | null> => {
  const operators = state.saved.spec?.['entityOperator'] as { readonly userOperator?: unknown } | undefined
  const users = operators?.userOperator ? await listStrimziResources(client, 'KafkaUser', signal, state.name) : []
  const user = users.find(({ status }) => (status?.conditions ?? []).length === 0)
  return user === undefined ? null : `the User Operator has not set up KafkaUser ${user.metadata.name} yet`
}

const waitForCluster = async (rebuild: StrimziRebuild, registered: DeployRequest['registered']): Promise<void> => {
  const { client, state } = rebuild
  const read = (attempt: AbortSignal) => readKafkaResource(client, state.name, attempt)
  await waitUntilNothingPending(rebuild, async (attempt) => {
    if ((await registered?.()) ?? true) return null
    const problem = (await read(attempt)).status?.conditions?.find(({ type }) => type === 'NotReady')?.message
    return `Strimzi is starting the nodes of Kafka ${state.name}${problem === undefined ? '' : `: ${problem}`}`
  })
  await waitUntilNothingPending(
    rebuild,
    async (attempt) =>
      hasStrimziCondition(await read(attempt), 'Ready')
        ? findPendingUser({ ...rebuild, signal: attempt })
        : `Kafka ${state.name} is not Ready yet`,
    OPERATORS_TIMEOUT_MS,
  )
}

/**
 * Rebuilds the cluster as the header of this file describes. Throws the refusals `deployment-changed` and `old-data`,
 * and the API server's errors.
 */
export const rebuildStrimziCluster = async (
  client: KubeClient,
  source: SavedDeploymentSource,
  { digest, registered, report, stallTimeout, confirmLock, run = 'rebuild' }: DeployRequest,
  signal: AbortSignal,
): Promise<void> => {
  const state = await inspectRebuild(client, source, signal)
  const { name, kafka, kept, keptVolumes, replacesCas } = state
  const rebuild = { client, source, state, signal, ...omitUndefined({ report, stallTimeout, confirmLock }) }
  if (toStrimziPlan(state, source, client.namespace).digest !== digest)
    throw new KdrError(`the volumes of Kafka ${name} have changed since kdr showed what it would create`, {
      code: 'deployment-changed',
      exit: 'refused',
      hint: 'Run the same command again',
    })
  if (keptVolumes?.problem)
    throw new KdrError(keptVolumes.problem.why, { code: 'old-data', exit: 'refused', hint: keptVolumes.problem.hint })

  // The Kafka has this mark until the rebuild is finished. It says whether the nodes start on new or on kept volumes.
  const mark = keptVolumes === null ? 'new' : 'kept'

  const setRebuildMark = (value: string | null) =>
    repeatThroughOutages(rebuild, async ({ signal: attempt }) =>
      annotateStrimziResource(
        client,
        await readKafkaResource(client, name, attempt),
        { [REBUILD_MARK_ANNOTATION]: value },
        attempt,
      ),
    )

  // The kept volumes get the policy Retain first, so that nothing that follows can delete them.
  for (const volume of kept) await retainVolume(client, volume, false, signal)
  if (!state.hasNamespace) await createNamespace(rebuild)

  // The dry runs come before any claim, pod or Secret is deleted, so that a refusal loses nothing.
  await dryRunCreations(client, [...state.missing, ...(replacesCas ? listSavedLogins(source, name) : [])], signal)
  if (kafka !== undefined) await setRebuildMark(replacesCas ? 'certificates' : mark)
  await releaseDeletedTopics(rebuild)
  await createClaims(rebuild)
  // A working operator would give a new pool the lowest free ids at once.
  if (replacesCas || (kafka !== undefined && state.missingPools.length > 0)) {
    await pauseKafka(client, name, run, signal)
    await waitForPause(rebuild)
  }
  if (replacesCas) {
    await restoreCertificates(rebuild)
    await setRebuildMark(mark)
  }

  const pausedAnnotations = { [PAUSE_ANNOTATION]: 'true', [PAUSED_BY_ANNOTATION]: run, [REBUILD_MARK_ANNOTATION]: mark }
  // The KafkaTopics are created unmanaged, so that the Topic Operator leaves their topics to the restore.
  for (const object of state.missing) {
    const isManaged = object.kind === 'KafkaTopic' && object.metadata.annotations?.[MANAGED_ANNOTATION] !== 'false'
    const topicAnnotations = isManaged ? UNMANAGED_BY_KDR : {}
    await createSaved(rebuild, object, object.kind === 'Kafka' ? pausedAnnotations : topicAnnotations)
  }

  if (state.needsIds) {
    // The operator writes the status when it sees the pause, and would overwrite an id that came before.
    await waitForPause(rebuild)
    await repeatThroughOutages(rebuild, restoreIds)
  }

  await askThroughOutages((attempt) => unpauseKafka(client, name, attempt), rebuild, signal)
  await waitForCluster(rebuild, registered)
  await setRebuildMark(null)
}
