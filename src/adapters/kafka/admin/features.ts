// Reads the feature levels of a cluster from any broker.
import { compareNames } from '../../../collections.ts'
import { type Known, known, unknown } from '../../../model/known.ts'
import type { ClusterFeatures } from '../../../ports/kafka-backup.ts'
import type { ClusterClient } from '../connection/cluster.ts'
import { ApiVersionsFeatures } from '../messages/quorum.ts'

/**
 * Returns the finalized feature levels, and the newest `metadata.version` that the broker supports. Throws if no broker
 * answers.
 */
export const readFeatures = async (cluster: ClusterClient, signal: AbortSignal): Promise<Known<ClusterFeatures>> => {
  const { by: endpoint } = await cluster.metadata([], signal)
  const by = `ApiVersions from ${endpoint}`
  const isOffered = await cluster.link(endpoint, 'read').offers(ApiVersionsFeatures, signal)
  // A broker that does not offer this version of ApiVersions has no features to report.
  const answer = isOffered ? await cluster.request(endpoint, 'read', ApiVersionsFeatures, null, signal) : {}
  if (answer === null) return unknown('the broker has refused the request', by)

  const { finalized = [], supported = [] } = answer
  const sorted = finalized.toSorted((a, b) => compareNames(a.name, b.name))
  const levels = Object.fromEntries(sorted.map(({ name, level }) => [name, level]))
  return known(
    { levels, newestMetadataVersion: supported.find(({ name }) => name === 'metadata.version')?.max ?? null },
    by,
  )
}
