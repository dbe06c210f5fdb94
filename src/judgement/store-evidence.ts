// Judges what the backup store shows about a cluster, for the diagnosis and for `kdr verify`. A cluster that has lost
// everything looks like a new one, so only the store can show that data is missing.

import { compact, joinTruncated, joinTruncatedBy } from '../collections.ts'
import { advise, joinAdvice, kdr, type Message } from '../model/advice.ts'
import { toEvidence } from '../model/evidence.ts'
import { isKnownTrue, type Known } from '../model/known.ts'
import { formatBoundedLoss } from '../model/loss.ts'
import { describeSchemaVersion, type SchemaKey } from '../model/schema-registry.ts'
import { type Diagnosis, isKafkaFailing, type Survey, withDiagnosisReason } from '../model/survey.ts'
import { plural } from '../units.ts'
import {
  addDeletedTopics,
  countLostTopicOffsets,
  describeLostTopics,
  NO_DELETIONS,
  type TopicDeletions,
} from './deleted-topics.ts'
import {
  evidenceAgainst,
  failCheck,
  type GradedOutcome,
  inconclusiveCheck,
  passCheck,
  skipCheck,
  unknownCheck,
} from './findings.ts'
import { describeUndecodableTopics } from './schema-ids.ts'

/** How many records only the backup has, and how many only the cluster. A number is null if kdr could not count it. */
interface LossCounts {
  /**
   * The most records that only the backup has. With `isMinimum`, the size of the loss is unknown, and these are sure.
   */
  readonly records: number | null
  readonly isMinimum?: true
  /** About how many records clients have written since that backup. */
  readonly newRecords: number | null
}

/** A reset: the cluster has a new id, no earlier topic has kept its id, or most topics have lost most records. */
export interface ClusterReset extends LossCounts {
  /** The last state before the reset: `backup NAME` or `the saved state NAME`. */
  readonly source: string
  readonly name: string
  /** The last backup before the reset, or null if only saved states show it. */
  readonly backup: string | null
  /** The backups that a recovery had combined with `backup`. They have lost records that it lacks. */
  readonly otherBackups?: readonly string[]
  /** The earlier id of the cluster, or null if the id has not changed. */
  readonly formerClusterId: string | null
  /** The topics of its users that the cluster had, or those that have shrunk. */
  readonly topics: readonly string[]
  /** Whether it has topics of its users now. */
  readonly hasTopics: boolean
  /** Set if an operator has created those topics, and `kdr recover complete-loss` accepts them as unwritten. */
  readonly isRebuildable?: true
  readonly isInPair: boolean
  /** Set if the topics have kept their ids. `emptied` logs have begun again at offset 0. */
  readonly logs?: 'emptied' | 'shortened'
  /** Set if the records are back. It describes the metadata that is not. */
  readonly lacks?: string
}

/** The records that topics have lost under their old ids, in losses too small for a reset. */
export interface SmallLoss extends LossCounts {
  /** The last backup before the newest loss. */
  readonly backup: string
  /** The last backup before each loss, newest first, with the topics to restore from it. */
  readonly sources: readonly { readonly backup: string; readonly topics: readonly string[] }[]
  readonly topics: readonly string[]
  /** Other topics that the same events may have hit. */
  readonly suspected: readonly string[]
  readonly records: number
}

export interface TopicComparison {
  /** How many backups and saved states of this cluster kdr has compared it with. */
  readonly compared: number
  /** A reset that no restore has undone and no operator has accepted. */
  readonly reset: ClusterReset | null
  readonly smallLoss?: SmallLoss
  readonly deletions?: TopicDeletions
  /** How many recent backups kdr has not searched for a loss that has no note. */
  readonly unsearched?: number
}

export interface LostSchemas {
  readonly backup: string
  readonly versions: readonly SchemaKey[]
  /** The topics whose sampled records use these schemas. Omitted if kdr has seen none. */
  readonly topics?: readonly string[]
}

export interface StoreEvidence {
  readonly topics: Known<TopicComparison>
  /** Null if there is no registry or no backup to compare. */
  readonly lostSchemas: Known<LostSchemas | null>
  /** Whether any topic of the users has a record. kdr asks only if `topics` is unknown. */
  readonly hasUserRecords: Known<boolean>
}

/** Compares a survey with the backup store. Returns null if no store is configured. */
export type StoreComparer = (now: Survey) => Promise<StoreEvidence | null>

export const describeReset = ({ source, formerClusterId, topics, logs, lacks }: ClusterReset): string => {
  if (lacks !== undefined) return `the records of ${source} are back after a reset, but ${lacks}`
  const some = `${plural(topics.length, 'topic')}, such as ${topics[0]}`
  if (logs !== undefined) return `the cluster may have lost its data: records of ${source} are gone from ${some}`
  const ids =
    formerClusterId === null ? 'no topic has kept its old id' : `the cluster had another id then (${formerClusterId})`
  return `the cluster may have lost its data: ${source} has ${some}, and ${ids}`
}

/** `kdr assess` compares only offsets and epochs, so it has no details of a loss of unknown size. */
const describeSmallLoss = ({ backup, topics, suspected, records, isMinimum }: SmallLoss): Message => {
  const lost = `${formatBoundedLoss(records, isMinimum, 'backed-up record')} of ${joinTruncated(topics, 3)}`
  if (!isMinimum) return advise`${lost}; for details: ${kdr('assess', '--against', backup)}`
  const others = suspected.length === 0 ? '' : `, and perhaps those of ${joinTruncated(suspected, 3)}`
  return `${lost}${others}; the exact number is unknown, and the last backup before the loss is ${backup}`
}

interface OpenLosses {
  readonly smallLoss?: SmallLoss | null
  readonly deletions?: TopicDeletions
}

/** Counts the records of the losses that are no reset. */
export const countOpenLosses = ({ smallLoss, deletions = NO_DELETIONS }: OpenLosses): number =>
  (smallLoss?.records ?? 0) + countLostTopicOffsets(deletions)

/** Describes the losses that are no reset, or returns null if there are none. */
export const describeOpenLosses = ({ smallLoss, deletions = NO_DELETIONS }: OpenLosses): Message | null => {
  const losses = compact<Message>([
    deletions.lost.length > 0 && describeLostTopics(deletions),
    smallLoss && describeSmallLoss(smallLoss),
  ])
  return losses.length === 0 ? null : joinAdvice(losses, '; also ')
}

export const formatAccessRestore = (backup: string): Message =>
  kdr('backup', 'restore', backup, 'metadata', '--exclude-topic', '*')

const describeBothSides = ({ records, isMinimum, newRecords }: LossCounts): string => {
  const lost =
    records === null ? 'records that kdr could not count' : formatBoundedLoss(records, isMinimum, 'lost record')
  if (newRecords === null) return `the store has ${lost}, and kdr could not count the cluster's newer records`
  const written = newRecords === 0 ? 'no newer records yet' : `about ${plural(newRecords, 'newer record')}`
  return `the store has ${lost}, and the cluster has ${written}`
}

/** A longer list of topics would not fit on the screen, so the advised restore then takes all topics. */
const MAX_ADVISED_TOPICS = 5

/** Old and new records share the offsets of a shortened log, so kdr can only restore the old ones beside it. */
const formatRestoreToNewTopics = (
  backup: string,
  topics: readonly string[],
  prefix: string,
  isOneOfSeveral: boolean,
): Message => {
  const selection = topics.length > MAX_ADVISED_TOPICS ? [] : topics.flatMap((topic) => ['--topic', topic])
  // Purged records that this backup lacks are in another of the advised ones.
  const flags = [...selection, ...(isOneOfSeveral ? ['--retained-only'] : []), '--no-groups', '--topic-prefix', prefix]
  return kdr('backup', 'restore', backup, 'all', ...flags)
}

/** The screen has room for this many restores. */
const MAX_ADVISED_RESTORES = 3

const KEEP_OLD_DISKS = 'Old disks or an earlier log.dirs may have more than the store, so look there first'

const adviseOnSmallLoss = (loss: SmallLoss): Message => {
  const restores = loss.sources
    .slice(0, MAX_ADVISED_RESTORES)
    .map(({ backup, topics }, at) =>
      formatRestoreToNewTopics(backup, topics, `restored${at === 0 ? '' : at + 1}.`, loss.sources.length > 1),
    )
  const rest = loss.sources.slice(MAX_ADVISED_RESTORES).map(({ backup }) => backup)
  const earlier = rest.length === 0 ? '' : ` Repeat that with another prefix for ${joinTruncated(rest, 3)}.`
  return advise`${describeBothSides(loss)}. ${KEEP_OLD_DISKS}.
    To keep both, restore into new topics:
    ${joinAdvice(restores, '. Then: ')}.${earlier} Afterwards, or to give up the lost records:
    ${kdr('assess', '--accept-reset')}`
}

/** The ACLs come first, because without them any client may be allowed to read the restored records. */
const adviseKeepingBoth = ({ logs, otherBackups = [] }: ClusterReset, backup: string): Message => {
  if (logs === 'shortened')
    return advise`restore into new topics, and then accept the reset: ${formatRestoreToNewTopics(backup, [], 'restored.', otherBackups.length > 0)}`
  const eachTopic = advise`for each topic: ${kdr('recover', 'topic', 'TOPIC', '--backup', backup)}`
  return logs === 'emptied'
    ? eachTopic
    : advise`first restore the ACLs and quotas: ${formatAccessRestore(backup)}. Then, ${eachTopic}`
}

const ATTACH_OLD_DISKS = 'attach the old disks or the earlier log.dirs, if they exist, and make a full backup'

/** Begins with the way that deletes no record. */
const adviseRestore = (reset: ClusterReset): Message => {
  const { name, backup, hasTopics } = reset
  if (backup === null)
    return advise`kdr found no backup, so count the loss: ${kdr('assess', '--against', name)}.
      To get the old records in place of the new ones, ${ATTACH_OLD_DISKS}`
  // Only a rebuild also restores the operator's Secrets, without which clients cannot log in.
  if (!hasTopics || reset.isRebuildable)
    return advise`${describeBothSides(reset)}. So ${ATTACH_OLD_DISKS}. Otherwise restore the backup:
      ${kdr('recover', 'complete-loss', '--backup', backup)}`
  return advise`${describeBothSides(reset)}. To keep both, ${adviseKeepingBoth(reset, backup)}.
    If the newer records may go, ${ATTACH_OLD_DISKS}. Or stop the clients and replace the topics:
    ${kdr('backup', 'restore', backup, 'all', '--existing', 'recreate')}`
}

const adviseOnOtherBackups = ({ otherBackups = [] }: ClusterReset): Message => {
  const restores = otherBackups.map((backup, at) => formatRestoreToNewTopics(backup, [], `restored${at + 2}.`, true))
  return restores.length === 0
    ? ''
    : advise`. Some lost records are only in another backup: ${joinAdvice(restores, '. Then: ')}`
}

const adviseOnReset = (reset: ClusterReset): Message => {
  const accept = kdr('assess', '--accept-reset')
  if (reset.lacks !== undefined)
    return advise`set missing users and broker settings with kafka-configs. To restore ACLs and quotas:
      ${formatAccessRestore(reset.name)}. To do without the rest: ${accept}`
  return advise`${adviseRestore(reset)}${adviseOnOtherBackups(reset)}.
    If the reset was intended${reset.isInPair ? ', or MirrorMaker fills this cluster' : ''}: ${accept}`
}

export const describeLostSchemas = (lost: LostSchemas): string =>
  `${describeUndecodableTopics(lost)}the registry lacks ${plural(lost.versions.length, 'schema')} that ${lost.backup} has: ${joinTruncatedBy(lost.versions, describeSchemaVersion, 3)}`

/** Returns the arguments after `kdr` that restore these schemas. */
export const toSchemaRestoreCommand = ({ backup }: LostSchemas) =>
  ['recover', 'schema-registry', '--backup', backup] as const

type StoreFinding =
  | { readonly kind: 'reset'; readonly reset: ClusterReset }
  | { readonly kind: 'lost-schemas'; readonly lost: LostSchemas }
  /**
   * `uncompared`: kdr could not compare the topics. With `unread-and-empty`, nothing speaks against a complete loss
   * either. `unread`: it lacks only a lesser fact.
   */
  | { readonly kind: 'unread' | 'uncompared' | 'unread-and-empty'; readonly what: string }
  | { readonly kind: 'small-loss'; readonly text: Message; readonly loss: SmallLoss | undefined }
  | { readonly kind: 'nothing-missing'; readonly compared: number; readonly omission?: string }

const UNSEARCHED_BACKUPS = 'older backups: kdr has compared the cluster with recent backups only'

/** Returns the most serious thing that the evidence shows. */
export const judgeStoreEvidence = ({ topics, lostSchemas, hasUserRecords }: StoreEvidence): StoreFinding => {
  if (topics.known && topics.value.reset !== null) return { kind: 'reset', reset: topics.value.reset }
  if (lostSchemas.known && lostSchemas.value !== null && lostSchemas.value.versions.length > 0)
    return { kind: 'lost-schemas', lost: lostSchemas.value }
  if (!topics.known) {
    const what = `whether the backup store has topics that the cluster lacks: ${topics.why}`
    return { kind: isKnownTrue(hasUserRecords) ? 'uncompared' : 'unread-and-empty', what }
  }
  const { compared, unsearched, smallLoss, deletions } = topics.value
  const lost = describeOpenLosses(topics.value)
  if (lost !== null) return { kind: 'small-loss', text: lost, loss: smallLoss }
  if (deletions?.unread !== undefined)
    return { kind: 'unread', what: `whether topics that consumers need were deleted: ${deletions.unread}` }
  return lostSchemas.known
    ? { kind: 'nothing-missing', compared, ...(unsearched && { omission: UNSEARCHED_BACKUPS }) }
    : { kind: 'unread', what: `whether the registry has the schemas of the backups: ${lostSchemas.why}` }
}

export const UNREAD_STORE_WARNING = 'kdr could not compare the cluster with its backup store'
const EMPTY_CLUSTER_DOUBT = 'kdr sees no record of an application, so the cluster is either new or has lost its data'

export const adviseOnUnreadStore = (): Message => advise`check the backup store: ${kdr('backup', 'list')}`

/**
 * Makes the verdict `unknown`. A server that needs a repair keeps its verdict and advice, and so does another doubt.
 */
const markDiagnosisUnknown = (diagnosis: Diagnosis, because: string, instead: Message): Diagnosis => {
  const { mainLayer: _, ...rest } = diagnosis
  if (diagnosis.recovery !== null || isKafkaFailing(diagnosis) || diagnosis.verdict === 'unknown')
    return withDiagnosisReason(diagnosis, joinAdvice([diagnosis.because, because], '; '))
  const evidence = [...diagnosis.evidence, evidenceAgainst('healthy', because, 'backup store')]
  return { ...rest, verdict: 'unknown', because, evidence, instead, isStoreVerdict: true }
}

/** Adds the finding to a diagnosis of the servers. The registry's own rule has already reported lost schemas. */
export const addStoreFinding = (diagnosis: Diagnosis, finding: StoreFinding): Diagnosis => {
  if (finding.kind === 'nothing-missing')
    return finding.omission === undefined ? diagnosis : { ...diagnosis, storeOmission: finding.omission }
  if (finding.kind === 'small-loss') {
    const hasOtherAdvice = diagnosis.recovery !== null || diagnosis.instead !== null
    return hasOtherAdvice || finding.loss === undefined
      ? diagnosis
      : { ...diagnosis, instead: adviseOnSmallLoss(finding.loss) }
  }
  if (finding.kind === 'lost-schemas') return { ...diagnosis, storedData: 'missing' }
  if (finding.kind === 'reset') {
    // A restore that has begun already explains the missing data, and its advice is to finish it.
    if (diagnosis.unfinishedRestore !== undefined) return { ...diagnosis, storedData: 'missing' }
    return {
      ...markDiagnosisUnknown(diagnosis, describeReset(finding.reset), adviseOnReset(finding.reset)),
      storedData: 'missing',
    }
  }
  const unread: Diagnosis = {
    ...diagnosis,
    storedData: 'unread',
    ...(finding.kind !== 'unread' && { isUncompared: true }),
    notSeen: [finding.what, ...diagnosis.notSeen],
  }
  return finding.kind === 'unread-and-empty' && diagnosis.verdict === 'healthy'
    ? markDiagnosisUnknown(unread, `${EMPTY_CLUSTER_DOUBT}; not known: ${finding.what}`, adviseOnUnreadStore())
    : unread
}

/** Adds the lines `Lost:` and `Deleted:`, which stay beside a more serious finding. */
export const addLostRecordsLine = (diagnosis: Diagnosis, { topics }: StoreEvidence): Diagnosis => {
  if (!topics.known) return diagnosis
  const lostRecords = describeOpenLosses(topics.value)
  const withLoss = lostRecords === null ? diagnosis : { ...diagnosis, lostRecords }
  const { smallLoss, deletions = NO_DELETIONS } = topics.value
  // A rollback also removes topics. The advice on that loss covers them.
  const deleted = deletions.topics.filter(
    (topic) => deletions.lost.includes(topic) || !smallLoss?.suspected.includes(topic.name),
  )
  return addDeletedTopics(withLoss, { ...deletions, topics: deleted })
}

/** Grades the evidence for `kdr verify`. */
export const checkStoredData = (evidence: StoreEvidence): GradedOutcome => {
  const finding = judgeStoreEvidence(evidence)
  switch (finding.kind) {
    case 'reset':
      return { result: 'UNKNOWN', detail: describeReset(finding.reset) }
    case 'lost-schemas':
      return failCheck(describeLostSchemas(finding.lost))
    case 'unread-and-empty':
      return { result: 'UNKNOWN', detail: `${EMPTY_CLUSTER_DOUBT}; not known: ${finding.what}` }
    case 'small-loss':
      return failCheck(advise`the cluster has lost ${finding.text}`)
    case 'uncompared':
      return unknownCheck(finding.what)
    case 'unread':
      return inconclusiveCheck(`not known: ${finding.what}`)
    case 'nothing-missing':
      return passCheck(
        toEvidence(finding.compared, 'check'),
        advise`kdr has compared ids and log end offsets; ${kdr('assess')} counts records${finding.omission ? `; not checked: ${finding.omission}` : ''}`,
        skipCheck('the store has no backup and no saved state of this cluster'),
      )
  }
}
