// Kafka would elect a broker that lacks records, and a running broker has them all. kdr elects that one first (KIP-460: a one-time election;
// the topic's setting stays off). The other broker then starts as a follower and copies what it lacks.
import { act, type Decision, forEach, type Guard, type Part, type Resolution, type Step } from '../../engine/step.ts'
import { few } from '../../judgement/diagnosis/evidence.ts'
import { outOfService } from '../../judgement/diagnosis/status.ts'
import { governed } from '../../judgement/guards/guards.ts'
import { blind, refusal } from '../../judgement/guards/refusals.ts'
import { startingWith } from '../../judgement/guards/replica-guards.ts'
import { liveReplicas } from '../../judgement/plans/unclean.ts'
import { compareRow, describeBehind } from '../../judgement/replicas/compare.ts'
import { partitionName } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { isProjected } from '../../survey/project.ts'
import { withElected } from '../../survey/project-partitions.ts'
import { minutes, plural, seconds } from '../../units.ts'
import { type Choice, electChosen, electionCommands, restoreOrders, rowOf } from './elect-chosen.ts'
import { nobodyMoves } from './reassign.ts'
import type { ReplicaDisks } from './replica-disks.ts'

interface Election extends Choice {
  readonly name: string
  readonly leader: number
  /** The leader epoch at the time of the judgement: a later one means that a leader was elected since. */
  readonly leaderEpoch: number
  readonly because: string
  /** Acknowledged records that the new leader lacks; null: a disk that could not be read, or a folder without the topic's id, may have more. */
  readonly lost: number | null
}

interface Elections {
  readonly elections: readonly Election[]
}

/** The elections that keep records from being deleted when `broker` starts, and others that can be held already. */
const electionsOf = (now: Survey, disks: ReplicaDisks, broker: number): readonly Election[] => {
  const [facts, starting] = [disks.facts(), startingWith(now, broker)]
  const rows = new Map(disks.endangered().map((at) => [partitionName(at), rowOf(now, at)]))
  return [...rows.values()].flatMap((row): Election[] => {
    if (row === undefined || (row.leader >= 0 && !outOfService(now, row.leader))) return []
    const { name, copies, behind, whole, eligible, crashed, unread, missing } = compareRow(now, facts, row)
    const live = liveReplicas(now, row)
    const leader = live.find((id) => whole.some((copy) => copy.broker === id))
    const harmful = behind.filter((each) => each.harmful)
    // Kafka itself elects an eligible broker that has every record, once that is back.
    const waits = !crashed && whole.some((copy) => eligible?.includes(copy.broker))
    const cause = harmful.find(({ copy }) => starting.includes(copy.broker)) ?? (waits ? undefined : harmful[0])
    if (leader === undefined || cause === undefined || (waits && eligible?.includes(leader))) return []
    const reordered = live[0] === leader ? null : [leader, ...row.replicas.filter((id) => id !== leader)]
    const { topic, partition, leaderEpoch } = row
    // A folder without the right topic id may be this topic's all the same.
    const reach = Math.max(...whole.map(({ end }) => end))
    const isOpen = unread.length > 0 || copies.some(({ broker: id, foreignRecords }) => foreignRecords > reach && eligible?.includes(id))
    return [{ topic, partition, name, leader, leaderEpoch, reordered, because: describeBehind(name, cause), lost: isOpen ? null : missing }]
  })
}

/** The partitions still have no leader, and the controller would elect the chosen brokers. Cannot be forced. */
const stillLeaderless: Guard<Elections> = {
  name: 'G2',
  check: (now, { elections }) => {
    for (const election of elections) {
      const { name, leader, reordered } = election
      const row = rowOf(now, election)
      if (row === undefined) return blind('G2', 'the partition could not be read', [name])
      if (row.leader >= 0) return blind('G2', `broker ${row.leader} still counts as the leader`, [name], 'run this again when its registration has expired')
      const [first] = liveReplicas(now, { ...row, replicas: reordered ?? row.replicas })
      if (first !== leader) return refusal('G2', `the controller would not elect broker ${leader}, which has the records`, [name], 'run this again')
    }
    return null
  },
}

/** Longer than the session of a dead leader. */
const SESSION_TIMEOUT = minutes(1)

/** A dead leader keeps its partitions until its session has expired. */
const resolveElections = async (world: ReadWorld, disks: ReplicaDisks, broker: number, withLoss: boolean): Promise<Resolution<Elections>> => {
  const deadline = world.clock.monotonic() + SESSION_TIMEOUT
  for (let last: Survey | null = null; ; await world.clock.sleep(seconds(1))) {
    const now = await world.survey()
    await disks.refresh(world, now, startingWith(now, broker))
    const elections = electionsOf(now, disks, broker).filter(({ lost }) => (lost !== 0) === withLoss)
    const settled = now.partitions.known && elections.every((election) => rowOf(now, election)?.leader === -1)
    if (settled || isProjected(now) || now === last || world.clock.monotonic() >= deadline)
      return elections.length === 0 ? { nothing: 'no partition needs this election now' } : { target: { elections } }
    last = now
  }
}

const describeLoss = ({ name, lost }: Election): string =>
  lost === null
    ? `${name}: a disk that kdr could not read, or a folder without the id of the topic, may have more records`
    : `${name}: the disks lack at least ${plural(lost, 'acknowledged record')}. If a folder was only moved, answer no and put it back`

const lossOf = ({ elections }: Elections) => ({
  partitions: elections.map(({ name }) => name),
  statement: elections.map(describeLoss),
  figure: elections.some(({ lost }) => lost === null) ? 'unknown' : `${elections.reduce((sum, { lost }) => sum + (lost ?? 0), 0)}`,
})

const electWhole = (disks: ReplicaDisks, broker: number, withLoss: boolean): Step =>
  act<Elections>({
    id: withLoss ? 'elect-furthest' : 'elect-whole',
    title: withLoss ? 'Elect the replicas that have the most records, and lose the rest' : 'Elect the replicas that have every record',
    why: 'Kafka would elect a broker that lacks records, and the other replicas would delete theirs.',
    effect: withLoss ? 'lose-data' : 'change',
    aspects: ['partitions'],
    budget: { expected: seconds(5), deadline: minutes(20) },
    guards: [governed(), stillLeaderless, nobodyMoves(({ elections }) => elections.filter(({ reordered }) => reordered !== null).map(({ name }) => name))],
    ...(withLoss ? { losses: lossOf } : {}),
    resolve: (world) => resolveElections(world, disks, broker, withLoss),
    preview: ({ elections }, commands) => ({
      sentence: `elect ${few(
        elections.map(({ name, leader }) => `broker ${leader} for ${name}`),
        3,
      )}`,
      changes: [
        few(
          elections.map(({ because }) => because),
          5,
        ),
        'the other replicas copy what they lack from the new leader',
      ],
      commands: electionCommands(commands, elections),
    }),
    act: (world, { elections }, signal) => electChosen(world, elections, signal),
    expect: (now, { elections }) => withElected(now, elections),
    done: (now, { elections }) => {
      if (!now.partitions.known) return { state: 'unknown', detail: `the partitions could not be read: ${now.partitions.why}` }
      const left = elections.filter((election) => {
        const row = rowOf(now, election)
        return row !== undefined && (row.leader < 0 || row.leaderEpoch <= election.leaderEpoch)
      })
      if (left.length > 0) return { state: 'not-started', detail: `no leader yet: ${few(left.map(({ name }) => name))}` }
      return { state: 'done', detail: few(elections.map((election) => `broker ${rowOf(now, election)?.leader} leads ${election.name}`)) }
    },
  })

/** What comes before `broker` starts. An intact cluster has none of these steps. */
export const electBeforeStart = (disks: ReplicaDisks, broker: number): readonly Part[] => {
  const endangered = disks.endangered()
  return endangered.length === 0 ? [] : [electWhole(disks, broker, false), electWhole(disks, broker, true), restoreOrders(endangered)]
}

/** The same for the one broker of a run, once it has stopped and its disk can be read. */
export const electForBroker = ({ from, disks }: { readonly from: Decision<{ readonly broker: number }>; readonly disks: ReplicaDisks }): readonly Part[] => [
  disks.record('compare-replicas').step,
  forEach({
    id: 'endangered',
    title: 'If the broker would lead without records of other replicas',
    items: () => {
      const broker = from.taken()?.broker
      const parts = broker === undefined ? [] : electBeforeStart(disks, broker)
      return parts.length === 0 ? [] : [{ key: `${broker}`, title: `broker ${broker}`, parts }]
    },
  }),
]
