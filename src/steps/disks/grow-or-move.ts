// Two ways to make room on a broker's full disk, besides deleting files (delete-leftovers.ts):
// - Grow the volume, if the platform can do that without losing its data.
// - Move the broker's largest replicas to other brokers once it runs again. Moving them while it is down frees nothing:
//   at its next start, Kafka renames their folders to end in -stray and keeps them (LogManager.loadLog).

import { unique } from '../../collections.ts'
import { act, type Decision, decide, type Guard, isWriteTask, type Task, type WriteTask } from '../../engine/task.ts'
import { errorMessage, KdrError } from '../../errors.ts'
import { findMissedFact, isBrokerUp } from '../../judgement/brokers/status.ts'
import { buildRefusal, joinTruncated, joinTruncatedBy } from '../../judgement/findings.ts'
import { defineGuard } from '../../judgement/guards/define.ts'
import { startAfterRoomGuard } from '../../judgement/guards/partitions.ts'
import { noToolManagesNodeGuard } from '../../judgement/guards/platform.ts'
import {
  findOverfullDisks,
  formatReplicaMove,
  isInSyncElsewhere,
  needsDiskSpace,
  planMovesOffFullDisk,
} from '../../judgement/plans/reassignment.ts'
import { isMeasured, listVolumeSizes } from '../../judgement/survey-views.ts'
import { advise } from '../../model/advice.ts'
import { listPartitionsIn } from '../../model/disk-usage.ts'
import { shellQuote } from '../../model/escaping.ts'
import { explainUnread, hasFacts } from '../../model/facts.ts'
import { MIN_ISR_GUARD } from '../../model/guards.ts'
import { known, valueOrSafeChoice } from '../../model/known.ts'
import type { NodeVolume } from '../../model/node.ts'
import { formatPartition } from '../../model/partitions.ts'
import { findBrokerNode, findNodeByName, type Survey, type SurveyAspect } from '../../model/survey.ts'
import { formatKubectl, type VolumeClaimSize } from '../../ports/platform.ts'
import { isProjected } from '../../survey/projection.ts'
import { formatBytes, GIB, minutes } from '../../units.ts'
import { listNodeVolumes, withVolumesChanged } from '../nodes.ts'
import type { FailedBroker } from '../outage/failed-broker.ts'
import { moveReplicas, type ReplicaMovePlan } from '../partitions/reassign.ts'
import { planThrottles, removeReplicationThrottle, setReplicationThrottle } from '../partitions/throttle.ts'
import { describeFixedSizeClaims, listGrownClaims } from './check-room.ts'
import {
  type DiskTaskInputs,
  listBoundClaims,
  type MeasuredDiskInputs,
  readClaimSizes,
  readNodeDiskUsage,
} from './measure.ts'
import { describeRetentionAdvice, type RetentionAdvice, suggestShorterRetention } from './retention-advice.ts'

interface GrowVolumeTarget extends Pick<FailedBroker, 'broker' | 'member'> {
  /** Each claim as kdr has read it (`seen`), and its new size in bytes (`to`). */
  readonly claims: readonly { readonly seen: VolumeClaimSize; readonly to: number }[]
  /**
   * The Kubernetes operator that will grow this volume on all nodes of the same node pool, or null if there is none.
   */
  readonly operator: string | null
}

/** The factor by which a volume grows. A full disk is then two thirds full. */
const GROWTH_FACTOR = 1.5

/** Returns the new size of a claim. If it is already being grown, that is the size which was requested. */
const computeGrownSize = ({ bytes, wanted }: VolumeClaimSize): number =>
  wanted > bytes ? wanted : Math.ceil((bytes * GROWTH_FACTOR) / GIB) * GIB

/** Returns the claims whose free space is not known, or else the fullest one. */
const selectClaimsToGrow = (now: Survey, name: string): readonly string[] => {
  const bound = listBoundClaims(now, name)
  const volumes = listNodeVolumes(now, name).filter(({ backing }) => backing !== null && bound.includes(backing.claim))
  // An unknown free space counts as -1, and so as less than any known one.
  const usable = ({ usableBytes }: NodeVolume): number => valueOrSafeChoice(usableBytes, -1)
  const minUsable = Math.min(...volumes.map(usable))
  return unique(volumes.filter((volume) => usable(volume) === minUsable).flatMap(({ backing }) => backing?.claim ?? []))
}

const withGrownVolumes = (now: Survey, { member, claims }: GrowVolumeTarget): Survey =>
  withVolumesChanged(now, member, (volume) => {
    const growth = claims.find(({ seen }) => seen.claim === volume.backing?.claim)
    if (growth === undefined) return volume
    const before = valueOrSafeChoice(volume.usableBytes, 0)
    return {
      ...volume,
      usableBytes: known(before + growth.to - growth.seen.bytes, 'projected'),
      totalBytes: known(growth.to, 'projected'),
    }
  })

const describeGrowth = ({ seen: current, to }: GrowVolumeTarget['claims'][number]): string =>
  `${current.claim} from ${formatBytes(current.bytes)} to ${formatBytes(to)}`

const describeStaleTemplate = (set: string): string =>
  `the template of StatefulSet ${set} keeps the old size: ` +
  'recreate it with the new one later, without its pods (kubectl delete --cascade=orphan)'

const describePoolGrowth = (operator: string): string =>
  `kdr first raises the size in the node pool, so ${operator} grows this volume of every node in the pool. ` +
  'Put the new size into your manifests too'

/** Names the tool that owns the size of the node's volumes and would reset it, or returns null if kdr may grow them. */
const describeSizeOwner = (now: Survey, node: string): string | null => {
  const { owner, operator } = findNodeByName(now, node) ?? {}
  return operator === undefined && owner?.known === true && owner.value?.reconciles === 'restart'
    ? `${owner.value.name} sets the size of its volumes: raise it there`
    : null
}

export const growBrokerVolume = ({ from: owner, measured, diskUsed }: MeasuredDiskInputs & DiskTaskInputs): Task => {
  /** Whether this process has grown the claims. A resumed run reads their sizes instead. */
  let grown = false
  return act<GrowVolumeTarget>({
    id: 'grow-volume',
    title: 'Grow the volume',
    brief: true,
    why: 'The data stays where it is. A volume cannot be made smaller again.',
    effect: 'change',
    optional: true,
    // A resumed run offers it again if the disk has filled up again.
    recheckOnResume: true,
    aspects: ['members'],
    budget: { expected: minutes(2), deadline: minutes(10) },
    guards: [noToolManagesNodeGuard(), startAfterRoomGuard()],
    resolve: async (world) => {
      const now = await world.survey()
      const { broker, member } = owner.value()
      // While a crashing pod is starting again, kdr can see neither its disk nor why it crashed. Assume that it needs
      // room.
      const isDiskUnreadable =
        !isBrokerUp(now, broker) && !listVolumeSizes(findBrokerNode(now, broker)).some(isMeasured)
      if (!isDiskUnreadable && !needsDiskSpace(now, broker, diskUsed)) return { nothing: 'there is room enough' }

      const names = selectClaimsToGrow(now, member)
      if ((world.platform.disks?.claim ?? null) === null || names.length === 0)
        return {
          nothing: 'kdr cannot grow this disk: grow it by hand',
          warning: { toDo: 'check that the disk has enough room' },
        }

      try {
        const claims = await readClaimSizes(world, names)
        const alreadyGrown = listGrownClaims(measured.value(), claims)
        if (alreadyGrown.length > 0) return { nothing: `${joinTruncated(alreadyGrown)} has been grown already` }
        const obstacle = describeFixedSizeClaims(claims) ?? describeSizeOwner(now, member)
        if (obstacle !== null)
          return {
            nothing: `kdr cannot grow this disk: ${obstacle}`,
            warning: { toDo: 'check that the disk has enough room' },
          }
        const operator = findNodeByName(now, member)?.operator?.name ?? null
        return {
          target: { broker, member, operator, claims: claims.map((seen) => ({ seen, to: computeGrownSize(seen) })) },
        }
      } catch (error) {
        const hint = error instanceof KdrError && error.hint !== undefined ? advise` (${error.hint})` : ''
        return {
          nothing: advise`whether this disk can be grown was not seen: ${errorMessage(error)}${hint}`,
          warning: { toDo: 'check that the disk has enough room' },
        }
      }
    },
    preview: ({ claims, operator }, commands) => ({
      sentence: `grow ${claims.map(describeGrowth).join(', ')}`,
      changes: [
        'the larger volume costs more, and stays as large',
        ...(operator === null ? [] : [describePoolGrowth(operator)]),
        ...unique(claims.flatMap(({ seen }) => seen.set ?? [])).map(describeStaleTemplate),
      ],
      commands: claims.map(({ seen, to }) => {
        const patch = JSON.stringify({ spec: { resources: { requests: { storage: String(to) } } } })
        return formatKubectl(commands, `patch pvc ${shellQuote(seen.claim)} --patch ${shellQuote(patch)}`)
      }),
    }),
    act: async (world, { claims }, signal) => {
      for (const { seen, to } of claims) await world.change.platform.diskSpace?.grow(seen, to, signal)
      grown = true
    },
    expect: withGrownVolumes,
    done: (now, { broker, claims }) => {
      const names = joinTruncated(claims.map(({ seen }) => seen.claim))
      if (grown) return { state: 'done', detail: `${names} has been grown` }
      return needsDiskSpace(now, broker, diskUsed)
        ? { state: 'not-started', detail: `${names} was not seen to be grown` }
        : { state: 'done', detail: 'the disk has room' }
    },
  })
}

interface LargestReplicaMoves extends ReplicaMovePlan {
  /** The advice for a disk that stays nearly full, or null if it has room or replicas will move. */
  readonly expiring: RetentionAdvice | null
}

const NO_MOVES = { moves: [], throttled: [], lost: [], expiring: null }

const PLAN_ASPECTS: readonly SurveyAspect[] = [
  'members',
  'brokers',
  'coordination',
  'partitions',
  'log-dirs',
  'reassigning',
  'throttles',
]

const planLargestMoves = ({ from: owner, diskUsed }: DiskTaskInputs): Decision<LargestReplicaMoves> =>
  decide<LargestReplicaMoves>({
    id: 'plan-largest',
    title: 'Plan which large replicas move to other brokers',
    why: 'A disk that stays nearly full fills up again. Only replicas that other brokers have in sync are moved.',
    budget: { expected: minutes(1) },
    resolve: async (world) => {
      const now = await world.survey(PLAN_ASPECTS)
      const { broker, member } = owner.value()
      if (!hasFacts(now, 'members', 'brokers')) return explainUnread(now, 'members', 'brokers')
      const overfull = [...findOverfullDisks(now, broker, diskUsed).keys()]
      if (overfull.length === 0) return { target: NO_MOVES }

      const usage = await readNodeDiskUsage(world, member)
      // Without a move the disk stays nearly full, which a later task reports.
      if (!usage.known || !hasFacts(now, 'partitions', 'reassigning') || !(now.throttles.known || isProjected(now)))
        return findMissedFact(now, 'partitions', 'reassigning', 'throttles') ?? { target: NO_MOVES }
      const moves = planMovesOffFullDisk(now, broker, usage.value.partitions, diskUsed)
      if (moves.length === 0) {
        const expiring = await suggestShorterRetention(world, now, listPartitionsIn(usage.value, overfull))
        return { target: { ...NO_MOVES, expiring } }
      }
      const throttled = hasFacts(now, 'throttles') ? planThrottles(now, unique(moves.map(({ topic }) => topic))) : []
      return { target: { ...NO_MOVES, moves, throttled } }
    },
    preview: ({ moves }) => ({
      sentence: `move ${moves.length} partitions`,
      changes: moves.slice(0, 50).map(formatReplicaMove),
    }),
    // Tell the dry run that the throttle settings will be readable, as they are once the broker runs.
    expect: (now) => (now.throttles.known ? now : { ...now, throttles: known([], 'projected') }),
    summary: ({ moves, expiring }) => {
      if (moves.length > 0) return joinTruncatedBy(moves, formatReplicaMove, 20)
      if (expiring === null) return 'nothing is moved: the disk has room, or no broker can take a replica'
      return advise`the disk stays nearly full, and no broker can take a replica: ${describeRetentionAdvice(expiring)}`
    },
  })

/** Refuses unless other brokers have these partitions in sync, and so keep their records during the move. */
const inSyncElsewhereGuard = (plan: Decision<ReplicaMovePlan>, { from: owner }: DiskTaskInputs): Guard<unknown> =>
  defineGuard({
    name: MIN_ISR_GUARD,
    needs: ['partitions'],
    protects: () => plan.value().moves.map(formatPartition),
    check: (now) => {
      const names = plan.value().moves.map(formatPartition)
      const table = now.partitions.value
      const { broker } = owner.value()
      const moving = new Set(names)
      const rows = Array.from(table.rows()).filter(
        (row) => moving.has(formatPartition(row)) && row.replicas.includes(broker),
      )
      const notInSyncElsewhere = rows.filter((row) => !isInSyncElsewhere(table, row, broker)).map(formatPartition)
      if (notInSyncElsewhere.length === 0) return null

      return buildRefusal(
        MIN_ISR_GUARD,
        'other brokers no longer have them in sync',
        notInSyncElsewhere,
        'wait until their replicas are in sync, then resume',
      )
    },
  })

/**
 * Makes a task optional, so that the run continues if the operator declines it. The broker is already recovered when
 * these tasks run.
 */
const makeOptional = (
  step: Task,
  overrides: Partial<Pick<WriteTask<unknown>, 'title' | 'why' | 'guards'>> = {},
): Task =>
  isWriteTask(step)
    ? { ...step, ...overrides, guards: [...step.guards, ...(overrides.guards ?? [])], optional: true }
    : step

/** Returns the tasks that plan, throttle and carry out the move of large replicas off a nearly full disk. */
export const moveLargestReplicas = (inputs: DiskTaskInputs): readonly Task[] => {
  const plan = planLargestMoves(inputs)
  return [
    plan.step,
    makeOptional(setReplicationThrottle(plan)),
    makeOptional(moveReplicas(plan), {
      title: 'Move the largest replicas to brokers with room',
      why: 'A minute later Kafka deletes them on the disk that is nearly full.',
      guards: [inSyncElsewhereGuard(plan, inputs)],
    }),
    removeReplicationThrottle(plan),
  ]
}
