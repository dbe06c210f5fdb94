// The first way in which kdr frees space on a broker's full disk: it deletes the "leftovers". These are the files that
// Kafka has already marked for deletion and would remove if it could start. No client can read them any more.
//
// kdr deletes nothing on the disk of a running broker. So it first stops a broker that keeps crashing, or that is still
// running after its full log directory went offline.

import { compact, sumBy } from '../../collections.ts'
import { act, type Guard, nothingUnless, type Task, type TaskProgress } from '../../engine/task.ts'
import { hasCode, KdrError } from '../../errors.ts'
import {
  describeFullDisk,
  getDiskSpaceStatus,
  isServingWithoutLogDir,
} from '../../judgement/brokers/classify-failure.ts'
import { hasQuorum, isBrokerUp, isOutOfService } from '../../judgement/brokers/status.ts'
import { buildRefusal, buildUnknownRefusal } from '../../judgement/findings.ts'
import { defineGuard } from '../../judgement/guards/define.ts'
import { startAfterRoomGuard } from '../../judgement/guards/partitions.ts'
import { noToolManagesNodeGuard } from '../../judgement/guards/platform.ts'
import {
  brokerStopGuards,
  checkBrokerStartOnNode,
  deadBrokerStopGuards,
  quorumStopGuards,
} from '../../judgement/guards/start-stop.ts'
import { listBrokersOnNodes } from '../../judgement/survey-views.ts'
import { findUnread, findUnreadDiskSpace } from '../../judgement/unread-facts.ts'
import { kdr } from '../../model/advice.ts'
import { explainUnread, hasFacts } from '../../model/facts.ts'
import { BLANK_DISK_GUARD } from '../../model/guards.ts'
import { isKnownTrue, known } from '../../model/known.ts'
import { findBrokerById, findBrokerNode, findNodeByName, type Survey } from '../../model/survey.ts'
import { type DeletableFiles, GRACEFUL_STOP_MS } from '../../ports/platform.ts'
import type { ReadWorld, WriteWorld } from '../../ports/world.ts'
import { projectBroker } from '../../survey/projection.ts'
import { formatBytes, minutes, seconds } from '../../units.ts'
import { askAgainAfterExit, getNodeState, withNodeStopped, withVolumesChanged } from '../nodes.ts'
import { surveyUntil } from '../polling.ts'
import {
  type DiskOwner,
  type DiskOwnerInputs,
  type LeftoverDeletion,
  type MeasuredDiskInputs,
  readBoundClaims,
  readNodeDiskUsage,
} from './measure.ts'

/**
 * The broker to stop. The target names no process uid, because a broker that crashes at every start gets a new one
 * every few seconds.
 */
type StopForCleanupTarget = DiskOwner

/** Refuses to stop the broker if kdr would then refuse to start it again. */
const restartAfterCleanupGuard: Guard<StopForCleanupTarget> = defineGuard({
  name: BLANK_DISK_GUARD,
  needs: [],
  check: (now, { member }) => checkBrokerStartOnNode(now, member),
})

/**
 * Returns the guards for stopping a node that keeps crashing. A controller gets the guards that protect the quorum, and
 * any other node gets those for stopping a dead broker.
 */
export const listCrashLoopGuards = (): readonly Guard<Pick<DiskOwner, 'member'>>[] => {
  const isController = (now: Survey, member: string) => findNodeByName(now, member)?.roles.includes('controller')
  return [
    ...quorumStopGuards().map(
      ({ name, check }): Guard<Pick<DiskOwner, 'member'>> =>
        defineGuard({
          name,
          needs: [],
          check: (now, { member }) => (isController(now, member) ? check(now, { member, clusterId: null }) : null),
        }),
    ),
    ...deadBrokerStopGuards().map(
      ({ name, check }): Guard<Pick<DiskOwner, 'member'>> =>
        defineGuard({
          name,
          needs: [],
          check: (now, { member }) =>
            isController(now, member) ? null : check(now, { broker: listBrokersOnNodes(now, [member])[0] ?? -1 }),
        }),
    ),
  ].map(askAgainAfterExit)
}

const MAX_STOP_ATTEMPTS = 10

/** Stops a node that its platform keeps restarting. It tries again if the node has restarted since the survey. */
export const stopCurrentIncarnation = async (
  { survey, change }: WriteWorld,
  name: string,
  signal: AbortSignal,
): Promise<void> => {
  for (let attempt = 1; ; attempt += 1) {
    const uid = findNodeByName(await survey(['members']), name)?.uid
    if (uid?.known !== true) throw new KdrError(`whether ${name} runs was not seen`, { code: 'not-stopped' })
    try {
      return await change.platform.stop({ name, uid: uid.value }, { grace: GRACEFUL_STOP_MS }, signal)
    } catch (error) {
      if (attempt === MAX_STOP_ATTEMPTS || !hasCode(error, 'member-changed')) throw error
    }
  }
}

export const checkNodeStopped = (now: Survey, { member }: { readonly member: string }): TaskProgress => {
  const state = getNodeState(findNodeByName(now, member))
  if (state === null) return { state: 'unknown', detail: `${member} was not seen` }
  return state === 'stopped'
    ? { state: 'done', detail: `${member} no longer runs` }
    : { state: 'not-started', detail: `${member} still runs` }
}

/** Builds a task that stops the broker, if its disk is full, has leftovers, and `mayStop` agrees. */
const buildCleanupStop = (
  { from: owner, measured }: MeasuredDiskInputs,
  guards: readonly Guard<StopForCleanupTarget>[],
  mayStop: (now: Survey, broker: number) => boolean,
): Task =>
  act<StopForCleanupTarget>({
    id: 'stop-to-clear',
    title: 'Stop the broker, so that its disk can be cleared',
    brief: true,
    why: 'kdr deletes nothing on the disk of a broker that runs.',
    effect: 'stop',
    aspects: ['members'],
    budget: { expected: seconds(30), deadline: minutes(10) },
    guards,
    challenge: ({ member }) => member,
    resolve: async (world) => {
      const now = await world.survey()
      const { broker, member: name } = owner.value()
      const node = findNodeByName(now, name)
      if (node === undefined || !node.state.known)
        return { unknown: `whether ${name} runs was not seen`, hint: kdr('doctor') }
      if (node.state.value === 'stopped') return { nothing: `${name} does not run` }

      // Stopping does not help if the platform restarts the broker at once.
      const helps =
        node.restartPolicy !== 'always' &&
        (measured.value().leftovers ?? 0) > 0 &&
        describeFullDisk(now, broker) !== null
      if (helps && mayStop(now, broker)) return { target: { broker, member: name } }
      if (
        measured.value().leftovers === null &&
        node.restartPolicy !== 'always' &&
        describeFullDisk(now, broker) !== null
      )
        return { unknown: 'kdr could not see what it could delete', mayContinue: true, isFinal: true }
      const unread =
        findUnreadDiskSpace(now, broker) ?? findUnread('its log directories', [findBrokerById(now, broker)?.logDirs])
      return nothingUnless(unread, 'it would make no room')
    },
    preview: ({ broker, member }, commands) => ({
      sentence: `stop ${member}, broker ${broker}`,
      changes: [`${member} will not run until it is started again`],
      commands: [commands.stop(member, GRACEFUL_STOP_MS)],
    }),
    act: (world, { member }, signal) => stopCurrentIncarnation(world, member, signal),
    expect: (now, { broker, member }) =>
      projectBroker(withNodeStopped(now, member), broker, { reachable: known(false, 'projected') }),
    done: checkNodeStopped,
  })

export const stopBrokerForCleanup = (inputs: MeasuredDiskInputs): Task =>
  buildCleanupStop(
    inputs,
    [...brokerStopGuards(), restartAfterCleanupGuard],
    (now, broker) => !isBrokerUp(now, broker) || isServingWithoutLogDir(now, broker),
  )

/**
 * Whether the broker's process runs but does not serve clients. Without a quorum, kdr can be sure of that only for a
 * node that is also a controller, does not answer, and is restarted after crashes.
 */
const isDeadButRunning = (now: Survey, broker: number): boolean => {
  if (hasQuorum(now)) return isOutOfService(now, broker)
  const node = findBrokerNode(now, broker)
  const reachable = findBrokerById(now, broker)?.reachable
  const answers = reachable !== undefined && isKnownTrue(reachable)
  return node?.restartPolicy === 'crashes' && node.roles.includes('controller') && !answers
}

/** Like `stopBrokerForCleanup`, for an outage of several nodes. It never stops a broker that may still serve. */
export const stopDeadBrokerForCleanup = (inputs: MeasuredDiskInputs): Task =>
  buildCleanupStop(inputs, listCrashLoopGuards(), isDeadButRunning)

interface DeleteLeftoversTarget extends StopForCleanupTarget {
  /** The files to delete, or null if only a pod that mounts the disk can list them. */
  readonly leftovers: readonly DeletableFiles[] | null
}

/** Refuses unless the broker is stopped. A running broker deletes these files itself, and may be reading them. */
const brokerStoppedGuard: Guard<DeleteLeftoversTarget> = defineGuard({
  name: 'RUNNING',
  needs: ['members'],
  check: (now, { broker, member: name }) => {
    const state = getNodeState(findNodeByName(now, name))
    if (state === null) return buildUnknownRefusal('RUNNING', `whether ${name} runs was not seen`, [name])
    if (state === 'stopped' && isOutOfService(now, broker)) return null
    // If the broker is not up, it is probably about to crash again. Refuse as "unknown", which makes the engine repeat
    // the check for a while.
    const refuse = isBrokerUp(now, broker) ? buildRefusal : buildUnknownRefusal
    const because = `${name} is ${state}, and only Kafka itself deletes files of a running broker`
    return refuse('RUNNING', because, [name], kdr('diagnose'))
  },
})

const formatLeftoverSize = ({ leftovers }: DeleteLeftoversTarget): string | null =>
  leftovers === null ? null : formatBytes(sumBy(leftovers, ({ bytes }) => bytes))

const withLeftoversDeleted = (now: Survey, { member, leftovers }: DeleteLeftoversTarget): Survey =>
  withVolumesChanged(now, member, (volume) => {
    const freed = leftovers?.find(({ path }) => path === volume.path)?.bytes ?? 0
    return volume.usableBytes.known
      ? { ...volume, usableBytes: known(volume.usableBytes.value + freed, 'projected') }
      : volume
  })

/** Whether the broker's process runs without serving, on a platform that restarts it after each crash. */
const isAboutToCrash = (now: Survey, { broker, member }: DiskOwner): boolean => {
  const node = findNodeByName(now, member)
  return (
    node?.restartPolicy === 'always' && node.state.known && node.state.value !== 'stopped' && !isBrokerUp(now, broker)
  )
}

/** Waits up to a minute for the next exit of a broker that its platform keeps restarting. */
const waitForCrashExit = (world: ReadWorld, owner: DiskOwner): Promise<Survey> =>
  surveyUntil(world, (now) => !isAboutToCrash(now, owner), { every: seconds(2), timeout: minutes(1) })

/** Whether kdr can grow one of the node's volume claims. `fixed` is null for such a claim. */
const canGrowVolume = async (world: ReadWorld, now: Survey, node: string): Promise<boolean> =>
  (await readBoundClaims(world, now, node)).some(({ fixed }) => fixed === null)

/** Builds the task that deletes the leftovers. The result's `freedEnough` tells later tasks whether that made room. */
export const deleteBrokerLeftovers = ({ from: owner }: DiskOwnerInputs): LeftoverDeletion => {
  /** The result of the deletion. It is not journalled: a resumed run checks what is left to delete. */
  let cleared: { readonly bytes: number; readonly enough: boolean | null } | null = null
  const step = act<DeleteLeftoversTarget>({
    id: 'clear-leftovers',
    title: 'Delete what Kafka would delete when it starts',
    brief: true,
    why:
      'These files belong to deleted topics and expired records. ' +
      'Kafka deletes them at its start, but without room it cannot start.',
    effect: 'delete',
    optional: true,
    // A resumed run offers it again if the disk has filled up again.
    recheckOnResume: true,
    aspects: ['members'],
    budget: { expected: seconds(10), deadline: minutes(30) },
    guards: [noToolManagesNodeGuard(), brokerStoppedGuard, startAfterRoomGuard()],
    challenge: ({ member }) => member,
    resolve: async (world) => {
      const { broker, member: name } = owner.value()
      const now = await waitForCrashExit(world, owner.value())
      if (!hasFacts(now, 'members', 'brokers')) return explainUnread(now, 'members', 'brokers')
      const { freeSpace } = getDiskSpaceStatus(now, broker)
      if (freeSpace === 'enough') return nothingUnless(findUnreadDiskSpace(now, broker), 'no disk was seen to be full')

      const state = getNodeState(findNodeByName(now, name))
      if (state === null) return { unknown: `whether ${name} runs was not seen`, hint: kdr('doctor') }
      // A dry run does not wait for the next crash. If only this task can make room, it stays in the plan, and its
      // guard refuses until the process has exited.
      const isOnlyWay =
        freeSpace === 'none' && isAboutToCrash(now, owner.value()) && !(await canGrowVolume(world, now, name))
      if (state !== 'stopped' && !isOnlyWay)
        return { nothing: `${name} is ${state}: only Kafka itself deletes files there` }

      const usage = await readNodeDiskUsage(world, name)
      if (usage.known) {
        const { leftovers } = usage.value
        return leftovers.length === 0
          ? { nothing: 'there is nothing that Kafka would delete' }
          : { target: { broker, member: name, leftovers } }
      }

      // kdr cannot list the leftovers from here. Some platforms can still delete them, through a pod of kdr's own.
      if (world.platform.disks?.canClearUninspected !== true)
        return { unknown: `what could be deleted was not seen: ${usage.why}`, mayContinue: true }
      // Growing the volumes is simpler than starting a pod that mounts them, and gives more space.
      if (await canGrowVolume(world, now, name)) return { nothing: 'the volume can grow instead' }
      return { target: { broker, member: name, leftovers: null } }
    },
    preview: (target) => ({
      sentence:
        `delete ${formatLeftoverSize(target) ?? 'everything'} that Kafka has marked for deletion, ` +
        `on the disk of ${target.member}`,
      changes: compact([
        ...(target.leftovers ?? []).map(
          ({ path, count, bytes }) => `${formatBytes(bytes)} in ${path} (files and folders: ${count})`,
        ),
        target.leftovers === null &&
          `kdr starts a pod that mounts the volume claims of ${target.member}, then deletes it: ` +
            'only there it sees how much that is',
        'only files that end in .deleted, and partition folders that end in -delete',
        'no record that a client could read is deleted',
      ]),
    }),
    act: async (world, { member }, signal) => {
      cleared = (await world.change.platform.diskSpace?.clear(member, signal)) ?? cleared
    },
    expect: withLeftoversDeleted,
    done: (now, { broker }) => {
      if (cleared !== null) return { state: 'done', detail: `${formatBytes(cleared.bytes)} were deleted` }
      // Without the free space, a resume offers the task again, which deletes only what is still there.
      const unread = findUnreadDiskSpace(now, broker)
      if (unread !== null) return { state: 'not-started', detail: unread.unknown }
      return describeFullDisk(now, broker) === null && getDiskSpaceStatus(now, broker).freeSpace === 'enough'
        ? { state: 'done', detail: 'the disk has room' }
        : { state: 'not-started', detail: 'the disk is still full' }
    },
  })
  return { step, freedEnough: () => cleared?.enough ?? null }
}
