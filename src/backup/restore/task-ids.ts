// The ids of the tasks of a restore that both the restore and the readers of its journal need. Journals and the users'
// configuration refer to them, so they must not change.

export const COMMIT_GROUPS_TASK_ID = 'commit-groups'
export const FIND_JUMPS_TASK_ID = 'find-jumped-groups'
export const LOAD_TASK_ID = 'load-data'
export const MAP_GROUPS_TASK_ID = 'map-groups'
export const NOTE_SCHEMA_IDS_TASK_ID = 'note-schema-ids'
export const NOTE_TOPIC_IDS_TASK_ID = 'note-topic-ids'
export const PRESERVE_OFFSETS_TASK_ID = 'preserve-offsets'
export const TAKEN_TOPICS_TASK_ID = 'find-taken-topics'

/**
 * A restore repeats its tasks in stages, each for a set of topics. Every stage but the main one has its own prefix for
 * their ids.
 */
const STAGE_ID_PREFIXES = ['first-', 'written-', 'last-'] as const
export type StageIdPrefix = (typeof STAGE_ID_PREFIXES)[number]

/** Lists every id that a task of the main stage has in any stage. */
export const listStageTaskIds = (id: string): readonly string[] => [
  id,
  ...STAGE_ID_PREFIXES.map((prefix) => `${prefix}${id}`),
]
