// Reads which topics fill the disks that are full, for the diagnosis. A cluster without a full disk gets no request.
//
// `leftovers` are the files that Kafka has marked for deletion, but has not deleted yet.
import { compact, sumBy } from '../collections.ts'
import { type FullDiskUsage, listPartitionsIn, sumTopicSizes } from '../model/disk-usage.ts'
import { isFullVolume } from '../model/disks.ts'
import type { ClusterNode } from '../model/node.ts'
import type { Survey } from '../model/survey.ts'
import { noteIfUnread, readInWave, type SurveyContext } from './requests.ts'
import { listSeenNodes } from './seen-nodes.ts'

const readUsage = async (context: SurveyContext, { name, volumes }: ClusterNode): Promise<FullDiskUsage | null> => {
  const { disks } = context.ports.platform
  if (disks === undefined) return null
  const usage = await readInWave(context, 'last', name, (signal) => disks.usage(name, false, signal))
  noteIfUnread(context, `what fills the disk of ${name}`, usage)
  if (!usage.known) return null

  const fullPaths = volumes.filter(isFullVolume).map(({ path }) => path)
  return {
    member: name,
    topics: sumTopicSizes(listPartitionsIn(usage.value, fullPaths)),
    leftovers: sumBy(usage.value.leftovers, ({ bytes }) => bytes),
  }
}

/**
 * Reads what uses the space on each full disk. The result is never copied to a later reading of the cluster, because a
 * recovery changes these disks.
 */
export const readFullDiskUsage = async (
  context: SurveyContext,
  nodes: Survey['members'],
): Promise<Pick<Survey, 'fullDiskUsage'>> => {
  const full = listSeenNodes(nodes, 'broker').filter(({ volumes }) => volumes.some(isFullVolume))
  if (!context.wants('full-disk-usage') || full.length === 0) return {}
  return { fullDiskUsage: compact(await Promise.all(full.map((node) => readUsage(context, node)))) }
}
