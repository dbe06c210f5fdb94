// Builds the result of a backup's verification, and records it in the backup store. Several workers may each verify a
// shard of the backup, so their findings have to be merged.

import { compact, sumBy } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import { claimGoodNews, type Evidence, type GoodNews, toEvidence } from '../../model/evidence.ts'
import type { BackupStore, BackupStoreReader } from '../../ports/backup-store.ts'
import { formatInstant, type Instant, parseInstant } from '../../units.ts'
import { parseManifestFileName, toManifestFileName } from '../format/backup-manifest.ts'
import type { ArchiveProblem } from '../format/errors.ts'
import { hasObject, listStoredNames, putIfAbsent, removeIfPermitted } from '../store/small-objects.ts'
import { mayHideBackup } from './folds.ts'
import { listShownObjects } from './sealed-hours.ts'

/**
 * One of several workers that verify one backup. `index` counts from 0; worker 0 also does the checks that cannot be
 * split.
 */
export interface VerifyShard {
  readonly index: number
  readonly of: number
}

export const SINGLE_VERIFY_SHARD: VerifyShard = { index: 0, of: 1 }

/** The findings for one partition of an archive. `at` is its index in the manifest; -1 stands for the metadata. */
export interface PartitionFindings {
  readonly at: number
  readonly problems: readonly ArchiveProblem[]
  readonly warnings: readonly ArchiveProblem[]
}

/** The amount that was checked. kdr adds it up over all shards, so that it notices if none has checked some part. */
export interface VerifyCoverage {
  readonly bytes: number
  readonly partitions: number
}

/** What one worker has found in its share of a chain. */
export interface VerifyFindings {
  readonly schema: 'kdr/verified-share/1'
  /** The chain, the full backup first, with the SHA-256 of each manifest, or null where that is damaged. */
  readonly chain: readonly { readonly name: string; readonly sha256: string | null }[]
  /** The problems of damaged files. If there is any, the other findings are ignored. */
  readonly files: readonly ArchiveProblem[]
  /** Why the archives do not form a chain, if their files are undamaged. */
  readonly broken: readonly ArchiveProblem[]
  /** The findings about the contents: one list for each archive, and a last one for the chain as a whole. */
  readonly contents: readonly (readonly PartitionFindings[])[]
  /** What the backup lacks according to its own manifest. */
  readonly lacking: readonly ArchiveProblem[]
  /** The number of decoded records, or null at file level. */
  readonly records: number | null
  /** Set if an archive is encrypted, and this worker has no key. */
  readonly undecrypted?: true | undefined
  /** What this worker has checked, and how much all workers must check together. */
  readonly seen: VerifyCoverage
  readonly whole: VerifyCoverage
}

export interface BackupVerifyResult {
  readonly name: string
  readonly level: 'file' | 'record'
  readonly outcome: GoodNews<'intact'> | 'incomplete' | 'corrupt'
  /** The names of the backups in the chain, the full backup first. */
  readonly links: readonly string[]
  readonly problems: readonly ArchiveProblem[]
  readonly warnings: readonly ArchiveProblem[]
  /** The number of decoded records, or null at file level. */
  readonly records: number | null
  /** Set if kdr has no key, so that nothing shows that the encrypted contents can be read. */
  readonly undecrypted?: true
}

const toProblemKey = ({ what, where }: ArchiveProblem): string => JSON.stringify([where, what])

/** Joins the problems of all shards, without those that an earlier shard found too. Repeats within one shard stay. */
const mergeProblems = (lists: readonly (readonly ArchiveProblem[])[]): readonly ArchiveProblem[] => {
  const reported = new Set<string>()
  const all: ArchiveProblem[] = []
  for (const list of lists) {
    all.push(...list.filter((problem) => !reported.has(toProblemKey(problem))))
    for (const problem of list) reported.add(toProblemKey(problem))
  }
  return all
}

/** Lists the problems and warnings in the order in which a single kdr would report them. */
export const flattenFindings = (found: readonly PartitionFindings[]): Omit<PartitionFindings, 'at'> => {
  const sorted = [...found].sort((one, other) => one.at - other.at)
  return { problems: sorted.flatMap(({ problems }) => problems), warnings: sorted.flatMap(({ warnings }) => warnings) }
}

/**
 * Returns the bytes that the shards have read, as the `Evidence` without which kdr cannot call a backup intact. Throws
 * `not-verified` unless the shards belong to one backup and cover all of it.
 */
const requireFullCoverage = (shards: readonly VerifyFindings[]): Evidence => {
  const [first] = shards
  const isSameBackup = shards.every(
    ({ chain, whole }) => JSON.stringify([chain, whole]) === JSON.stringify([first?.chain, first?.whole]),
  )
  const checked = {
    bytes: sumBy(shards, (shard) => shard.seen.bytes),
    partitions: sumBy(shards, (shard) => shard.seen.partitions),
  }
  const evidence = toEvidence(checked.bytes, 'byte')
  if (
    evidence !== null &&
    isSameBackup &&
    checked.bytes === first?.whole.bytes &&
    checked.partitions === first.whole.partitions
  )
    return evidence

  throw new KdrError(
    isSameBackup ? 'a part of the backup was not verified' : 'the backup changed while kdr verified it',
    {
      code: 'not-verified',
      exit: 'unknown',
      hint: 'verify it again, with the same version of kdr in every worker',
    },
  )
}

/**
 * Merges the findings of all shards, which must be in order, into the result. Throws `not-verified` if they do not
 * cover the backup: then nothing is known of it.
 */
export const mergeVerifyFindings = (
  shards: readonly VerifyFindings[],
  level: BackupVerifyResult['level'],
): BackupVerifyResult => {
  const links = shards[0]?.chain.map(({ name }) => name) ?? []
  const identity = { name: links.at(-1) ?? '', level, links }
  const fileProblems = mergeProblems(shards.map((shard) => shard.files))
  const damage = fileProblems.length > 0 ? fileProblems : mergeProblems(shards.map(({ broken }) => broken))
  if (damage.length > 0) return { ...identity, outcome: 'corrupt', problems: damage, warnings: [], records: null }

  const evidence = requireFullCoverage(shards)
  // There is one list of findings for each archive. The extra `null` stands for the last list, about the whole chain.
  const contents = [...links, null].map((_, index) =>
    flattenFindings(shards.flatMap((shard) => shard.contents[index] ?? [])),
  )
  const problems = contents.flatMap((each) => each.problems)
  const lacking = shards.flatMap((shard) => shard.lacking)
  const outcomeIfUndamaged = lacking.length > 0 ? 'incomplete' : claimGoodNews('intact', evidence)

  return {
    ...identity,
    outcome: problems.length > 0 ? 'corrupt' : outcomeIfUndamaged,
    problems: [...problems, ...lacking],
    warnings: contents.flatMap((each) => each.warnings),
    records: level === 'file' ? null : sumBy(shards, ({ records }) => records ?? 0),
    ...(shards.some(({ undecrypted }) => undecrypted) && { undecrypted: true }),
  }
}

// The functions below keep the result of each verification in a folder beside the backups, so that `kdr readiness`
// finds it from any machine. The file's name has the time and the outcome, so that a listing is enough to learn them.
// Listings of backups ignore the folder.

export const VERIFIED_FOLDER = 'verified/'
const RECORD_NAME_PATTERN =
  /^verified\/(.+)\.(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)Z-(intact|incomplete|corrupt)\.json$/

interface VerificationRecord {
  readonly backup: string
  readonly at: Instant
  readonly outcome: 'intact' | 'incomplete' | 'corrupt'
}

const parseRecordName = (object: string): VerificationRecord | null => {
  const [, backup, year, month, day, hour, minute, second, outcome] = RECORD_NAME_PATTERN.exec(object) ?? []
  const at = parseInstant(`${year}-${month}-${day}T${hour}:${minute}:${second}Z`)
  return backup === undefined || Number.isNaN(at)
    ? null
    : { backup, at, outcome: outcome as VerificationRecord['outcome'] }
}

/** Lists the recorded verifications of all backups. Throws the store's errors. */
export const listVerifications = async (
  store: BackupStoreReader,
  signal: AbortSignal,
): Promise<readonly VerificationRecord[]> =>
  compact((await listStoredNames(store, VERIFIED_FOLDER, signal)).map(parseRecordName))

export const toVerificationFileName = ({ backup, at, outcome }: VerificationRecord): string =>
  `${VERIFIED_FOLDER}${backup}.${formatInstant(at).slice(0, 19).replaceAll(/[-:]/g, '')}Z-${outcome}.json`

/** Returns the backups whose last verification has found damage. */
export const findCorruptBackups = (records: readonly VerificationRecord[]): ReadonlySet<string> => {
  const corrupt = new Set<string>()
  const isCorrupt = ({ outcome }: VerificationRecord): number => Number(outcome === 'corrupt')
  // Of two results in the same second, the one that has found damage counts as the later one.
  for (const record of records.toSorted((one, other) => one.at - other.at || isCorrupt(one) - isCorrupt(other)))
    if (isCorrupt(record)) corrupt.add(record.backup)
    else corrupt.delete(record.backup)
  return corrupt
}

/** Returns the archive that a problem is about. */
export const findDamagedArchive = ({ where }: ArchiveProblem, archives: readonly string[]): string | undefined =>
  archives.find((name) => where === name || where.startsWith(`${name}.`) || where.startsWith(`${name}:`))

/**
 * Records the result of a verification in the store. It writes a record for the backup itself, and for each archive of
 * its chain that is damaged, or was damaged before and is intact now. It also removes the earlier records of these, and
 * those of backups that are gone. Throws the store's errors.
 */
export const recordVerification = async (
  store: BackupStore,
  record: VerificationRecord,
  result: Partial<Pick<BackupVerifyResult, 'links' | 'problems'>> & object,
  signal: AbortSignal,
): Promise<void> => {
  const earlierRecords = await listVerifications(store, signal)
  const { links = [], problems = [] } = result
  const wasCorrupt = findCorruptBackups(earlierRecords)
  const affectedLinks =
    record.outcome === 'corrupt'
      ? compact(problems.map((problem) => findDamagedArchive(problem, links)))
      : links.filter((name) => wasCorrupt.has(name))

  const { objects, hours } = await listShownObjects(store, signal)
  const storedBackups = new Set(objects.map(({ name }) => parseManifestFileName(name)))
  for (const name of [...affectedLinks, ...earlierRecords.map(({ backup }) => backup)])
    if (!storedBackups.has(name) && hours.some((hour) => mayHideBackup(hour, name)))
      if (await hasObject(store, toManifestFileName(name), signal)) storedBackups.add(name)
  const backupsToRecord = new Set([...affectedLinks.filter((name) => storedBackups.has(name)), record.backup])
  const written = Array.from(backupsToRecord, (backup) => toVerificationFileName({ ...record, backup }))

  // Another worker may have had the same result within the same second.
  for (const name of written) await putIfAbsent(store, name, `${JSON.stringify(result, null, 2)}\n`, signal)

  const obsoleteRecords = earlierRecords.filter(({ backup, at }) =>
    backupsToRecord.has(backup) ? at <= record.at : !storedBackups.has(backup),
  )
  await removeIfPermitted(
    store,
    obsoleteRecords.map(toVerificationFileName).filter((name) => !written.includes(name)),
    signal,
  )
}
