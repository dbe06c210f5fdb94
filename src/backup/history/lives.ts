// Says what lived when. A life is a topic with one id, from its creation to its deletion, and a name may have had
// several. The backups show a life, and they and the saved surveys show between which times it has ended.
import { unique } from '../../collections.ts'
import type { SavedSurvey } from '../../model/saved-survey.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { type Instant, parseInstant } from '../../units.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { isSavedCopy } from '../read/chain-ids.ts'
import { listSavedSurveys, readSavedSurvey, type SavedSurveyFile } from '../store/saved-surveys.ts'
import { skipDamagedFile } from './cluster-states.ts'
import { createDeletionDater } from './survey-history.ts'
import {
  type SavedTopic,
  type TopicIdentity,
  type TopicState,
  type TopicStateReader,
  toTopicKey,
} from './topic-states.ts'

/** Whether this topic, which has the name of a life, is that life. An upgrade gives old topics their first ids. */
export const isSameLife = (topic: Pick<TopicIdentity, 'id'> | undefined, id: string | null): boolean =>
  topic !== undefined && (id === null || (topic.id ?? id) === id)

/** A life as its last backup has it. `start` is that of its first one. */
export interface TopicLife extends SavedTopic {
  readonly last: BackupManifest
  /** The time of that backup. */
  readonly seenAt: Instant
}

/** Lists the lives that these states show. Both have the newest first. */
export const listLives = (states: readonly TopicState[]): readonly TopicLife[] => {
  const lives = new Map<string, TopicLife>()
  for (const { backup, at, topics } of states)
    for (const topic of topics.values()) {
      const life = lives.get(toTopicKey(topic)) ?? { ...topic, last: backup, seenAt: at }
      lives.set(toTopicKey(topic), { ...life, start: Math.min(life.start, topic.start) })
    }
  return [...lives.values()]
}

/** A life, with the last time at which a backup or the note of a load shows it. */
export type SeenLife = TopicIdentity & Pick<TopicLife, 'seenAt'>

/** A life has ended between these two times. `before` is null if no backup or saved survey shows it gone. */
export interface LifeEnd {
  readonly after: Instant
  readonly before: Instant | null
}

const showsGone = (state: TopicState | null, { name, id }: TopicIdentity): boolean =>
  state !== null && !state.leftOut.has(name) && !state.deleted.has(name) && !isSameLife(state.topics.get(name), id)

interface EndSources {
  readonly store: BackupStoreReader
  readonly clusterId: string | null
  /** The cluster's backups, oldest first. */
  readonly backups: readonly BackupManifest[]
  readonly read: TopicStateReader
  /** Once this is true, kdr reads no more surveys. */
  readonly isLate?: (() => boolean) | undefined
}

/** Returns a function that finds the end of a life which the cluster no longer has. It throws the store's errors. */
export const createEndFinder = ({ store, clusterId, backups, read, isLate }: EndSources, signal: AbortSignal) => {
  const chains = Array.from(Map.groupBy(backups, ({ chain }) => chain.id).values(), (chain) =>
    chain.flatMap((backup) => (isSavedCopy(backup) ? [] : { backup, at: parseInstant(backup.date) })),
  )

  /** A chain keeps its choice of topics. So if its next two backups do not tell, kdr tries only its last one. */
  const findBackupWithout = async (life: SeenLife): Promise<Instant | null> => {
    const later = chains.flatMap((chain) => {
      const next = chain.findIndex(({ at }) => at > life.seenAt)
      return next < 0 ? [] : unique([...chain.slice(next, next + 2), ...chain.slice(-1)])
    })
    for (const { backup, at } of later.sort((one, other) => one.at - other.at))
      if (showsGone(await read(backup), life)) return at
    return null
  }

  // An incomplete survey may lack a topic that exists.
  const readSurvey = async ({ name }: SavedSurveyFile): Promise<SavedSurvey | null> => {
    const survey = isLate?.() ? null : await readSavedSurvey(store, name, signal).catch(skipDamagedFile)
    return survey?.clusterId === clusterId && survey.complete ? survey : null
  }
  let dating: Promise<ReturnType<typeof createDeletionDater>> | undefined

  return async (life: SeenLife): Promise<LifeEnd> => {
    const { name, id, seenAt } = life
    const before = await findBackupWithout(life)
    if (id === null) return { after: seenAt, before }
    // Surveys are more frequent than most backups.
    dating ??= listSavedSurveys(store, signal).then((surveys) => createDeletionDater({ surveys, read: readSurvey }))
    return (await dating)({ name, id, seenAt }, before)
  }
}
