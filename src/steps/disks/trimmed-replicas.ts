// The part of the check of a stopped broker's files (damaged-files.ts) that needs the leaders: which replicas lack
// their oldest segments, and whether the disk has room to fetch them again beside the old folders.
import { posix } from 'node:path'
import { sumBy, unique } from '../../collections.ts'
import { isBrokerUp } from '../../judgement/brokers/status.ts'
import type { DamageFinding } from '../../judgement/damaged-files.ts'
import { joinTruncated, joinTruncatedBy } from '../../judgement/findings.ts'
import type { UnrepairedReplicas } from '../../judgement/loss/compare-replicas.ts'
import {
  describeTrimmedReplica,
  type LogBeginning,
  listLateReplicas,
  type TrimmedReplica,
} from '../../judgement/loss/removed-segments.ts'
import { findUnread } from '../../judgement/unread-facts.ts'
import { isDiskFull } from '../../model/disks.ts'
import { hasFacts, type UnreadFact } from '../../model/facts.ts'
import { valueOrSafeChoice } from '../../model/known.ts'
import { formatPartition } from '../../model/partitions.ts'
import { findBrokerNode, type Survey } from '../../model/survey.ts'
import { callWithin } from '../../ports/async.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { isProjected } from '../../survey/projection.ts'
import { formatBytes, minutes, seconds } from '../../units.ts'
import { surveyUntil } from '../polling.ts'
import type { LeaderStarts } from '../replicas/log-starts.ts'

/** How long a replica that has just come up may need to be elected. */
const REPLICA_ELECTION_TIMEOUT_MS = seconds(15)
const MEASURE_TIMEOUT_MS = minutes(4)

/**
 * Returns the logs of a stopped broker that lack old records of a serving leader. A partition without one is left to
 * the comparison of the disks. No request is made unless a log lacks segments that Kafka has not deleted.
 */
export const findTrimmedReplicas = async (
  world: ReadWorld,
  first: Survey,
  leaders: LeaderStarts,
  broker: number,
  logs: readonly LogBeginning[],
): Promise<readonly TrimmedReplica[] | UnreadFact> => {
  if (!logs.some(({ firstSegment }) => firstSegment)) return []
  const isElectionDue = (now: Survey) =>
    hasFacts(now, 'partitions') &&
    listLateReplicas(first, broker, logs).some((at) => {
      const row = now.partitions.value.find(at)
      return row !== undefined && !isBrokerUp(now, row.leader) && row.replicas.some((id) => isBrokerUp(now, id))
    })
  const now = await surveyUntil(world, (next) => !isElectionDue(next), { timeout: REPLICA_ELECTION_TIMEOUT_MS })
  if (!hasFacts(now, 'partitions')) return []

  const trimmed = await leaders.findStopped(world, now, listLateReplicas(now, broker, logs))
  if (trimmed.known) return trimmed.value
  // In a dry run, the leader may be a broker that does not run yet.
  return (isProjected(now) ? null : findUnread('where the logs of the leaders begin', [trimmed])) ?? []
}

/** Measures these partitions on their leaders, by name. Those of a leader whose disk kdr cannot read are left out. */
const measureOnLeaders = async ({ platform, clock }: ReadWorld, now: Survey, trimmed: readonly TrimmedReplica[]) => {
  const sizes = new Map<string, number>()
  for (const [leader, led] of Map.groupBy(trimmed, (replica) => replica.leader)) {
    const [node, names] = [findBrokerNode(now, leader), new Set(led.map(formatPartition))]
    const { disks } = platform
    if (node === undefined || disks === undefined) continue
    const measure = (signal: AbortSignal) => disks.usage(node.name, false, signal)
    const usage = await callWithin(clock, MEASURE_TIMEOUT_MS, measure).catch(() => null)
    for (const size of usage?.partitions ?? [])
      if (names.has(formatPartition(size))) sizes.set(formatPartition(size), size.bytes)
  }
  return sizes
}

interface RefetchRoom {
  /** Set if a disk is too small for both copies. */
  readonly shortage: UnrepairedReplicas | null
  /** What the question before the move must say about the replicas and the space. */
  readonly notes: readonly string[]
}

/** Checks that each disk has room for the leaders' copies of the trimmed replicas among these findings. */
export const checkRoomForRefetch = async (
  world: ReadWorld,
  now: Survey,
  trimmed: readonly TrimmedReplica[],
  findings: readonly DamageFinding[],
): Promise<RefetchRoom> => {
  const [first] = trimmed
  if (first === undefined) return { shortage: null, notes: [] }
  const sizes = await measureOnLeaders(world, now, trimmed)
  const volumes = findBrokerNode(now, first.broker)?.volumes ?? []
  const names = trimmed.map(formatPartition)
  const lacking = joinTruncatedBy(trimmed, describeTrimmedReplica, 3)

  const notes = [lacking]
  const found = findings.filter(({ damaged }) => names.includes(damaged))
  for (const [dir, inDir] of Map.groupBy(found, (finding) => finding.dir)) {
    const volume = volumes.findLast(({ path }) => !posix.relative(path, dir).startsWith('..'))
    const needed = sumBy(inDir, ({ damaged }) => sizes.get(damaged) ?? 0)
    const isMeasured = inDir.every(({ damaged }) => sizes.has(damaged))
    const size = isMeasured ? formatBytes(needed) : 'as much space as on their leaders'
    // The move deletes nothing, so an unmeasured disk is a matter for the question, and no reason to refuse.
    if (volume?.usableBytes.known !== true) {
      notes.push(`the new copies need ${size} in ${dir}, whose free space kdr could not measure`)
      continue
    }

    const free = volume.usableBytes.value
    const space = `the new copies need ${size} in ${dir}, which has ${formatBytes(free)} free`
    notes.push(space)
    if (needed <= free && !isDiskFull(free - needed, valueOrSafeChoice(volume.totalBytes, null))) continue
    const folders = joinTruncated(unique(inDir.map(({ damaged }) => damaged)))
    const shortage = {
      partitions: names,
      because: `${lacking}. As leader, it would make the others delete them. It cannot fetch them again: ${space}`,
      instead:
        `make room for ${size} and a reserve in ${dir}, or move the folder ${folders} to another disk. ` +
        'Then run this again',
    }
    return { shortage, notes: [] }
  }
  return { shortage: null, notes }
}
