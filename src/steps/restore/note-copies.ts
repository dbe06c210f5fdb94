// The task that ends a restore with --topic-prefix. It notes in the backup store that the new topics are copies.
// Backups include them like any topic, so without the note, deleting a trial would make the next restore incomplete.
import { describeLoadedLogs } from '../../backup/resets/loaded-topics.ts'
import { writeResetNote } from '../../backup/store/reset-notes.ts'
import { createReceipt, nothingUnless, perform, type Task } from '../../engine/task.ts'
import { errorMessage, unlessAborted } from '../../errors.ts'
import { explainUnread, findTopicId, hasFacts } from '../../model/facts.ts'
import { minutes, parseInstant, seconds } from '../../units.ts'
import { type RestoreContext, readChosenMetadata, restoresData } from './context.ts'
import { type StoreOpener, useStoreBriefly } from './note-restore.ts'

interface Copies {
  readonly clusterId: string
  readonly topics: readonly {
    readonly name: string
    readonly id: string
    readonly end: number
    readonly original: { readonly name: string; readonly id: string | null }
  }[]
}

const NO_IDS = 'these topics have no ids, so kdr could not tell them from later topics of the same name'

/** Builds the task, or none for another restore. A drill of a backup gives it no store. */
export const noteCopiedTopics = (restore: RestoreContext, openStore: StoreOpener | undefined): readonly Task[] => {
  if (openStore === undefined || restore.options.topicPrefix === null || !restoresData(restore)) return []

  const receipt = createReceipt<{ readonly failure: string | null }>()
  const step = perform<Copies, { readonly failure: string | null }>({
    id: 'note-copies',
    title: 'Record in the backup store that these topics are copies',
    why: 'If you delete a copy, a later restore does not count it as lost.',
    effect: 'probe',
    guards: [],
    brief: true,
    budget: { expected: seconds(1), deadline: minutes(10) },
    receipt,
    isRoutine: () => true,
    resolve: async (world) => {
      const now = await world.survey(['partitions', 'contents'])
      if (!hasFacts(now, 'contents', 'clusterId'))
        return nothingUnless(explainUnread(now, 'contents', 'clusterId'), NO_IDS)
      const { topics: planned, partitions } = restore.plan.value()
      const loaded = Map.groupBy(partitions, ({ target }) => target)
      const originalIds = new Map((await readChosenMetadata(restore, world)).topics.map(({ name, id }) => [name, id]))
      const topics = planned.flatMap(({ topic, target: name }) => {
        const id = findTopicId(now, name)
        const { end } = describeLoadedLogs(loaded.get(name) ?? [], undefined)
        return id === null ? [] : { name, id, end, original: { name: topic, id: originalIds.get(topic) ?? null } }
      })
      return topics.length === 0 ? { nothing: NO_IDS } : { target: { clusterId: now.clusterId.value, topics } }
    },
    preview: () => 'write the ids of the new topics to the backup store',
    act: async (world, { clusterId, topics }, stepSignal) => {
      const [at, lastSeenAt] = [world.clock.now(), parseInstant(restore.chosen.value().date)]
      const note = { at, by: world.run, lastSeenAt, formerClusterId: clusterId, clusterId, topics: [...topics] }
      const writing = useStoreBriefly(world, openStore, (store, signal) =>
        writeResetNote(store, { kind: 'copied', ...note }, signal),
      )
      // The credentials of a restore may allow only reading.
      return { failure: await writing.then(() => null, unlessAborted(stepSignal, errorMessage)) }
    },
    summary: ({ failure }) =>
      failure === null
        ? 'the backup store has a record of these copies'
        : `if you delete these topics, a later restore counts them as lost, because the store took no record: ${failure}`,
  })
  return [step]
}
