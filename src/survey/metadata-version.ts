// Reads the finalized metadata.version after a failed start, because it limits how far Kafka may be rolled back.
import { omitUndefined } from '../collections.ts'
import { isKnownTrue } from '../model/known.ts'
import type { Survey } from '../model/survey.ts'
import { readInWave, type SurveyContext } from './requests.ts'

export const readMetadataVersion = async (
  context: SurveyContext,
  { members, brokers, coordination }: Pick<Survey, 'members' | 'brokers' | 'coordination'>,
): Promise<Pick<Survey, 'metadataVersion'>> => {
  if (!context.wants('signals', 'all-signals')) return omitUndefined({ metadataVersion: context.base?.metadataVersion })
  if (!members.known || !brokers.known || !coordination.known || coordination.value.kind !== 'kraft') return {}
  const hasFailedStart = members.value.some((node) => node.startErrors ?? node.rollout ?? node.finishedRollout)
  if (!hasFailedStart || !brokers.value.some(({ reachable }) => isKnownTrue(reachable))) return {}

  const answer = await readInWave(context, 'last', 'ApiVersions', (signal) => context.ports.backup.features(signal))
  const features = answer.known ? answer.value : answer
  return features.known ? omitUndefined({ metadataVersion: features.value.levels['metadata.version'] }) : {}
}
