// Saves records of unknown origin before `--existing recreate` deletes them. Such records are in a topic that a restore
// has left unfinished, are not in the backup, and no journal says whether that restore or a client wrote them.

import { isGapBackupFault } from '../../backup/format/manifest.ts'
import { loadManifestPair } from '../../backup/read/read-archive.ts'
import { listSavedEnds } from '../../backup/recover/client-writes.ts'
import { adviseOnCopy } from '../../backup/recover/saved-copies.ts'
import { joinTruncated } from '../../collections.ts'
import { createReceipt, perform, type Receipt, type Task } from '../../engine/task.ts'
import { KdrError } from '../../errors.ts'
import { advise, kdr } from '../../model/advice.ts'
import { explainUnread } from '../../model/facts.ts'
import type { WriteWorld } from '../../ports/world.ts'
import { hours, minutes, plural } from '../../units.ts'
import type { RecoveryStoreOpener } from '../data-context.ts'
import { protectTask, type RestoreContext } from './context.ts'
import { countUnsaved, readExtentsBeforeDeletion, saveCopy } from './replace-topic.ts'

interface SavedRecords {
  readonly name: string
  readonly records: number
  /** The offset up to which the copy has every record of each partition. */
  readonly topics: readonly { readonly topic: string; readonly ends: readonly bigint[] }[]
}

const saveUnknownRecords = (
  restore: RestoreContext,
  openStore: RecoveryStoreOpener,
  saved: Receipt<SavedRecords>,
): Task =>
  perform<{ readonly topics: readonly string[] }, SavedRecords>({
    id: 'save-unknown-records',
    receipt: saved,
    title: 'Save the records of unknown origin',
    brief: true,
    why: 'kdr cannot tell the records of the earlier restore from those of clients.',
    effect: 'probe',
    ...protectTask(restore),
    budget: { expected: minutes(1), deadline: hours(24) },
    resolve: async (world) => {
      const { unknownOrigin } = restore.plan.value().earlier
      if (unknownOrigin.length === 0) return { nothing: 'there are none' }
      const now = await world.survey(['partitions', 'contents'])
      if (!now.contents.known) return explainUnread(now, 'contents')
      // A resume saves again what is not deleted yet, because clients may have written since.
      const live = now.contents.value.topics
      const topics = unknownOrigin.flatMap(({ topic, id }) => (live.get(topic)?.id === id ? [topic] : []))
      return topics.length === 0 || world.hasSettled('delete-topics')
        ? { nothing: 'these topics are already deleted' }
        : { target: { topics } }
    },
    preview: ({ topics }) => `back up ${joinTruncated(topics, 10)} into the store`,
    act: async (world, { topics }, signal) => {
      const { name, records } = await saveCopy(world, openStore, { topics }, signal)
      const { manifest } = await loadManifestPair((await openStore()).store, name, signal)
      if (manifest.partitions.some(({ gaps }) => gaps.some(isGapBackupFault)))
        throw new KdrError(`the copy ${name} lacks records, so kdr deletes nothing`, { code: 'records-unsaved' })
      const byTopic = [...Map.groupBy(manifest.partitions, ({ topic }) => topic)]
      return { name, records, topics: byTopic.map(([topic, rows]) => ({ topic, ends: listSavedEnds(manifest, rows) })) }
    },
    followUps: ({ topics }) =>
      saved.value === undefined ? [] : [adviseOnCopy({ name: saved.value.name, topics }, restore.options.store)],
    summary: ({ name, records }) => `${plural(records, 'record')} saved as ${name}`,
  })

/** Returns the task that saves the records, and the check that must come right before their topics are deleted. */
export const protectUnknownRecords = (restore: RestoreContext, openStore: RecoveryStoreOpener) => {
  const saved = createReceipt<SavedRecords>()
  const requireSaved = async (world: WriteWorld, topic: string, signal: AbortSignal): Promise<void> => {
    const planned = restore.plan.value().earlier.unknownOrigin.find((each) => each.topic === topic)
    const live = await readExtentsBeforeDeletion(world, topic, signal)
    if (live === null || live.id !== planned?.id || world.hasSettled('delete-topics')) return
    const unsaved = countUnsaved(live, saved.value?.topics.find((each) => each.topic === topic)?.ends ?? [])
    if (unsaved > 0)
      throw new KdrError(`${topic} has ${plural(unsaved, 'unsaved record')}, so kdr does not delete it`, {
        code: 'records-unsaved',
        hint: advise`stop the producers of ${topic} and end their transactions. Then ${kdr('runs', 'resume')} saves it again`,
      })
  }
  return { save: saveUnknownRecords(restore, openStore, saved), requireSaved }
}
