// Finds deleted KafkaNodePools. The pool, and not the Kafka resource, owns the pods of its nodes. Their volume claims
// go with it only with `deleteClaim: true`.
import { compact, unique } from '../../../collections.ts'
import { onCode } from '../../../errors.ts'
import type { NodePools } from '../../../model/rebuild.ts'
import type { SavedDeploymentSource } from '../../../ports/platform.ts'
import type { KubeClient } from '../client.ts'
import { getPodRoles, type RoleSelectors } from '../read/roster.ts'
import { listResources } from '../resources.ts'
import { STRIMZI_CLUSTER_LABEL } from './resources.ts'
import {
  findUnbuildableShape,
  listClusterObjects,
  listSavedObjects,
  type StrimziObject,
  usesNodePools,
} from './save.ts'

export const listPoolIds = (pools: readonly StrimziObject[]): readonly number[] =>
  pools.flatMap(({ status }) => status?.nodeIds ?? [])

const listPoolRoles = (pools: readonly StrimziObject[]) => pools.flatMap(({ spec }) => spec?.['roles'] ?? [])

/** Whether Strimzi can run no cluster with only these pools. */
export const lacksRole = (pools: readonly StrimziObject[], kafka: StrimziObject): boolean =>
  compact(['broker', findUnbuildableShape(kafka) === null && 'controller']).some(
    (role) => !listPoolRoles(pools).includes(role),
  )

export const hasPool = (pools: readonly StrimziObject[], name: string | undefined): boolean =>
  pools.some(({ metadata }) => metadata.name === name)

/** Returns the node in a claim's name, `data-<volume id>-<cluster>-<pool>-<node id>`. Only JBOD has a volume id. */
export const parseClaimNode = (
  claim: string,
  cluster: string,
): { readonly pool: string; readonly id: number } | null => {
  const [, set = '', id] = /^data-(?:\d+-)?(.+)-(\d+)$/.exec(claim) ?? []
  const pool = set.slice(cluster.length + 1)
  return set.startsWith(`${cluster}-`) && pool !== 'zookeeper' ? { pool, id: Number(id) } : null
}

/**
 * Decides about each pool of a backup that the namespace lacks. It is `missing`, and a rebuild creates it, unless
 * other pools have `replaced` it. A pool whose nodes the serving cluster does not need was retired, and is in neither list.
 */
export const judgeSavedPools = (source: SavedDeploymentSource, live: readonly StrimziObject[]) => {
  const saved = listSavedObjects(source, 'KafkaNodePool')
  const newer = live.filter(({ metadata }) => !hasPool(saved, metadata.name))
  const findSuccessors = (pool: StrimziObject): readonly string[] => {
    const withIds = live.filter((each) => listPoolIds([each]).some((id) => listPoolIds([pool]).includes(id)))
    const roles = listPoolRoles([pool])
    const withRoles = roles.every((role) => listPoolRoles(newer).includes(role))
      ? newer.filter((each) => listPoolRoles([each]).some((role) => roles.includes(role)))
      : []
    return unique([...withIds, ...withRoles].map(({ metadata }) => metadata.name))
  }

  const lost = saved
    .filter((pool) => !hasPool(live, pool.metadata.name))
    .filter((pool) => source.neededIds?.some((id) => listPoolIds([pool]).includes(id)) ?? true)
    .map((pool) => ({ pool, successors: findSuccessors(pool) }))
  return {
    missing: lost.flatMap(({ pool, successors }) => (successors.length === 0 ? [pool] : [])),
    replaced: lost.flatMap(({ pool, successors }) =>
      successors.length === 0 ? [] : [{ name: pool.metadata.name, successors }],
    ),
  }
}

export type ReplacedPool = ReturnType<typeof judgeSavedPools>['replaced'][number]

export const describeReplacedPool = ({ name, successors }: ReplacedPool): string =>
  `KafkaNodePool ${name}, whose roles or node ids ${successors.join(' and ')} has taken`

/**
 * Reads the pools of the cluster's Kafka resource. A deleted pool shows in the names of its claims and volumes, and for
 * a while in the Kafka's status. Returns null unless there is exactly one such Kafka, which has run with pools.
 */
export const readNodePools = async (
  client: KubeClient,
  selectors: RoleSelectors,
  signal: AbortSignal,
): Promise<NodePools | null> => {
  const isSelected = ({ metadata: { name } }: StrimziObject) => {
    const labels = { [STRIMZI_CLUSTER_LABEL]: name, 'strimzi.io/kind': 'Kafka', 'strimzi.io/name': `${name}-kafka` }
    return getPodRoles({ ...labels, 'strimzi.io/broker-role': 'true' }, undefined, selectors).includes('broker')
  }
  const [kafka, other] = (await listClusterObjects(client, 'Kafka', signal)).filter(isSelected)
  if (kafka?.status?.clusterId === undefined || other !== undefined || !usesNodePools(kafka)) return null

  const cluster = kafka.metadata.name
  const [live, claims, volumes] = await Promise.all([
    listClusterObjects(client, 'KafkaNodePool', signal, cluster),
    listResources(client, 'persistentvolumeclaims', signal),
    // The claims show all volumes that are still bound. A rebuild demands this permission.
    listResources(client, 'persistentvolumes', signal).catch(onCode([], 'forbidden')),
  ])
  const disks = [
    ...claims
      .filter(({ metadata }) => metadata?.labels?.[STRIMZI_CLUSTER_LABEL] === cluster)
      .map(({ metadata, spec, status }) => [metadata?.name, status?.phase === 'Bound' && spec?.volumeName] as const),
    ...volumes
      .filter(({ spec, status }) => spec?.claimRef?.namespace === client.namespace && status?.phase !== 'Bound')
      .map(({ metadata, spec }) => [spec?.claimRef?.name, metadata?.name] as const),
  ].flatMap(([claim = '', volume]) => {
    const node = parseClaimNode(claim, cluster)
    return node === null ? [] : [{ ...node, volume }]
  })

  const names = unique([
    ...disks.map(({ pool }) => pool),
    ...(kafka.status.kafkaNodePools ?? []).map(({ name }) => name),
  ])
  return {
    resource: `Kafka ${cluster}`,
    nodeIds: listPoolIds(live),
    lacksRole: lacksRole(live, kafka),
    deleted: names
      .filter((name) => !hasPool(live, name))
      .map((name) => {
        const own = disks.filter(({ pool }) => pool === name)
        return { name, nodeIds: unique(own.map(({ id }) => id)), volumes: compact(own.map(({ volume }) => volume)) }
      }),
  }
}
