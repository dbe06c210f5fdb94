import { errorMessage } from '../../errors.ts'
import { staysUnreachable } from '../../judgement/brokers/silent-broker.ts'
import { isOutOfService, servesOldConnections } from '../../judgement/brokers/status.ts'
import { getDiskFitness } from '../../judgement/guards/partitions.ts'
import { buildDiskListing, type DiskListing, type FailedReplicaCopy } from '../../judgement/loss/compare-replicas.ts'
import { applyFoundCorruption, applyLogRecovery, projectCopiedReplicas } from '../../judgement/loss/listing-changes.ts'
import { describeUnreadReplicas } from '../../judgement/loss/unread-replicas.ts'
import { type Known, known, unknown } from '../../model/known.ts'
import type { ClusterNode } from '../../model/node.ts'
import { findBrokerNode, type Survey } from '../../model/survey.ts'
import { mapConcurrently, raceAbort } from '../../ports/async.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { isProjected } from '../../survey/projection.ts'
import { type Millis, minutes, seconds } from '../../units.ts'
import { getNodeState } from '../nodes.ts'

/** The timeout for listing one disk. It grows by `LISTING_MS_PER_PARTITION` for each partition of the cluster. */
const REPLICA_LISTING_TIMEOUT_MS = minutes(5)
/** The timeout for the disk of a silent broker, which may have stalled. kdr tries again once the broker has stopped. */
export const SILENT_LISTING_TIMEOUT_MS = seconds(30)
const LISTING_MS_PER_PARTITION: Millis = 10
const PARALLEL_REPLICA_LISTINGS = 8

/** Returns a key that changes whenever the node starts. */
const getIncarnationKey = ({ uid, restarts }: ClusterNode): string =>
  `${uid.known ? uid.value : '?'}/${restarts.known ? restarts.value : '?'}`

const isEmptyDisk = ({ volumes }: ClusterNode): boolean =>
  volumes.length > 0 && volumes.every(({ state }) => state.known && state.value !== 'intact')

/** Reads the replicas on one node's disks. The result is unknown if the read fails or proves nothing. */
const listDisk = async (
  { platform, clock }: ReadWorld,
  now: Survey,
  node: ClusterNode | undefined,
  mayBeStalled: boolean,
): Promise<Known<DiskListing>> => {
  if (node === undefined) return unknown('kdr cannot see which node runs the broker', 'survey')
  const by = `the disks of ${node.name}`
  if (isEmptyDisk(node)) return known(buildDiskListing([]), by)

  const timeout = clock.deadline(
    (mayBeStalled ? SILENT_LISTING_TIMEOUT_MS : REPLICA_LISTING_TIMEOUT_MS) +
      LISTING_MS_PER_PARTITION * (now.partitions.known ? now.partitions.value.size : 0),
  )
  try {
    const found = await raceAbort(platform.replicas(node.name, timeout), timeout)
    // An empty listing proves nothing if the folder may be the mount point of a disk that is not mounted.
    return found.length === 0 && !getDiskFitness(node).fit
      ? unknown(`${node.name} shows no data, and its disk may not be mounted`, by)
      : known(buildDiskListing(found.map((each) => applyLogRecovery(each, getNodeState(node) === 'stopped'))), by)
  } catch (error) {
    return unknown(timeout.aborted ? 'no answer in time' : errorMessage(error), by)
  }
}

/** Says what kdr could not read of this disk, be it all or single replicas. Returns null if it has read everything. */
export const explainUnreadListing = (listing: Known<DiskListing>): string | null =>
  listing.known ? describeUnreadReplicas(listing.value.replicas.values()) : listing.why

/** Creates the cache of listings for one run. */
export const createDiskListings = () => {
  const disks = new Map<number, Known<DiskListing>>()
  /** By broker id, the incarnation in which its disk was listed. The entry is removed when the broker starts. */
  const listedIncarnations = new Map<number, string>()
  /** The brokers that were silent at their last listing. A dry run only predicts that they have stopped since. */
  const silentBrokers = new Set<number>()
  /** In a dry run: the replica copies that earlier tasks would have made. They are applied to the listings. */
  let projectedCopies: Survey['projectedCopies']
  /** In a dry run: the losses that the operator would have accepted at earlier starts. */
  let projectedLosses: NonNullable<Survey['projectedLosses']> = []
  /** See the field of the same name in `ReplicaFacts`. */
  const growingDisks = new Set<number>()

  const listUnreadBrokers = (): readonly number[] =>
    [...disks].flatMap(([broker, listing]) => (explainUnreadListing(listing) === null ? [] : [broker]))

  /**
   * Lists the disks of these brokers unless a valid listing is cached, and returns how many it has listed. A log
   * without a leader does not change, so a listing stays valid while its broker runs. Once the broker has stopped
   * again, its disk is listed again. For `retryBrokers`, a listing that failed is also repeated.
   */
  const listDisks = async (
    world: ReadWorld,
    now: Survey,
    brokers: readonly number[],
    retryBrokers: readonly number[],
  ): Promise<number> => {
    projectedCopies = now.projectedCopies
    projectedLosses = now.projectedLosses ?? []
    const unread = listUnreadBrokers()
    const isStale = (broker: number): boolean => {
      const node = findBrokerNode(now, broker)
      if (!disks.has(broker) || (retryBrokers.includes(broker) && unread.includes(broker))) return true
      return (
        node !== undefined &&
        getNodeState(node) === 'stopped' &&
        !isProjected(now) &&
        listedIncarnations.get(broker) !== getIncarnationKey(node)
      )
    }

    // A broker that may be serving changes its disk, so its listing is outdated once it stops again.
    for (const broker of listedIncarnations.keys())
      if (!isOutOfService(now, broker) && !isProjected(now)) listedIncarnations.delete(broker)
    const selected = brokers.filter(isStale)
    let done = 0
    await mapConcurrently(selected, PARALLEL_REPLICA_LISTINGS, async (broker) => {
      const node = findBrokerNode(now, broker)
      world.reportProgress({
        detail: `reading the replicas of broker ${broker}`,
        measure: { done, total: selected.length, unit: 'disks' },
      })
      if (servesOldConnections(now, broker)) growingDisks.add(broker)
      if (staysUnreachable(now, broker)) silentBrokers.add(broker)
      else if (!isProjected(now)) silentBrokers.delete(broker)
      disks.set(broker, await listDisk(world, now, node, silentBrokers.has(broker)))
      if (node !== undefined) listedIncarnations.set(broker, getIncarnationKey(node))
      done += 1
    })
    return done
  }

  return {
    listDisks,
    listUnreadBrokers,
    growingDisks,
    getDisks: () => projectCopiedReplicas(disks, projectedCopies),
    getProjectedLosses: () => projectedLosses,
    /** Notes that these brokers are starting, so that their disks are listed again if they stop again. */
    expire: (brokers: readonly number[]): void => {
      for (const broker of brokers) listedIncarnations.delete(broker)
    },
    /** Corrects the listing of a failed copy's source, if the copy has found that replica damaged. */
    noteCorruption: (failure: FailedReplicaCopy): void => {
      const source = disks.get(failure.from)
      if (source?.known) disks.set(failure.from, known(applyFoundCorruption(source.value, failure), source.by))
    },
  }
}
