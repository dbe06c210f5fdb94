// The simulation's own ledger, in the form that the judge of test/chaos takes.
import { formatPartition } from '../../src/model/partitions.ts'
import type { LedgerBalance } from '../chaos/judge.ts'
import type { AcknowledgedRecord } from './inspector.ts'
import type { Simulation } from './simulation.ts'

/** Includes the value, to tell a record from a later one at the same offset. */
export const getRecordId = ({ topic, partition, offset, value }: AcknowledgedRecord): string =>
  `${topic}-${partition} ${offset} ${value}`

interface HandOverOptions {
  /** Whether kdr can find this record, which a stopped broker has but the running leader lacks. */
  readonly isFindable?: (record: AcknowledgedRecord) => boolean
  /** Records that an older disk lacks. If no other disk has them, nothing shows that they existed. */
  readonly forgotten?: readonly string[]
}

/**
 * Call it when kdr takes over, and its result at the end. `accepted`: partitions whose loss the operator has forced.
 * A loss has no trace if Kafka had already elected a leader without the record.
 */
export const handOverRecords = (
  { world }: Simulation,
  { isFindable = () => false, forgotten = [] }: HandOverOptions = {},
) => {
  const wasLedWithout = ({ topic, partition, readable }: AcknowledgedRecord) =>
    readable === false ||
    world.elections.some((each) => each.topic === topic && each.partition === partition && each.missing > 0)
  const select = (test: (record: AcknowledgedRecord) => boolean) => new Set(world.lost().filter(test).map(getRecordId))
  const lostBefore = select(() => true)
  const stranded = select((record) => record.copies > 0 && isFindable(record))
  const traceless = select((record) => wasLedWithout(record) || forgotten.includes(getRecordId(record)))
  return (accepted: ReadonlySet<string> = new Set()): LedgerBalance => ({
    lost: world.lost().map((record) => {
      const [id, partition] = [getRecordId(record), formatPartition(record)]
      const wasOnDisk = !lostBefore.has(id) || (stranded.has(id) && record.copies === 0)
      return { partition, wasOnDisk: wasOnDisk && !accepted.has(partition), hasTrace: !traceless.has(id) }
    }),
    uncertain: [],
  })
}
