// Keeps the jumps of a registry's id counter apart. Clients may have got the ids behind an earlier jump, although the
// backup that a later run restores is older. So every task that jumps or restores schemas first reads what earlier runs
// have recorded, and records its own ids before it writes to the registry.
import { readSchemaIdNotes, writeSchemaIdNotes } from '../../backup/store/schema-id-notes.ts'
import { compact, joinTruncated, unique } from '../../collections.ts'
import { errorMessage, unlessAborted } from '../../errors.ts'
import {
  chooseBlindMargin,
  type EarlierSchemaIds,
  type GivenSchemaIds,
  uniteSchemaIds,
} from '../../model/schemas/given-ids.ts'
import type { FollowUp } from '../../model/verdict.ts'
import { raceAbort } from '../../ports/async.ts'
import type { BackupStore } from '../../ports/backup-store.ts'
import type { WriteWorld } from '../../ports/world.ts'
import { readPastJumps } from './past-jumps.ts'

/** Calls `work` on every store of the run. A store that fails or stays silent gives a sentence instead of a result. */
const useNoteStores = async <T extends object>(
  { schemaIdStores, clock }: WriteWorld,
  work: (store: BackupStore, signal: AbortSignal) => Promise<T>,
  signal: AbortSignal,
) => {
  const [results, failures]: [T[], string[]] = [[], []]
  if (schemaIdStores === undefined) return { results, failures }
  const deadline = clock.deadline(schemaIdStores.timeout, signal)
  const useStore = async (choose: (typeof schemaIdStores.choices)[number]) => {
    const access = choose()
    if (access !== null)
      results.push(
        await raceAbort(
          access.use((store) => work(store, deadline)),
          deadline,
        ),
      )
  }
  const onFailure = unlessAborted(signal, (error) =>
    failures.push(deadline.aborted ? 'the backup store does not answer' : errorMessage(error)),
  )
  await Promise.all(schemaIdStores.choices.map((choose) => useStore(choose).catch(onFailure)))
  return { results, failures }
}

/** Returns what one task needs for a jump. `warning` and `followUps` report on its latest attempt. */
export const createIdJump = () => {
  let unread: readonly string[] = []
  let refusals: readonly string[] = []
  const followUps = (): readonly FollowUp[] =>
    compact([
      unread.length > 0 &&
        `kdr could not read all earlier jumps of the schema ids (${joinTruncated(unread, 2)}), so it has skipped ` +
          'over 100,000 more. Check that no client uses an id as high as the new ones',
      refusals.length > 0 &&
        `kdr could not note the jump of the schema ids in the backup store (${joinTruncated(refusals, 2)}). ` +
          'Make a backup soon: a recovery on another machine could give out the same ids again',
    ]).map((text) => ({ text, command: null }))

  return {
    followUps,
    warning: () => followUps().length > 0 && ('followed-up' as const),
    /** Adds the reason for a warning to the result of the task. */
    describe: (result: string): string =>
      compact([
        result,
        unread.length > 0 && 'kdr could not read all earlier jumps',
        refusals.length > 0 && 'the backup store has no note of this jump',
      ]).join('; '),

    /** Calls `plan` with the ids of earlier runs. It must say by `nextId` whether it jumps. */
    planAboveEarlier: async <Plan extends { readonly nextId: number | null } | null>(
      world: WriteWorld,
      plan: (earlier: EarlierSchemaIds) => Plan | Promise<Plan>,
      signal: AbortSignal,
    ) => {
      const { results, failures } = await useNoteStores(world, readSchemaIdNotes, signal)
      const records = [...results, ...(world.history ? [readPastJumps(world.history)] : [])]
      const reasons = unique([...failures, ...records.flatMap((each) => each.unread)])
      const margin = reasons.length > 0 ? chooseBlindMargin(world.clock.now()) : 0
      const earlier: EarlierSchemaIds = { ...uniteSchemaIds(records), margin }
      const planned = await plan(earlier)
      unread = planned?.nextId == null ? [] : reasons
      return { planned, earlier }
    },

    /** Records the ids in the journal, and in the stores as far as they accept that. */
    reserve: async (world: WriteWorld, ids: GivenSchemaIds, signal: AbortSignal): Promise<void> => {
      world.journalSchemaIds(ids)
      const write = async (store: BackupStore, deadline: AbortSignal) => {
        await writeSchemaIdNotes(store, ids, world.run, deadline)
        return ids
      }
      refusals = unique((await useNoteStores(world, write, signal)).failures)
    },
  }
}

export type IdJump = ReturnType<typeof createIdJump>
