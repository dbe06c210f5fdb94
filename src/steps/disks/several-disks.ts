// Handles full disks in an outage of several nodes. Before the quorum and multi-broker recoveries start any node, they
// run the tasks of the disk-full recovery for each full disk. A disk that stays full delays only its own node.
//
// A crashing pod starts by itself as soon as its disk has room. If Kafka could then elect it although it lacks records,
// its disk is "postponed": it stays full until the other brokers have started and unclean election is off.
//
// An "owner" is a broker with a full disk, together with its node.
import {
  type Decision,
  decide,
  forEach,
  type Guard,
  inspect,
  isWriteTask,
  type RunbookPart,
  SAMPLE_NAME,
  type Task,
} from '../../engine/task.ts'
import { hasQuorum, isBrokerUp } from '../../judgement/brokers/status.ts'
import {
  describeFullDisks,
  isNeededForQuorum,
  listFullDiskBrokers,
  listUnsafeFullDiskBrokers,
} from '../../judgement/full-disks.ts'
import { defineGuard } from '../../judgement/guards/define.ts'
import { hasQuorumRole, uncleanKnownGuard } from '../../judgement/guards/partitions.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { explainUnread, hasFacts } from '../../model/facts.ts'
import { findBrokerNode, type Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { isProjected } from '../../survey/projection.ts'
import { seconds } from '../../units.ts'
import type { BrokerOutage } from '../outage/dead-brokers.ts'
import { disableUncleanElection, recordUncleanElectionTopics } from '../replicas/unclean-election.ts'
import { explainNoRoom, judgeSpaceToStart, type StillFullDisk } from './check-room.ts'
import { deleteBrokerLeftovers, stopDeadBrokerForCleanup } from './delete-leftovers.ts'
import { growBrokerVolume, moveLargestReplicas } from './grow-or-move.ts'
import { type DiskOwner, measureBrokerDisk, readBoundClaims } from './measure.ts'

interface FullDiskOptions {
  /** The used fraction from which a disk counts as nearly full. */
  readonly diskUsed: number
  /** The outage that a multi-broker recovery works on. The recovery of a quorum has none. */
  readonly outage?: Decision<BrokerOutage>
  /**
   * Whether kdr may free space now; true by default. The caller can forbid it, because a crashing pod starts by itself
   * as soon as its disk has room.
   */
  readonly isAllowed?: () => boolean
}

export interface FullDiskRepair {
  /** Makes room on every full disk that is not postponed, and stops the run if no node can start after that. */
  readonly makeRoom: readonly RunbookPart[]
  /** Returns the brokers whose disks are postponed. They cannot start before `makeRoomLater`. */
  readonly listPostponed: () => readonly number[]
  /** Switches unclean election off, and makes room on the postponed disks. It belongs after the first starts. */
  readonly makeRoomLater: RunbookPart
  /** Returns the topics on which `makeRoomLater` found unclean election on. */
  readonly uncleanSeen: () => readonly string[]
  /** Stops the run if a broker is still down because of its disk. It belongs after the last start. */
  readonly requireRoom: RunbookPart
  /** Moves replicas off the disks that stay nearly full. It belongs after the replicas have caught up. */
  readonly moveReplicas: RunbookPart
}

const SAMPLE_OWNER: DiskOwner = { broker: 0, member: SAMPLE_NAME }

interface FullDisks {
  readonly owners: readonly DiskOwner[]
  /** The brokers among the owners whose disks are postponed. */
  readonly postponed: readonly number[]
}

/** Returns the brokers whose disks to postpone. The recovery of a quorum cannot wait with the nodes of that quorum. */
const findPostponedBrokers = async (
  world: ReadWorld,
  { outage }: FullDiskOptions,
  full: readonly number[],
): Promise<readonly number[]> => {
  const now = await world.survey(undefined, (each) => (hasQuorum(each) ? [each.partitions] : []))
  return (hasFacts(now, 'brokers') ? listUnsafeFullDiskBrokers(now) : full).filter(
    (broker) => outage !== undefined || !hasQuorumRole(now, findBrokerNode(now, broker)),
  )
}

const describeFullDiskFindings = ({ owners, postponed }: FullDisks): string => {
  if (owners.length === 0) return 'no full disk was seen'
  if (postponed.length === 0) return describeFullDisks(owners.map(({ broker }) => broker))
  return (
    `kdr makes room on ${nameBrokers(postponed)} later: a pod with room starts by itself, ` +
    'and an unclean election could make it the leader although it lacks records'
  )
}

const findFullDisks = (options: FullDiskOptions) =>
  decide<FullDisks>({
    id: 'find-full-disks',
    title: 'Check which disks are full',
    why: 'A broker writes when it starts. On a full disk it exits again.',
    budget: { expected: seconds(3) },
    resolve: async (world) => {
      const { outage, isAllowed = () => true } = options
      const now = await world.survey(['members', 'signals'])
      if (!isAllowed()) return { target: { owners: [], postponed: [] } }
      if (!hasFacts(now, 'members', 'brokers')) return explainUnread(now, 'members', 'brokers')
      const brokers = listFullDiskBrokers(now).filter((id) => !outage?.value().gone.includes(id))
      const owners = brokers.flatMap((broker) => {
        const node = findBrokerNode(now, broker)
        return node === undefined ? [] : [{ broker, member: node.name }]
      })

      const mayStartByItself = brokers.some((broker) => findBrokerNode(now, broker)?.restartPolicy === 'always')
      const unsafe = mayStartByItself ? await findPostponedBrokers(world, options, brokers) : []
      return { target: { owners, postponed: owners.map(({ broker }) => broker).filter((id) => unsafe.includes(id)) } }
    },
    // Journals of older releases do not have the field `postponed`.
    migrate: (journalled) => ({ postponed: [], ...journalled }),
    // Show only which disks are postponed. The diagnosis has already named the full disks, and a run that cannot make
    // room names them again at its end.
    isRoutine: ({ postponed }) => postponed.length === 0,
    summary: describeFullDiskFindings,
  })

/**
 * Refuses to make room on a postponed disk unless kdr can read the partitions. The usual guard of these tasks accepts
 * unreadable partitions, but kdr has already seen that this broker could lead without all records.
 */
const postponedDiskGuard = ({ broker }: DiskOwner): Guard<unknown> =>
  defineGuard({
    name: 'UNCLEAN',
    needs: [],
    check: (now) => (now.partitions.known ? null : uncleanKnownGuard().check(now, { broker })),
  })

const guardPostponedDisk = (owner: DiskOwner, step: Task): Task =>
  isWriteTask(step) ? { ...step, guards: [...step.guards, postponedDiskGuard(owner)] } : step

/** Returns the tasks for one disk: those that make `room` before the start, and those that later move replicas. */
const buildDiskTasks = (owner: DiskOwner, diskUsed: number) => {
  const from = { value: () => owner }
  const measured = measureBrokerDisk({ from, diskUsed }, 'among-several')
  const clearing = deleteBrokerLeftovers({ from })
  const inputs = { from, measured, clearing, diskUsed }
  return {
    inputs,
    room: [measured.step, stopDeadBrokerForCleanup(inputs), clearing.step, growBrokerVolume(inputs)],
    moves: moveLargestReplicas(inputs),
  }
}

type DiskTasks = ReturnType<typeof buildDiskTasks>

const readStillFullDisk = async (world: ReadWorld, now: Survey, { inputs }: DiskTasks): Promise<StillFullDisk[]> => {
  const measured = inputs.measured.valueOrNull()
  return measured === null ? [] : [{ measured, claims: await readBoundClaims(world, now, measured.member) }]
}

/** Builds the task that stops the run if full disks keep every dead broker, or the quorum, from starting. */
const checkAnyNodeCanStart = (
  listDiskSteps: () => readonly DiskTasks[],
  listPostponed: () => readonly number[],
  { outage }: FullDiskOptions,
): Task =>
  inspect<{ readonly brokers: readonly number[] }>({
    id: 'check-rooms',
    title: 'Check that there is room to start',
    brief: true,
    why: 'A broker writes when it starts. On a full disk it exits again.',
    aspects: ['members'],
    budget: { expected: seconds(3) },
    resolve: async (world) => {
      const now = await world.survey()
      const full: StillFullDisk[] = []
      // `judgeSpaceToStart` returns a sentence if the broker may start, and an object if its disk is still full.
      for (const steps of listDiskSteps())
        for (const disk of await readStillFullDisk(world, now, steps))
          if (typeof judgeSpaceToStart(now, steps.inputs, disk.claims) !== 'string') full.push(disk)
      if (full.length === 0) return { nothing: 'no disk was seen to be still full' }

      const brokers = full.map(({ measured }) => measured.broker)
      const nodes = full.map(({ measured }) => measured.member)
      const dead = outage?.value().dead ?? []
      const staysFull = [...brokers, ...listPostponed()]
      const areAllFull = dead.length > 0 && dead.every(({ broker }) => staysFull.includes(broker))
      return areAllFull || isNeededForQuorum(now, nodes) ? explainNoRoom(full) : { target: { brokers } }
    },
    summary: ({ brokers }) => `${describeFullDisks(brokers)}: kdr starts the other nodes`,
  })

const requireRoomForDeadBrokers = (listDiskSteps: () => readonly DiskTasks[]): Task =>
  inspect<never>({
    id: 'demand-room',
    title: 'Check that no broker is left with a full disk',
    why: 'This step lists the disks on which kdr could not make room. The other brokers already serve.',
    budget: { expected: seconds(3) },
    resolve: async (world) => {
      const now = await world.survey()
      // Do not refuse in a dry run. An unattended run begins only if its dry run passes, and it should begin even if it
      // can bring back only some of the brokers.
      if (isProjected(now)) return { nothing: 'kdr measures the disks again after the starts' }
      if (!hasFacts(now, 'members', 'brokers')) return explainUnread(now, 'members', 'brokers')

      const brokers = listFullDiskBrokers(now).filter((id) => !isBrokerUp(now, id))
      const left = listDiskSteps().filter(({ inputs }) => brokers.includes(inputs.from.value().broker))
      if (left.length === 0) return { nothing: 'no broker is down because of a full disk' }

      // If the diagnosis recommends `kdr recover disk-full` next, give no hint: that command lists the options.
      if (world.diagnose(now).recovery?.scenario === 'disk-full') return { blocked: describeFullDisks(brokers) }
      const full = (await Promise.all(left.map((steps) => readStillFullDisk(world, now, steps)))).flat()
      return full.length === 0 ? { blocked: describeFullDisks(brokers) } : explainNoRoom(full)
    },
    summary: () => '',
  })

/** Returns the groups of tasks that deal with full disks, for the caller to place in its list of tasks. */
export const repairFullDisks = (options: FullDiskOptions): FullDiskRepair => {
  const fullDisks = findFullDisks(options)
  // Cache each broker's tasks. The engine lists them repeatedly, and the later tasks must read the result of the same
  // measurement task.
  const stepsByBroker = new Map<number, DiskTasks>()

  const getSteps = (owner: DiskOwner): DiskTasks => {
    const steps = stepsByBroker.get(owner.broker) ?? buildDiskTasks(owner, options.diskUsed)
    stepsByBroker.set(owner.broker, steps)
    return steps
  }

  const listOwners = () => fullDisks.valueOrNull()?.owners ?? []
  const listDiskSteps = () => listOwners().map(getSteps)
  const listPostponed = () => fullDisks.valueOrNull()?.postponed ?? []
  const isPostponed = ({ broker }: DiskOwner) => listPostponed().includes(broker)

  const forEachDisk = (id: string, title: string, part: 'room' | 'moves'): RunbookPart =>
    forEach({
      id,
      title,
      isRare: true,
      sample: () => buildDiskTasks(SAMPLE_OWNER, options.diskUsed)[part],
      items: () =>
        listOwners()
          .filter((owner) => part === 'moves' || !isPostponed(owner))
          .map((owner) => ({
            key: `${part}-${owner.broker}`,
            title: `broker ${owner.broker}`,
            parts: getSteps(owner)[part],
          })),
    })

  const ifAnyDiskIsFull = (id: string, title: string, step: Task): RunbookPart =>
    forEach({
      id,
      title,
      isRare: true,
      sample: () => [step],
      items: () => (listOwners().length === 0 ? [] : [{ key: 'disks', title: 'the full disks', parts: [step] }]),
    })

  const uncleanTopics = recordUncleanElectionTopics()
  const switchUncleanOff = [uncleanTopics.step, disableUncleanElection()]
  const makeRoomLater = forEach({
    id: 'postponed-disks',
    title: 'each disk that had to stay full until now: make room',
    isRare: true,
    sample: () => [...switchUncleanOff, ...buildDiskTasks(SAMPLE_OWNER, options.diskUsed).room],
    items: () =>
      listOwners()
        .filter(isPostponed)
        .map((owner, at) => ({
          key: `room-${owner.broker}`,
          title: `broker ${owner.broker}`,
          parts: [
            ...(at === 0 ? switchUncleanOff : []),
            ...getSteps(owner).room.map((step) => guardPostponedDisk(owner, step)),
          ],
        })),
  })

  return {
    listPostponed,
    makeRoomLater,
    uncleanSeen: () => uncleanTopics.valueOrNull()?.on ?? [],
    makeRoom: [
      fullDisks.step,
      forEachDisk('full-disks', 'each broker with a full disk: make room', 'room'),
      ifAnyDiskIsFull(
        'room-to-start',
        'if disks were full: check the room',
        checkAnyNodeCanStart(listDiskSteps, listPostponed, options),
      ),
    ],
    requireRoom: ifAnyDiskIsFull(
      'room-left',
      'if disks were full: check them again',
      requireRoomForDeadBrokers(listDiskSteps),
    ),
    moveReplicas: forEachDisk('nearly-full-disks', 'each disk that was full: move its largest replicas', 'moves'),
  }
}
