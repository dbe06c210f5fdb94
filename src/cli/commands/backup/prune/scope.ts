// Decides to which clusters of the store the rules of `kdr backup prune` apply.
import {
  describePresentClusters,
  findOwnerId,
  mapForeignClusters,
  type StoredClusters,
} from '../../../../backup/prune/owner.ts'
import type { PrunePolicy } from '../../../../backup/prune/retention-rules.ts'
import { onKdrError, usageError } from '../../../../errors.ts'
import type { Invocation } from '../../../invocation.ts'
import { type ChosenStore, listClustersOfStore } from '../../../wiring/backup-store.ts'
import { findConfiguredClusterName, loadCommandConfig } from '../../../wiring/cluster-names.ts'
import { withWorld } from '../../../wiring/world.ts'

export interface PruneScope extends Pick<PrunePolicy, 'foreign'> {
  /** The selected cluster, if the store also has backups of others. */
  readonly cluster?: string
  /** The clusters of the store, if the rules apply to several. */
  readonly wholeStore?: readonly string[]
}

const askClusterId = (invocation: Invocation): Promise<string | null> => {
  const { signal } = invocation.interruption
  return withWorld(invocation, 'read', async ({ ports, surveyTimeout }) => {
    const { clusterId } = await ports.backup.topics([], ports.clock.deadline(surveyTimeout, signal))
    return clusterId
  }).catch(onKdrError(signal, () => null))
}

/**
 * With `isTyped`, the command line has the store and every rule that lets kdr delete. kdr asks the cluster for its id
 * only if the store does not show it. Throws `several-clusters` (exit 2) if a configured rule has no cluster.
 */
export const choosePruneScope = async (
  invocation: Invocation,
  { where }: ChosenStore,
  clusters: StoredClusters,
  isTyped: boolean,
): Promise<PruneScope> => {
  const config = loadCommandConfig(invocation)
  const sections = config.settings.clusters ?? {}
  const present = describePresentClusters(clusters)
  const isNamed = Boolean(invocation.globals.cluster ?? (invocation.env['KDR_CLUSTER'] || config.settings.default))
  if (clusters.ids.length === 0) return {}
  if (isTyped && !isNamed) return present.length > 1 ? { wholeStore: present } : {}

  const name = findConfiguredClusterName(invocation, config)
  // The general rule holds for every cluster that has none of its own.
  const isOther = (other: string) => (name === null ? sections[other]?.backup?.keep !== undefined : other !== name)
  const owner = { name, otherNames: Object.keys(sections).filter(isOther) }
  const storedId = findOwnerId(clusters, owner, listClustersOfStore(config, where).some(isOther))
  if (name !== null) {
    const foreign = mapForeignClusters(clusters, owner, storedId ?? (await askClusterId(invocation)))
    return foreign.size === 0 ? { foreign } : { foreign, cluster: name }
  }
  if (storedId !== null) return { foreign: mapForeignClusters(clusters, owner, storedId) }

  throw usageError(
    `no cluster was named, and ${where} has backups of ${present.join(', ')}`,
    'name one with --cluster; to prune all by one rule, type that rule and --store',
    'several-clusters',
  )
}
