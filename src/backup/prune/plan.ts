// Plans which backups kdr may delete from a backup store (a prune). A chain is always kept or deleted as a whole.
//
// 1. Group the backups into chains, and the chains by cluster. Keep all chains of other clusters (owner.ts).
// 2. Apply the retention rules to each cluster (retention-rules.ts). They count copies of each topic.
// 3. Also keep each chain that is in use, unreadable, dated in the future, or of an unknown cluster, and each that has
//    records which its cluster has lost (lost-records.ts).
// 4. Of the archives without a manifest file, delete only unfinished ones that no other backup continues.
// 5. Add the chains that --forget-chain names. Nothing else deletes an unreadable backup or its chain.

import { compact, sumBy, unique } from '../../collections.ts'
import { usageError } from '../../errors.ts'
import { advise, kdr, type Message } from '../../model/advice.ts'
import { days, formatInstant, type Instant } from '../../units.ts'
import { isShardedBackupAbandoned } from '../create/shard-files.ts'
import { PART_SUFFIX_PATTERN } from '../format/layout.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { getOriginal } from '../read/links.ts'
import type { UnlistedArchive } from '../read/unlisted-archives.ts'
import {
  type BackupRemoval,
  groupIntoChains,
  type StoredChain,
  type StoreInventory,
  toCoverageKey,
} from './inventory.ts'
import type { LossHold } from './lost-records.ts'
import { listOverdueChains, type OverdueChain, selectForgottenChains } from './overdue.ts'
import {
  applyRetentionRules,
  type BackupInUse,
  indexTopicCopies,
  type KeepReasons,
  type PrunePolicy,
  type TopicCopies,
} from './retention-rules.ts'

interface PruneDecision {
  /** The name of a chain's full backup, or of an archive's first file. */
  readonly name: string
  readonly bytes: number
  readonly action: 'keep' | 'delete'
  readonly why: Message
}

interface UnlistedArchivePlan extends PruneDecision {
  /** The files of the archive, in order. */
  readonly objects: readonly string[]
}

/** After this time, an unfinished archive counts as abandoned: even the longest backup takes less. */
const ABANDONED_AFTER_MS = days(1)

/** Decides about an archive without a manifest file. `child` is a backup that continues it, if there is one. */
const planUnlistedArchive = (
  { name, parts, kind }: UnlistedArchive,
  child: string | undefined,
  { sharded }: StoreInventory,
  now: Instant,
): UnlistedArchivePlan => {
  const plan = {
    name: parts[0]?.name ?? name,
    objects: parts.map((part) => part.name),
    bytes: sumBy(parts, ({ bytes }) => bytes),
  }

  const keep = (why: Message): UnlistedArchivePlan => ({
    ...plan,
    action: 'keep',
    why: child === undefined ? why : advise`${child} continues it; ${why}`,
  })

  // The kind is `whole` if the archive ends with its final manifest, and `unclear` if its end is unreadable.
  if (kind === 'foreign') return keep('kdr did not write it')
  if (kind === 'whole')
    return keep(
      advise`complete, but its backup manifest is missing;
        ${kdr('backup', 'verify', name, '--relist')} writes it again, then the rules apply`,
    )
  if (parts.some(({ archived }) => archived !== undefined)) return keep('it has no backup manifest and is archived')
  if (kind === 'unclear') return keep('it has no backup manifest and is cut off or corrupted')
  if (child !== undefined) return keep('it has no backup manifest and is not complete')
  if (sharded.some((plan) => plan.name === name && !isShardedBackupAbandoned(plan, now)))
    return keep(
      advise`several kdr have begun it within a week;
        ${kdr('backup', 'seal', name)} makes it a backup when all shards are stored`,
    )
  if (parts.some(({ modified }) => modified >= now - ABANDONED_AFTER_MS))
    return keep('it is unfinished but younger than a day: its backup may still be running')
  return { ...plan, action: 'delete', why: 'it is unfinished' }
}

/**
 * Returns, by chain id, the name of a backup of that chain that kdr cannot restore now, because its manifest file or an
 * earlier backup is missing.
 */
const findUnrestorableByChain = (
  { unreadable, loose }: StoreInventory,
  orphans: readonly BackupManifest[],
): ReadonlyMap<string, string> =>
  new Map([
    ...unreadable.flatMap(({ name, chain }) => (chain === null ? [] : [[chain, name] as const])),
    ...loose.flatMap(({ name, chain }) => (chain === null ? [] : [[chain.id, name] as const])),
    ...orphans.map(({ name, chain }) => [chain.id, name] as const),
  ])

interface ChainPrunePlan extends PruneDecision {
  /** The backups of the chain, with parents before children. */
  readonly backups: readonly BackupManifest[]
  /** Set if --forget-chain deletes it although it has the data from before an open reset. */
  readonly isOpenReset?: true
}

/** The effect of `--forget-topic` on one topic. */
export interface ForgottenTopic {
  readonly topic: string
  readonly cluster: string | null
  /** The number of chains that have the topic, and how many of them the plan deletes. */
  readonly copies: number
  readonly going: number
}

export interface PrunePlan {
  /** Archives whose records are in a merged one. kdr deletes them first, whatever the rules say. */
  readonly replaced: readonly BackupRemoval[]
  /** The decision for each chain, oldest first. */
  readonly chains: readonly ChainPrunePlan[]
  /** Archives without a manifest file. */
  readonly loose: readonly UnlistedArchivePlan[]
  /** Backups that are unreadable or continue a missing backup. kdr keeps them, independent of the rules. */
  readonly broken: readonly { readonly name: string; readonly bytes: number | null; readonly why: Message }[]
  readonly forgotten: readonly ForgottenTopic[]
  /** The chains that stay although the retention rule has expired them (see overdue.ts). */
  readonly overdue: readonly OverdueChain[]
  /** Notes for the operator before the approval, one line each. */
  readonly notes: readonly Message[]
}

/** A date may be this far in the future, because of different clocks and wrong time zones. */
const MAX_FUTURE_SKEW_MS = days(1)

/** Returns why the rules must not count or delete the chain, or null if they may. */
const findUntrustedReason = ({ full, newest }: StoredChain, now: Instant): string | null => {
  if (full.cluster_id === null) return 'the backup does not name its cluster, so no rule applies'
  return newest > now + MAX_FUTURE_SKEW_MS
    ? `its date, ${formatInstant(newest)}, is in the future: a clock is wrong`
    : null
}

/**
 * Returns a reason that names the run which is restoring from this chain, or null if there is none. If an older kdr has
 * merged the chain into a new full backup, a restore from before that merge still reads the old chain, which has the
 * same id.
 */
const findInUseReason = (
  { full }: StoredChain,
  { backups }: StoreInventory,
  inUse: readonly BackupInUse[],
): Message | null => {
  const mayRead = (last: BackupManifest, backup: string): boolean =>
    (last.name === backup || getOriginal(last).name === backup) &&
    last.chain.id === full.chain.id &&
    last.chain.sequence >= full.chain.sequence
  const use = inUse.find(({ backup }) => backups.some(({ backupManifest }) => mayRead(backupManifest, backup)))
  return use === undefined ? null : advise`run ${use.run} still restores from it (${kdr('runs', 'show', use.run)})`
}

const findLeaseReason = ({ backups }: StoredChain, leased: ReadonlySet<string>): string | null => {
  const read = backups.find(({ name }) => leased.has(name))
  return read === undefined ? null : `a restore or a verification reads ${read.name}, or was killed within a day`
}

/**
 * Returns why kdr cannot tell what the deletion of the chain would lose, or null if it can. `unrestorable` is the
 * result of `findUnrestorableByChain`.
 */
const findUnreadableReason = (
  { full, broken }: StoredChain,
  unrestorable: ReadonlyMap<string, string>,
): string | null => {
  if (broken !== null) return `kdr does not delete unreadable backups: ${broken}`
  const child = unrestorable.get(full.chain.id)
  return child === undefined ? null : `${child} belongs to this chain and cannot be restored as it is`
}

/** Whether the pattern is one for a schedule, such as `*` or `*@former`, which is written before its topics exist. */
const isStandingPattern = (glob: string): boolean => glob === '*' || /\*.*@former$/.test(glob)

const findLossHold = (
  { backups, copies }: StoredChain,
  { matches }: TopicCopies,
  { holds = [], forget = [] }: PrunePolicy,
): LossHold | undefined => {
  const named = forget.filter((glob) => !isStandingPattern(glob))
  const isGivenUp = ({ topics, deferred = [] }: LossHold) =>
    topics?.every((topic) => matches(toCoverageKey(topic), forget)) &&
    [...copies].every(([key, [point]]) => !deferred.includes(point?.coverage.topic ?? '') || matches(key, named))
  return holds.find((hold) => backups.some(({ name }) => name === hold.backup) && !isGivenUp(hold))
}

const listForgottenTopics = (
  cluster: string | null,
  { copies, matches, nameOf }: TopicCopies,
  globs: readonly string[],
  kept: KeepReasons,
): ForgottenTopic[] =>
  [...copies]
    .filter(([key]) => matches(key, globs))
    .map(([key, chains]) => ({
      topic: nameOf(key),
      cluster,
      copies: chains.length,
      going: chains.filter((chain) => !kept.has(chain)).length,
    }))
    .sort((one, other) => (one.topic < other.topic ? -1 : 1))

/**
 * Returns a note about deleted topics: kdr keeps their last copy forever, unless the operator names them in
 * --forget-topic.
 */
const buildFormerTopicNotes = (
  { copies, matches, nameOf }: TopicCopies,
  { forget = [], spareTopics }: PrunePolicy,
): readonly string[] => {
  const former = [...copies.keys()].filter(
    (key) => matches(key, ['*@former']) && !matches(key, forget) && !spareTopics?.has(key),
  )
  const [first] = former
  if (first === undefined) return []
  const others = former.length === 1 ? '' : ` (and ${former.length - 1} more)`
  return [
    `${nameOf(first)}${others} was deleted and recreated: ` +
      `kdr keeps the last copy of the old topic until you add --forget-topic '*@former'`,
  ]
}

const describeChainKeys = (recipients: string): string =>
  recipients === '' ? 'without a key' : `with the key of ${recipients}`

/**
 * Returns a warning if the plan deletes the last backups that are unencrypted, or encrypted with an old key. An
 * operator who has lost the new key would then have no readable backup left.
 */
const buildKeyNotes = (chains: readonly StoredChain[], kept: KeepReasons): readonly Message[] => {
  const keysOf = (stays: boolean) =>
    chains.filter((chain) => kept.has(chain) === stays).flatMap(({ recipients }) => [...recipients])
  const remainingKeys = new Set(keysOf(true))
  const gone = keysOf(false).find((one) => !remainingKeys.has(one))
  const [other] = remainingKeys
  // The empty text stands for a backup without encryption, which the operator can always open.
  if (gone === undefined || other === undefined || remainingKeys.has('')) return []
  return [
    advise`after this, no backup can be opened ${describeChainKeys(gone)}:
      first check that you can open the others ${describeChainKeys(other)} (${kdr('backup', 'verify', 'latest', '--level', 'record')})`,
  ]
}

/** Changes the plan so that it also deletes this chain, with its unreadable files. */
const forgetChain = (plan: PrunePlan, chain: OverdueChain, inventory: StoreInventory): PrunePlan => {
  const names = new Set(chain.backups)
  const isNamed = ({ name }: { readonly name: string }): boolean => names.has(name.replace(PART_SUFFIX_PATTERN, ''))

  const toDeletion = (name: string, items: readonly { readonly bytes: number }[]) =>
    ({
      name,
      bytes: sumBy(items, ({ bytes }) => bytes),
      action: 'delete',
      why: advise`named by --forget-chain (${chain.why})`,
    }) as const

  const backups = inventory.backups.map(({ backupManifest }) => backupManifest).filter(isNamed)
  return {
    ...plan,
    chains: compact([
      backups.length > 0 && {
        ...toDeletion(chain.name, backups),
        backups,
        ...(chain.isOpenReset && { isOpenReset: true as const }),
      },
      ...plan.chains.filter((one) => !isNamed(one)),
    ]),
    loose: [
      ...plan.loose.map((one) => (isNamed(one) ? { ...one, ...toDeletion(one.name, [one]) } : one)),
      ...inventory.unreadable
        .filter(isNamed)
        .map(({ name, files = [] }) => ({ ...toDeletion(name, files), objects: files.map((file) => file.name) })),
    ],
    broken: plan.broken.filter((one) => !isNamed(one)),
    overdue: plan.overdue.filter((one) => one !== chain),
  }
}

const validatePolicy = ({ keepDays, keepFull, forgetChains = [] }: PrunePolicy): void => {
  const wrong = [keepDays, keepFull].some((count) => count !== undefined && !(count >= 0 && Number.isFinite(count)))
  if (wrong || (keepDays === undefined && keepFull === undefined && forgetChains.length === 0))
    throw usageError('no retention rule given', 'add --keep-days 30, --keep-full 4, or both')
}

/**
 * Plans a prune, and changes nothing. Throws `usage` (exit 2) without a rule, unless --forget-chain names the chains
 * to delete. Throws `no-such-topic` (exit 2) if a --forget-topic pattern matches nothing.
 */
export const planPrune = (inventory: StoreInventory, policy: PrunePolicy, now: Instant): PrunePlan => {
  validatePolicy(policy)
  const { forget = [], inUse = [], foreign } = policy
  const { chains: allChains, orphans } = groupIntoChains(inventory.backups)
  const chains = allChains.filter(({ full }) => !foreign?.has(full.cluster_id))
  const ownOrphans = orphans.filter(({ cluster_id }) => !foreign?.has(cluster_id))
  const trusted = chains.filter((chain) => findUntrustedReason(chain, now) === null)
  const intact = trusted.filter(({ broken }) => broken === null)
  const clusters = [...Map.groupBy(trusted, ({ full }) => full.cluster_id)].map(([id, own]) => ({
    id,
    own,
    topics: indexTopicCopies(own),
    successors: intact.filter(({ full }) => policy.successors?.get(id)?.includes(full.cluster_id ?? '')),
  }))

  // Reject a --forget-topic pattern that matches nothing, because a typing error would otherwise go unnoticed.
  const unmatched = forget.filter(
    (glob) =>
      !isStandingPattern(glob) &&
      !clusters.some(({ topics }) => [...topics.copies.keys()].some((key) => topics.matches(key, [glob]))),
  )
  if (unmatched.length > 0 && policy.forgetsAhead !== true) {
    const hint = 'remove the flag if the last copy of the topic is already deleted'
    const among = foreign?.size ? 'of this cluster' : 'in the store'
    throw usageError(
      `--forget-topic ${unmatched.join(', ')}: no backup ${among} has a matching topic`,
      hint,
      'no-such-topic',
    )
  }

  const applyRules = (rules: PrunePolicy): KeepReasons =>
    new Map(
      clusters.flatMap(({ own, topics, successors }) => [...applyRetentionRules(own, topics, rules, now, successors)]),
    )

  const kept = applyRules(policy)
  const [held, beforeReset] = [new Set<string>(), new Set<string>()]
  for (const { own, topics } of clusters)
    for (const chain of own) {
      const hold = findLossHold(chain, topics, policy)
      if (hold !== undefined && (hold.isOpenReset || !kept.has(chain))) kept.set(chain, hold.why)
      if (hold !== undefined) (hold.isOpenReset ? beforeReset : held).add(chain.full.name)
    }

  const unrestorable = findUnrestorableByChain(inventory, orphans)
  const leased = new Set(policy.leased)
  const beingRead = new Set<string>()
  for (const chain of chains) {
    const readingReason = findInUseReason(chain, inventory, inUse) ?? findLeaseReason(chain, leased)
    const why = findUntrustedReason(chain, now) ?? findUnreadableReason(chain, unrestorable) ?? readingReason
    if (why !== null) kept.set(chain, why)
    if (readingReason !== null) beingRead.add(chain.full.name)
  }

  // Apply the rules again as if every topic were given up, so that no chain stays as a last copy. The result shows what
  // the retention rule alone keeps.
  const listOverdue = (rules: PrunePolicy) =>
    listOverdueChains(
      { inventory, chains, orphans: ownOrphans, kept, byRule: applyRules({ ...rules, forget: ['*'] }) },
      rules,
      now,
    )
      .filter(({ name }) => !beingRead.has(name))
      .map((chain): OverdueChain => (beforeReset.has(chain.name) ? { ...chain, isOpenReset: true } : chain))
  const overdue = listOverdue(policy)
  // The operator may give up lost records before the rule expires their chain.
  const forgettable = [...overdue, ...(policy.forgetChains ? listOverdue({}).filter(({ name }) => held.has(name)) : [])]
  if (policy.keepDays === undefined && policy.keepFull === undefined)
    for (const chain of chains) kept.set(chain, kept.get(chain) ?? 'no retention rule was given')
  const children = new Map(inventory.backups.map(({ backupManifest: { name, chain } }) => [chain.parent?.name, name]))
  const plan: PrunePlan = {
    overdue,
    replaced: inventory.replaced ?? [],
    chains: allChains.map((chain): ChainPrunePlan => {
      const why = foreign?.get(chain.full.cluster_id) ?? kept.get(chain)
      const bytes = sumBy(chain.backups, (one) => one.bytes)
      return {
        name: chain.full.name,
        backups: chain.backups,
        bytes,
        action: why === undefined ? 'delete' : 'keep',
        why: why ?? 'no rule keeps it',
      }
    }),
    loose: inventory.loose.map((archive) => planUnlistedArchive(archive, children.get(archive.name), inventory, now)),
    broken: [
      ...orphans.map(({ name, bytes, chain }) => ({
        name,
        bytes,
        why: `it continues ${chain.parent?.name}, which is not in the store`,
      })),
      ...inventory.unreadable.map(({ name, why, chain }) => ({
        name,
        bytes: null,
        why:
          chain === null
            ? why
            : advise`${why}; move that file away, then ${kdr('backup', 'verify', name, '--relist')} writes it again`,
      })),
    ],
    forgotten: clusters.flatMap(({ id, topics }) => listForgottenTopics(id, topics, forget, kept)),
    notes: clusters.flatMap(({ own, topics }) => [
      ...(own.some(({ full }) => beforeReset.has(full.name)) ? [] : buildFormerTopicNotes(topics, policy)),
      ...buildKeyNotes(own, kept),
    ]),
  }

  return unique(selectForgottenChains(forgettable, policy.forgetChains ?? [])).reduce(
    (rest, chain) => forgetChain(rest, chain, inventory),
    plan,
  )
}
