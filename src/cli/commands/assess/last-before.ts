// Finds the last survey or backup before a loss. Later ones no longer have the lost records, so they would show no loss.
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import type { Sidecar } from '../../../backup/format/manifest.ts'
import type { LostTopic } from '../../../backup/surveys/last-seen.ts'
import { KdrError } from '../../../errors.ts'
import type { Against, Restored } from '../../../judgement/assess/types.ts'
import { type SavedSurvey, SURVEY_FILE } from '../../../model/saved-survey.ts'
import { shellWord } from '../../../model/shell-word.ts'
import type { BackupStoreReader } from '../../../ports/backup-store.ts'
import { type Instant, parseInstant } from '../../../units.ts'
import type { Invocation } from '../../invocation.ts'
import { chooseStore } from '../../wiring/choose-store.ts'
import { openStore } from '../../wiring/open-store.ts'
import type { Recovery } from './past.ts'

export interface Chosen extends Against {
  /** Why kdr chose this one, if the operator named none, and which topics it lacks. */
  readonly because: string | null
}

export interface Question {
  readonly now: SavedSurvey
  readonly recovery: Pick<Recovery, 'run' | 'path' | 'began'> | null
  readonly restored: readonly Restored[]
}

const nothing = (why: string, hint = 'name a survey or backup with --against; from now on, run kdr assess --save every minute'): KdrError =>
  new KdrError(`kdr has no earlier state to compare the cluster with: ${why}`, {
    code: 'nothing-to-compare',
    exit: 'unknown',
    hint,
  })

/** Throws `not-comparable` (exit 7) for an archive of the old script. */
export const backupOf = async (store: BackupStoreReader, name: string, cluster: string, signal: AbortSignal): Promise<Against> => {
  const [{ isLegacy }, { readManifests }, { surveyOfBackup }] = await Promise.all([
    import('../../../backup/legacy/legacy.ts'),
    import('../../../backup/read/read-archive.ts'),
    import('../../../backup/surveys/from-backup.ts'),
  ])
  if (await isLegacy(store, name, signal))
    throw new KdrError(`${name} cannot show losses: an archive of the old script has no offsets`, { code: 'not-comparable', exit: 'unknown' })
  const { manifest } = await readManifests(store, name, signal)
  return { kind: 'backup', name, survey: surveyOfBackup(manifest, cluster) }
}

/**
 * The cluster's own backups. If there are none and the store has backups of one cluster only, those: a cluster gets a new id
 * after a complete loss.
 */
const comparable = (backups: readonly Sidecar[], clusterId: string | null): readonly Sidecar[] => {
  const own = backups.filter((backup) => backup.cluster_id === clusterId)
  return own.length > 0 || new Set(backups.map((backup) => backup.cluster_id)).size > 1 ? own : backups
}

interface Limit {
  /** Later surveys and backups show the cluster after the failure. */
  readonly before: Instant
  readonly because: string
  /** Topics that were lost and restored: surveys and backups from after the loss have none of them. */
  readonly lost: readonly LostTopic[]
}

/** Throws `nothing-to-compare` (exit 7) if no recovery is known: the newest survey may then be from after the loss. */
export const limitOf = ({ now, recovery, restored }: Question): Limit => {
  if (recovery === null)
    throw nothing(
      `this machine has no record of a recovery of ${now.cluster} in the last 2 days, so the newest survey may be from after the loss`,
      'name a time before the loss, such as --against 2026-11-23T02:59:00Z',
    )
  const since = restored.filter(({ restoredAt }) => restoredAt >= recovery.began)
  const lost = new Map(since.map(({ topic, sourceTopicId, backedUpAt }) => [sourceTopicId, { name: topic, id: sourceTopicId, seenAt: backedUpAt }]))
  return { before: recovery.began, because: `the last one before run ${recovery.run}`, lost: [...lost.values()] }
}

interface Candidate {
  readonly takenAt: Instant
  /** Reads the survey or backup; null if it is from after the loss. */
  read(): Promise<Against | null>
}

const surveysIn = async (store: BackupStoreReader, cluster: string, { before, lost }: Limit, signal: AbortSignal): Promise<readonly Candidate[]> => {
  const [{ listSurveys, mayBeOf, readSurvey }, { lastSeen }] = await Promise.all([
    import('../../../backup/surveys/store.ts'),
    import('../../../backup/surveys/last-seen.ts'),
  ])
  const all = (await listSurveys(store, signal)).filter((survey) => mayBeOf(survey, cluster) && survey.takenAt < before)
  const read = async ({ name }: { readonly name: string }): Promise<SavedSurvey | null> => {
    const survey = await readSurvey(store, name, signal)
    return survey.cluster === cluster ? survey : null
  }
  // A survey without all partitions was taken during the failure, so it is the second choice.
  const found = (await lastSeen({ surveys: all.filter(({ whole }) => whole), read }, lost)) ?? (await lastSeen({ surveys: all, read }, lost))
  return found === null ? [] : [{ takenAt: found.stored.takenAt, read: async () => ({ kind: 'survey', name: found.stored.name, survey: found.survey }) }]
}

/** The most manifests that kdr reads to find a backup with every topic. */
const MOST_BACKUPS = 20

const backupsIn = async (store: BackupStoreReader, now: SavedSurvey, { before, lost }: Limit, signal: AbortSignal): Promise<readonly Candidate[]> => {
  const [{ scanStore }, { completed }] = await Promise.all([import('../../../backup/read/list-backups.ts'), import('../../../backup/surveys/last-seen.ts')])
  const { backups, damaged } = await scanStore(store, signal)
  const broken = new Set(damaged.map(({ name }) => name))
  const sound = backups.filter(({ name, date }) => !broken.has(name) && parseInstant(date) < before)
  const read = async (name: string): Promise<Against | null> => {
    const against = await backupOf(store, name, now.cluster, signal)
    const ids = new Set(against.survey.topics.map(({ id }) => id))
    return lost.length > 0 && !lost.some(({ id }) => ids.has(id)) ? null : { ...against, survey: completed(against.survey, lost) }
  }
  return comparable(sound, now.clusterId)
    .slice(-MOST_BACKUPS)
    .map(({ name, date }) => ({ takenAt: parseInstant(date), read: () => read(name) }))
}

/** The latest candidate; a backup that lacks topics only if there is no other. */
const latestOf = async (candidates: readonly Candidate[]): Promise<Against | null> => {
  let partial: Against | null = null
  for (const { read } of [...candidates].sort((a, b) => b.takenAt - a.takenAt)) {
    const against = await read()
    if (against?.kind === 'survey' || against?.survey.complete === true) return against
    partial ??= against
  }
  return partial
}

/** Throws `nothing-to-compare`, `not-comparable` (both exit 7), the store's errors. */
export const lastBefore = async (invocation: Invocation, { now, recovery }: Question, limit: Limit): Promise<Chosen> => {
  const { signal } = invocation.interruption
  // The recovery's own survey is from after the failure: it shows only losses since then. kdr names it in the hint and does not
  // choose it itself.
  const kept = recovery === null ? '' : join(recovery.path, 'evidence', SURVEY_FILE)
  const hint = existsSync(kept) ? `losses since the recovery began: --against ${shellWord(kept)}` : undefined
  const store = await (async () => openStore(chooseStore(invocation), { create: false }))().catch((thrown: unknown) => {
    throw thrown instanceof KdrError && thrown.code === 'no-store' ? nothing('no backup store is configured', hint) : thrown
  })
  try {
    const against = await latestOf([...(await surveysIn(store, now.cluster, limit, signal)), ...(await backupsIn(store, now, limit, signal))])
    if (against === null) throw nothing(`${store.where} has no survey and no backup of this cluster from before the loss`, hint)
    return { ...against, because: limit.because }
  } finally {
    await store.close()
  }
}
