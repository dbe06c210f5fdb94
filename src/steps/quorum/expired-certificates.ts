// Stops the KRaft controllers that run with an expired certificate, so that the repair of the quorum starts them with the
// renewed one. All stop before any starts: otherwise a node with the old certificate could come to lead partitions, from
// which no other broker can copy.
import { forEach, type RunbookPart, SAMPLE_NAME, type Task, type TaskResolution } from '../../engine/task.ts'
import { isQuorumLost } from '../../judgement/brokers/status.ts'
import { quorumStartGuards, quorumStopGuards } from '../../judgement/guards/start-stop.ts'
import { needsRestartForCertificate, RENEW_CERTIFICATES_ADVICE } from '../../judgement/quorum/expired.ts'
import { explainUnread, hasFacts } from '../../model/facts.ts'
import type { SurveyAspect } from '../../model/survey.ts'
import { seconds } from '../../units.ts'
import { buildStopTask, observeNode, unknownNodeState, withNodeStopped } from '../nodes.ts'
import { QUORUM_ASPECTS, type QuorumTaskInputs } from './failed-quorum.ts'
import { type QuorumNodeInputs, toQuorumNodeTarget } from './repair-node.ts'
import { SHORT_GRACE_STOP_OPTIONS } from './stop-cluster.ts'

type StopTarget = ReturnType<typeof toQuorumNodeTarget>

const ASPECTS: readonly SurveyAspect[] = [...QUORUM_ASPECTS, 'brokers']

const stopExpiredNode = (inputs: QuorumNodeInputs): Task =>
  buildStopTask<StopTarget>({
    id: 'stop-member',
    title: 'Stop the node whose certificate has expired',
    brief: true,
    why: 'A controller loads a renewed certificate only when it starts.',
    aspects: ASPECTS,
    budget: { expected: seconds(15) },
    // kdr stops no node that may not start again. A platform may also start it without asking.
    guards: [...quorumStopGuards<StopTarget>(), ...quorumStartGuards<StopTarget>()],
    // A clean stop needs an answer of the controller, which no broker reaches.
    stop: SHORT_GRACE_STOP_OPTIONS,
    resolve: async (world): Promise<TaskResolution<StopTarget>> => {
      const { member } = inputs
      const now = await world.survey(ASPECTS)
      const observed = observeNode(now, member)
      if (observed === null) return unknownNodeState(member)
      if (!hasFacts(now, 'coordination', 'brokers')) return explainUnread(now, 'coordination', 'brokers')
      const { quorum } = now.coordination.value
      if (!quorum.known) return { unknown: `kdr cannot tell whether there is a quorum: ${quorum.why}` }
      if (!isQuorumLost(now)) return { nothing: 'there is a quorum again' }
      return needsRestartForCertificate(now, observed.node)
        ? { target: toQuorumNodeTarget(now, inputs, observed.uid) }
        : { nothing: `${member} has stopped since` }
    },
    describe: ({ member }) => ({
      sentence: `stop ${member}, whose certificate has expired: was it renewed?`,
      changes: [
        `${member} serves no client now. It is killed after a few seconds, because it cannot stop cleanly`,
        `kdr cannot see the certificate on its disk. Before you approve, ${RENEW_CERTIFICATES_ADVICE}`,
      ],
    }),
    expect: (now, { member, operated }) => (operated ? withNodeStopped(now, member, 'pending') : now),
  })

/** Stops these nodes, and then reads the disks again, which no longer change. They decide the order of the starts. */
export const stopExpiredNodes = (inputs: QuorumTaskInputs, applies: () => boolean): RunbookPart => {
  const readDisks = inputs.disks.record('compare-stopped-replicas').step
  return forEach({
    id: 'expired',
    title: 'each controller that runs with an expired certificate: stop it',
    isRare: true,
    sample: () => [stopExpiredNode({ ...inputs, member: SAMPLE_NAME }), readDisks],
    items: () =>
      (applies() ? (inputs.failedQuorum.valueOrNull()?.expired ?? []) : []).map((member, at, all) => ({
        key: member,
        title: member,
        parts: [stopExpiredNode({ ...inputs, member }), ...(at === all.length - 1 ? [readDisks] : [])],
      })),
  })
}
