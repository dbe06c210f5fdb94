// Lets a restore work with Strimzi's Topic Operator and User Operator, which would otherwise undo its changes. It reads
// the KafkaTopics and KafkaUsers of the brokers' Kafka, and can make topics unmanaged and managed again. A "turn" is
// one reconciliation by such an operator. If no broker pod has Strimzi's labels, nothing is requested.
import type { V1Deployment, V1EnvVar } from '@kubernetes/client-node'
import { compact, unique } from '../../../collections.ts'
import { hasCode, KdrError } from '../../../errors.ts'
import type { DeclaredTopics } from '../../../model/contents.ts'
import { mapConcurrently } from '../../../ports/async.ts'
import type { DeclarationReader, PlatformWriter } from '../../../ports/platform.ts'
import { minutes, seconds } from '../../../units.ts'
import type { KubeClient } from '../client.ts'
import { type CommandTarget, createKubectlFormatter } from '../kubectl-commands.ts'
import { nullIfNotFound, patchKubeObject } from '../objects.ts'
import type { ExpectedPod } from '../read/roster.ts'
import { listResources } from '../resources.ts'
import { listLackingObjects } from './compare-saved.ts'
import { isStrimziBefore, listStrimziResources, STRIMZI_CLUSTER_LABEL, type StrimziResource } from './resources.ts'
import { findObject, type StrimziObject } from './save.ts'
import {
  ANNOTATE_ARGUMENTS,
  createTurnTimer,
  type KafkaTopicResource,
  planManagedPatch,
  toDeclaredTopics,
} from './topics.ts'
import { forecastUserOperator, IGNORED_USERS_VARIABLE, type KafkaUserResource } from './users.ts'

interface EntityOperatorSpec {
  readonly watchedNamespace?: string
  readonly reconciliationIntervalMs?: number
  /** The older form of the interval, which only v1beta2 has. */
  readonly reconciliationIntervalSeconds?: number
}

type KafkaWithEntityOperator = StrimziResource<
  {
    readonly kafka?: { readonly authorization?: { readonly type: string; readonly supportsAdminApi?: boolean } }
    readonly entityOperator?: {
      readonly topicOperator?: EntityOperatorSpec
      readonly userOperator?: EntityOperatorSpec
      readonly template?: { readonly userOperatorContainer?: { readonly env?: readonly V1EnvVar[] } }
    }
  },
  { readonly operatorLastSuccessfulVersion?: string }
>

const DEFAULT_INTERVAL_MS = minutes(2)
/**
 * Extra time to wait for the User Operator. It works from a copy of the ACLs and quotas that it refreshes every 15 s.
 */
const USER_TURN_MARGIN_MS = seconds(20)
const PARALLEL_PATCHES = 8

const getInterval = ({ reconciliationIntervalMs: ms, reconciliationIntervalSeconds: s }: EntityOperatorSpec = {}) =>
  ms ?? (s === undefined ? DEFAULT_INTERVAL_MS : seconds(s))

/** Returns whether a Strimzi older than `release` has last reconciled the Kafka. It is false if no version is shown. */
const isReconciledBefore = ({ status }: KafkaWithEntityOperator, release: string): boolean =>
  isStrimziBefore(status?.operatorLastSuccessfulVersion ?? release, release)

/**
 * Returns the pattern of the users that the User Operator leaves alone. Before 0.48, those were always `*` and
 * ANONYMOUS. Returns null if there is no pattern, or JavaScript cannot parse it.
 */
const getIgnoredUsers = (kafka: KafkaWithEntityOperator): RegExp | null => {
  if (isReconciledBefore(kafka, '0.48')) return /^(?:\*|ANONYMOUS)$/
  const variables = kafka.spec?.entityOperator?.template?.userOperatorContainer?.env
  const pattern = variables?.find(({ name }) => name === IGNORED_USERS_VARIABLE)?.value
  try {
    return pattern === undefined ? null : new RegExp(`^(?:${pattern})$`)
  } catch {
    return null
  }
}

const throwWithRoleHint = (error: unknown): never => {
  if (!(error instanceof KdrError && hasCode(error, 'forbidden'))) throw error
  const hint = 'a restore under Strimzi needs the Role of deploy/rbac-strimzi-restore.yaml'
  throw new KdrError(error.message, { code: error.code, hint, cause: error })
}

/** Returns the brokers' Kafka resource, or null if Strimzi does not run them. Throws `several-kafkas`. */
const findBrokersKafka = async (client: KubeClient, [name, ...others]: readonly string[], signal: AbortSignal) => {
  if (name === undefined) return null
  if (others.length > 0)
    throw new KdrError(`the broker pods belong to several Kafka resources: ${[name, ...others].join(', ')}`, {
      code: 'several-kafkas',
      hint: `choose one in the configuration: selectors: { broker: ${STRIMZI_CLUSTER_LABEL}=${name} }`,
    })
  const kafkas: readonly KafkaWithEntityOperator[] = await listStrimziResources(client, 'Kafka', signal)
  return kafkas.find(({ metadata }) => metadata.name === name) ?? null
}

const readEntityOperator = async (client: KubeClient, cluster: string, signal: AbortSignal) => {
  const labelSelector = `strimzi.io/name=${cluster}-entity-operator`
  const [deployment] = await listResources(client, 'deployments.apps', signal, { labelSelector })
  return deployment
}

/**
 * Returns whether this is the Topic Operator that was the default before Strimzi 0.39. It syncs both ways through
 * ZooKeeper.
 */
const isBidirectional = (deployment: V1Deployment | undefined): boolean =>
  deployment?.spec?.template?.spec?.containers.some(
    ({ name, env = [] }) => name === 'topic-operator' && env.some((each) => each.name === 'STRIMZI_ZOOKEEPER_CONNECT'),
  ) === true

const BIDIRECTIONAL_LIMIT = {
  why: 'this Strimzi runs the bidirectional Topic Operator, which cannot be told to leave a topic alone',
  instead: 'use the unidirectional one (Strimzi 0.39 and later), or restore the topics under other names',
}

/** Returns the state of the entity operator. One without a Deployment may be standalone, and counts as running. */
const getOperatorState = (deployment: V1Deployment | undefined) => {
  if (deployment?.spec?.replicas === 0) return 'stopped'
  return deployment === undefined || (deployment.status?.readyReplicas ?? 0) > 0 ? 'running' : 'starting'
}

/**
 * Returns the functions that read and change KafkaTopics and KafkaUsers. The caller must call the returned `onRoster`
 * whenever it has listed the cluster's pods, the roster. `readRoster` triggers such a listing.
 */
export const openStrimziDeclarations = (
  client: KubeClient,
  target: CommandTarget,
  readRoster: (signal: AbortSignal) => Promise<unknown>,
) => {
  /** The Kafkas that the broker pods are labelled with. They stay known while no pod exists. */
  let clusters: readonly string[] | null = null

  const onRoster = (roster: readonly ExpectedPod[]): void => {
    const pods = compact(roster.map(({ roles, pod }) => roles.includes('broker') && pod))
    if (pods.length > 0 || clusters === null)
      clusters = unique(compact(pods.map(({ metadata }) => metadata?.labels?.[STRIMZI_CLUSTER_LABEL])))
  }

  /**
   * Lists the KafkaTopics or KafkaUsers of the brokers' Kafka. A standalone operator is not in the Kafka resource, so
   * any resource with a status also counts as a sign that an operator is deployed.
   */
  const listWatched = async <Resource extends StrimziResource>(
    kind: 'KafkaTopic' | 'KafkaUser',
    signal: AbortSignal,
  ) => {
    if (clusters === null) await readRoster(signal)
    const kafka = await findBrokersKafka(client, clusters ?? [], signal).catch(throwWithRoleHint)
    if (kafka === null) return null

    const spec = kafka.spec?.entityOperator?.[kind === 'KafkaTopic' ? 'topicOperator' : 'userOperator']
    const namespace = spec?.watchedNamespace ?? client.namespace
    const all = await listStrimziResources({ ...client, namespace }, kind, signal, kafka.metadata.name).catch(
      throwWithRoleHint,
    )
    const isDeployed = spec !== undefined || all.some(({ status }) => status !== undefined)
    const kubectl = createKubectlFormatter({ ...target, namespace })
    return { kafka, spec, namespace, kubectl, isDeployed, resources: all as readonly Resource[] }
  }

  const observeByTime = createTurnTimer(() => performance.now())

  const topics = async (signal: AbortSignal): Promise<DeclaredTopics | null> => {
    const watched = await listWatched<KafkaTopicResource>('KafkaTopic', signal)
    if (watched === null) return null
    const { kafka, spec, kubectl, isDeployed, resources } = watched
    const annotate = kubectl('annotate kafkatopic')
    const deployment = isDeployed ? await readEntityOperator(client, kafka.metadata.name, signal) : undefined
    const state = isDeployed ? getOperatorState(deployment) : 'stopped'

    // Before 0.44, the operator does not confirm that a topic is unmanaged. A paused Kafka shows no version, and then
    // counts as that old, unless it is served as v1, which came much later.
    const confirmsNothing =
      kafka.apiVersion.endsWith('/v1beta2') &&
      isStrimziBefore(kafka.status?.operatorLastSuccessfulVersion ?? '0', '0.44')
    // A change starts a turn at once, so a longer interval need not be waited out.
    const turnMs = Math.min(getInterval(spec), DEFAULT_INTERVAL_MS)
    const declared = Array.from(
      toDeclaredTopics(resources),
      ([name, topic]) => [name, confirmsNothing ? observeByTime(name, topic, turnMs) : topic] as const,
    )

    return {
      operator: 'the Topic Operator',
      kind: 'KafkaTopic',
      state,
      ...(state !== 'stopped' && isBidirectional(deployment) && { cannotUnmanage: BIDIRECTIONAL_LIMIT }),
      interval: getInterval(spec),
      // Without an operator, a KafkaTopic has no effect. Those that kdr has made unmanaged are still listed, so that it
      // can undo that.
      topics: new Map(declared.filter(([, { isManaged }]) => isDeployed || !isManaged)),
      commands: { manage: [annotate, ANNOTATE_ARGUMENTS.manage], unmanage: [annotate, ANNOTATE_ARGUMENTS.unmanage] },
    }
  }

  /**
   * Predicts which of the restored ACLs, quotas and logins the User Operator would remove. Null if none is deployed.
   */
  const forecastAccess: DeclarationReader['forecastAccess'] = async (access, signal) => {
    const watched = await listWatched<KafkaUserResource>('KafkaUser', signal)
    if (watched === null || !watched.isDeployed) return null
    const { kafka, spec, namespace, kubectl, resources } = watched
    const authorization = kafka.spec?.kafka?.authorization
    const rules = {
      apiVersion: kafka.apiVersion,
      cluster: kafka.metadata.name,
      namespace,
      users: resources,
      managesAcls: authorization?.type === 'simple' || authorization?.supportsAdminApi === true,
      ignored: getIgnoredUsers(kafka),
    }
    return {
      operator: 'the User Operator',
      ...forecastUserOperator(rules, access),
      turn: getInterval(spec) + USER_TURN_MARGIN_MS,
      applyCommand: kubectl('apply -f'),
    }
  }

  const listLacking: NonNullable<DeclarationReader['listLacking']> = async (saved, signal) => {
    const watchedTopics = await listWatched<KafkaTopicResource>('KafkaTopic', signal)
    if (watchedTopics === null) return null
    return listLackingObjects(saved, {
      list: async (kind) => {
        const watched = kind === 'KafkaTopic' ? watchedTopics : await listWatched<KafkaUserResource>(kind, signal)
        return (watched?.resources ?? []) as readonly StrimziObject[]
      },
      find: (secret) => findObject(client, secret, signal),
    })
  }

  const setTopicsManaged: NonNullable<PlatformWriter['setTopicsManaged']> = async (names, managed, signal) => {
    const selected = new Set(names)
    const all = (await listWatched<KafkaTopicResource>('KafkaTopic', signal))?.resources ?? []
    await mapConcurrently(all, PARALLEL_PATCHES, async (resource) => {
      const annotations = selected.has(resource.metadata.name) ? planManagedPatch(resource, managed) : null
      if (annotations === null) return
      const patch = { type: 'merge-patch+json', body: { metadata: { annotations } } } as const
      await nullIfNotFound(patchKubeObject(client, resource, patch, signal, {})).catch(throwWithRoleHint)
    })
  }

  return { onRoster, ports: { declarations: { topics, forecastAccess, listLacking }, setTopicsManaged } }
}
