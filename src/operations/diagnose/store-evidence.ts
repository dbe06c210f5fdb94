import { scanBackupStore } from '../../backup/read/catalog.ts'
import { withQuickCatalog } from '../../backup/read/quick-store.ts'
import { countUnsearchedBackups } from '../../backup/resets/baselines.ts'
import { readHasUserRecords } from '../../backup/resets/user-records.ts'
import { compact } from '../../collections.ts'
import { NO_DELETIONS, type TopicDeletions } from '../../judgement/deleted-topics.ts'
import {
  COMPLETE_LOSS_ASPECTS,
  classifyCompleteLoss,
  hasOnlyUnwrittenTopics,
} from '../../judgement/loss/complete-loss.ts'
import type { ClusterReset, LostSchemas, StoreEvidence } from '../../judgement/store-evidence.ts'
import { hasFacts } from '../../model/facts.ts'
import { type Known, known, mapKnown, unknown, unknownAfter, unknownBecause } from '../../model/known.ts'
import type { Survey } from '../../model/survey.ts'
import { isToolTopic, listReporterTopics } from '../../model/tool-topics.ts'
import { raceAbort, startExtendableTimeout, suppressUnhandledRejection } from '../../ports/async.ts'
import type { KafkaReader } from '../../ports/kafka.ts'
import type { Millis } from '../../units.ts'
import { minutes } from '../../units.ts'
import { findLostSchemas } from '../lost-schemas.ts'
import type { DiagnosisPorts } from '../ports.ts'
import { compareTopics } from '../resets/compare.ts'
import { findRecentDeletions } from '../resets/deletions.ts'
import type { World } from '../world.ts'

const SOURCE = 'backup store'
const MAX_STORE_LISTING_MS = minutes(3)

/** Without access to ZooKeeper, a survey does not trust the brokers' topics. They are good enough for this comparison. */
const readClusterTopics = async (kafka: KafkaReader, survey: Survey, signal: AbortSignal) =>
  hasFacts(survey, 'clusterId', 'partitions', 'brokers')
    ? {
        clusterId: survey.clusterId.value,
        partitions: survey.partitions.value,
        brokers: survey.brokers.value,
        complete: known(true, survey.partitions.by),
      }
    : kafka.metadata(signal)

/** Whether `kdr recover complete-loss` would accept the topics of a reset cluster, because they were never written. */
const canRebuildOverTopics = async (world: World, reset: ClusterReset, signal: AbortSignal): Promise<boolean> => {
  const hasNewTopics = reset.hasTopics && reset.logs === undefined && reset.lacks === undefined
  if (!hasNewTopics || reset.backup === null || world.ports.platform.rebuild === null) return false
  const now = await world.observe(COMPLETE_LOSS_ASPECTS, null, signal)
  return hasOnlyUnwrittenTopics(now) && classifyCompleteLoss(now, { gone: [], goneNodes: [] }).state === 'built'
}

/** Compares the cluster with the configured store. Throws only if `signal` aborts. */
export const readStoreEvidence = async (
  ports: DiagnosisPorts,
  world: World,
  survey: Survey,
  fixedTimeout: Millis | undefined,
  signal: AbortSignal,
): Promise<StoreEvidence> => {
  const timeout = fixedTimeout ?? world.timeout ?? world.surveyTimeout
  const { clock, kafka } = world.ports
  // A large store without an index takes long to list. The usual timeout begins again with each hour.
  const extendsUntil = clock.monotonic() + (fixedTimeout === undefined ? MAX_STORE_LISTING_MS : 0)
  const { signal: deadline, restart } = startExtendableTimeout(clock, timeout, signal, { extend: () => 0 })
  const onProgress = () => clock.monotonic() < extendsUntil && restart(timeout)
  const toUnknown = (error: unknown): Known<never> => {
    signal.throwIfAborted()
    return unknownAfter(error, SOURCE)
  }

  const seen = await readClusterTopics(kafka, survey, deadline).then((view) => known(view, 'Metadata'), toUnknown)
  if (!seen.known) return { topics: seen, lostSchemas: seen, hasUserRecords: seen }
  const { partitions, brokers, complete } = seen.value

  const open = async () => {
    const chosen = ports.stores.choose().withoutOutageWait()
    return { chosen, store: withQuickCatalog(await chosen.open(), onProgress) }
  }
  const opening = open()
  const scanning = raceAbort(
    opening.then(async (opened) => ({ ...opened, listing: await scanBackupStore(opened.store, deadline) })),
    deadline,
  )

  let deleting: Promise<TopicDeletions> | undefined
  const readTopics = async (): Promise<StoreEvidence['topics']> => {
    const { chosen, ...scanned } = await scanning
    if (!complete.known) return complete
    const endpoints = compact(brokers.map(({ endpoint }) => endpoint))
    const present = { clusterId: seen.value.clusterId, topics: partitions.topics, endpoints }
    const context = { ports, world, access: chosen, interrupt: signal, ...scanned, present, table: partitions }
    const comparison = await compareTopics({ ...context, signal: deadline })
    const { compared, reset, smallLoss, unread } = comparison
    if (unread !== null && reset === null && smallLoss === null) return unknown(unread, SOURCE)
    // This may wait for the consumers, so it has a deadline of its own, and does not hold up the other reads.
    deleting = suppressUnhandledRejection(findRecentDeletions(context, comparison, timeout))
    const unsearched = countUnsearchedBackups({ backups: scanned.listing.backups, clusterId: present.clusterId })
    return known({ compared, reset, ...(smallLoss && { smallLoss }), ...(unsearched > 0 && { unsearched }) }, SOURCE)
  }

  const readSchemas = async (clusterId: string | null): Promise<Known<LostSchemas | null>> => {
    const { registry } = survey
    if (!registry.known) return registry
    if (registry.value === null || registry.value.standalone === true) return known(null, registry.by)
    const { chosen, store, listing } = await scanning
    if (clusterId === null || !listing.backups.some(({ cluster_id }) => cluster_id === clusterId))
      return known(null, SOURCE)
    if (!registry.value.stored.known) return registry.value.stored
    const opened = { store, listing, keyring: await chosen.loadKeyring() }
    const cluster = { ...survey, clusterId: known(clusterId, SOURCE) }
    const lost = await findLostSchemas(
      opened,
      { ports: world.ports, survey: cluster, sampleTime: timeout / 4 },
      deadline,
    )
    return known(lost ?? null, SOURCE)
  }

  try {
    const topics = await readTopics().catch(toUnknown)
    // After a reset, the schemas are in the backups of the former id.
    const formerId = topics.known ? topics.value.reset?.formerClusterId : null
    const lostSchemas = await raceAbort(readSchemas(formerId ?? seen.value.clusterId), deadline).catch(toUnknown)
    const reporterTopics = listReporterTopics(survey.members)
    const listUserPartitions = () => [...partitions.rows()].filter(({ topic }) => !isToolTopic(topic, reporterTopics))
    const hasUserRecords = topics.known
      ? unknownBecause('not-asked', 'the store was read', SOURCE)
      : await readHasUserRecords(kafka, listUserPartitions(), clock.deadline(timeout, signal)).catch(toUnknown)
    const reset = topics.known ? topics.value.reset : null
    if (topics.known && reset !== null && (await canRebuildOverTopics(world, reset, signal)))
      return {
        topics: known({ ...topics.value, reset: { ...reset, isRebuildable: true } }, SOURCE),
        lostSchemas,
        hasUserRecords,
      }
    const deletions = (await deleting) ?? NO_DELETIONS
    return { topics: mapKnown(topics, (found) => ({ ...found, deletions })), lostSchemas, hasUserRecords }
  } finally {
    // A store that hangs must not hold up the answer.
    void opening.then(({ store }) => store.close()).catch(() => {})
  }
}
