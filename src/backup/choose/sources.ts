// Chooses the other backups that a restore reads besides the chain of its own: for --to-time the chains on both sides
// of that moment, and the backups that have metadata which these lack. None is newer than the restored backup.

import { compact, omitUndefined, unique } from '../../collections.ts'
import { errorMessage, onCode } from '../../errors.ts'
import { advise } from '../../model/advice.ts'
import { type Instant, parseInstant } from '../../units.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { listClusterHistory } from '../history/predecessors.ts'
import { tryReadManifest } from '../history/truncations.ts'
import { createLenderTest, listMetadataLacks } from '../moment/borrow.ts'
import { readCutTime } from '../moment/rewind.ts'
import { scanStoreFor } from '../read/catalog.ts'
import { openBackupChain } from '../read/chain.ts'
import { getGeneration, isSavedCopy } from '../read/chain-ids.ts'
import { type ChainLinks, linkBackups, listChain } from '../read/links.ts'
import type { OpenedStore } from '../read/opened-store.ts'
import { openArchive } from '../read/read-archive.ts'
import { listTopicsLeftOutOfBackup } from '../read/topic-selection.ts'
import type { RestoreOptions, RestoreSources } from '../restore/options.ts'
import { createTopicMatcher } from '../restore/select-topics.ts'
import { tryReadNotes } from '../store/reset-notes.ts'
import { DEFECT_CODES } from './candidates.ts'
import { findRemainder } from './latest.ts'
import { adviseRemainder, type CurrentRestore } from './passed-over.ts'
import { findWindowSources } from './window-sources.ts'

/** The most incomplete backups in which kdr looks for missing metadata, before it takes the last complete one. */
const MAX_INCOMPLETE_LENDERS = 50

interface SourceSearch extends OpenedStore {
  readonly named: BackupManifest
  /** The backups of the cluster up to `named`, oldest first. */
  readonly history: readonly BackupManifest[]
  readonly links: ChainLinks
  readonly signal: AbortSignal
}

const getSourceDate = ({ date }: BackupManifest): Instant => parseInstant(date)

/** Returns why the chain of a backup cannot be opened, or null. An outage of the store is thrown. */
const findDefect = async ({ store, keyring, signal }: SourceSearch, { name }: BackupManifest) => {
  try {
    await (await openBackupChain(store, name, keyring, signal)).at(-1)?.metadata(signal)
    return null
  } catch (error) {
    return onCode(`kdr cannot read ${name}: ${errorMessage(error)}`, ...DEFECT_CODES)(error)
  }
}

/** Returns a function that finds the first of some backups whose chain was made for all wanted topics. */
const createCoverSearch = async ({ store, named, signal }: SourceSearch, options: RestoreOptions) => {
  const wanted = new Set((await tryReadManifest(store, named, signal))?.topics.filter(createTopicMatcher(options)))
  const partialChains = new Set<string>()
  return async (backups: readonly BackupManifest[]): Promise<BackupManifest | undefined> => {
    for (const one of backups) {
      if (getGeneration(one) > 0 || one.chain.id === named.chain.id) return one
      // A chain without a generation has only some topics, or is from an older kdr.
      const manifest = partialChains.has(one.chain.id) ? null : await tryReadManifest(store, one, signal)
      const leftOut = manifest && listTopicsLeftOutOfBackup(manifest)
      const mayBePartial = getGeneration(named) === 0 && manifest?.topics.some((topic) => wanted.has(topic))
      if (leftOut?.length === 0 || (mayBePartial && !leftOut?.some((topic) => wanted.has(topic)))) return one
      partialChains.add(one.chain.id)
    }
    return undefined
  }
}

/**
 * Finds the last backups of the chain that was active at `time`, and of the chain that continues it. `cutOff` has the
 * backups of the active chain that the moment needs and kdr cannot use, newest first.
 */
const findChainsAround = async (search: SourceSearch, options: RestoreOptions, time: Instant) => {
  const { store, keyring, named, history, links, signal } = search
  const findCovering = await createCoverSearch(search, options)
  const findEnd = (backup: BackupManifest): BackupManifest =>
    backup.chain.id === named.chain.id
      ? named
      : (history.findLast((one) => one.chain.id === backup.chain.id && links.isUsable(one.name)) ?? backup)
  const checkEnd = async (end: BackupManifest) => (end === named ? null : findDefect(search, end))
  const findNextEnd = async (later: readonly BackupManifest[]): Promise<BackupManifest> => {
    const end = findEnd((await findCovering(later)) ?? named)
    return (await checkEnd(end)) === null ? end : findNextEnd(later.filter(({ chain }) => chain.id !== end.chain.id))
  }

  const earlier = history.filter((one) => getSourceDate(one) <= time).reverse()
  const later = history.filter((one) => getSourceDate(one) > time)
  let before = await findCovering(earlier)
  // A new chain is not active before it has chosen its end offsets, nor while kdr protect still extends the old one.
  if (before?.type === 'full' && (await checkEnd(before)) === null) {
    const previous = await findCovering(earlier.slice(earlier.indexOf(before) + 1))
    const cutAt = await readCutTime(await openArchive(store, before.name, keyring, signal), signal)
    if (previous !== undefined && (cutAt > time || later[0]?.chain.id === previous.chain.id)) {
      later.unshift(before)
      before = previous
    }
  }

  const active = before && findEnd(before)
  const defect = active && (await checkEnd(active))
  if (active !== undefined && defect === null && (active === named || getSourceDate(active) >= time)) return { active }
  const others = later.filter(({ chain }) => chain.id !== active?.chain.id)
  const [following, next] = [(await findCovering(others)) ?? named, await findNextEnd(others)]

  // If a chain in between is gone, `active` may be an older one, with records that were erased on purpose since.
  const hasChainBefore = history.some(
    (one) => one.cluster_id === following.cluster_id && getGeneration(one) === getGeneration(following) - 1,
  )
  const isPruned =
    getGeneration(following) > 1 && !hasChainBefore && getSourceDate(listChain(following, links)[0] ?? following) > time
  const older = active === undefined ? '' : `; ${active.name} is older, and may have erased records`
  const unusable =
    defect ?? (isPruned ? `the store no longer has the chain before ${following.name}${older}` : undefined)
  const cutOff = history
    .filter(({ chain }) => !isPruned && chain.id === active?.chain.id && chain.sequence >= active.chain.sequence)
    .filter(({ name }) => !links.isUsable(name))
    .reverse()
  return active === undefined || unusable !== undefined ? { active: next, unusable, cutOff } : { active, next, cutOff }
}

/** Finds the backups of other chains that have the metadata which `backup` lacks. */
const findLenders = async (search: SourceSearch, backup: BackupManifest): Promise<readonly BackupManifest[]> => {
  const { store, history, links, signal } = search
  const manifest = backup.status === 'complete' ? null : await tryReadManifest(store, backup, signal)
  let lacks = manifest === null ? [] : listMetadataLacks({ manifest })
  const ownChain = new Set(listChain(backup, links))
  const lenders: BackupManifest[] = []
  for (const [step, one] of history
    .slice(0, Math.max(0, history.indexOf(backup)))
    .reverse()
    .entries()) {
    if (lacks.length === 0) break
    if (!links.isUsable(one.name) || (step >= MAX_INCOMPLETE_LENDERS && one.status !== 'complete')) continue
    const found = await tryReadManifest(store, one, signal)
    if (found === null) continue
    const has = createLenderTest({ manifest: found })
    if (!lacks.some(has) || (!ownChain.has(one) && (await findDefect(search, one)) !== null)) continue
    if (!ownChain.has(one)) lenders.push(one)
    lacks = lacks.filter((lack) => !has(lack))
  }
  return lenders
}

/**
 * Returns the options with their field `sources`. If --to-time lies after a gap of an earlier chain, `earlierTopics`
 * names that gap. Throws the store's errors.
 */
export const withSources = async (
  opened: OpenedStore,
  options: RestoreOptions,
  now: Instant,
  signal: AbortSignal,
  current: CurrentRestore = options,
): Promise<RestoreOptions> => {
  const { name, fromTime: from } = options
  // The end of a window is no moment of the cluster.
  const toTime = from === undefined ? options.toTime : null
  const listing = await scanStoreFor(opened.store, { around: [name, toTime] }, signal)
  const named = listing.backups.find((one) => one.name === name)
  const window = from !== undefined && {
    window: await findWindowSources(opened.store, listing, { name, from }, signal),
  }
  // An archive of the old script and a saved copy stand alone.
  if (named === undefined || isSavedCopy(named))
    return { ...options, sources: { ...window, lenders: [], chosenAt: now } }

  const all = listClusterHistory(listing.backups, named.cluster_id, await tryReadNotes(opened.store, signal)).filter(
    (one) => !isSavedCopy(one),
  )
  const search = {
    ...opened,
    named,
    history: all.slice(0, all.indexOf(named) + 1),
    links: linkBackups(listing),
    signal,
  }
  const around = toTime === null ? undefined : await findChainsAround(search, options, toTime)
  const before = around && listChain(around.active, search.links).findLast((one) => getSourceDate(one) <= (toTime ?? 0))
  const lenders = new Set<BackupManifest>()
  for (const backup of unique(compact([named, before])))
    for (const one of await findLenders(search, backup)) lenders.add(one)

  const sources: RestoreSources = {
    ...omitUndefined({ active: around?.active.name, next: around?.next?.name, unusable: around?.unusable }),
    ...window,
    lenders: all.filter((one) => lenders.has(one)).map((one) => one.name),
    chosenAt: now,
  }
  const rest = around?.cutOff && (await findRemainder(opened.store, listing, around.cutOff, signal))
  if (rest === undefined || options.what === 'metadata') return { ...options, sources }
  const gap = {
    what: `any records that only the chain of ${rest.name} has`,
    why: advise`the chain of ${rest.name} lacks an archive, and kdr reads past that gap only if you name this backup;
      ${rest.lacks}; ${adviseRemainder(rest.name, current, opened.store.location)}`,
  }
  return { ...options, sources, earlierTopics: [...(options.earlierTopics ?? []), gap] }
}
