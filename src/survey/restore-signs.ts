import type { AclBinding } from '../model/contents.ts'
import { listFenceMarkerNames } from '../model/fence-acls.ts'
import { type Known, known, mapKnown } from '../model/known.ts'
import { isProbeTopic } from '../model/partitions.ts'
import type { Survey } from '../model/survey.ts'
import type { MetadataView } from '../ports/kafka.ts'
import { readInWave, type SurveyContext } from './requests.ts'

const readFenceMarkers = async (context: SurveyContext): Promise<Known<readonly AclBinding[]>> => {
  const { fenceMarkers } = context.ports.kafka
  if (fenceMarkers === undefined) return known([], 'DescribeAcls')

  const answer = await readInWave(context, 'last', 'DescribeAcls', fenceMarkers)
  return answer.known ? answer.value : answer
}

/**
 * Reads the signs of an unfinished restore. Metadata that may lack topics is accepted here, because the restore's own
 * ACLs hide its topics from everyone but super users.
 */
export const readRestoreSigns = async (
  context: SurveyContext,
  pendingMetadata: Promise<Known<MetadataView>>,
): Promise<Pick<Survey, 'restoreSigns'>> => {
  if (!context.wants('restore-signs')) return {}
  const metadata = await pendingMetadata
  if (!metadata.known) return {}

  const loading = metadata.value.partitions.topics
    .filter(({ name, isLoading }) => isLoading === true && !isProbeTopic(name))
    .map(({ name }) => name)
    .sort()
  const fenced = mapKnown(await readFenceMarkers(context), listFenceMarkerNames)
  return { restoreSigns: { loading, fenced } }
}
