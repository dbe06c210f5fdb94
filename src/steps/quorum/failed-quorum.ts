// Decides once, from a survey, which quorum a recovery is about and which case it is. Later steps get that decision.

import { type Decision, decide, type Resolution } from '../../engine/step.ts'
import { nameOfQuorum } from '../../judgement/quorum/quorum.ts'
import { judgeQuorum, type QuorumCase } from '../../judgement/quorum/quorum-case.ts'
import type { Aspect, Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { minutes, seconds } from '../../units.ts'
import { lookUntilTold } from '../checks/look-until-told.ts'
import type { ReplicaDisks } from '../partitions/replica-disks.ts'

interface BrokenMember {
  readonly name: string
  readonly disk: 'intact' | 'unknown' | 'blank'
  /** The node is both broker and controller. */
  readonly combined: boolean
}

export interface FailedQuorum {
  readonly kind: 'zookeeper' | 'kraft'
  readonly case: QuorumCase
  readonly because: string
  /** In repair order: nodes with their data come first. */
  readonly broken: readonly BrokenMember[]
  /** The cluster.id when the run began; null: not known. */
  readonly clusterId: string | null
  /** ZooKeeper serves but has no data of this cluster: kdr empties its nodes for the copy. */
  readonly foreign: boolean
  /** Every broker that should exist. */
  readonly brokers: readonly number[]
}

export type From = { readonly from: Decision<FailedQuorum>; readonly disks: ReplicaDisks }

/** Nodes with their data, or whose disks could not be read yet. Empty before the decision. */
export const survivorsOf = (quorum: FailedQuorum | null): readonly string[] =>
  (quorum?.broken ?? []).filter(({ disk }) => disk !== 'blank').map(({ name }) => name)
/** Combined nodes that lack records come last. */
export const inStartOrder = ({ disks }: From, names: readonly string[]): readonly string[] =>
  [...names].sort((a, b) => disks.lateNodes().indexOf(a) - disks.lateNodes().indexOf(b))
/** Empty nodes of the quorum. An empty combined node starts later as a broker, once others lead its partitions. */
export const emptyOf = (quorum: FailedQuorum | null): readonly string[] =>
  (quorum?.broken ?? []).filter(({ disk, combined }) => disk === 'blank' && !combined).map(({ name }) => name)

const resolveQuorum = (now: Survey, copy: boolean): Resolution<FailedQuorum> => {
  const judged = judgeQuorum(now, copy)
  if (!('target' in judged)) return judged
  if (!now.brokers.known) return { unknown: `the brokers could not be read: ${now.brokers.why}`, hint: 'kdr doctor' }
  const { kind, case: which, because, broken, foreign } = judged.target
  return {
    target: {
      kind,
      case: which,
      because,
      broken: broken.map(({ name, disk, combined }) => ({ name, disk, combined: combined === true })),
      clusterId: foreign ?? (now.clusterId.known ? now.clusterId.value : null),
      foreign: foreign !== undefined,
      brokers: now.brokers.value.map(({ id }) => id),
    },
  }
}

/** The aspects that show the state of the quorum. Brokers without a quorum answer all other requests late. */
export const QUORUM: readonly Aspect[] = ['members', 'coordination']

/** A quorum that has just lost a node elects a leader, and does not answer during that time. */
export const lookAtQuorum = <T>(world: ReadWorld, judge: (now: Survey) => Resolution<T>): Promise<Resolution<T>> =>
  lookUntilTold(world, judge, { look: () => world.survey(QUORUM) })

/** Journals of older runs do not have these fields. */
const reviseQuorum = ({ broken, ...old }: Readonly<Record<string, unknown>>) => ({
  foreign: false,
  ...old,
  broken: (Array.isArray(broken) ? broken : []).map((member: object) => ({ combined: false, ...member })),
})

/** `copy`: the operator named a copy that may replace the lost data. */
export const checkQuorum = (copy = false): Decision<FailedQuorum> =>
  decide<FailedQuorum>({
    id: 'check-quorum',
    title: 'Check the quorum and the disks of its nodes',
    why: 'Without a quorum, brokers answer from a frozen cache. The remaining data decides which nodes may start, and in which order.',
    effect: 'read',
    aspects: [],
    budget: { expected: seconds(5), deadline: minutes(1) },
    resolve: (world) => lookUntilTold(world, (now) => resolveQuorum(now, copy)),
    revise: reviseQuorum,
    preview: ({ because }, commands) => ({ sentence: because, changes: [], commands: [commands.list()] }),
    expect: (now) => now,
    done: (_, quorum) => ({ state: 'done', detail: `${nameOfQuorum(quorum)}: ${quorum.because}` }),
  })
