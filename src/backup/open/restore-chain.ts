// Opens what a restore reads: the cluster as one backup has it, as it was at `--to-time` (see src/backup/moment), or
// a window of time.
import { compact, unique } from '../../collections.ts'
import { hasCode, KdrError, onKdrError } from '../../errors.ts'
import { advise } from '../../model/advice.ts'
import type { Instant } from '../../units.ts'
import { openWindowChains } from '../choose/window-sources.ts'
import type { ArchiveReference } from '../format/manifest.ts'
import { openLatestState, openStateAtMoment, prependChains } from '../moment/open.ts'
import { openReleasedMoment } from '../moment/released.ts'
import { describeGaps, formatGapRestore, selectGaps, trimOverlaps } from '../read/chain-gaps.ts'
import { indexArchivePartitions, iterateSegments } from '../read/stored-partitions.ts'
import { tryKeys } from '../read/try-keys.ts'
import { filterArchive, keepTimeWindow } from '../restore/archive-view.ts'
import type { RestoreArchive, RestoreChain, RestoreOptions, WindowSources } from '../restore/options.ts'
import { applyLogStarts, listRescuedChains } from '../restore/retained.ts'
import { createTopicMatcher, selectTopicsToRestore } from '../restore/select-topics.ts'
import { buildWindowCopy } from '../window/copy.ts'

type Archives = RestoreChain['archives']
type ArchiveReferences = readonly ArchiveReference[]

/** Returns the archives that have records of these topics. */
const listLoadedArchives = (archives: Archives, topics: ReadonlySet<string>): Archives => {
  const loaded = new Set<RestoreArchive>()
  for (const rows of indexArchivePartitions(archives, topics).values())
    for (const parts of rows.values()) for (const { archive } of iterateSegments(parts)) loaded.add(archive)
  return [...loaded]
}

type ChainOpener = (name: string, chosen: ArchiveReferences, allowGaps?: boolean) => Promise<RestoreChain>

/** Opens the chain of the restored backup. If it lacks an archive, the error says how to restore the rest. */
const openNamedChain = async (
  open: ChainOpener,
  { name, what, store, toTime, allowGaps, isRetentionOnly }: RestoreOptions,
  chosen: ArchiveReferences,
  signal: AbortSignal,
): Promise<RestoreChain> => {
  const explain = async (error: KdrError): Promise<never> => {
    const isMissing = hasCode(error, 'chain-broken', 'archive-corrupt')
    const rest = isMissing ? await open(name, [], true).catch(onKdrError(signal, () => null)) : null
    if (!rest?.gaps?.length) throw error
    const command = formatGapRestore(name, isRetentionOnly ? 'retention' : what, store)
    throw new KdrError(advise`${error.text}; ${describeGaps(selectGaps(rest, toTime))}`, {
      code: error.code,
      exit: error.exit,
      hint: advise`put the missing files back, or restore the rest: ${command}`,
      cause: error,
    })
  }
  if (!allowGaps) return open(name, chosen).catch(onKdrError(signal, explain))

  const chain = await open(name, chosen, true)
  const archives: RestoreArchive[] = []
  for (const [at, archive] of chain.archives.entries()) {
    const next = chain.archives[at + 1]
    const isBeforeGap = next !== undefined && chain.gaps?.some((gap) => gap.next === next.manifest.name)
    archives.push(isBeforeGap ? await trimOverlaps(archive, next, signal) : archive)
  }
  return { ...chain, archives, gaps: selectGaps(chain, toTime) }
}

const openState = async (
  open: ChainOpener,
  options: RestoreOptions,
  chosen: ArchiveReferences,
  signal: AbortSignal,
): Promise<RestoreChain> => {
  const { name, toTime, earlier, sources } = options
  // `chosen` has the chains one after the other. Each ends with the backup by whose name it is opened.
  const chains = new Map<string, Archives>()
  let rest = chosen
  const rescued = listRescuedChains(options)
  for (const other of unique(compact([...rescued.keys(), earlier, sources?.active, sources?.next])).filter(
    (one) => one !== name,
  )) {
    const length = rest.findIndex((one) => one.name === other) + 1
    chains.set(other, (await open(other, rest.slice(0, length))).archives)
    rest = rest.slice(length)
  }
  const named = await openNamedChain(open, options, rest, signal)
  if (named.lossy !== null || named.archives.length === 0) return named
  const chain = toTime === null ? { ...named, asStored: named.archives } : named
  if (sources === undefined) return openReleasedMoment(chain, [...chains.values()].flat(), options, signal)

  const lenders: RestoreArchive[] = []
  for (const lender of sources.lenders) lenders.push(...(await open(lender, [])).archives.slice(-1))
  chains.set(name, chain.archives)
  const state =
    toTime === null
      ? await openLatestState(chain.archives, lenders, options, signal)
      : await openStateAtMoment([...chains.values()], lenders, { ...options, toTime, sources }, signal)
  if (rescued.size > 0) {
    const before = Array.from(rescued, ([last, topics]) => ({ archives: chains.get(last) ?? [], topics }))
    return { ...named, ...state, archives: await prependChains(before, state.archives, signal) }
  }
  // If other chains have all records of the moment, this one supplies only ACLs and the like.
  const hasRecords = toTime === null || [sources.active ?? name, sources.next].includes(name)
  return { ...chain, ...state, ...(chain.gaps && !hasRecords && { gaps: [] }) }
}

/** Opens a window of time (see src/backup/window). With `retainedOnly`, it has only what Kafka still had. */
const openWindow = async (
  open: ChainOpener,
  options: RestoreOptions,
  { from, ...sources }: WindowSources & { readonly from: Instant },
  signal: AbortSignal,
): Promise<RestoreChain> => {
  const present = { ...options, toTime: null }
  const named = await openState(open, present, [], signal)
  const topics = new Set(named.archives.at(-1)?.manifest.topics.filter(createTopicMatcher(options)))
  const retained = options.retainedOnly ? await applyLogStarts(named.archives, topics, present, signal) : null
  const chains = await openWindowChains(
    (name) => open(name, [], true),
    retained ? { ...named, ...retained } : { ...named, archives: named.asStored ?? named.archives },
    { ...(retained ? { chains: [], unreadable: [] } : sources), from },
    signal,
  )
  const copy = await buildWindowCopy(named, chains, options, { from, to: options.toTime ?? Infinity }, signal)
  return { ...copy, ...(retained?.deleted && { deleted: retained.deleted }) }
}

const LATE_RECORDS = {
  what: 'possible late records of the window',
  why: 'an older kdr has planned this copy, and could miss them: copy the window again, with another --topic-prefix',
}

/** Hides the records before --from-time as kdr 0.11.0 did, so that its open runs end with the plan in their journal. */
const applyTimeWindow = async (
  archives: Archives,
  topics: ReadonlySet<string>,
  { fromTime, toTime }: RestoreOptions,
  signal: AbortSignal,
): Promise<Archives> => {
  if (fromTime === undefined) return archives
  const filter = keepTimeWindow(fromTime, toTime)
  const views: RestoreArchive[] = []
  for (const archive of archives)
    views.push(await filterArchive(archive, ({ topic }) => (topics.has(topic) ? filter : undefined), signal))
  return views
}

/**
 * Opens what a restore with these options reads, and tries the keys on it. `chosen` has the archives that an earlier
 * call has returned.
 */
export const openRestoreChain = async (
  open: ChainOpener,
  options: RestoreOptions,
  chosen: ArchiveReferences,
  signal: AbortSignal,
): Promise<RestoreChain> => {
  const [from, window] = [options.fromTime, options.sources?.window]
  if (from !== undefined && window !== undefined) return openWindow(open, options, { ...window, from }, signal)
  const chain = await openState(open, options, chosen, signal)
  const last = chain.archives.at(-1)
  if (last === undefined || chain.lossy !== null) return chain
  const { topics } = selectTopicsToRestore((await last.metadata(signal)).topics, options)
  const loaded = new Set(options.what === 'metadata' ? [] : topics.map(({ source }) => source.name))
  const retained = await applyLogStarts(
    await applyTimeWindow(chain.archives, loaded, options, signal),
    loaded,
    options,
    signal,
  )
  if (retained.archives.some(({ manifest }) => manifest.encryption !== null))
    await tryKeys(listLoadedArchives(retained.archives, loaded), signal)
  const gaps = chain.gaps?.map((gap) => ({ ...gap, topics: gap.topics.filter((topic) => loaded.has(topic)) }))
  const moment = chain.moment ?? { missing: [], afterLastBackup: null, differences: [] }
  const late = from !== undefined && { moment: { ...moment, missing: [...moment.missing, LATE_RECORDS] } }
  const former = new Map(options.earlyDeletions?.map(({ topic, formerRetention }) => [topic, formerRetention]))
  const rescued = !options.retainedOnly && {
    rescued: new Map(retained.deleted.map(({ topic }) => [topic, former.get(topic) ?? {}])),
  }
  return { ...chain, ...retained, ...rescued, ...(gaps && { gaps }), ...late }
}
