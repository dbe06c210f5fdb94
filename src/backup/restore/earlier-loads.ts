// Decides what a restore does about the records that earlier restores have loaded. It goes by their journals and by
// topic ids, because such records look like those of a client. All functions are pure.
//
// | The topic has records of …                        | The new restore …                                        |
// | ------------------------------------------------- | -------------------------------------------------------- |
// | a restore with the same choices                   | continues the load                                       |
// | an unfinished restore with other choices          | refuses, or with --existing recreate replaces the topic  |
// | a closed restore that has opened it to clients    | leaves it as it is if it is a rebuild, and says so       |
// | no known restore, but it has the marker of a load | saves the unexpected records, and appends none of them   |

import { compact, joinTruncated, unique } from '../../collections.ts'
import { advise, kdr, kdrNext, type Message } from '../../model/advice.ts'
import type { OffsetExtent } from '../../model/contents.ts'
import { days, type Instant } from '../../units.ts'
import { formatRestoreOfTopics, type RestoreOptions } from './options.ts'
import { compareChoices, type PastRestore } from './past-restores.ts'
import type { EarlierLoads } from './plan.ts'
import { getTopicChoices, hasFilledCluster, matchRunTopic, type RecordChoices, type RunTopic } from './restore-run.ts'

/** A topic of the cluster. */
export interface FoundTopic {
  readonly name: string
  readonly id: string | null
  readonly hasLoadMarker: boolean
  /** The offsets of its partitions, or null if kdr has not read them all. */
  readonly extents: readonly OffsetExtent[] | null
}

/** The restore that has worked last on a topic of the cluster. */
interface TopicOwner {
  readonly restore: PastRestore
  readonly topic: RunTopic
  /** Whether the topic may still have records of that restore, or offsets that it has advanced. */
  readonly hasRecords: boolean
}

const isKept = ({ abandoned }: PastRestore): boolean => abandoned?.topics === 'keep'
/** Whether the operator has chosen to start again. kdr may still have spared a topic that the run had not created. */
const isDiscarded = ({ abandoned }: PastRestore): boolean => abandoned?.topics === 'delete' && abandoned.isFinished
const isLoadClosed = ({ isFinished, abandoned }: PastRestore): boolean => isFinished || abandoned !== null

/** Without an id or a marker, a loaded topic is recognised by having come at least as far as its load. */
const reachesPlannedEnds = ({ plan }: PastRestore, { name, extents }: FoundTopic): boolean =>
  (plan?.partitions ?? []).every(
    ({ target, partition, base, records }) =>
      target !== name || (extents?.[partition]?.end ?? -1n) >= base + BigInt(records),
  )

export const findTopicOwner = (restores: readonly PastRestore[], live: FoundTopic): TopicOwner | undefined => {
  const isUsed = live.extents?.some(({ end }) => end > 0n) ?? true
  for (const restore of restores.toReversed()) {
    const topic = restore.topics.get(live.name)
    if (topic === undefined || (topic.state === 'planned' && topic.id === null)) continue
    // A finished restore has removed its marker, so a later load has set this one.
    if (live.hasLoadMarker && restore.isFinished) continue
    // Keeping the topics of an abandoned run removes their marker.
    const match = matchRunTopic(topic, { id: live.id, hasLoadMarker: live.hasLoadMarker || isKept(restore) })
    if (match === 'other' || (match === 'unknown' && !reachesPlannedEnds(restore, live))) continue
    const mayHaveLoaded = topic.mayHaveRecords || (restore.mayLackLines && !topic.isWithoutRecords)
    if (topic.state !== 'planned' || mayHaveLoaded) return { restore, topic, hasRecords: isUsed && mayHaveLoaded }
  }
  return undefined
}

type Differences = ReturnType<typeof compareChoices>

interface Conflict {
  readonly restore: PastRestore
  readonly name: string
  readonly differences: Differences
}

const formatReplacement = (options: RestoreOptions, topics: readonly string[]): Message =>
  formatRestoreOfTopics(options, 'all', topics, '--existing', 'recreate')

const adviseOnConflict = (restore: PastRestore, options: RestoreOptions, topics: readonly string[]): Message => {
  const { run, abandoned, supersededBy } = restore
  if (abandoned?.isFinished === false)
    return advise`finish abandoning it with ${kdrNext('runs', 'resume', abandoned.by)}, then run this command again`
  if (abandoned !== null)
    return advise`stop the clients of these topics. This command then saves their records, and replaces them:
      ${formatReplacement(
        options,
        topics.map((topic) => topic.slice(options.topicPrefix?.length ?? 0)),
      )}`
  const abandon = advise`${kdr('runs', 'abandon', run, '--topics', 'delete')}, then run this command again`
  return supersededBy === null
    ? advise`to finish that run: ${kdr('runs', 'resume', run)}. To start again with the new choice: ${abandon}`
    : advise`give that run up with ${abandon}`
}

/** Explains the conflicts with the latest of the runs, or returns null if there is none. */
const explainConflicts = (conflicts: readonly Conflict[], options: RestoreOptions) => {
  const { restore } = conflicts.toSorted((a, b) => a.restore.changedAt - b.restore.changedAt).at(-1) ?? {}
  if (restore === undefined) return null
  const own = conflicts.filter((conflict) => conflict.restore === restore)
  const topics = own.map(({ name }) => name)
  const [before, now] = [0, 1].map((side) =>
    unique(own.flatMap(({ differences }) => differences.map((pair) => pair[side]))).join(' and '),
  )
  return {
    blocked:
      `the ${restore.abandoned === null ? 'unfinished' : 'abandoned'} run ${restore.run} has loaded records into ` +
      `${joinTruncated(topics)}. It had ${before}, but this command has ${now}: kdr would mix their records`,
    hint: adviseOnConflict(restore, options, topics),
  }
}

/** A topic of the cluster, and what the new restore has for it. */
export interface JudgedTopic extends FoundTopic {
  /** `deferred` is left out by --exclude-topic, and `other` is not in the backup or not selected. */
  readonly role: 'selected' | 'deferred' | 'other'
  /** Whether the backup was made of this very topic. */
  readonly isSource: boolean
  /** Whether it has exactly the records to restore, only the first of them, or others. */
  readonly content: 'whole' | 'part' | 'unexpected'
  /** Whether a load that continues it would give the records other offsets than they could keep. */
  readonly losesOffsets: boolean
}

interface NewRestore {
  readonly options: RestoreOptions
  readonly choices: RecordChoices
  readonly isRebuild: boolean
  readonly run: string | null
}

const listLoadDifferences = (
  { options, choices }: NewRestore,
  earlier: PastRestore,
  live: JudgedTopic,
): Differences => [
  ...compareChoices(getTopicChoices(earlier, live.name), choices),
  ...compact([
    live.role === 'deferred' && (['these topics', '--exclude-topic for them'] as const),
    // A load that has begun with the old offsets can keep them, which is as good as translating them.
    earlier.options.offsets !== options.offsets &&
      (live.losesOffsets || (live.content === 'unexpected' && live.hasLoadMarker)) &&
      ([`--offsets ${earlier.options.offsets}`, `--offsets ${options.offsets}`] as const),
  ]),
]

/**
 * - `usual`: the comparison of its records with the backup decides.
 * - `in-use`, `other-choice`: it is open to clients, and stays as it is.
 * - `leftover`: it stays unfinished, because the new restore does not have it.
 */
type Treatment = 'usual' | 'refuse' | 'replace' | 'save-and-replace' | 'in-use' | 'other-choice' | 'leftover'

const chooseTreatment = (next: NewRestore, owner: TopicOwner, live: JudgedTopic, differs: boolean): Treatment => {
  const { restore, topic, hasRecords } = owner
  const isOpen = topic.state === 'open' || restore.isFinished
  if (restore.run === next.run || topic.isWithoutRecords) return 'usual'

  if (live.role !== 'selected') {
    if (isOpen || isLoadClosed(restore)) return 'usual'
    // A rebuild ends by opening the whole cluster, also the topics that it has not loaded.
    const isAffected = next.isRebuild && (live.role === 'deferred' || restore.kind === 'complete-loss')
    return isAffected && differs && hasRecords ? 'refuse' : 'leftover'
  }

  if (!hasRecords || (live.isSource && (isOpen || isKept(restore)))) return 'usual'
  if (!differs) return next.isRebuild && isOpen && live.content !== 'whole' ? 'in-use' : 'usual'
  if (next.options.existing === 'recreate' && next.options.what !== 'metadata')
    return isOpen && (restore.isFinished || !live.losesOffsets) ? 'usual' : 'replace'
  const mayBeOpen = isOpen || (restore.mayLackLines && !live.hasLoadMarker)
  if (!mayBeOpen && next.isRebuild && isDiscarded(restore)) return 'save-and-replace'
  if (!isOpen || (!isLoadClosed(restore) && restore.supersededBy === null)) return 'refuse'
  return next.isRebuild ? 'other-choice' : 'usual'
}

/** Returns the refusal of a restore, or the topics that it must treat specially. */
export const judgeEarlierLoads = (
  next: NewRestore,
  restores: readonly PastRestore[],
  topics: readonly JudgedTopic[],
) => {
  const owners = topics.map((live) => ({ live, owner: findTopicOwner(restores, live) }))
  const judged = owners.flatMap(({ live, owner }) => {
    if (owner === undefined) return []
    const { restore } = owner
    const differences = listLoadDifferences(next, restore, live)
    const treatment = chooseTreatment(next, owner, live, differences.length > 0)
    return [{ name: live.name, isSelected: live.role === 'selected', restore, differences, treatment }]
  })
  const filter = (wanted: Treatment) => judged.filter(({ treatment }) => treatment === wanted)
  const listNames = (wanted: Treatment) => filter(wanted).map(({ name }) => name)

  const refusal = explainConflicts(filter('refuse'), next.options)
  if (refusal !== null) return refusal

  // An unfinished run that has nothing to do with these topics is not this restore's business.
  const leftovers = [...Map.groupBy(judged, ({ restore }) => restore)].flatMap(([restore, all]) => {
    if (isLoadClosed(restore) || restore.run === next.run) return []
    const isReplaced = all.some(({ isSelected, differences }) => isSelected && differences.length > 0)
    const left = all.flatMap(({ name, treatment }) => (treatment === 'leftover' ? [name] : []))
    const needsAbandon = next.isRebuild
      ? left.length > 0
      : isReplaced && (left.length > 0 || restore.kind === 'complete-loss')
    return needsAbandon ? [{ run: restore.run, topics: left }] : []
  })
  const toSave = new Set(listNames('save-and-replace'))
  const replaced = new Set([...listNames('replace'), ...toSave])
  const isRecreated = ({ name, role, content }: JudgedTopic): boolean =>
    replaced.has(name) ||
    (!next.isRebuild && next.options.existing === 'recreate' && role === 'selected' && content === 'unexpected')
  // A restore of the metadata deletes no records, so their origin does not matter.
  const unknownOrigin = (next.options.what === 'metadata' ? [] : owners).flatMap(({ live, owner }) =>
    toSave.has(live.name) ||
    // Clients may have written to a topic that an abandon has kept or spared.
    (isRecreated(live) && (isAbandonedLoad(owner) || isOfUnknownOrigin(restores, live))) ||
    (live.content === 'unexpected' && live.hasLoadMarker && (owner === undefined || isOfUnknownOrigin(restores, live)))
      ? [{ topic: live.name, id: live.id }]
      : [],
  )
  const earlier: EarlierLoads = { otherChoice: listNames('other-choice'), leftovers, unknownOrigin }
  const known = new Set(judged.map(({ name }) => name))
  return { earlier, known, replaced, inUse: listNames('in-use') }
}

/** Returns the refusal of `kdr recover topic` if its topic has records of an unfinished restore with other choices. */
export const refuseTopicRecovery = (
  { options, choices }: Pick<NewRestore, 'options' | 'choices'>,
  owner: TopicOwner | undefined,
) => {
  if (owner === undefined || !isUnfinishedLoad(owner)) return null
  const { restore, topic } = owner
  const differences = compareChoices(getTopicChoices(restore, topic.name), choices)
  return differences.length === 0 ? null : explainConflicts([{ restore, name: topic.name, differences }], options)
}

export const isUnfinishedLoad = ({ restore, topic, hasRecords }: TopicOwner): boolean =>
  hasRecords && !restore.isFinished && topic.state !== 'open'

const isAbandonedLoad = (owner: TopicOwner | undefined): boolean =>
  owner !== undefined && owner.restore.abandoned !== null && owner.topic.state !== 'open'

/** Whether the only restores that loaded this incarnation were given up in order to start again. */
export const hasUnfinishedLoad = (restores: readonly PastRestore[], id: string): boolean => {
  const loaders = restores.filter(({ incarnations }) => incarnations.get(id) === 'loaded')
  return (
    loaders.length > 0 && loaders.every(({ isRestored, abandoned }) => !isRestored && abandoned?.topics === 'delete')
  )
}

export const isOfUnknownOrigin = (restores: readonly PastRestore[], { id }: Pick<FoundTopic, 'id'>): boolean =>
  id !== null && restores.some(({ incarnations }) => incarnations.get(id) === 'unknown')

/**
 * Whether the journals show that a saved incarnation has only records of clients, and of restores with these choices.
 * Only then may kdr append those of its records that the backup lacks.
 */
export const hasOnlyClientExtras = (
  restores: readonly PastRestore[],
  choices: RecordChoices,
  { topic, id }: { readonly topic: string; readonly id: string },
): boolean => {
  const witnesses = restores.filter(({ incarnations }) => incarnations.has(id))
  return (
    witnesses.length > 0 &&
    !isOfUnknownOrigin(restores, { id }) &&
    witnesses.every(
      (each) =>
        (each.incarnations.get(id) === 'seen' && !each.mayLackLines) ||
        compareChoices(getTopicChoices(each, topic), choices).length === 0,
    )
  )
}

/** After this time, the cluster of an unfinished rebuild has become the one that people rely on. */
const MAX_REBUILD_PAUSE_MS = days(7)

/** Returns the latest rebuild if it has deployed the cluster, and no restore has filled that cluster since. */
export const findUnfinishedRebuild = (restores: readonly PastRestore[], now: Instant): PastRestore | undefined => {
  const rebuild = restores.findLast(({ hasDeployed }) => hasDeployed)
  if (rebuild === undefined || rebuild.isFinished || now - rebuild.activeAt > MAX_REBUILD_PAUSE_MS) return undefined
  // Abandoning a rebuild whose restore is complete hands the cluster over as it is.
  if (rebuild.isRestored && rebuild.abandoned !== null) return undefined
  const isFilled = restores.some((each) => each.changedAt > rebuild.changedAt && hasFilledCluster(each, rebuild))
  return isFilled ? undefined : rebuild
}
