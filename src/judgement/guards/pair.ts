// The guards of a failover and a failback between a pair of mirrored clusters. Together they ensure that clients can
// write to one cluster only, and that no consumer group skips a record.
//
// In this file:
// - The source is the primary in a failover, and the standby in a failback.
// - `now` is a survey of the target, and `getPair(now).source` is that of the source.
// - The "reverse" mirror is the one that copies from the standby to the primary.
// - Messages and the configuration call the write block the fence.
// - A "dedicated" mirror is a MirrorMaker 2 process of its own, outside a Kafka Connect cluster.
// - A refusal with `lacksData`, such as one from `buildUnknownRefusal`, may pass when the guard is checked again.
import { compact, unique } from '../../collections.ts'
import type { Guard, GuardRefusal } from '../../engine/task.ts'
import { advise, kdr, kdrNext, kdrOn } from '../../model/advice.ts'
import { isGroupRunning } from '../../model/contents.ts'
import type { GuardId } from '../../model/guards.ts'
import { isTopicMirrored, toTargetTopic } from '../../model/pair/mirror.ts'
import type { PartitionCut } from '../../model/pair/pair.ts'
import { formatPartition, PartitionMap } from '../../model/partitions.ts'
import type { MirrorView, Survey } from '../../model/survey.ts'
import { buildRefusal, buildUnknownRefusal, forceAsLoss, joinTruncated } from '../findings.ts'
import type { MirrorUse } from '../mirror-support.ts'
import {
  findClusterId,
  findUnsupported,
  getMirrorSides,
  getPair,
  getPairRecord,
  hasSwitched,
  isCancelling,
  isSourceServing,
  judgeWriteAccess,
  listGroupsOf,
  listGrowingTopics,
  listMovedCopies,
  listMovedTopics,
  listTopicsOf,
  listUnservedPartitions,
  type MirrorSideName,
} from '../pair.ts'
import { defineGuard, type Refusals } from './define.ts'

/** The options of a refusal that the operator may overrule with `--force`. */
const FORCIBLE = { force: { as: 'stop', partitions: [] } } as const

/** Builds a guard that first refuses if the pair's record cannot be read, because no guard can judge without it. */
const buildPairGuard = <T = unknown>(name: GuardId, check: (now: Survey, target: T) => Refusals): Guard<T> =>
  defineGuard({
    name,
    needs: ['contents'],
    check: (now, target) => {
      const { record, to } = getPair(now)
      return record.known
        ? check(now, target)
        : buildUnknownRefusal(name, `kdr cannot read which side is active: ${record.why}`, [to.cluster])
    },
  })

/** Returns the end offset of a partition on one side of the pair, or null if it is not known. */
export const findEndOffset = (
  side: Survey,
  { topic, partition }: Omit<PartitionCut, 'end' | 'copied'>,
): bigint | null => {
  const extent = listTopicsOf(side).get(topic)?.partitions[partition]
  return extent?.known === true ? extent.value.end : null
}

/** Refuses unless the target serves the mirrored partitions, and both clusters are the ones in the pair's record. */
export const rightPairGuard = buildPairGuard('right-pair', (now) => {
  const { source, from, to, settings } = getPair(now)
  const unserved = listUnservedPartitions(now, listMovedCopies(now))
  if (unserved.length > 0) {
    const instead = kdrOn(to.cluster, 'diagnose')
    return buildUnknownRefusal(
      'right-pair',
      `partitions of ${to.cluster} have no leader that answers`,
      unserved,
      instead,
    )
  }
  if (findClusterId(now) !== null && findClusterId(now) === findClusterId(source))
    return buildRefusal('right-pair', `${from.cluster} and ${to.cluster} are the same cluster`, [to.cluster])

  const recordedIds = new Map(Object.entries(getPairRecord(now).clusterIds))
  const sides = [
    [from, source],
    [to, now],
  ] as const
  return sides.map(([{ alias, cluster }, side]) => {
    const [id, recordedId] = [findClusterId(side), recordedIds.get(alias)]
    if (recordedId === undefined || id === recordedId) return null
    // The source may be lost. The target has to answer.
    if (id === null)
      return side === now
        ? buildUnknownRefusal('right-pair', `the id of ${cluster} could not be read`, [cluster])
        : null
    const because = `${cluster} has the id ${id}, but the pair was recorded with ${recordedId}`
    // Only a new id of the idle cluster can be forced. The active cluster must be the one that the record describes.
    const isIdle = alias !== getPairRecord(now).active
    return buildRefusal('right-pair', because, [cluster], `check pairs.${settings.name}`, isIdle ? FORCIBLE : {})
  })
})

/**
 * Refuses an unplanned failover while the primary still works. `getEnds` gives earlier end offsets of the copies: if a
 * copy has grown since, the mirror still reaches the primary, and only kdr does not.
 */
export const primaryLostGuard = (getEnds: () => readonly Omit<PartitionCut, 'copied'>[]) =>
  buildPairGuard('one-writer', (now) => {
    const { from, settings, source } = getPair(now)
    const grown = unique(getEnds().flatMap((row) => ((findEndOffset(now, row) ?? 0n) > row.end ? row.topic : [])))
    if (!source.contents.known && grown.length > 0) {
      const because = `the mirror still copies ${joinTruncated(grown)} from ${from.cluster}; only kdr gets no answer: ${source.contents.why}`
      return buildRefusal('one-writer', because, [from.cluster], kdrOn(from.cluster, 'diagnose'), FORCIBLE)
    }
    if (!isSourceServing(now)) return null

    const instead = advise`${kdrNext('failover', settings.name, '--planned')} moves the clients without a loss`
    return buildRefusal(
      'one-writer',
      `${from.cluster} still serves every mirrored partition`,
      [from.cluster],
      instead,
      FORCIBLE,
    )
  })

/** Refuses to open the target while clients may still write to the source. */
export const oneWriterGuard = buildPairGuard('one-writer', (now) => {
  const { from, to, isPlanned, settings } = getPair(now)
  const access = judgeWriteAccess(now, 'source')
  // A run that cancels an unfinished move reopens the cluster that is still active. It needs no write block on the
  // other cluster, which was never opened. But if kdr cannot see that cluster, it cannot be sure of that.
  if (isCancelling(now) && isPlanned && access === 'unknown') {
    const because = `kdr cannot see ${from.cluster}, which a later failover may have opened`
    return buildRefusal(
      'one-writer',
      because,
      [to.cluster],
      `make sure that no client writes to ${from.cluster}`,
      FORCIBLE,
    )
  }
  if (access === 'down' || isCancelling(now)) return null

  const growing = listGrowingTopics(now, 'source', listMovedTopics(now))
  if (growing.length > 0)
    return buildUnknownRefusal('one-writer', `${from.cluster} still takes writes`, growing, 'stop their producers')

  // A write block of the kind `stop` leaves the cluster open. The operator has confirmed that the producers are
  // stopped.
  const isClosed = access === 'fenced' || (access === 'open' && isPlanned && settings.writeBlock.kind === 'stop')
  // `unfenced` means that the operator has accepted a source without a write block.
  if (isClosed || (!isPlanned && getPairRecord(now).unfenced)) return null
  const instead = advise`if ${from.cluster} is lost: ${kdr('failover', settings.name)}`
  return buildUnknownRefusal('one-writer', `kdr cannot see that ${from.cluster} is fenced`, [to.cluster], instead)
})

const nameMirror = ({ route }: MirrorView): string => `${route.source}->${route.target}`

/** Refuses if kdr should be able to see this mirror, but can neither see it nor pause it. */
const refuseUnseenMirror = (mirror: MirrorView): GuardRefusal | null =>
  mirror.state === 'unknown' && mirror.control !== 'manual' && mirror.isPaused === undefined
    ? buildRefusal(
        'mirror-stopped',
        `${mirror.detail}; if the mirror runs again, it appends old records to new ones`,
        [nameMirror(mirror)],
        'make sure that it cannot start again',
        { ...FORCIBLE, lacksData: mirror.wasSeen === true },
      )
    : null

/** Refuses if the mirror is out of kdr's reach, so that it might write again later. */
export const mirrorInReachGuard = (which: MirrorSideName) =>
  buildPairGuard('mirror-stopped', (now) => refuseUnseenMirror(getPair(now)[which]))

/** Refuses while the mirror may write. `getCut` gives the partitions that must not have grown since it stopped. */
export const mirrorStoppedGuard = (which: MirrorSideName, getCut: () => readonly PartitionCut[] = () => []) =>
  buildPairGuard('mirror-stopped', (now) => {
    const mirror = getPair(now)[which]
    // A run that cancels a move makes no cut, so the incoming mirror does not matter.
    if (which === 'incoming' && isCancelling(now)) return null
    // A mirror that is `down` copies nothing now, but may start again by itself.
    if (mirror.state === 'running' || mirror.state === 'down' || mirror.isPaused === false)
      return buildRefusal(
        'mirror-stopped',
        `the mirror may write: ${mirror.detail}`,
        [nameMirror(mirror)],
        advise`${kdrNext('runs', 'resume')} stops it again`,
      )

    const grown = hasSwitched(now) ? [] : getCut().filter((row) => findEndOffset(now, row) !== row.end)
    if (grown.length === 0) return refuseUnseenMirror(mirror)
    const because = `${getPair(now).to.cluster} has got records since the mirror was stopped`
    const instead = 'stop whatever writes them, then start a new run'

    return buildRefusal(
      'mirror-stopped',
      because,
      grown.map(formatPartition),
      instead,
      mirror.state === 'stopped' ? FORCIBLE : {},
    )
  })

const nameWorkersGroup = ({ settings, route }: MirrorView): string =>
  settings?.dedicated?.group ?? `${route.source}-mm2`

/** Whether a process of a dedicated mirror runs, even with paused connectors. Null if kdr sees no group of workers. */
export const hasMirrorWorkers = (now: Survey, which: MirrorSideName): boolean | null => {
  const { mirror, destination } = getMirrorSides(now, which)
  const group = listGroupsOf(destination).get(nameWorkersGroup(mirror))
  return group === undefined || mirror.settings?.dedicated === null ? null : isGroupRunning(group)
}

/**
 * Refuses while MirrorMaker runs and would ignore its "seeds", the start offsets that kdr writes for it. A task reads
 * its offsets only when it starts. A paused task keeps its position, and would copy every record back. `isDue` says
 * whether this run will seed the mirror at all.
 */
export const seedsReadGuard = (which: MirrorSideName, isDue: (now: Survey) => boolean = () => true) =>
  buildPairGuard('mirror-stopped', (now) => {
    const { mirror, opposite, destination, target } = getMirrorSides(now, which)
    const group = nameWorkersGroup(mirror)
    // The MirrorMaker process of the opposite direction may be a member of the same group until kdr stops it. Members
    // of that group then prove nothing.
    const isShared = opposite.isPaused === false && opposite.settings?.dedicated?.heartbeatGroup === group
    if (mirror.control === 'connect' || isShared || !isDue(now)) return null

    const groups = destination.rights.known ? destination.rights.value.groups : destination.rights
    if (!groups.known)
      return buildUnknownRefusal('mirror-stopped', `the groups could not be read: ${groups.why}`, [target])
    if (!hasMirrorWorkers(now, which)) return null
    const because = `MirrorMaker still runs, and would ignore its seeds: group ${group} has members on ${target}`
    return buildUnknownRefusal('mirror-stopped', because, [nameMirror(mirror)], 'end every process of that mirror')
  })

/** Lists the partitions of the source that the target lacks, or that no task of the mirror has been assigned yet. */
export const listUncopiedPartitions = (now: Survey): readonly string[] => {
  const { route, settings } = getPair(now).incoming
  const copiedCounts = listMovedTopics(now).map((topic) => {
    const count = listTopicsOf(now).get(toTargetTopic(route, topic))?.partitions.length ?? 0
    return settings?.assigned ? Math.min(count, settings.assigned.get(topic) ?? 0) : count
  })
  return listMovedTopics(now).flatMap((topic, at) =>
    (listTopicsOf(getPair(now).source).get(topic)?.partitions ?? []).flatMap((_, partition) =>
      partition < (copiedCounts[at] ?? 0) ? [] : [`${topic}-${partition}`],
    ),
  )
}

/**
 * Refuses a planned move if the mirror cannot copy everything. This is checked before kdr blocks writes to the source,
 * because from then on producers have to wait until the mirror has caught up.
 */
export const canDrainGuard = buildPairGuard('drained', (now) => {
  const { incoming, outgoing, source, settings, from, isPlanned } = getPair(now)
  if (!isPlanned) return null
  const unsupported = findUnsupported(now, 'incoming', 'drain')
  const refuse = unsupported?.isDoubt ? buildUnknownRefusal : buildRefusal
  if (unsupported !== null) return refuse('drained', unsupported.because, [nameMirror(incoming)], unsupported.instead)

  const moved = new Set(listMovedTopics(now))
  // In a failback, find the partitions that the primary mirrors and that have grown on the standby since the cut, but
  // that the reverse mirror does not copy. Their new records would stay on the standby.
  const leftOut = getPairRecord(now).cut.filter(
    (row) =>
      from.alias === settings.standby.alias &&
      !moved.has(row.topic) &&
      listTopicsOf(now).has(row.topic) &&
      isTopicMirrored(outgoing.route, outgoing.settings, row.topic),
  )
  const unread = source.contents.known
    ? listUnservedPartitions(source, unique(leftOut.map(({ topic }) => topic)))
    : leftOut.map(formatPartition)
  if (unread.length > 0 && !hasSwitched(now))
    return buildUnknownRefusal(
      'drained',
      `kdr cannot tell whether topics that the reverse mirror leaves out have got records`,
      unread,
    )
  const leftBehind = leftOut.filter((row) => (findEndOffset(source, row) ?? 0n) > row.end)
  if (leftBehind.length === 0) return null

  const names = leftBehind.map(formatPartition)
  const because = `the reverse mirror leaves out topics that have got records on ${from.cluster}`
  return buildRefusal('drained', because, names, 'add them to its topics', { force: forceAsLoss(names) })
})

/**
 * Refuses to finish a planned move if the source has received more records after the mirror caught up. `getEnds` gives
 * the source's end offsets at that time.
 */
export const drainedGuard = (getEnds: () => readonly Omit<PartitionCut, 'copied'>[]) =>
  buildPairGuard('drained', (now) => {
    const { source, from, isPlanned } = getPair(now)
    if (!isPlanned || hasSwitched(now)) return null
    if (!source.contents.known)
      return buildUnknownRefusal('drained', `${from.cluster} does not answer: ${source.contents.why}`, [from.cluster])
    const grown = getEnds().filter((row) => findEndOffset(source, row) !== row.end)
    if (grown.length === 0) return null
    const because = `${from.cluster} has got records since the mirror was stopped`
    return buildRefusal('drained', because, grown.map(formatPartition), 'stop their producers, then start a new run')
  })

/** Refuses while the `running` groups have members on the target, where they may have begun at a wrong offset. */
export const idleGroupGuard = buildPairGuard<{ readonly running: readonly string[] }>(
  'idle-group',
  (now, { running }) => {
    const { cluster } = getPair(now).to
    const groups = now.rights.known ? now.rights.value.groups : now.rights
    if (!groups.known)
      return buildUnknownRefusal('idle-group', `the groups could not be read: ${groups.why}`, [cluster])
    if (running.length === 0) return null
    const because = `groups have members on ${cluster}, and may have begun at a wrong offset`
    return buildRefusal('idle-group', because, running, 'stop these consumers', FORCIBLE)
  },
)

/** Refuses to replay records if the mirror's settings would copy the replayed records back. */
export const replayFilterGuard = buildPairGuard('no-loop', (now) => {
  const { incoming, to } = getPair(now)
  const unsupported = findUnsupported(now, 'incoming', 'replay')
  // A dedicated MirrorMaker stores its new configuration some seconds after its start.
  const options = {
    lacksData: unsupported?.isDoubt || incoming.control !== 'connect',
    ...(unsupported?.isDoubt && FORCIBLE),
  }
  return unsupported && buildRefusal('no-loop', unsupported.because, [to.cluster], unsupported.instead, options)
})

/**
 * Refuses if the mirror's settings do not allow a safe start. This runs before the start and again after it, because a
 * dedicated mirror has no settings to read until its first start.
 */
export const refuseMirrorSettings = (now: Survey, which: MirrorSideName): GuardRefusal | null => {
  const mirror = getPair(now)[which]
  const { route, settings } = mirror
  const isReverse = route.source === getPair(now).settings.standby.alias
  const needsFilter = isReverse && which === 'incoming' && getPairRecord(now).replay.length > 0 && settings !== null
  const unsupported = findUnsupported(
    now,
    which,
    ...compact<MirrorUse>(['start', isReverse && 'reverse', needsFilter && 'replay']),
  )
  if (unsupported === null) return null

  const storedConfigHint = `; it starts with what mm2-configs.${route.source}.internal has stored, so delete that topic too`
  const instead = `${unsupported.instead}${settings?.dedicated ? storedConfigHint : ''}`
  return buildRefusal(
    'no-loop',
    unsupported.because,
    [nameMirror(mirror)],
    instead,
    unsupported.isDoubt ? FORCIBLE : {},
  )
}

/**
 * Refuses to start a mirror that would copy records in a loop. Under the default replication policy both directions may
 * run, because neither copies the copies of the other.
 */
export const noLoopGuard = (which: MirrorSideName) =>
  buildPairGuard('no-loop', (now) => {
    const { mirror, opposite } = getMirrorSides(now, which)
    const { seeded, policy } = getPairRecord(now)
    const mayOppositeRun = opposite.state === 'running' || (opposite.state === 'down' && opposite.settings !== null)
    if (mayOppositeRun && (policy === 'identity' || opposite.settings?.policy !== 'default'))
      return buildRefusal(
        'no-loop',
        `records would go round: ${opposite.detail}`,
        [nameMirror(opposite)],
        'stop that mirror',
      )
    if (!seeded)
      return buildRefusal('no-loop', 'the mirror is not seeded, and would copy every record back', [nameMirror(mirror)])
    return refuseMirrorSettings(now, which)
  })

/**
 * Refuses until a verified archive has the stranded records: those that the old primary has and the mirror never
 * copied.
 */
export const strandedSavedGuard = (getSaved: () => { readonly records: number; readonly archive: string | null }) =>
  buildPairGuard('stranded-saved', (now) => {
    const { records, archive } = getSaved()
    return records === 0 || archive !== null
      ? null
      : buildUnknownRefusal('stranded-saved', 'no verified archive has the stranded records', [getPair(now).to.cluster])
  })

/**
 * Refuses a failback while a consumer group has read some of the standby's new records, but not yet the replayed
 * records that follow them. On the old primary the order is the reverse: the stranded records come before the new ones.
 * So such a group would have to go back before both, and read the new records twice.
 */
export const replayReadGuard = buildPairGuard('replay-read', (now) => {
  const { from, settings } = getPair(now)
  // This concerns only a move away from the standby, because the recorded offsets of the replay are the standby's.
  if (from.alias !== settings.standby.alias) return null

  const { cut, replay } = getPairRecord(now)
  if (replay.length === 0 || hasSwitched(now)) return null
  const { rights } = getPair(now).source
  const groups = rights.known ? rights.value.groups : rights
  if (!groups.known)
    return buildRefusal('replay-read', `the groups could not be read: ${groups.why}`, [from.cluster], undefined, {
      ...FORCIBLE,
      lacksData: true,
    })

  const cutEnds = new PartitionMap(cut.map((row) => [row, row.end]))
  const groupsBeforeReplayEnd = [...groups.value].filter(([, { offsets }]) =>
    replay.some((row) => {
      const offset = offsets.get(row)?.offset ?? 0n
      return offset > (cutEnds.get(row) ?? 0n) && offset < (row.to ?? 0n)
    }),
  )
  if (groupsBeforeReplayEnd.length === 0) return null

  const idle = groupsBeforeReplayEnd.filter(([, group]) => !isGroupRunning(group)).map(([name]) => name)
  const instead = idle.length === 0 ? 'let them catch up' : `start ${joinTruncated(idle)}, and let it catch up`
  const names = unique(groupsBeforeReplayEnd.map(([name]) => name))

  return buildRefusal('replay-read', 'groups have not read the replayed records yet', names, instead, {
    ...FORCIBLE,
    lacksData: true,
  })
})
