// Chooses the backup to restore a lost cluster from, before the run begins. If the newest backup cannot be used, kdr
// does not silently take an older one. It lists the others with the loss of each, and prints the command for the next
// best. It does the same if a backup proves unreadable during the restore.

import { compact } from '../../collections.ts'
import { type ExitName, KdrError, onCode } from '../../errors.ts'
import { advise, joinAdvice, kdr } from '../../model/advice.ts'
import { getRestoreFlag } from '../../model/restore-flags.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { formatDuration, type Millis } from '../../units.ts'
import type { ArchiveKeyring } from '../format/encryption.ts'
import { findBackupAfterReset } from '../history/after-reset.ts'
import { scanBackupStore } from '../read/catalog.ts'
import { createContentsReader } from './candidate-contents.ts'
import {
  type BackupCandidate,
  type BackupCriteria,
  type BackupDefect,
  type BackupSearch,
  checkForPartialBackup,
  filterOwnBackups,
  findDefectiveLink,
  inspectCandidate,
  listRebuildCandidates,
} from './candidates.ts'
import { findRemainder } from './latest.ts'

interface BackupChoice {
  /** The backup to restore, or null if there is none. */
  readonly selected: BackupCandidate | null
  /** All candidates, newest first. The selected one is among them. */
  readonly all: readonly BackupCandidate[]
}

/** The search ends after this many unusable chains: a wrong key would fit none of thousands. */
const MAX_UNUSABLE_CHAINS = 12

/**
 * The search ends after this many partial backups, which have only some topics, because kdr must read the manifest of
 * each.
 */
const MAX_PARTIAL_BACKUPS = 500

interface BackupSearchResult extends BackupChoice {
  /** The first unchecked backup if the search ended early, else null. */
  readonly next: BackupCandidate | null
}

/** Returns the defect that a backup inherits from an earlier backup of its chain. */
const findInheritedDefect = (
  { name, links }: BackupCandidate,
  defectsByLink: ReadonlyMap<string, BackupDefect>,
): BackupDefect | null => {
  const link = links.find((each) => defectsByLink.has(each))
  const fault = link === undefined ? undefined : defectsByLink.get(link)
  if (link === undefined || fault === undefined) return null
  return { kind: fault.kind, why: link === name ? fault.why : advise`it continues ${link}: ${fault.why}`, link }
}

/**
 * Searches for the newest backup that is intact and has every topic. The result's `all` has the newer backups with the
 * defects that were found. The search gives up after a number of unusable chains, not of single backups, so that one
 * long broken chain does not end it.
 */
const findNewestUsableBackup = async (
  search: BackupSearch,
  all: readonly BackupCandidate[],
): Promise<BackupSearchResult> => {
  const checked: BackupCandidate[] = []
  const defectsByLink = new Map<string, BackupDefect>()
  const unusableChains = new Set<string | undefined>()
  let partialCount = 0
  const { judgeLacks } = createContentsReader(search.store, search.signal)
  for (const listed of all) {
    const candidate = await judgeLacks(listed)
    const knownDefect = candidate.defect ?? findInheritedDefect(candidate, defectsByLink)
    // A chain is identified by its first backup, which is the last name in `links`.
    const chain = candidate.links.at(-1)
    if (
      knownDefect === null &&
      (partialCount === MAX_PARTIAL_BACKUPS ||
        (unusableChains.size === MAX_UNUSABLE_CHAINS && !unusableChains.has(chain)))
    )
      return { selected: null, all: [...checked, ...all.slice(checked.length)], next: listed }

    const defect = knownDefect ?? (await checkForPartialBackup(search.store, candidate, search.signal))
    const inspected = defect === null ? await inspectCandidate(search, candidate) : { ...candidate, defect }
    checked.push(inspected)
    if (inspected.defect === null)
      return { selected: inspected, all: [...checked, ...all.slice(checked.length)], next: null }

    // A defect that was already known has cost no reading of manifests, so it does not count towards the limits.
    if (knownDefect !== null) continue
    if (inspected.defect.kind === 'partial') partialCount += 1
    else {
      defectsByLink.set(findDefectiveLink(inspected), inspected.defect)
      unusableChains.add(chain)
    }
  }
  return { selected: null, all: checked, next: null }
}

const EXIT_BY_DEFECT: Readonly<Record<BackupDefect['kind'], ExitName>> = {
  incomplete: 'backupIncomplete',
  partial: 'backupIncomplete',
  damaged: 'corrupt',
  'wrong-key': 'wrongKey',
  'old-script': 'refused',
}

/** kdr can restore a part of a backup with one of these defects, if the operator names the backup. */
const RESTORABLE_DEFECTS: readonly BackupDefect['kind'][] = ['incomplete', 'partial', 'old-script']

/**
 * Returns the longest period of records that a restore of this backup would lose: from the start of the backup until
 * now, or from `toTime` if that is earlier.
 */
export const computeBackupLossWindow = (
  { at }: Pick<BackupCandidate, 'at'>,
  { now, toTime }: Pick<BackupCriteria, 'now' | 'toTime'>,
): Millis => (Number.isNaN(at) ? Number.NaN : Math.max(0, now - Math.min(at, toTime ?? at)))

const describeNoRebuildBackup = (all: readonly BackupCandidate[], unchecked: BackupCandidate | null): string => {
  if (unchecked !== null)
    return (
      `none of the newest ${all.indexOf(unchecked)} can be used; ` +
      `kdr stopped there and did not check ${all.length - all.indexOf(unchecked)} older ones`
    )
  // A backup that needs another key may well be complete.
  return all.some(({ defect }) => defect?.kind === 'wrong-key')
    ? 'without the right key, kdr can restore no other backup either'
    : 'there is no complete backup'
}

const ADD_KEY_HINT =
  'add its private key to the configuration, as backup: { encryption: { identity: { file: … } } }, or its passphrase'

type DefectiveBackup = BackupCandidate & { readonly defect: BackupDefect }

/**
 * Says why the newest or the named backup cannot be used, and what to do. `all` has the rows of the table that kdr
 * prints with it.
 */
export class UnusableBackupError extends KdrError {
  readonly all: readonly BackupCandidate[]

  constructor(
    named: DefectiveBackup,
    { selected: best, all, next: unchecked }: BackupSearchResult,
    criteria: BackupCriteria,
  ) {
    const state = named.defect.kind === 'wrong-key' ? 'needs another key' : 'is not good'
    const what =
      criteria.name === null ? `the newest backup, ${named.name}, ${state}` : `kdr cannot restore ${named.name}`
    const next =
      best === null
        ? describeNoRebuildBackup(all, unchecked)
        : `the next best is ${best.name}; ` +
          `it lacks the records of at most ${formatDuration(computeBackupLossWindow(best, criteria))}`
    const isRestorable = criteria.name === null && RESTORABLE_DEFECTS.includes(named.defect.kind)
    const commands = compact([
      named.defect.kind === 'wrong-key' && ADD_KEY_HINT,
      best !== null && criteria.command(best.name),
      unchecked !== null && advise`to check ${unchecked.name}: ${criteria.command(unchecked.name)}`,
      isRestorable && advise`to use ${named.name} despite that: ${criteria.command(named.name)}`,
      named.defect.hasGaps &&
        advise`to restore the rest of ${named.name}: ${criteria.command(named.name, getRestoreFlag('allowGaps'))}`,
    ])
    super(advise`${what}: ${named.defect.why}; ${next}`, {
      code: 'backup-not-usable',
      exit: EXIT_BY_DEFECT[named.defect.kind],
      hint:
        commands.length === 0 ? 'repair the backup, or name another store with --store' : joinAdvice(commands, '; '),
    })
    this.all = all
  }
}

/** For a restore to a time before a reset, drops the backups after it: they lack the cluster's ACLs and schemas. */
const skipBackupsAfterReset = async (search: BackupSearch, own: readonly BackupCandidate[]) => {
  const { toTime } = search.criteria
  if (toTime === null) return own
  const listing = await scanBackupStore(search.store, search.signal)
  const latest = listing.backups.find(({ name }) => name === own[0]?.name)
  const reset = latest && (await findBackupAfterReset(search.store, listing, latest, search.signal))
  const covering = own.find(({ name, at }) => name === reset?.before.name && at >= toTime)
  const isIntact = covering !== undefined && (await inspectCandidate(search, covering)).defect === null
  return isIntact ? own.slice(own.indexOf(covering)) : own
}

const hasDefect = (candidate: BackupCandidate): candidate is DefectiveBackup => candidate.defect !== null

/** If the chain of a damaged backup lacks archives, says which records. With --allow-gaps, it is only incomplete. */
const judgeGaps = async <Candidate extends BackupCandidate>(
  { store, criteria, signal }: BackupSearch,
  candidate: Candidate,
): Promise<Candidate> => {
  const { defect } = candidate
  if (defect?.kind !== 'damaged') return candidate
  const rest = await findRemainder(store, await scanBackupStore(store, signal), [candidate], signal)
  if (rest === undefined) return candidate
  const kind = criteria.allowGaps ? 'incomplete' : 'damaged'
  return { ...candidate, defect: { ...defect, kind, why: advise`${defect.why}; ${rest.lacks}`, hasGaps: true } }
}

/**
 * Chooses the backup that the operator has named, or else the newest usable backup of this cluster. Throws if that
 * backup is unusable (`backup-not-usable`, whose exit code depends on the defect), if kdr cannot tell which cluster is
 * meant (`several-clusters`), or if the named backup does not exist (`no-such-backup`). Also throws the store's errors.
 */
export const chooseRebuildBackup = async (
  store: BackupStoreReader,
  criteria: BackupCriteria,
  keyring: ArchiveKeyring | null,
  signal: AbortSignal,
): Promise<BackupChoice> => {
  const search = { store, criteria, opener: keyring, signal }
  const listed = await listRebuildCandidates(store, signal, criteria.name)
  if (criteria.name !== null) return chooseNamedBackup(search, listed, criteria.name)

  const found = await findNewestUsableBackup(
    search,
    await skipBackupsAfterReset(search, await filterOwnBackups(search, listed)),
  )
  const { selected, all } = found
  const newer = selected === null ? all : all.slice(0, all.indexOf(selected))

  // kdr refuses if a newer backup with a defect would have lost fewer records, so that the operator decides. With
  // --to-time, a newer backup may be no better, and its defect then does not matter. Backups that have only some topics
  // cause a refusal only if there is no other backup.
  const defective = newer.filter(hasDefect)
  const withAllTopics = defective.filter(({ defect }) => defect.kind !== 'partial')
  // The comparison is negated so that a backup of unknown date, whose loss is NaN, also counts as better.
  const better =
    selected === null
      ? (withAllTopics[0] ?? defective[0])
      : withAllTopics.find(
          (candidate) => !(computeBackupLossWindow(candidate, criteria) >= computeBackupLossWindow(selected, criteria)),
        )
  if (better === undefined) return { selected, all }
  const judged = await judgeGaps(search, better)
  if (judged.defect.hasGaps && criteria.allowGaps) return chooseNamedBackup(search, all, better.name)
  throw new UnusableBackupError(judged, found, criteria)
}

/**
 * Returns the backup that the operator names, even if it is incomplete. Throws if it is damaged or the key does not
 * fit.
 */
const chooseNamedBackup = async (
  search: BackupSearch,
  listed: readonly BackupCandidate[],
  name: string,
): Promise<BackupChoice> => {
  const { location } = search.store
  const found = listed.find((candidate) => candidate.name === name)
  const hint = kdr('backup', 'list', '--store', location)
  if (found === undefined)
    throw new KdrError(`there is no backup ${name} in ${location}`, {
      code: 'no-such-backup',
      exit: 'noSuchStore',
      hint,
    })

  const judged = await judgeGaps(search, found)
  const isReadable = judged.defect === null || judged.defect.kind === 'incomplete'
  const { judgeLacks } = createContentsReader(search.store, search.signal)
  const inspected = isReadable ? await inspectCandidate(search, await judgeLacks(judged)) : judged
  if (hasDefect(inspected) && (inspected.defect.kind === 'damaged' || inspected.defect.kind === 'wrong-key'))
    throw await buildUnusableBackupError(search, listed, inspected)
  return { selected: inspected, all: listed.map((each) => (each === found ? inspected : each)) }
}

/**
 * Returns the error for an unusable backup. The error recommends the next best backup of the same cluster that does not
 * build on the damaged one.
 */
const buildUnusableBackupError = async (
  search: BackupSearch,
  listed: readonly BackupCandidate[],
  unusable: DefectiveBackup,
): Promise<UnusableBackupError> => {
  const culprit = findDefectiveLink(unusable)
  // If the unusable backup has no cluster id, kdr finds the cluster's backups by their broker addresses. If these are
  // ambiguous, it recommends no other backup.
  const sameCluster =
    unusable.clusterId === null
      ? await filterOwnBackups(search, listed).catch(onCode([], 'several-clusters'))
      : listed.filter(({ clusterId }) => clusterId === unusable.clusterId)
  const others = sameCluster.filter(({ links, isSavedCopy }) => !links.includes(culprit) && !isSavedCopy)
  const found = await findNewestUsableBackup(search, others)
  return new UnusableBackupError(unusable, { ...found, all: [unusable, ...found.all] }, search.criteria)
}

/** Returns the error for a backup that a run could not read to the end, with the next best backup. */
export const explainReadFailure = async (search: BackupSearch, error: KdrError): Promise<KdrError> => {
  const listed = await listRebuildCandidates(search.store, search.signal, search.criteria.name)
  const found = listed.find(({ name }) => name === search.criteria.name)
  if (found === undefined) return error
  const kind = error.exit === 'wrongKey' ? 'wrong-key' : 'damaged'
  return buildUnusableBackupError(search, listed, { ...found, defect: { kind, why: error.message, file: error.file } })
}
