// Reads the metadata that belongs to the state of a restore, and presents that state as one chain. For a moment:
//
// - Topics, partitions and records are those that state.ts decides, apart from the rewind of rewind.ts.
// - Groups come from the next backup, and what it lacks from the one before. After a rewind, they come from its backup.
// - ACLs, users, quotas and schemas are the newest, because a revoked permission must not come back unasked.
import { compact, sumBy } from '../../collections.ts'
import { type Instant, parseInstant } from '../../units.ts'
import type { BackupMetadata, TopicBackup } from '../format/manifest.ts'
import { decodeMetadataLack, EXCLUDED_REASON, type MetadataPart } from '../format/stored-reasons.ts'
import { listStoredPartitions, type StoredPartition } from '../read/stored-partitions.ts'
import { listTopicsLeftOutOfBackup } from '../read/topic-selection.ts'
import type { BorrowedPart, RestoreArchive, RestoreChain, RestoreOptions, RestoreSources } from '../restore/options.ts'
import { createTopicMatcher, selectTopicsToRestore } from '../restore/select-topics.ts'
import { type CompletedMetadata, omitMetadataLacks, postponeCompaction, readCompletedMetadata } from './borrow.ts'
import { describeAccessChanges, describeMoment } from './describe.ts'
import { planRewind } from './rewind.ts'
import { chooseSettingsAtMoment, type SettingChange } from './settings.ts'
import { type ArchiveIndex, type ClusterAtMoment, decideMoment, indexArchives, type TopicAtMoment } from './state.ts'
import { joinGroups, viewArchives, withMetadata } from './view.ts'

type Archives = RestoreChain['archives']
type RestoredState = Omit<RestoreChain, 'lossy'>
type MomentOptions = RestoreOptions & { readonly toTime: Instant; readonly sources: RestoreSources }

const GROUP_PARTS: readonly (MetadataPart | undefined)[] = ['groups', 'shareGroups']
const SETTING_PARTS: readonly MetadataPart[] = ['settings', 'inheritedSettings']

const getArchiveDate = ({ manifest }: RestoreArchive): Instant => parseInstant(manifest.backup_date)

/** Reads the metadata of the archive `at`, with its missing parts from earlier backups. */
const readMetadataAt = (archives: Archives, lenders: Archives, at: number, signal: AbortSignal) => {
  const archive = archives[at] as RestoreArchive
  const earlier = [...lenders.filter((one) => getArchiveDate(one) <= getArchiveDate(archive)), ...archives.slice(0, at)]
  return readCompletedMetadata(
    archive,
    earlier.sort((one, other) => getArchiveDate(one) - getArchiveDate(other)),
    signal,
  )
}

/** Keeps the borrowed parts that this restore uses, and keeps settings of another time from deleting records. */
const settleBorrowing = (completed: CompletedMetadata, options: RestoreOptions, young: readonly string[] = []) => {
  const matches = createTopicMatcher(options)
  const borrowed = completed.borrowed.flatMap((one): BorrowedPart[] => {
    const names = one.names.filter(matches)
    if (one.part === 'settings') return names.length === 0 ? [] : [{ ...one, names }]
    if (GROUP_PARTS.includes(one.part)) return options.groups && options.what !== 'metadata' ? [one] : []
    return one.part === 'inheritedSettings' || (options.what !== 'data' && options.topicPrefix === null) ? [one] : []
  })
  const lent = borrowed.filter(({ from }) => from !== null)
  const withSettings = lent.flatMap(({ part, names }) => (part === 'settings' ? names : []))
  const heirs = lent.some(({ part }) => part === 'inheritedSettings') ? completed.metadata.topics : []
  const isAsked = options.what === 'metadata' || options.restoreRetention === true
  return {
    ...postponeCompaction(completed.metadata, new Set(isAsked ? [] : withSettings)),
    borrowed,
    unprovenSettings: new Set([...withSettings, ...young, ...heirs.map(({ name }) => name)]),
  }
}

/** Opens the state of the last archive of a chain. */
export const openLatestState = async (
  chain: Archives,
  lenders: Archives,
  options: RestoreOptions,
  signal: AbortSignal,
): Promise<RestoredState> => {
  const archives = chain.map(omitMetadataLacks)
  const completed = await readMetadataAt(chain, lenders, chain.length - 1, signal)
  if (completed.borrowed.length === 0) return { archives }
  const { metadata, ...borrowing } = settleBorrowing(completed, options)
  return { ...borrowing, archives: withMetadata(archives, metadata, {}) }
}

/**
 * Puts earlier chains, oldest first, before the chain of a restore. Each adds only the records of its `topics`, and
 * the next one continues where it ends.
 */
export const prependChains = (
  earlier: readonly { readonly archives: Archives; readonly topics: ReadonlySet<string> }[],
  chain: Archives,
  signal: AbortSignal,
): Promise<Archives> => {
  const index = indexArchives([...earlier.flatMap(({ archives }) => archives.map(omitMetadataLacks)), ...chain])
  const last = index.archives.length - 1
  const ends = earlier.map((_, at) => sumBy(earlier.slice(0, at + 1), ({ archives }) => archives.length) - 1)
  const records = index.getManifest(last).topics.map((topic) => {
    const rows = index.getRows(topic, last)
    const own = [...ends.filter((_, at) => earlier[at]?.topics.has(topic)), last]
    return {
      topic,
      topicId: rows[0]?.topicId ?? null,
      partitions: rows.length,
      spans: own.map((to) => index.findSpan(topic, to)),
    }
  })
  return viewArchives(index, records, signal)
}

/** Describes each topic as it was at the moment. `before` and `next` are the metadata of the two backups. */
export const describeTopicsAtMoment = (
  topics: readonly TopicAtMoment[],
  [before, next]: readonly (BackupMetadata | undefined)[],
  { views, time, now }: { readonly views: Archives; readonly time: Instant; readonly now: Instant },
) => {
  const [earlier, later] = [before, next].map((side) => new Map(side?.topics.map((one) => [one.name, one])))
  const changes = new Map<string, readonly SettingChange[]>()
  let stored: ReadonlyMap<string, readonly StoredPartition[]> | undefined
  const described = topics.map(({ topic, topicId: id, partitions, seenBy }): TopicBackup => {
    const old = seenBy === 'next' ? undefined : earlier?.get(topic)
    const fresh = seenBy === 'before' ? undefined : later?.get(topic)
    const common = { ...((old ?? fresh) as TopicBackup), id, partitions }
    if (!old?.configs || !fresh?.configs) return { ...common, configs: old?.configs ?? fresh?.configs ?? null }

    const listPartitions = () => {
      stored ??= Map.groupBy(
        listStoredPartitions(
          views,
          topics.map((one) => one.topic),
        ),
        (one) => one.topic,
      )
      return stored.get(topic) ?? []
    }
    const chosen = chooseSettingsAtMoment(
      { own: old.configs, inherited: before?.inheritedSettings ?? {} },
      { own: fresh.configs, inherited: next?.inheritedSettings ?? {} },
      { listPartitions, time, now },
    )
    changes.set(topic, chosen.changes)
    return { ...common, configs: chosen.configs }
  })
  return { described, changes, inheritedSettings: { ...next?.inheritedSettings, ...before?.inheritedSettings } }
}

/** An archive whose records or groups are complete only together with the next one is no true state of the cluster. */
const isTrueState = ({ mended = [] }: RestoreArchive): boolean =>
  mended.map(decodeMetadataLack).every((lack) => lack !== null && !GROUP_PARTS.includes(lack.part))

/** Ends the rewound topics at the archive `at`. A topic that is younger than that archive becomes empty. */
const applyTopicRewind = (
  { getRows, findSpan }: ArchiveIndex,
  topics: ClusterAtMoment['topics'],
  { at, ...rewind }: Awaited<ReturnType<typeof planRewind>>,
): ClusterAtMoment['topics'] => {
  const [rewound, compacted] = [new Set(rewind.topics), new Set(rewind.compacted)]
  return topics.map((one) => {
    if (at === null || !rewound.has(one.topic)) return one
    const spans = getRows(one.topic, at)[0]?.topicId === one.topicId ? [findSpan(one.topic, at)] : []
    return { ...one, spans, doubts: compacted.has(one.topic) ? [...one.doubts, 'compacted'] : one.doubts }
  })
}

/** Returns the borrowed parts of the backups from which the moment takes its settings. */
const listBorrowedSettings = (side: CompletedMetadata | undefined, supplies: (topic: string) => boolean) =>
  (side?.borrowed ?? [])
    .filter(({ part, from }) => SETTING_PARTS.includes(part) && from !== null)
    .map((one) => ({ ...one, names: one.names.filter(supplies) }))

/** `chains` has the active chain, the next one if `options.sources` names it, and that of the restored backup. */
export const openStateAtMoment = async (
  chains: readonly Archives[],
  lenders: Archives,
  options: MomentOptions,
  signal: AbortSignal,
): Promise<RestoredState> => {
  const { toTime: time, sources } = options
  const archives = chains.flat()
  const [index, last] = [indexArchives(archives.map(omitMetadataLacks)), archives.length - 1]
  const counts = { activeCount: chains[0]?.length ?? 0, nextCount: (sources.next && chains[1]?.length) || 0 }
  const state = decideMoment(index, counts, time)
  const read = async (at: number) => (at < 0 ? undefined : readMetadataAt(archives, lenders, at, signal))
  const [before, next] = [await read(state.before), await read(state.next)]
  const newest = await readMetadataAt(archives, lenders, last, signal)

  // A backup of some topics restores only those. Only selected topics are joined across chains, which reads records.
  const [outside, matches] = [new Set(listTopicsLeftOutOfBackup(index.getManifest(last))), createTopicMatcher(options)]
  const candidates = state.topics
    .filter(({ topic }) => !outside.has(topic))
    .map((one) => (matches(one.topic) ? one : { ...one, spans: one.spans.slice(0, 1) }))
  const views = await viewArchives(index, candidates, signal)
  const facts = { views, time, now: sources.chosenAt }
  const { described, changes, inheritedSettings } = describeTopicsAtMoment(
    candidates,
    [before?.metadata, next?.metadata],
    facts,
  )
  const chosen = selectTopicsToRestore(described, options).topics.map(({ source }) => source)
  const toGroups = (sides: readonly CompletedMetadata[], topics: readonly TopicBackup[]) =>
    joinGroups(
      sides.map(({ metadata }) => ({ metadata, supplies: () => true })),
      topics,
    )

  // The topic of the schemas is not rewound: later records of other topics need its later schemas.
  const rewind = await planRewind(
    {
      archives: withMetadata(views, { ...newest.metadata, ...toGroups(compact([next, before]), described) }, {}),
      time,
      selected: new Set(options.what === 'metadata' ? [] : chosen.flatMap((one) => (one.internal ? [] : one.name))),
      isState: (at) => at <= state.before && isTrueState(archives[at] as RestoreArchive),
    },
    signal,
  )
  const decided = applyTopicRewind(index, candidates, rewind)
  const existing = new Map(decided.flatMap((one) => (one.existed ? [[one.topic, one] as const] : [])))
  // The newest schemas need their topic, even if it is younger than the moment.
  const added = newest.metadata.topics.filter(({ name, internal }) => internal && !existing.has(name))
  const topics = [...added, ...described.filter(({ name }) => existing.has(name))]
  const records = topics.map(
    ({ name, id, partitions }) => existing.get(name) ?? { topic: name, topicId: id, partitions, spans: [] },
  )
  const excludedTopics = [
    ...Map.groupBy(
      compact([before, next]).flatMap(({ metadata }) => metadata.excludedTopics ?? []),
      ({ name }) => name,
    ),
  ].flatMap(([name, same]) => (existing.has(name) || outside.has(name) ? [] : same.slice(0, 1)))

  const groupSides = compact(rewind.at === null ? [next, before] : [await read(rewind.at)])
  const hadSettings = new Set(before?.metadata.topics.flatMap(({ name, configs }) => (configs ? name : [])))
  const isFromBefore = (topic: string) => hadSettings.has(topic) && existing.get(topic)?.seenBy !== 'next'
  const { excludedTopics: _newest, ...access } = newest.metadata
  const { metadata, ...borrowing } = settleBorrowing(
    {
      metadata: {
        ...access,
        ...toGroups(groupSides, topics),
        topics,
        inheritedSettings,
        ...(excludedTopics.length > 0 && { excludedTopics }),
      },
      borrowed: [
        ...listBorrowedSettings(before, isFromBefore),
        { part: 'settings', names: topics.flatMap(({ name, configs }) => (configs ? [] : name)), from: null },
        ...(groupSides[0]?.borrowed ?? []).filter(({ part }) => GROUP_PARTS.includes(part)),
        ...newest.borrowed.filter(({ part }) => ![...GROUP_PARTS, ...SETTING_PARTS].includes(part)),
      ],
    },
    options,
    before === undefined ? [] : [...existing.keys()].filter((topic) => !isFromBefore(topic)),
  )

  const selected = new Set(chosen.map(({ name }) => name))
  const moment = describeMoment(
    index,
    { ...state, topics: decided.filter(({ topic }) => selected.has(topic)) },
    changes,
    options,
  )
  const sides = compact([before && { ...before, at: state.before }, next && { ...next, at: state.next }])
  const accessChanges = describeAccessChanges(
    sides.map((side) => ({ ...side, name: index.getManifest(side.at).name })),
    newest,
    options,
  )
  const newestIds = new Map(newest.metadata.topics.map(({ name, id }) => [name, id]))
  const deleted = chosen.flatMap(({ name: topic, id }) => {
    if (newestIds.get(topic) === id) return []
    const archive = archives.findLast((_, at) => index.getRows(topic, at)[0]?.topicId === id)
    return archive === undefined ? [] : { topic, archive }
  })
  const isUnchanged = records.length === candidates.length && records.every((one, at) => one === candidates[at])
  return {
    ...rewind.report,
    ...borrowing,
    formerLives: deleted,
    moment: { ...moment, differences: [...moment.differences, ...accessChanges] },
    archives: withMetadata(isUnchanged ? views : await viewArchives(index, records, signal), metadata, {
      topics_count: topics.length,
      // The list of inconsistent applications must come from the same archive as the offsets of the groups.
      inconsistent: index.getManifest(rewind.at ?? Math.max(state.before, state.next)).inconsistent ?? [],
      left_out: [
        ...index.getManifest(last).left_out.filter(({ why }) => why !== EXCLUDED_REASON),
        ...excludedTopics.map(({ name }) => ({ topic: name, why: EXCLUDED_REASON })),
      ],
    }),
  }
}
