// Prepares the drills for `kdr recover topic` and `kdr recover offsets`, which destroy a topic or the offsets of a
// group on purpose.
//
// The topic is the drill's ledger, whose acknowledged records must all survive. A consumer group commits offsets at its
// middle, and both are backed up. After the fault, one more backup is made, as a schedule would do in a real incident.
// So the recovery must not simply take the newest backup.
import { KdrError } from '../errors.ts'
import { formatPartition, PartitionMap } from '../model/partitions.ts'
import type { Survey } from '../model/survey.ts'
import { takeSavedSurvey } from '../survey/saved-survey.ts'
import type { DrillLedger } from './ledger.ts'
import { type BackedUpDrill, createDrillBackup, DRILL_SURVEY_TIMEOUT_MS, type DrillBackups } from './prepare.ts'
import type { DrillDeps } from './report.ts'

const DRILL_GROUP = '__kdr_drill_readers'

/** How many records a producer writes to the recreated topic, once before its backup and once after it. */
const RECORDS_AFTER_FAULT = 10

/** Returns the function that the drill calls before the fault, to commit the offsets and make the backups. */
export const prepareDataDrill =
  (deps: DrillDeps, backups: DrillBackups, subject: 'topic' | 'offsets') =>
  async (ledger: DrillLedger, { target: { cluster } }: Survey): Promise<BackedUpDrill> => {
    const { clock, kafka, backup } = deps.ports
    const { signal } = deps.interrupt
    const { topic } = ledger
    const [store] = backups.stores
    const backUp = (type: 'full' | 'auto') => createDrillBackup(deps, { type, topics: ['*', topic], store })

    const listPartitions = async () =>
      ((await backup.topics([topic], signal)).topics[0]?.partitions ?? []).map(({ partition }) => ({
        topic,
        partition,
      }))

    await backUp('full')
    // Stop writing before the last backup. Later records would be lost with the topic, and this drill must lose none.
    await ledger.stop()
    await ledger.settle(clock.deadline(DRILL_SURVEY_TIMEOUT_MS, signal))

    const ends = await kafka.offsets({ kind: 'high-watermark' }, await listPartitions(), signal)
    const offsets = ends.map(({ partition, offset }) => {
      if (!offset.known)
        throw new KdrError(`the end of ${topic}-${partition} could not be read: ${offset.why}`, {
          code: 'not-seen',
          exit: 'unknown',
        })
      return { topic, partition, offset: offset.value / 2n, leaderEpoch: -1, metadata: '' }
    })
    await deps.write.restore.commitOffsets(DRILL_GROUP, offsets, signal)
    await backUp('auto')

    const before = await takeSavedSurvey(deps.ports, { cluster, timeout: DRILL_SURVEY_TIMEOUT_MS }, signal)
    const data = { store: store.location, name: subject === 'topic' ? topic : DRILL_GROUP, backup: null, toTime: null }
    return {
      choices: { data },
      store,
      before,
      victim: { topic, group: DRILL_GROUP },
      afterFault: async () => {
        // If the fault has deleted the topic and nothing has recreated it, there is nothing to write to or to back up.
        if ((await listPartitions()).length === 0) return
        if (subject === 'topic') await ledger.append(RECORDS_AFTER_FAULT, signal)
        await backUp('auto')
        if (subject === 'topic') await ledger.append(RECORDS_AFTER_FAULT, signal)
      },
      check: async (deadline) => {
        const got = new PartitionMap(
          ((await backup.groupOffsets([DRILL_GROUP], deadline))[0]?.offsets ?? []).map((at) => [at, at.offset]),
        )
        return offsets
          .filter((at) => got.get(at) !== at.offset)
          .map(
            (at) =>
              `the group continues in ${formatPartition(at)} at ${got.get(at) ?? 'no offset'} instead of ${at.offset}`,
          )
      },
      clear: () => backups.remove(),
    }
  }
