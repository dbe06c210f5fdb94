// Lists the backups that could restore a lost cluster, and the defect of each unusable one. rebuild.ts chooses among
// these candidates.
//
// The listing of the store shows most defects. If it shows none, kdr also reads the manifests and tries the key. A
// store may also have backups of other clusters: cluster ids and broker addresses tell them apart.

import { joinTruncated } from '../../collections.ts'
import type { ErrorCode } from '../../error-codes.ts'
import { KdrError, onCode, usageError } from '../../errors.ts'
import { advise, joinAdvice, kdr, kdrNext, type Message } from '../../model/advice.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import type { SavedDeploymentAccess } from '../../ports/platform.ts'
import { type Instant, parseInstant, plural } from '../../units.ts'
import type { ArchiveKeyring } from '../format/encryption.ts'
import { type ArchiveManifest, type BackupManifest, getBackupStatus } from '../format/manifest.ts'
import { isUserTopic } from '../history/cluster-states.ts'
import { type ClusterBackup, type ClusterEvidence, listFormerIds, provesSuccession } from '../history/predecessors.ts'
import { listLegacyArchives } from '../legacy/loose-archives.ts'
import { lacksOnlyMetadata } from '../moment/borrow.ts'
import { scanStoreFor } from '../read/catalog.ts'
import { openBackupChain } from '../read/chain.ts'
import { openRemainingChain } from '../read/chain-gaps.ts'
import { isSavedCopy, orderBackups } from '../read/chain-ids.ts'
import { parseBackupNameTime } from '../read/latest-backup.ts'
import { findBrokenChainLink, isMendedBy, linkBackups, listChain } from '../read/links.ts'
import { loadManifestPair, openArchive } from '../read/read-archive.ts'
import { listTopicsLeftOutOfBackup } from '../read/topic-selection.ts'
import { selectKeySamples, tryKeys } from '../read/try-keys.ts'
import { classifyUnlistedArchives } from '../read/unlisted-archives.ts'
import { readAllNotes } from '../store/reset-notes.ts'
import { readSavedNodes } from '../store/saved-nodes.ts'

export interface BackupDefect {
  /** `partial` means that the backup has only some of the cluster's topics. */
  readonly kind: 'incomplete' | 'damaged' | 'wrong-key' | 'old-script' | 'partial'
  readonly why: Message
  /**
   * The backup in the chain that has the defect. If this is undefined, the text in `why` may still name that backup.
   */
  readonly link?: string
  /** The incomplete backups of the chain, until kdr has read whether they lack records (candidate-contents.ts). */
  readonly incompleteLinks?: readonly string[]
  /** Set if the chain only lacks archives, so that --allow-gaps can restore the rest. */
  readonly hasGaps?: true
  /** The damaged file, if the error names one. */
  readonly file?: string | undefined
}

export interface BackupCandidate {
  readonly name: string
  /** When the backup began: it has every record that was committed before. NaN if unknown. */
  readonly at: Instant
  /** The id of the cluster, or null if the backup does not name it. */
  readonly clusterId: string | null
  /** Its manifest file, if kdr can read that. */
  readonly manifest?: ClusterBackup
  /** A copy that kdr saved of topics before it deleted them is restored only if the operator names it. */
  readonly isSavedCopy?: boolean
  /** The names of all backups that a restore reads, this one first. */
  readonly links: readonly string[]
  /** Why the backup cannot be used, or null if its chain has all records. */
  readonly defect: BackupDefect | null
  /** The metadata that it lacks, in words. */
  readonly lacks?: string
  /** The records that a restore of it has, if kdr has counted them. */
  readonly records?: number
}

const damagedDefect = (why: Message): BackupDefect => ({ kind: 'damaged', why })

/**
 * Returns the first defect that the manifest files show in a chain, or null. `links` has the chain's backups, newest
 * first. `broken` gives the reason for each damaged backup, and `missing` describes a backup that the chain lacks.
 */
const findChainDefect = (
  links: readonly BackupManifest[],
  broken: ReadonlyMap<string, string>,
  missing: string | null,
): BackupDefect | null => {
  if (missing !== null) return damagedDefect(missing)
  for (const [at, link] of links.entries()) {
    const isCandidateItself = at === 0
    const why = broken.get(link.name)
    if (why !== undefined)
      return damagedDefect(isCandidateItself ? why : `it continues ${link.name}, which is corrupted: ${why}`)
    if (isCandidateItself && getBackupStatus(link) === 'empty') return { kind: 'incomplete', why: 'it has no topic' }
  }
  // An incomplete backup is no defect if the next one has read everything that it lacked.
  const incompleteLinks = links.flatMap((link, at) =>
    link.status === 'complete' || isMendedBy(link, links[at - 1]) ? [] : link.name,
  )
  return incompleteLinks.length === 0 ? null : { kind: 'incomplete', why: 'it is incomplete', incompleteLinks }
}

/**
 * Lists every backup of the store as a candidate, newest first. Unfinished archives are left out. Archives of the old
 * script must not change the choice among kdr's own backups, so they count only if there are none of those, or if the
 * operator has `named` another backup. Throws the store's errors.
 */
export const listRebuildCandidates = async (
  store: BackupStoreReader,
  signal: AbortSignal,
  named: string | null = null,
): Promise<readonly BackupCandidate[]> => {
  // `loose` has the archives without a manifest file. Either kdr wrote them, or its predecessor, the old script.
  const { backups, damaged: broken, loose } = await scanStoreFor(store, { around: [named] }, signal)
  const unlisted = await classifyUnlistedArchives(store, loose, signal)
  const byName = new Map(backups.map((manifest) => [manifest.name, manifest]))
  const linked = linkBackups({ backups, damaged: broken })
  const reasons = new Map(broken.map(({ name, why }) => [name, why]))

  const withoutManifest = (name: string, defect: BackupDefect) => ({
    name,
    at: parseBackupNameTime(name),
    clusterId: null,
    links: [name],
    defect,
  })

  const candidates: BackupCandidate[] = [
    ...orderBackups(backups)
      .toReversed()
      .map(({ backup: manifest, at }) => {
        const chain = listChain(manifest, linked)
        const links = chain.toReversed()
        const defect = findChainDefect(links, reasons, findBrokenChainLink(chain, linked))
        return {
          name: manifest.name,
          at,
          clusterId: manifest.cluster_id,
          manifest,
          isSavedCopy: isSavedCopy(manifest),
          links: links.map(({ name }) => name),
          defect,
        }
      }),
    ...broken.filter(({ name }) => !byName.has(name)).map(({ name, why }) => withoutManifest(name, damagedDefect(why))),
    ...unlisted
      // An archive is `whole` if kdr wrote it to its end, so that only its manifest file is missing.
      .filter(({ kind }) => kind === 'whole')
      .map(({ name }) =>
        withoutManifest(
          name,
          damagedDefect(advise`its manifest is missing; ${kdr('backup', 'verify', name, '--relist')} writes it again`),
        ),
      ),
  ]

  if (!candidates.some(({ name, isSavedCopy }) => (named === null ? !isSavedCopy : name === named))) {
    const why = 'an archive of the old script: text only, without headers and binary values'
    for (const { name, date } of (await listLegacyArchives(store, unlisted, signal)).legacy)
      candidates.push({ ...withoutManifest(name, { kind: 'old-script', why }), at: parseInstant(date) })
  }

  // A backup of unknown date may be the newest, so it comes first. Two of them give NaN, which `|| 0` makes a tie.
  const getSortTime = ({ at }: BackupCandidate): Instant => (Number.isNaN(at) ? Number.POSITIVE_INFINITY : at)
  return candidates.sort((one, other) => getSortTime(other) - getSortTime(one) || 0)
}

/** Returns the name of the backup in the candidate's chain that has the defect. */
export const findDefectiveLink = ({ name, links, defect }: BackupCandidate): string =>
  defect?.link ?? links.find((link) => defect?.file?.startsWith(`${link}.`)) ?? name

const DEFECT_BY_ERROR_CODE: Readonly<Partial<Record<ErrorCode, BackupDefect['kind']>>> = {
  'wrong-key': 'wrong-key',
  'archive-corrupt': 'damaged',
  'chain-broken': 'damaged',
  'format-unknown': 'damaged',
  'object-archived': 'damaged',
}
export const DEFECT_CODES = Object.keys(DEFECT_BY_ERROR_CODE) as readonly ErrorCode[]

const findLeftOutTopics = (manifest: ArchiveManifest | undefined): BackupDefect | null => {
  const topics = manifest === undefined ? [] : listTopicsLeftOutOfBackup(manifest)
  return topics.length === 0
    ? null
    : { kind: 'partial', why: `it leaves out ${plural(topics.length, 'topic')}: ${joinTruncated(topics)}` }
}

/** Returns the manifest of this one backup, not of its chain, or undefined if it is damaged or the key does not fit. */
const readOwnManifest = (
  store: BackupStoreReader,
  { name }: BackupCandidate,
  signal: AbortSignal,
): Promise<ArchiveManifest | undefined> =>
  loadManifestPair(store, name, signal).then(({ manifest }) => manifest, onCode(undefined, ...DEFECT_CODES))

/**
 * Returns a `partial` defect if the backup leaves out topics, or null if it has them all or cannot be read. This reads
 * only one manifest, and so is quick enough for a store with a backup for every few minutes.
 */
export const checkForPartialBackup = async (
  store: BackupStoreReader,
  candidate: BackupCandidate,
  signal: AbortSignal,
): Promise<BackupDefect | null> => findLeftOutTopics(await readOwnManifest(store, candidate, signal))

/**
 * Returns the candidate with any defect that opening its chain reveals. Reads the manifests of the chain and one
 * encrypted entry for each set of keys, which may have changed between two backups. Throws the store's errors.
 */
export const inspectCandidate = async (
  { store, opener: keyring, signal }: BackupSearch,
  candidate: BackupCandidate,
): Promise<BackupCandidate> => {
  // This names the backup whose key is being tried, so that an error can be attributed to it.
  let link: string | null = null
  try {
    const request = [store, candidate.name, keyring, signal] as const
    const chain = candidate.defect?.hasGaps
      ? (await openRemainingChain(...request)).archives
      : await openBackupChain(...request)
    for (const archive of selectKeySamples(chain)) {
      link = archive.manifest.name
      await tryKeys([archive], signal)
    }
    return { ...candidate, defect: candidate.defect ?? findLeftOutTopics(chain.at(-1)?.manifest) }
  } catch (error) {
    const kind = error instanceof KdrError ? DEFECT_BY_ERROR_CODE[error.code] : undefined
    if (kind === undefined || !(error instanceof KdrError)) throw error
    return { ...candidate, defect: { kind, why: error.message, file: error.file, ...(link === null ? {} : { link }) } }
  }
}

export interface BackupSearch {
  readonly store: BackupStoreReader
  readonly criteria: BackupCriteria
  /** The keys that open encrypted backups, or null if none are configured. */
  readonly opener: ArchiveKeyring | null
  readonly signal: AbortSignal
}

/** What kdr knows about the cluster to restore, and which backup the operator asks for. */
export interface BackupCriteria {
  /** The id of a cluster that is not lost. If the store has backups with this id, only they count. */
  readonly clusterId?: string | null
  /** An exact name, or null for the newest. */
  readonly name: string | null
  readonly toTime: Instant | null
  /** The advertised addresses of this cluster's brokers. */
  readonly endpoints: readonly string[]
  /** The cluster runs on Docker, where brokers may have advertised the ids of containers that are gone. */
  readonly isOnDocker?: boolean
  /** The cluster's Docker Compose project. */
  readonly project?: string
  /** Asks the platform whether a backup with other broker addresses belongs to this cluster. */
  readonly isOwn?: SavedDeploymentAccess['isOwn']
  /**
   * The id of the cluster that answers now, and when its first node started. That cluster may have been built after the
   * loss. Its backups are then useless, because they have only the records that it still has itself. `since` is null if
   * the nodes could not be read. With `isAssumedLost`, a rehearsal pretends that this very cluster is lost.
   */
  readonly answering: { readonly id: string; readonly since: Instant | null; readonly isAssumedLost?: true } | null
  readonly now: Instant
  /** Builds the command that restores the backup with this name, for the advice in errors. */
  readonly command: (name: string, ...flags: readonly string[]) => Message
  readonly allowGaps?: true | undefined
}

interface BackedUpCluster {
  readonly id: string
  /**
   * The cluster's backups, newest first. Damaged ones are included: if all are damaged, kdr must not take the backups
   * of another cluster.
   */
  readonly backups: readonly BackupCandidate[]
}

const groupByCluster = (listed: readonly BackupCandidate[]): readonly BackedUpCluster[] => {
  const ids = new Set(listed.flatMap(({ clusterId }) => (clusterId === null ? [] : [clusterId])))
  return [...ids].map((id) => ({ id, backups: listed.filter(({ clusterId }) => clusterId === id) }))
}

/** How many manifests kdr tries to read for a cluster's broker addresses before it treats them as unknown. */
const MAX_MANIFEST_ATTEMPTS = 5

/**
 * Returns the advertised addresses of the cluster's brokers at the time of a backup, or null if kdr can read no
 * manifest that has them.
 */
const readClusterAddresses = async (
  store: BackupStoreReader,
  { backups }: BackedUpCluster,
  signal: AbortSignal,
): Promise<readonly string[] | null> => {
  const damaged = (candidate: BackupCandidate): boolean => candidate.defect?.kind === 'damaged'
  const inOrder = [...backups.filter((each) => !damaged(each)), ...backups.filter(damaged)]
  for (const candidate of inOrder.slice(0, MAX_MANIFEST_ATTEMPTS)) {
    const brokers = (await readOwnManifest(store, candidate, signal))?.kafka_brokers
    if (brokers) return brokers.split(',')
  }
  return null
}

/**
 * Picks the lost cluster from `ours`, the clusters whose backups may belong to it, newest first. The result has one item
 * for each id that the lost cluster has had, and is null if kdr cannot tell. The cluster that answers now counts as the
 * lost one only if it has backups from before its nodes were started.
 */
const selectLostCluster = async (
  { store, criteria: { answering }, signal }: BackupSearch,
  ours: readonly BackedUpCluster[],
  listed: readonly BackupCandidate[],
): Promise<readonly BackedUpCluster[] | null> => {
  const backups = listed.flatMap(({ manifest }) => manifest ?? []).reverse()
  const live = ours.find(({ id }) => id === answering?.id)
  const others = ours.filter((each) => each !== live)
  const since = answering?.since ?? null
  if (live !== undefined && answering?.isAssumedLost) return [live]
  if (live !== undefined && since === null) return null

  const hasReplaced = (id: string, older: readonly BackedUpCluster[], evidence: Omit<ClusterEvidence, 'backups'>) => {
    const formerIds = listFormerIds({ backups, ...evidence }, id)
    return older.every((each) => formerIds.includes(each.id))
  }
  if (live?.backups.some(({ at }) => since !== null && at < since)) {
    // An empty replacement that has restarted also has the addresses of the lost cluster, and the note of its reset.
    const notes = others.length === 0 ? [] : (await readAllNotes(store, signal)).filter(provesSuccession)
    return hasReplaced(live.id, others, { notes }) ? ours : null
  }
  const lookalikes = others.map(({ id }) => id)
  const isOneLine = others.every(({ id }, at) => hasReplaced(id, others.slice(at + 1), { lookalikes }))
  return others.length > 0 && isOneLine ? others : null
}

const severalClustersError = (
  clusters: readonly BackedUpCluster[],
  where: string,
  { command, endpoints }: BackupCriteria,
): KdrError => {
  const newest = clusters.flatMap(({ backups }) => backups.slice(0, 1)).slice(0, 3)
  const what =
    clusters.length === 1
      ? `the backups in ${where} come from a cluster with other broker addresses than ` +
        joinTruncated([...new Set(endpoints)])
      : `${where} has backups of ${clusters.length} clusters, ` +
        'and kdr cannot tell by the broker addresses which of them is this one'
  const hint = advise`${kdrNext('backup', 'show', newest[0]?.name ?? 'latest')} prints the brokers of a backup; then name a backup:
      ${joinAdvice(
        newest.map(({ name }) => command(name)),
        ', or ',
      )}`
  return usageError(what, hint, 'several-clusters')
}

/**
 * Returns whether these backups belong to the cluster to restore. They do if they record one of its broker addresses,
 * or if the platform recognises them.
 */
const isOwnCluster = async (
  { store, opener: keyring, criteria: { endpoints, isOwn }, signal }: BackupSearch,
  { backups }: BackedUpCluster,
  addresses: readonly string[],
): Promise<boolean> => {
  if (addresses.some((address) => endpoints.includes(address))) return true
  const newest = backups.find(({ defect }) => defect?.kind !== 'damaged')
  if (isOwn === undefined || newest === undefined) return isOwn?.(addresses, undefined) ?? false
  const metadata = await openArchive(store, newest.name, keyring, signal)
    .then((archive) => archive.metadata(signal))
    .catch(onCode(undefined, ...DEFECT_CODES))
  return isOwn(addresses, metadata?.deployment)
}

/**
 * Drops the newest backups if they have no records. If no backup has records, all are kept. A cluster can come back
 * empty, and a scheduled backup then saves its empty topics.
 */
const omitBackupsAfterLoss = async ({ store, signal }: BackupSearch, own: readonly BackupCandidate[]) => {
  for (const [at, candidate] of own.entries()) {
    const manifest = await readOwnManifest(store, candidate, signal)
    // An incomplete backup may have missed the records.
    if (
      manifest === undefined ||
      (manifest.status !== 'complete' && !lacksOnlyMetadata(manifest)) ||
      manifest.partitions.some(({ topic, end }) => isUserTopic(topic) && end !== '0')
    )
      return own.slice(at)
  }
  return own
}

/** Returns whether the host is Docker's default host name, which changes with every container. */
const hasContainerIdAsHost = (address: string): boolean => /^[0-9a-f]{12}:\d+$/.test(address)

/**
 * Returns whether a backup's broker addresses are container ids or container IP addresses. Those change, so a mismatch
 * does not prove that the backup is of another cluster. Any cluster may have used an IP address, so IP addresses count
 * only if the store has a record of this compose project's brokers.
 */
export const areContainerAddresses = async (
  {
    store,
    criteria: { isOnDocker, project },
    signal,
  }: Pick<BackupSearch, 'store' | 'signal'> & { readonly criteria: Pick<BackupCriteria, 'isOnDocker' | 'project'> },
  addresses: readonly string[],
): Promise<boolean> => {
  if (isOnDocker && addresses.every(hasContainerIdAsHost)) return true
  if (project === undefined || !addresses.every((address) => /^[\d.]+:\d+$/.test(address))) return false
  return (await readSavedNodes(store, project, signal)).some(({ roles }) => roles.includes('broker'))
}

/** Lists the clusters whose backups may be of the one to restore, the one with the newest backup first. */
export const listOwnClusters = async (
  search: BackupSearch,
  listed: readonly BackupCandidate[],
): Promise<readonly BackedUpCluster[]> => {
  const { store, criteria, signal } = search
  const clusters = groupByCluster(listed)
  const ours: BackedUpCluster[] = []
  for (const cluster of clusters) {
    const addresses = cluster.id === criteria.answering?.id ? null : await readClusterAddresses(store, cluster, signal)
    const isOnlyCandidate =
      clusters.length === 1 && addresses !== null && (await areContainerAddresses(search, addresses))
    // Backups without addresses may be of this cluster, so kdr must not silently leave them out.
    if (addresses === null || isOnlyCandidate || (await isOwnCluster(search, cluster, addresses))) ours.push(cluster)
  }
  return ours
}

/**
 * Returns the listed backups that belong to the cluster to restore. Throws `several-clusters` if kdr cannot tell which
 * they are.
 */
export const filterOwnBackups = async (
  search: BackupSearch,
  all: readonly BackupCandidate[],
): Promise<readonly BackupCandidate[]> => {
  const { store, criteria } = search
  const listed = all.filter((candidate) => !candidate.isSavedCopy)
  const clusters = groupByCluster(listed)
  if (clusters.some(({ id }) => id === criteria.clusterId))
    return listed.filter(({ clusterId }) => clusterId === null || clusterId === criteria.clusterId)
  // All backups belong to the cluster that answers now, so it was not rebuilt. That is the case when the operator tries
  // the recovery on a healthy cluster.
  if (clusters.every(({ id }) => id === criteria.answering?.id)) return omitBackupsAfterLoss(search, listed)

  const ours = await listOwnClusters(search, listed)
  const lost = await selectLostCluster(search, ours, listed)
  if (lost === null) throw severalClustersError(clusters, store.location, criteria)

  const own = listed.filter(({ clusterId }) => clusterId === null || lost.some(({ id }) => id === clusterId))
  return omitBackupsAfterLoss(search, own)
}
