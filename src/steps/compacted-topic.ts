// Writes records to a small compacted topic, such as those in which a Schema Registry and MirrorMaker keep their state,
// or the one in which kdr records the state of a failover between two clusters.

import { partitionByMurmur2 } from '../backup/recover/route-records.ts'
import { inChunksBySize } from '../collections.ts'
import { PAIR_RECORD_TOPIC } from '../model/pair/pair.ts'
import { SIZE_LIMIT_KEY } from '../model/size-block.ts'
import type { RecordInput } from '../ports/kafka.ts'
import { retry } from '../ports/retry.ts'
import type { WriteWorld } from '../ports/world.ts'
import { MIB, seconds } from '../units.ts'

/** Appends each record to the partition that Kafka's own producer would choose. Creates the topic if it is missing. */
export const appendToCompactedTopic = async (
  { clock, backup, change: { kafka, restore } }: Pick<WriteWorld, 'clock' | 'backup' | 'change'>,
  topic: string,
  records: readonly RecordInput[],
  signal: AbortSignal,
): Promise<void> => {
  const { topics, brokers } = await backup.topics([topic], signal)
  if (topics.length === 0) {
    const configs = {
      'cleanup.policy': 'compact',
      // The state of a failover is a single record with entries for every partition, so it can exceed Kafka's default
      // limit of about 1 MB.
      ...(topic === PAIR_RECORD_TOPIC && { [SIZE_LIMIT_KEY]: `${8 * MIB}` }),
    }
    const newTopic = { name: topic, partitions: 1, replicationFactor: Math.min(3, brokers.length), configs }
    const refusal = (await restore.createTopics([newTopic], signal)).get(topic)
    if (refusal !== undefined) throw new Error(`the cluster refuses to create ${topic}: ${refusal}`)
  }

  const partitionCount = topics[0]?.partitions.length ?? 1
  // The 64 bytes allow for the overhead of a record. Half a MiB stays well below Kafka's default limit for a batch.
  const toSize = ({ key, value }: RecordInput) => (key?.length ?? 0) + (value?.length ?? 0) + 64

  // Retrying is safe: if a record arrives twice, compaction keeps only the last one of its key.
  for (const [partition, ofPartition] of Map.groupBy(records, ({ key }) =>
    partitionByMurmur2(key ?? Buffer.alloc(0), partitionCount),
  ))
    for (const chunk of inChunksBySize(ofPartition, toSize, MIB / 2))
      await retry(clock, () => kafka.append({ topic, partition }, chunk, signal), {
        when: () => true,
        every: seconds(1),
        attempts: 5,
        signal,
      })
}
