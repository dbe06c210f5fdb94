// Submits a disk pod to the API server, so that the namespace's limits admit it and no other object selects it.
import type { V1LabelSelector, V1ObjectMeta, V1Pod, V1ResourceRequirements } from '@kubernetes/client-node'
import { errorMessage, hasCode, KdrError, onCode } from '../../../errors.ts'
import type { DiskPodSettings } from '../../../model/disks.ts'
import { getKubeStatusBody, isKubeUnauthorized, KDR_FIELD_MANAGER, type KubeClient } from '../client.ts'
import { getPodName } from '../read/pods.ts'
import { type ExpectedPod, matchesObjectSelector, matchesSelector, type RoleSelectors } from '../read/roster.ts'
import { listResources } from '../resources.ts'
import { fitResources } from './disk-pod-spec.ts'

export interface DiskPodRules {
  readonly diskPod?: DiskPodSettings
  readonly roleSelectors: RoleSelectors
}

const SETTING = 'platform.kubernetes.diskPod'

/** The labels by which Strimzi, Confluent for Kubernetes, Koperator and Stackable find their pods. */
const OPERATOR_LABEL_PATTERN =
  /(?:^|\.)(?:strimzi\.io|confluent\.io|stackable\.tech)\/|^(?:confluent-platform|kafka_cr)$/

const labelsRefusedError = (why: string, hint = 'choose other labels, such as app: kdr-disk'): KdrError =>
  new KdrError(`kdr refuses the labels in ${SETTING}.labels: ${why}`, { code: 'disk-unreachable', hint })

interface SelectingObject {
  readonly metadata?: V1ObjectMeta
  readonly spec?: { readonly selector?: V1LabelSelector }
}

/** Lists the objects that would route traffic to a pod or adopt it, by their kind. */
const listSelectingObjects = async (
  client: KubeClient,
  signal: AbortSignal,
): Promise<Readonly<Record<string, readonly SelectingObject[]>>> => {
  const [services, StatefulSet, Deployment, DaemonSet, ReplicaSet] = await Promise.all([
    listResources(client, 'services', signal),
    listResources(client, 'statefulsets.apps', signal),
    listResources(client, 'deployments.apps', signal),
    listResources(client, 'daemonsets.apps', signal),
    listResources(client, 'replicasets.apps', signal),
  ])
  // A Service without a selector selects no pod.
  const Service = services.flatMap(({ metadata = {}, spec: { selector: matchLabels = {} } = {} }) =>
    Object.keys(matchLabels).length === 0 ? [] : [{ metadata, spec: { selector: { matchLabels } } }],
  )
  return { Service, StatefulSet, Deployment, DaemonSet, ReplicaSet }
}

/** Throws `disk-unreachable` unless kdr sees that the configured labels let no other object select the pod. */
export const requireUnselectedLabels = async (
  client: KubeClient,
  pod: V1Pod,
  { diskPod, roleSelectors }: DiskPodRules,
  signal: AbortSignal,
): Promise<void> => {
  const [configured, labels] = [Object.entries(diskPod?.labels ?? {}), pod.metadata?.labels ?? {}]
  if (configured.length === 0) return
  for (const [key, value] of configured) {
    if (labels[key] !== value) throw labelsRefusedError(`kdr finds its own pods by ${key}`)
    if (OPERATOR_LABEL_PATTERN.test(key)) throw labelsRefusedError(`an operator selects its pods by ${key}`)
  }

  const byKind = await listSelectingObjects(client, signal).catch((error: unknown) => {
    if (!hasCode(error, 'forbidden') || isKubeUnauthorized(error)) throw error
    throw labelsRefusedError(
      `it cannot see which objects would select the disk pod: ${errorMessage(error)}`,
      'let kdr list services, daemonsets and replicasets, as the current deploy/rbac-recovery.yaml does',
    )
  })
  const selecting = Object.entries(byKind).flatMap(([kind, objects]) =>
    objects
      .filter(({ spec }) => matchesObjectSelector(spec?.selector, labels))
      .map(({ metadata }) => `${kind} ${metadata?.name}`),
  )
  if (selecting.length > 0) throw labelsRefusedError(`${selecting.join(', ')} would select the disk pod`)
  const [role] = roleSelectors.roles.find(([, selector]) => matchesSelector(labels, selector)) ?? []
  if (role !== undefined) throw labelsRefusedError(`they would give the disk pod the role ${role}`)
}

/** Returns the API server's reason if an admission rule has refused the pod, and null for any other error. */
const findAdmissionRefusal = (error: unknown): string | null => {
  const { code, message } = getKubeStatusBody(error) ?? {}
  const isRefusal = [400, 403, 422].includes(Number(code)) && !String(message).includes('cannot create resource')
  return isRefusal ? String(message) : null
}

/** The message leaves out the pod's name, so that it is the same for all nodes and is printed once. */
const podRefusedError = (name: string, refusal: string): KdrError => {
  const why = refusal
    .replace(/^pods? "[^"]+" is \w+: /i, '')
    .replaceAll(name, 'POD')
    .replace(/\s+/g, ' ')
    .trim()
  return new KdrError(`Kubernetes refuses kdr's disk pod (${SETTING}): ${why}`, {
    code: 'disk-unreachable',
    hint: /quota/.test(why)
      ? "make room for one small pod for each node in the namespace's ResourceQuota"
      : `add what the policy demands to ${SETTING}.labels or .annotations in the configuration, ` +
        'or have the policy exempt pods with the label app.kubernetes.io/managed-by=kdr',
  })
}

/**
 * Creates the pod, or only tries that in a server-side dry run. It asks for few resources, because the node's crashing
 * pod may hold its own. If that is refused, it asks for those of the node, which the namespace has admitted before.
 * Throws `disk-unreachable` after a refusal, and the API server's errors.
 */
export const submitDiskPod = async (
  client: KubeClient,
  entry: ExpectedPod,
  pod: V1Pod,
  mode: 'create' | 'dry-run',
  signal: AbortSignal,
): Promise<void> => {
  const name = getPodName(pod)
  const params = {
    namespace: client.namespace,
    fieldManager: KDR_FIELD_MANAGER,
    ...(mode === 'dry-run' && { dryRun: 'All' }),
  }
  const submit = ({ requests = {}, limits = {} }: V1ResourceRequirements = {}): Promise<string | null> => {
    const containers = (pod.spec?.containers ?? []).map((each) => ({ ...each, resources: { requests, limits } }))
    const body = { ...pod, spec: { ...pod.spec, containers } }
    return client
      .call(signal, { verb: 'create', resource: 'pods', name }, (options) =>
        client.core.createNamespacedPod({ ...params, body }, options),
      )
      .then(
        () => null,
        (error: unknown) => findAdmissionRefusal(error) ?? Promise.reject(error),
      )
  }

  const ranges = await listResources(client, 'limitranges', signal).catch(onCode([], 'forbidden'))
  if ((await submit(fitResources(ranges.flatMap(({ spec }) => spec?.limits ?? [])))) === null) return
  const refusal = await submit(entry.container?.resources)
  if (refusal !== null) throw podRefusedError(name, refusal)
}
