// Asks a running cluster whether it has any records of its users.

import { inChunks } from '../../collections.ts'
import { type Known, known } from '../../model/known.ts'
import type { KafkaReader, TopicPartition } from '../../ports/kafka.ts'
import { isUserTopic } from '../history/cluster-states.ts'

const USER_PARTITIONS_PER_REQUEST = 1000

/** Whether a record was ever written to a topic of the users. */
export const readHasUserRecords = async (
  kafka: Pick<KafkaReader, 'offsets'>,
  partitions: readonly TopicPartition[],
  signal: AbortSignal,
): Promise<Known<boolean>> => {
  let answer = known(false, 'ListOffsets')
  for (const chunk of inChunks(
    partitions.filter(({ topic }) => isUserTopic(topic)),
    USER_PARTITIONS_PER_REQUEST,
  ))
    for (const { offset } of await kafka.offsets({ kind: 'high-watermark' }, chunk, signal)) {
      if (!offset.known) answer = offset
      else if (offset.value > 0n) return known(true, offset.by)
    }
  return answer
}
