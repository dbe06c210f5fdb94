// The first two tasks of a restore, which find every obstacle before anything is created:
// 1. `chooseBackupChain` opens the full backup and its incremental backups, and checks them.
// 2. `checkRestoreTarget` compares the backup with the cluster, and plans exactly what the restore will do.

import { corruptArchiveError } from '../../backup/format/errors.ts'
import { type BackupMetadata, getBackupStatus } from '../../backup/format/manifest.ts'
import { describeBorrowedParts } from '../../backup/moment/describe.ts'
import { findMetadataProblems } from '../../backup/read/check-manifest.ts'
import { getBackupSchemasTopic } from '../../backup/read/saved-schemas.ts'
import { findRestartsInChain } from '../../backup/read/stored-partitions.ts'
import { getBackupScope } from '../../backup/read/topic-selection.ts'
import { readBatchShapes } from '../../backup/restore/batch-shapes.ts'
import { listReportedSpace, predictEmptyDisks } from '../../backup/restore/disk-space.ts'
import { planExpiry } from '../../backup/restore/expiry.ts'
import { migrateForecast } from '../../backup/restore/forecast.ts'
import { applyInheritedConfigs } from '../../backup/restore/inherited-configs.ts'
import type { RestoreOptions } from '../../backup/restore/options.ts'
import {
  NO_EARLIER_LOADS,
  type PartitionRestoreFacts,
  planRestore,
  type RestorePlan,
} from '../../backup/restore/plan.ts'
import { sumDeletedRanges } from '../../backup/restore/retained.ts'
import { restoresNoTopic, selectTopicsToRestore, type TopicToRestore } from '../../backup/restore/select-topics.ts'
import { compact } from '../../collections.ts'
import { type Decision, decide, type Task, type TaskResolution } from '../../engine/task.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import { listTopicOperatorWarnings } from '../../judgement/kubernetes.ts'
import { getRegistryView } from '../../judgement/schema-registry.ts'
import { advise, asNext, joinAdvice, kdr, type Message } from '../../model/advice.ts'
import { type ClusterContents, getBrokerDefaults, hasLoadModeConfigs } from '../../model/contents.ts'
import { hasFacts, listAllPartitions, listVisibleTopics } from '../../model/facts.ts'
import { isKnownAs } from '../../model/known.ts'
import { formatPartition } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import { listReporterTopics } from '../../model/tool-topics.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { isProjected } from '../../survey/projection.ts'
import { formatBytes, hours, minutes, plural, seconds } from '../../units.ts'
import { judgeRestoreConsistency, listMissingRecords } from './consistency.ts'
import {
  type ChosenBackup,
  findDeclaredTopic,
  indexStoredPartitions,
  type RefusalFinder,
  type RestoreContext,
  restoresData,
  surveyWithDefaults,
  TOPICS_UNREADABLE,
} from './context.ts'
import {
  checkEarlierLoads,
  describeEarlierLoads,
  listEarlierLoadFollowUps,
  listEarlierLoadShortfalls,
} from './earlier-restores.ts'
import { describeTargetLimits, fitSizeLimits, fitToTarget } from './fit-target.ts'
import { findTopicsWrittenSince, inspectChosenPartitions } from './inspect-target.ts'
import { describeDeletedRecords, findLeftOutRecords, listLeftOutFacts, migrateLeftOut } from './left-out-records.ts'
import { canBuildFiller, refuseMissingLibrary } from './libraries.ts'
import { precheckChosenTopics, precheckReplacedTopics } from './precheck.ts'
import { refuseRegistryTopic, restoresSchemas } from './schemas.ts'
import { listExcludedRecords } from './topics-without-records.ts'
import type { TargetTrial } from './trial.ts'

const formatShowCommand = ({ name, store }: RestoreOptions): Message =>
  kdr('backup', 'show', name, ...(store === '' ? [] : ['--store', store]))

const describeBackupCheck = (options: RestoreOptions): Pick<Task, 'title' | 'why'> => {
  if (options.isTopicRecovery)
    return {
      title: 'Note which records the run restores',
      why: 'A resumed run must find the same records in the store.',
    }
  return {
    title: options.pods === undefined ? 'Check the backup' : 'Read the lists of the backup',
    why:
      'kdr refuses a missing archive or a wrong key before it creates anything. ' +
      `${options.pods === undefined ? 'It also reads' : 'Pods read'} ` +
      `${options.verifyFirst ? 'every byte' : 'the records, unless they were verified within 7 days'}.`,
  }
}

const MAX_NAMED_ARCHIVES = 10

/** Names the archives of a chain, and of a long one only the first and the last. */
const listChainNames = (archives: ChosenBackup['archives']): readonly string[] => {
  const names = archives.map(({ name }) => name)
  return names.length > MAX_NAMED_ARCHIVES
    ? names.toSpliced(1, names.length - 2, plural(names.length - 2, 'other archive'))
    : names
}

export const chooseBackupChain = (options: RestoreOptions, open: RestoreContext['open']): Decision<ChosenBackup> =>
  decide<ChosenBackup>({
    id: 'choose-backup',
    ...describeBackupCheck(options),
    budget: { expected: seconds(5), deadline: hours(24) },
    resolve: async (world) => {
      const signal = world.clock.deadline(hours(24))
      const chain = await open(world, signal)
      const { archives, lossy } = chain
      const newest = archives.at(-1)
      if (newest === undefined) return { blocked: `${options.name} is empty` }
      // `lossy` says what a text archive from the backup script that kdr replaces lacks. It is null for kdr's backups.
      if (lossy !== null && !options.acceptLossy)
        return {
          blocked: `${options.name} is not a complete copy: ${lossy}`,
          hint: 'to restore what it has, run the command again with --lossy',
        }
      if (options.toTime !== null && Number.isNaN(options.toTime)) return { blocked: '--to-time is not a valid time' }
      const missingLibrary = await refuseMissingLibrary(world, chain, options, signal)
      if (missingLibrary !== null) return missingLibrary

      // Read the backup's records in advance to find damage, unless a --topic pattern matches no topic. The next task
      // refuses that, and reading would only delay the error.
      if (
        chain.precheck &&
        selectTopicsToRestore((await newest.metadata(signal)).topics, options).unmatchedGlobs.length === 0
      )
        await precheckChosenTopics(world, chain, options)
      const incompleteReasons = archives.flatMap(({ manifest }) =>
        manifest.status === 'complete' ? [] : manifest.incomplete.map((why) => `${manifest.name}: ${why}`),
      )

      return {
        target: {
          name: newest.manifest.name,
          archives: archives.map(({ backupManifest }) => ({
            name: backupManifest.name,
            sha256: backupManifest.manifest.sha256,
          })),
          status:
            listMissingRecords(chain).length === 0 && archives.every(({ manifest }) => manifest.status === 'complete')
              ? getBackupStatus({ status: 'complete', topics: newest.manifest.topics_count })
              : 'incomplete',
          incomplete: incompleteReasons,
          lossy,
          date: newest.manifest.backup_date,
          gaps: chain.gaps ?? [],
          borrowed: chain.borrowed ?? [],
          postponed: chain.postponed ?? [],
          scope: getBackupScope(newest.manifest),
        },
      }
    },
    migrate: (journalled) => ({ scope: null, gaps: [], borrowed: [], postponed: [], ...journalled }),
    preview: ({ archives }) =>
      options.isTopicRecovery
        ? 'write their digest to the journal'
        : {
            sentence: `restore from ${listChainNames(archives).join(', then ')}`,
            commands: [formatShowCommand(options)],
          },
    brief: ({ archives, status, incomplete, lossy, borrowed, gaps }) =>
      status === 'complete' && incomplete.length + borrowed.length + gaps.length === 0 && lossy === null
        ? `${archives.at(-1)?.name} is complete (${plural(archives.length, 'archive')})`
        : undefined,
    summary: ({ archives, status, date, incomplete, lossy, borrowed, gaps }) =>
      compact([
        `${plural(archives.length, 'archive')}, taken ${date}, ${status === 'complete' && borrowed.length > 0 ? 'with all records' : status}`,
        ...describeBorrowedParts(borrowed),
        ...incomplete.slice(0, 3),
        gaps.length > 0 && `its chain lacks ${joinTruncated(gaps.map(({ missing }) => missing))}`,
        lossy !== null && `LOSSY: ${lossy}`,
      ]).join('; '),
  })

/** Whether some broker has reported its log directories. */
const hasAnsweringDisks = ({ brokers }: Survey): boolean =>
  brokers.known && brokers.value.some(({ reachable, logDirs }) => !isKnownAs(reachable, false) && logDirs.known)

const mapReplicasByPartition = (
  now: Survey,
  topics: readonly TopicToRestore[],
): ReadonlyMap<string, readonly number[]> => {
  // The forecast of the disk space spreads a partition without known replicas over all brokers.
  if (!hasFacts(now, 'partitions')) return new Map()
  const names = new Set(topics.map(({ name }) => name))
  const rows = listAllPartitions(now).filter(({ topic }) => names.has(topic))
  return new Map(rows.map((row) => [formatPartition(row), row.replicas]))
}

const describeUnreadableTopic = (
  contents: ClusterContents,
  selected: readonly TopicToRestore[],
  needsOffsets: boolean,
): string | null => {
  for (const { name } of selected) {
    const existing = contents.topics.get(name)
    if (existing === undefined) continue
    if (!existing.overrides.known) return `the settings of ${name} could not be read: ${existing.overrides.why}`
    const unreadable = existing.partitions.findIndex(({ known }) => !known)
    if (needsOffsets && unreadable >= 0) return `the offsets of partition ${unreadable} of ${name} could not be read`
  }
  return null
}

/**
 * Returns the Schema Registry's topic if it contains no schema, and otherwise an empty set. A registry creates such an
 * empty topic when it starts and finds none.
 */
const findEmptySchemaTopics = (now: Survey): ReadonlySet<string> => {
  const view = getRegistryView(now)
  return new Set(view?.stored.known === true && view.stored.value.keys.length === 0 ? [view.topic] : [])
}

/** Returns the contents that the plan assumes for a lost cluster, even before that cluster has been rebuilt. */
type RebuiltContents = (now: Survey) => Survey['contents']

/**
 * What is known about the cluster to restore into. For a cluster that is rebuilt, that is its assumed contents. For an
 * existing one, it is the result of a test on a temporary topic that shows what the cluster refuses (trial.ts).
 */
type RestoreTarget = RebuiltContents | TargetTrial

/**
 * Predicts the brokers' default settings. `restored` has the broker settings of the backup, which a later task applies.
 */
const predictBrokerDefaults = ({ defaults }: ClusterContents, restored: BackupMetadata['brokerSettings']) => {
  const forAll = restored?.find(({ broker }) => broker === null)?.configs ?? {}
  return defaults.known ? new Map([...defaults.value, ...Object.entries(forAll)]) : null
}

/** Whether the backup has records, and --to-time leaves none of them. */
const isCutToNothing = (partitions: readonly PartitionRestoreFacts[]): boolean =>
  partitions.every(({ records }) => records === 0) && partitions.some(({ stored }) => stored.records > 0)

/** Says why the operator's choice of topics leaves nothing to restore, or returns null. */
const refuseTopicSelection = (
  options: RestoreOptions,
  chain: Awaited<ReturnType<RestoreContext['open']>>,
  metadata: BackupMetadata,
  { topics: chosen, deferred, unmatchedGlobs }: ReturnType<typeof selectTopicsToRestore>,
): TaskResolution<never> | null => {
  if (unmatchedGlobs.length > 0)
    return {
      blocked: compact([
        `the backup has no topic ${unmatchedGlobs.join(' or ')}${chain.moment === undefined || options.fromTime !== undefined ? '' : ' at --to-time'}`,
        options.fromTime !== undefined && options.retainedOnly && 'with --retained-only, a window has no deleted topic',
        metadata.excludedTopics &&
          `it leaves out the records of ${joinTruncated(metadata.excludedTopics.map(({ name }) => name))} on purpose`,
      ]).join('; '),
      hint: advise`${asNext(formatShowCommand(options))}; for a deleted topic: ${kdr('recover', 'topic', 'NAME')}`,
    }
  if (restoresNoTopic(options) && metadata.acls.length + metadata.quotas.length === 0)
    return { blocked: `--exclude-topic leaves no topic to restore, and ${options.name} has no ACLs or quotas` }
  if (deferred.length > 0 && chosen.length === 0) return { blocked: '--exclude-topic leaves no topic to restore' }
  if (options.topics.length > 0 && chosen.length === 0)
    return { blocked: `only internal topics match ${options.topics.join(', ')}, and kdr does not restore them` }
  return null
}

interface SchemasTopicFacts {
  readonly options: RestoreOptions
  readonly metadata: BackupMetadata
  readonly contents: ClusterContents
  readonly chosen: readonly TopicToRestore[]
  readonly partitions: ReadonlyMap<string, readonly PartitionRestoreFacts[]>
  readonly isRebuild: boolean
  readonly emptySchemaTopics: ReadonlySet<string>
}

/**
 * Decides whether the Schema Registry's topic is merged instead of loaded. Refuses if that topic is the only chosen one
 * and a registry uses it.
 */
const planSchemasTopic = (
  now: Survey,
  { options, metadata, contents, chosen, partitions, isRebuild, emptySchemaTopics }: SchemasTopicFacts,
): { readonly mergedTopic: string | null } | TaskResolution<never> => {
  const schemasTopic = getBackupSchemasTopic(metadata)
  const overrides = contents.topics.get(schemasTopic)?.overrides
  const hasSchemasTopic =
    restoresData({ options }) &&
    restoresSchemas({ options }, metadata) &&
    overrides?.known &&
    !hasLoadModeConfigs(overrides.value)
  const registryRefusal = hasSchemasTopic && !isRebuild ? refuseRegistryTopic(now, schemasTopic, options.name) : null
  if (registryRefusal !== null && chosen.length === 1) return registryRefusal

  const hasOtherSchemas =
    partitions.get(schemasTopic)?.[0]?.checkpoint?.state === 'foreign' && !emptySchemaTopics.has(schemasTopic)
  // If a registry has used its topic, do not load it: `restoreSchemas` adds the missing schemas instead.
  const isMerged = registryRefusal !== null || (hasSchemasTopic && hasOtherSchemas && chosen.length > 1)
  return { mergedTopic: isMerged ? schemasTopic : null }
}

/**
 * Returns the topics in which kdr can raise the offsets with filler. A restore works without that, so it is not
 * refused for the permission to delete the filler. `backup` is null if the brokers cannot be asked yet.
 */
const listRaisableTopics = async (
  backup: ReadWorld['backup'] | null,
  selected: readonly TopicToRestore[],
  partitions: ReadonlyMap<string, readonly PartitionRestoreFacts[]>,
  signal: AbortSignal,
): Promise<ReadonlySet<string>> => {
  const names = selected.flatMap(({ name, source }) =>
    partitions.get(source.name)?.some(({ raise }) => raise) ? [name] : [],
  )
  if (names.length === 0 || !canBuildFiller()) return new Set()
  const authorized = await backup?.authorizedOperations(names, [], signal)
  return new Set(
    names.filter((name) => {
      const operations = authorized?.topics.get(name)
      return operations?.known !== true || operations.value.has('DELETE')
    }),
  )
}

/** Plans the restore. If the disks have no room for the filler that raises offsets, it plans without that. */
const planWithinDisks = (input: Parameters<typeof planRestore>[0]) => {
  const planned = planRestore(input)
  return 'refused' in planned && input.raisable?.size ? planRestore({ ...input, raisable: undefined }) : planned
}

/** A rebuild asks before any record expires. So does a restore whose settings are from another time. */
const chooseExpiryQuestion = ({ restoreRetention }: RestoreOptions, isCautious: boolean) => {
  if (restoreRetention) return 'none'
  return isCautious ? 'any' : 'most'
}

/**
 * Makes the plan of a restore, or says why the cluster cannot take it:
 * 1. Open the backup and select its topics.
 * 2. Compare each partition with the cluster, to see what is already loaded.
 * 3. Refuse to build on an unfinished restore with other choices. Leave out the topics that are already restored and in
 *    use, and a schemas topic that must be merged instead.
 * 4. Plan the rest with `planRestore`, and plan again if the cluster needs other settings (fit-target.ts). With
 *    `isForecast`, nothing is loaded by this plan, so kdr does not ask a rebuilt cluster what it accepts.
 * 5. Choose the topics whose retention stays suspended, and collect the notes for the operator.
 */
export const resolveRestorePlan = async (
  world: ReadWorld,
  options: RestoreOptions,
  open: RestoreContext['open'],
  target: RestoreTarget,
  { isForecast = false, refused = [] }: { readonly isForecast?: boolean } & Partial<Pick<RestorePlan, 'refused'>> = {},
): Promise<TaskResolution<RestorePlan>> => {
  // `getRebuiltContents` is null for a restore into an existing cluster.
  const getRebuiltContents = typeof target === 'function' ? target : null
  const signal = world.clock.deadline(hours(12))
  // Open the backup first, because its archives determine which topics the survey reads.
  const chain = await open(world, signal)
  const now = await surveyWithDefaults(world)
  const surveyed = getRebuiltContents?.(now) ?? now.contents
  if (!surveyed.known) return { unknown: `${TOPICS_UNREADABLE}: ${surveyed.why}`, hint: kdr('diagnose') }

  const contents = surveyed.value
  const newest = chain.archives.at(-1)
  if (newest === undefined) return { blocked: `${options.name} is empty` }

  const metadata = await newest.metadata(signal)
  // Skip this check for a text archive from the backup script that kdr replaces. Such an archive also lists consumer
  // offsets of topics that it does not contain.
  if (chain.lossy === null)
    for (const problem of findMetadataProblems(newest.manifest, metadata)) throw corruptArchiveError(problem)

  const reporterTopics = listReporterTopics(now.members)
  const selection = selectTopicsToRestore(metadata.topics, options, reporterTopics)
  // `deferred` has the topics that --exclude-topic leaves for a later restore.
  const { deferred, notRestored } = selection
  const chosen = selection.topics.filter(({ name }) => !refused.some(({ topic }) => topic === name))
  const excluded = listExcludedRecords(metadata, options, contents)
  const selectionRefusal = refuseTopicSelection(options, chain, metadata, selection)
  if (selectionRefusal !== null) return selectionRefusal

  const unreadable = describeUnreadableTopic(contents, chosen, restoresData({ options }))
  if (unreadable !== null) return { unknown: unreadable, hint: kdr('diagnose') }

  const listSources = (topics: readonly TopicToRestore[]) => topics.map(({ source }) => source.name)
  const backupPartitions = indexStoredPartitions(chain, listSources(chosen))
  const inspection = { world, options, contents, signal }
  const inspected = await inspectChosenPartitions(inspection, chosen, backupPartitions)
  const deleted = sumDeletedRanges(chain.deleted ?? [])
  if (restoresData({ options }) && isCutToNothing(inspected) && !(options.retainedOnly && deleted.records > 0))
    return {
      blocked: 'every record of these topics is younger than --to-time: there is nothing to restore',
      hint: formatShowCommand(options),
    }

  const partitions = new Map<string, PartitionRestoreFacts[]>(chosen.map(({ source }) => [source.name, []]))
  for (const one of inspected) partitions.get(one.stored.topic)?.push(one)
  const isRebuild = getRebuiltContents !== null
  const loads = checkEarlierLoads(world, now, { options, chain, isRebuild, contents, chosen, deferred, partitions })
  if (!('earlier' in loads)) return loads

  const opened = new Set([...loads.inUse, ...loads.earlier.otherChoice])
  const others = isRebuild ? chosen.filter(({ name }) => !opened.has(name)) : []
  const grown = await findTopicsWrittenSince(inspection, others, partitions)
  // Without a journal, the records after --to-time may be those of the backup, and not those of clients.
  const uncut = others.flatMap(({ name, source }) =>
    grown.has(name) &&
    !loads.known.has(name) &&
    partitions.get(source.name)?.some(({ records, stored }) => records < stored.records)
      ? [name]
      : [],
  )
  const earlier = { ...loads.earlier, otherChoice: [...loads.earlier.otherChoice, ...uncut] }
  const writtenSince = new Set([...loads.inUse, ...grown].filter((name) => !uncut.includes(name)))
  const emptySchemaTopics = getRebuiltContents === null ? new Set<string>() : findEmptySchemaTopics(now)

  const schemas = planSchemasTopic(now, {
    options,
    metadata,
    contents,
    chosen,
    partitions,
    isRebuild,
    emptySchemaTopics,
  })
  if (!('mergedTopic' in schemas)) return schemas
  const selected = chosen.filter(({ name }) => !opened.has(name) && !grown.has(name) && name !== schemas.mergedTopic)

  const ids = new Map(listVisibleTopics(now).flatMap(({ name, id }) => (id === null ? [] : [[name, id]])))
  // A topic has "inherited" the old brokers' defaults. Where the new brokers differ, it gets those values as its own.
  const inherited = applyInheritedConfigs(selected, {
    inherited: metadata.inheritedSettings ?? {},
    defaults: predictBrokerDefaults(contents, getRebuiltContents === null ? null : metadata.brokerSettings),
    countReplicas: ({ source }) => Math.min(options.replicationFactor ?? source.replicationFactor, contents.brokers),
    isLiving: ({ name, source }) => !restoresData({ options }) && ids.get(name) === source.id,
  })
  const shapes = await readBatchShapes(
    restoresData({ options }) ? [...backupPartitions.values()] : [],
    signal,
    metadata,
  )
  const canAsk = !isForecast && !isProjected(now)
  const input = {
    options,
    raisable: await listRaisableTopics(canAsk ? world.backup : null, selected, partitions, signal),
    shapes,
    selected: inherited.topics,
    partitions,
    contents,
    lossy: chain.lossy,
    ids,
    ...(getRebuiltContents === null || hasAnsweringDisks(now)
      ? { disks: now.brokers.known ? listReportedSpace(now) : null }
      : { disks: predictEmptyDisks(now), areDisksPredicted: true }),
    expiredBytes: options.retainedOnly ? 0 : deleted.bytes,
    replicas: mapReplicasByPartition(now, selected),
    rto: world.rto,
    emptyTopics: emptySchemaTopics,
    keepsClientWrites: isRebuild,
    loadedOtherwise: loads.replaced,
    savedFirst: new Set(isRebuild ? [] : loads.earlier.unknownOrigin.map(({ topic }) => topic)),
    isDeclared: (topic: string) => findDeclaredTopic(now, topic) !== undefined,
  }

  // A recovery plans as if the topic that it replaces were gone. Its size matters only if the space is too small.
  const unmeasured = planRestore(input)
  const sizes = 'refused' in unmeasured ? await world.backup.sizes?.(signal) : undefined
  const usual = 'refused' in unmeasured ? planWithinDisks({ ...input, sizes }) : unmeasured
  if ('refused' in usual) return { blocked: usual.refused, hint: usual.hint }

  const request = { options, now, plan: usual.plan, partitions }
  const fit =
    typeof target === 'function'
      ? { target: canAsk ? await fitSizeLimits(world, request, signal) : null }
      : await fitToTarget(world, request, target.result(), signal)
  if (!('target' in fit)) return fit

  const planned = fit.target === null ? usual : planWithinDisks({ ...input, sizes, fit: fit.target })
  if ('refused' in planned) return { blocked: planned.refused, hint: planned.hint }

  const expiry = await planExpiry(restoresData({ options }) ? planned.plan.topics : [], {
    defaults: getBrokerDefaults(contents),
    toTime: options.toTime,
    now: now.takenAt,
    loadedAt: now.takenAt + seconds(planned.plan.forecast?.seconds ?? 0),
    signal,
    listPartitions: (topic) => (partitions.get(topic) ?? []).map(({ stored }) => stored),
    asksFor: (topic) => chooseExpiryQuestion(options, isRebuild || chain.unprovenSettings?.has(topic) === true),
    isDeclared: input.isDeclared,
    rescued: chain.rescued,
  })
  const backedUpTopics = metadata.topics.map(({ name }) => name)
  const consistency = await judgeRestoreConsistency(chain, planned.plan, signal)
  const leftOut = findLeftOutRecords(options, chain, metadata, planned.plan)
  const { earlierTopics = [], otherBackups = [] } = options
  const notes = compact([
    ...refused.map(({ topic, why }) => `not restored: ${topic}: ${why}`),
    ...consistency.notRestored.map(({ what, why }) => advise`not restored: ${what}: ${why}`),
    excluded.length > 0 && `left out on purpose: ${joinTruncated(excluded.map(({ what }) => what))}`,
    ...listTopicOperatorWarnings(now, backedUpTopics),
    ...findRestartsInChain(chain.archives, listSources(selected)).map(
      ({ topic, why, archive }) =>
        `${why}; kdr restores ${topic} from ${archive} on, without the records that only earlier backups have`,
    ),
    writtenSince.size > 0 &&
      `left unchanged, because clients have written to it since it was restored: ${joinTruncated([...writtenSince])}`,
    ...describeEarlierLoads(earlier),
    earlier.unknownOrigin.length > 0 &&
      `an earlier restore or a client may have written some records of ${joinTruncated(earlier.unknownOrigin.map(({ topic }) => topic))}: ` +
        'kdr saves them, and appends none',
    ...planned.plan.notes,
    ...expiry.notes,
    ...describeTargetLimits(now, metadata, fit.target),
    typeof target !== 'function' &&
      target.isPending() &&
      'not tried yet: what the cluster refuses may change this plan',
    ...inherited.describe(planned.plan.topics),
    ...earlierTopics.slice(0, 3).map(({ why }) => why),
    earlierTopics.length > 3 && `also not restored: ${joinTruncated(earlierTopics.slice(3).map(({ what }) => what))}`,
    ...otherBackups.map(({ what, why }) => advise`not restored: ${what}: ${why}`),
    ...listLeftOutFacts(leftOut),
    !options.retainedOnly && deleted.records > 0 && `${describeDeletedRecords(deleted)}: they come back`,
  ])
  return {
    target: {
      ...planned.plan,
      earlier,
      beyond: expiry.beyond,
      leftOut,
      refused,
      notRestored: [...notRestored, ...excluded, ...planned.plan.notRestored],
      reporterTopics,
      notes,
    },
  }
}

/**
 * Adds the fields that the journals of older releases lack. `beyond` lists the topics whose retention stays suspended;
 * it is empty because those releases restored every retention at once.
 */
export const migrateRestorePlan = ({
  topics,
  beyond = [],
  leftOut,
  ...journalled
}: Readonly<Record<string, unknown>>) => ({
  earlier: NO_EARLIER_LOADS,
  refused: [],
  reporterTopics: [],
  diskWarning: null,
  producer: 'unassigned',
  ...journalled,
  beyond: (beyond as readonly object[]).map((topic) => ({ rescued: null, ...topic })),
  leftOut: migrateLeftOut(leftOut),
  forecast: migrateForecast(journalled['forecast']),
  topics: Array.isArray(topics)
    ? topics.map((topic: object) => ({ replaces: null, unsaved: null, leftRetention: null, ...topic }))
    : topics,
})

export const checkRestoreTarget = (
  options: RestoreOptions,
  open: RestoreContext['open'],
  target: RestoreTarget,
  findRefused?: RefusalFinder,
): Decision<RestorePlan> =>
  decide<RestorePlan>({
    id: 'check-target',
    title: 'Check whether the cluster can take the backup',
    brief: ({ notes }) => joinAdvice(notes, '; ') || undefined,
    why: 'kdr looks for existing topics, full disks, limits and missing brokers before it creates anything.',
    aspects: ['contents'],
    budget: { expected: minutes(1), deadline: hours(12) },
    resolve: async (world) => {
      const whole = await resolveRestorePlan(world, options, open, target)
      const refused = ('target' in whole && (await findRefused?.(world, whole.target))) || []
      const planned = refused.length === 0 ? whole : await resolveRestorePlan(world, options, open, target, { refused })
      if ('target' in planned)
        await precheckReplacedTopics(world, await open(world, world.clock.deadline(hours(12))), options, planned.target)
      return planned
    },
    shortfalls: (_, { earlier }) => listEarlierLoadShortfalls(earlier),
    followUps: ({ earlier, refused }) => [
      ...listEarlierLoadFollowUps(options, earlier),
      ...refused.flatMap(({ steps }) => steps),
    ],
    migrate: migrateRestorePlan,
    preview: ({ topics }, commands) => ({
      sentence:
        `${plural(topics.length, 'topic')}, ` +
        `${topics.filter(({ was }) => was === 'missing').length} of them to be created`,
      commands: [commands.kafka('kafka-topics', ['--describe'])],
    }),
    summary: ({ topics, partitions, records, bytes, notes }) => {
      const data = restoresData({ options })
        ? `, ${plural(partitions.length, 'partition')}, ${plural(records, 'record')}, ${formatBytes(bytes)}`
        : ''
      return joinAdvice([`${plural(topics.length, 'topic')}${data}`, ...notes], '; ')
    },
  })
