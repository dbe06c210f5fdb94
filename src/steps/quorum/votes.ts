// The tasks that move a controller's vote to its new disk. In a dynamic KRaft quorum (KIP-853), a voter is identified
// by its node id and the directory id of its disk. A controller that comes back on a new disk is therefore only an
// observer. Once it has caught up, kdr removes the voter with the lost disk and adds one with the new disk.

import {
  act,
  type Decision,
  decide,
  forEach,
  type Guard,
  type RunbookPart,
  type Task,
  type TaskResolution,
} from '../../engine/task.ts'
import { buildRefusal, buildUnknownRefusal, joinTruncated } from '../../judgement/findings.ts'
import { defineGuard } from '../../judgement/guards/define.ts'
import { noToolManagesNodeGuard } from '../../judgement/guards/platform.ts'
import { getQuorumStatus } from '../../judgement/quorum/status.ts'
import { getKraftView } from '../../judgement/survey-views.ts'
import { advise, kdrNext, shellLine } from '../../model/advice.ts'
import { MAJORITY_GUARD } from '../../model/guards.ts'
import { isKnownAs } from '../../model/known.ts'
import { isVoterActive, type QuorumVoter } from '../../model/quorum.ts'
import { findNodeByName, type Survey } from '../../model/survey.ts'
import { retry } from '../../ports/retry.ts'
import { projectQuorumNodeUp } from '../../survey/projection.ts'
import { seconds } from '../../units.ts'
import { QUORUM_ASPECTS, type QuorumTaskInputs, resolveFromQuorumSurvey } from './failed-quorum.ts'

interface VoteTransfer {
  readonly member: string
  readonly id: number
  /** Directory ids of the lost disk and of the new one. */
  readonly gone: string
  readonly fresh: string
  readonly listeners: readonly { readonly name: string; readonly host: string; readonly port: number }[]
}

/** Returns the voters and observers of a KRaft quorum, or null if there is none or its voters could not be read. */
export const findVoters = (now: Survey) => {
  const view = getKraftView(now)
  if (view === null || !view.voters.known) return null
  return {
    voters: view.voters.value,
    observers: view.observers ?? [],
    isActive: (voter: QuorumVoter) => isVoterActive(view, voter),
  }
}

/** How far a controller may lag behind the leader when it gets its vote. */
const MAX_VOTER_LAG_MS = seconds(5)

/** Returns the transfer for a controller whose vote belongs to its old disk, or null if kdr cannot see both disks. */
const findVoteTransfer = (now: Survey, member: string): VoteTransfer | null => {
  const { voters = [], observers = [] } = findVoters(now) ?? {}
  const id = findNodeByName(now, member)?.id
  const find = (all: readonly QuorumVoter[]) => all.find((each) => id !== undefined && isKnownAs(id, each.id))
  const [voter, observer] = [find(voters), find(observers)]
  if (voter?.directoryId === undefined || voter.listeners === undefined || observer?.directoryId === undefined)
    return null
  return { member, id: voter.id, gone: voter.directoryId, fresh: observer.directoryId, listeners: voter.listeners }
}

const NO_QUORUM_YET = { unknown: 'kdr reads the votes once there is a quorum' }

const resolveVotes = (now: Survey): TaskResolution<{ readonly votes: readonly VoteTransfer[] }> => {
  const quorum = getQuorumStatus(now)
  if (!quorum.known) return { unknown: `the quorum could not be read: ${quorum.why}` }
  if (quorum.value.hasQuorum !== true) return NO_QUORUM_YET
  if (findVoters(now) === null) return { unknown: 'the voters could not be read' }
  const voteless = quorum.value.members.flatMap(({ name, voteless: without }) => (without === true ? [name] : []))
  if (voteless.length === 0) return { nothing: 'every controller votes with its current disk' }
  const votes = voteless.flatMap((name) => findVoteTransfer(now, name) ?? [])
  return votes.length === voteless.length
    ? { target: { votes } }
    : { unknown: `kdr cannot see which disks have the votes of ${joinTruncated(voteless)}` }
}

/**
 * Builds the task that finds the votes to move. They are journalled, because after a crash between removing a vote and
 * adding the new one, the controller would look like one that never voted.
 */
const findOrphanedVotes = ({ failedQuorum }: QuorumTaskInputs): Decision<{ readonly votes: readonly VoteTransfer[] }> =>
  decide<{ readonly votes: readonly VoteTransfer[] }>({
    id: 'find-moved-votes',
    title: 'Find controllers whose vote belongs to a lost disk',
    why:
      'In a dynamic quorum a vote belongs to a disk. ' +
      'A controller that came back on a new disk follows without a vote.',
    budget: { expected: seconds(1) },
    resolve: async (world) => {
      if (failedQuorum.value().kind === 'zookeeper') return { nothing: 'ZooKeeper has no such votes' }
      const found = await resolveFromQuorumSurvey(world, resolveVotes)
      // A missing quorum is `unknown` only so that kdr waits for it a while. It does not fail this task.
      return found === NO_QUORUM_YET ? { nothing: NO_QUORUM_YET.unknown } : found
    },
    summary: ({ votes }) =>
      `${joinTruncated(votes.map(({ member }) => member))} came back on a new disk, without a vote`,
  })

/** Checks that the transfer is still needed, and that the controller has caught up as an observer. */
const resolveVote = (now: Survey, vote: VoteTransfer): TaskResolution<VoteTransfer> => {
  const view = findVoters(now)
  if (view === null) return { unknown: `kdr cannot tell whether ${vote.member} has a vote` }
  const voter = view.voters.find(({ id }) => id === vote.id)
  const observer = view.observers.find(({ id }) => id === vote.id)
  if (voter !== undefined && (observer === undefined || view.isActive(voter) !== false))
    return { nothing: `${vote.member} votes with its current disk` }
  if (
    observer?.directoryId === undefined ||
    observer.lastCaughtUpAgo === null ||
    observer.lastCaughtUpAgo > MAX_VOTER_LAG_MS
  )
    return { unknown: `${vote.member} has not caught up with the leader yet` }
  return { target: { ...vote, fresh: observer.directoryId } }
}

/**
 * Refuses to move a vote unless all other voters are active and the voter with the old disk is not. --force cannot
 * override this.
 */
const otherVotersActiveGuard: Guard<VoteTransfer> = defineGuard({
  name: MAJORITY_GUARD,
  needs: [],
  check: (now, { member, id, gone }) => {
    const view = findVoters(now)
    if (view === null) return buildUnknownRefusal(MAJORITY_GUARD, 'the voters could not be read', [member])
    // `isActive` returns null if the leader cannot tell yet. The refusal is then only for lack of information.
    const notActive = view.voters.filter((voter) => voter.id !== id && view.isActive(voter) !== true)
    const names = notActive.map((voter) => voter.id).join(', ')
    const instead = advise`bring that voter back first: ${kdrNext('recover', 'quorum')}`
    if (notActive.some((voter) => view.isActive(voter) !== null))
      return buildRefusal(
        MAJORITY_GUARD,
        `voter ${names} does not take part, so kdr must not move a vote now`,
        [member],
        instead,
      )
    if (notActive.length > 0)
      return buildUnknownRefusal(MAJORITY_GUARD, `kdr cannot tell whether voter ${names} takes part yet`, [member])

    const oldVoter = view.voters.find((voter) => voter.id === id && voter.directoryId === gone)
    if (oldVoter === undefined || view.isActive(oldVoter) !== true) return null
    return buildRefusal(
      MAJORITY_GUARD,
      `${member} still votes with its old disk`,
      [member],
      advise`no vote has to move; run ${kdrNext('diagnose')}`,
    )
  },
})

export const replaceKraftVoter = (vote: VoteTransfer): Task =>
  act<VoteTransfer>({
    id: 'move-vote',
    title: 'Give the vote of the lost disk to the new one',
    brief: true,
    why:
      'In a dynamic quorum a vote belongs to a disk. ' +
      'A controller on a new disk only follows until the old vote is removed and it has its own.',
    effect: 'change',
    aspects: QUORUM_ASPECTS,
    budget: { expected: seconds(5) },
    guards: [noToolManagesNodeGuard(), otherVotersActiveGuard],
    resolve: (world) => resolveFromQuorumSurvey(world, (now) => resolveVote(now, vote)),
    preview: ({ member, id, gone, fresh }, commands) => ({
      sentence: `remove the vote of the old disk of ${member} (${gone}), and add its new disk (${fresh})`,
      changes: ['until the new vote is added, the quorum has one voter fewer; the other voters still have quorum'],
      commands: [
        commands.kafka('kafka-metadata-quorum', [
          'remove-controller',
          '--controller-id',
          String(id),
          '--controller-directory-id',
          gone,
        ]),
        // The tool reads the new directory id from the disk of the node on which it runs.
        commands.kafka(
          'kafka-metadata-quorum',
          ['--command-config', `<properties file of ${member}>`, 'add-controller'],
          undefined,
          member,
        ),
      ],
    }),
    act: async (world, { id, gone, fresh, listeners }, signal) => {
      const { kafka } = world.change
      if (kafka.removeVoter === undefined || kafka.addVoter === undefined)
        throw new Error('this Kafka has no dynamic quorum')

      const view = findVoters(await world.survey(QUORUM_ASPECTS))
      // An earlier attempt may already have removed the old vote.
      if (view === null || view.voters.some((voter) => voter.id === id))
        await kafka.removeVoter({ id, directoryId: gone }, signal)
      // Retry on any error, because the controller has no vote until this succeeds.
      await retry(world.clock, () => kafka.addVoter?.({ id, directoryId: fresh, listeners }, signal), {
        every: seconds(2),
        attempts: 5,
        signal,
      })
    },
    expect: (now, { member }) => projectQuorumNodeUp(now, member),
    done: (now, { id, member, fresh }) => {
      const votes = findVoters(now)?.voters.filter((voter) => voter.id === id)
      if (votes === undefined) return { state: 'unknown', detail: 'the voters could not be read' }
      if (votes.some(({ directoryId }) => directoryId === fresh))
        return { state: 'done', detail: `${member} votes with its new disk` }
      if (votes.length > 0)
        return { state: 'not-started', detail: `the vote still belongs to the old disk of ${member}` }
      const add = 'kafka-metadata-quorum --bootstrap-server BROKER --command-config ITS_PROPERTIES add-controller'
      const text = advise`the old vote of ${member} is removed and the new one is missing:
        on ${member} itself, run ${shellLine(add)}`
      return { state: 'not-started', detail: text, fatalReason: text }
    },
  })

/** Returns the tasks that move the votes of lost disks to new ones. They do nothing until there is a quorum. */
export const replaceVotersOfLostDisks = (inputs: QuorumTaskInputs): readonly RunbookPart[] => {
  const found = findOrphanedVotes(inputs)
  const each = forEach({
    id: 'moved-votes',
    title: 'each controller whose vote belongs to a lost disk: give the vote to the new disk',
    // This task never runs. kdr reads only its id, so it needs no real transfer.
    sample: () => [replaceKraftVoter({} as VoteTransfer)],
    items: () =>
      (found.valueOrNull()?.votes ?? []).map((vote) => ({
        key: vote.member,
        title: vote.member,
        parts: [replaceKraftVoter(vote)],
      })),
  })
  return [found.step, each]
}
