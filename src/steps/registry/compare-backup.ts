// Compares a recovered Schema Registry with the configured backup. It restores nothing, because the missing schemas may
// have been deleted on purpose.
import { decide, type Task } from '../../engine/task.ts'
import {
  describeLostSchemas,
  type StoreComparer,
  type StoreEvidence,
  toSchemaRestoreCommand,
} from '../../judgement/store-evidence.ts'
import { buildLossFinding } from '../../model/loss.ts'
import type { Survey } from '../../model/survey.ts'
import { shortfall } from '../../model/verdict.ts'
import { PROJECTED_SOURCE } from '../../survey/projection.ts'
import { minutes, seconds } from '../../units.ts'

interface BackupComparison {
  /** `unread`: there may be a backup, but kdr could not compare with it. */
  readonly state: 'compared' | 'unread' | 'skipped'
  readonly text: string
  /** The arguments after `kdr` that restore the missing schemas, or null if none is known to be missing. */
  readonly repair: readonly string[] | null
}

export const compareBackupSchemas = async (now: Survey, compare: StoreComparer): Promise<BackupComparison> =>
  describeBackupComparison((await compare(now))?.lostSchemas)

export const describeBackupComparison = (lost: StoreEvidence['lostSchemas'] | undefined): BackupComparison => {
  const notCompared = (state: BackupComparison['state'], why: string) => ({
    state,
    text: `not compared with a backup: ${why}`,
    repair: null,
  })
  if (lost?.known === false) return notCompared('unread', lost.why)
  if (!lost?.value) return notCompared('skipped', 'the store has none of this cluster')
  return lost.value.versions.length === 0
    ? { state: 'compared', text: `no schema of ${lost.value.backup} is lost`, repair: null }
    : { state: 'compared', text: describeLostSchemas(lost.value), repair: toSchemaRestoreCommand(lost.value) }
}

/** Builds the task. It comes after the restarts, and reports what the running registry lacks. */
export const checkBackupSchemas = (compare: StoreComparer): Task =>
  decide<BackupComparison>({
    id: 'compare-backup-schemas',
    title: 'Compare the schemas with the backup',
    why: 'A registry that has lost its schemas answers like a new one.',
    aspects: ['brokers', 'partitions', 'members', 'registry', 'schemas'],
    budget: { expected: seconds(3), deadline: minutes(10) },
    resolve: async (world) => {
      const now = await world.survey()
      return now.registry.by === PROJECTED_SOURCE
        ? { target: { state: 'skipped', text: 'kdr compares them once the registry answers', repair: null } }
        : { target: await compareBackupSchemas(now, compare) }
    },
    summary: ({ text }) => text,
    shortfalls: (_, { text, repair }) => (repair === null ? [] : [{ ...shortfall('not-restored', text), repair }]),
    loss: (_, { state }) =>
      state === 'unread'
        ? buildLossFinding('backup', 'backup store', { unchecked: 'the schemas of the backup' })
        : undefined,
    coverage: (_, { state }) => ({
      extent: state === 'compared' ? 'all' : 'nothing',
      what: 'the schemas of the backup',
    }),
  }).step
