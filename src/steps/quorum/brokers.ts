// Checks the brokers once the quorum is back: the quorum belongs to their cluster, and running brokers register again.
import { look, type Progress, type Step } from '../../engine/step.ts'
import { few } from '../../judgement/diagnosis/evidence.ts'
import { brokerStatus, nobodyRuns } from '../../judgement/diagnosis/status.ts'
import { sessionsOver } from '../../judgement/plans/sessions.ts'
import { alienHint, identityProblem } from '../../judgement/quorum/quorum-identity.ts'
import { known } from '../../model/known.ts'
import { memberOfBroker, type Survey, unmatchedBrokers } from '../../model/survey.ts'
import { withBroker } from '../../survey/project.ts'
import { formatDuration, type Instant, type Millis, minutes, seconds } from '../../units.ts'
import { comesByItself } from '../brokers/start-broker.ts'
import type { From } from './failed-quorum.ts'

export const checkClusterId = ({ from }: From): Step =>
  look<{ readonly clusterId: string | null }>({
    id: 'check-cluster-id',
    title: 'Check that the quorum still belongs to this cluster',
    why: 'Recreated metadata has another cluster.id. Brokers that join it find none of their topics there.',
    effect: 'read',
    aspects: ['members', 'brokers', 'coordination'],
    budget: { expected: seconds(3), deadline: minutes(2) },
    resolve: async (world) => {
      const { clusterId } = from.value()
      const now = await world.survey()
      const problem = identityProblem(now, clusterId)
      return problem === null ? { target: { clusterId } } : { blocked: problem, hint: alienHint(now) }
    },
    preview: ({ clusterId }, commands) => ({
      sentence: `check that the cluster.id is still ${clusterId ?? "the one on the brokers' disks"}`,
      changes: [],
      commands: from.value().kind === 'zookeeper' ? [commands.kafka('zookeeper-shell', ['get', '/cluster/id'])] : [],
    }),
    expect: (now) => now,
    done: (now, { clusterId }) => {
      const problem = identityProblem(now, clusterId)
      if (problem !== null) return { state: 'not-started', detail: problem, hopeless: problem }
      const view = now.coordination.known ? now.coordination.value : null
      if (view?.kind === 'zookeeper' && !view.clusterId.known) return { state: 'under-way', detail: `/cluster/id was not read: ${view.clusterId.why}` }
      if (now.clusterId.known) return { state: 'done', detail: `cluster.id ${now.clusterId.value}` }
      // After a power cut no broker runs to report the id, and a hung one does not either. A controller refuses to start on the disk of another cluster.
      const silent = now.brokers.known && now.brokers.value.every(({ id }) => staysDown(now, id) || brokerStatus(now, id).status === 'hung')
      return silent ? { state: 'done', detail: 'no broker answers, and no disk belongs to another cluster' } : { state: 'under-way', detail: now.clusterId.why }
    },
  })

/** Being registered is not enough: after a broker dies, its registration lasts until its session ends. */
const notBack = (now: Survey, brokers: readonly number[]): readonly number[] => brokers.filter((id) => brokerStatus(now, id).status !== 'up')

/** Only an operator or a later step starts this broker. */
const staysDown = (now: Survey, id: number): boolean => {
  const member = memberOfBroker(now, id)
  if (member === undefined) return nobodyRuns(now, id)
  return member.state.known && member.state.value === 'stopped' && !comesByItself(member)
}

interface Waiting {
  readonly since: Instant
  /** How long kdr waits for them: by then their old sessions have ended. */
  readonly session: Millis
  readonly brokers: readonly number[]
}

const reregistered = (now: Survey, { since, session, brokers }: Waiting): Progress => {
  const out = notBack(now, brokers)
  const measure = { done: brokers.length - out.length, total: brokers.length, unit: 'brokers' }
  if (out.length === 0) return { state: 'done', detail: `all ${brokers.length} brokers are registered and answer`, measure }
  const expected = out.filter((id) => !staysDown(now, id))
  if (expected.length === 0) return { state: 'done', detail: `broker ${few(out)} does not run: a later step handles it`, measure }
  const words = `broker ${few(expected)} is not back`
  const blind = expected.filter((id) => brokerStatus(now, id).status === 'unknown')
  if (now.takenAt - since < session) return { state: 'under-way', detail: `${words} yet`, measure }
  if (blind.length > 0)
    return { state: 'unknown', detail: `kdr cannot tell whether broker ${few(blind)} is back: ${brokerStatus(now, blind[0] ?? -1).because}`, measure }
  return { state: 'done', detail: `${words} ${formatDuration(session)} after the quorum was back`, measure }
}

export const awaitBrokers = ({ from }: From): Step =>
  look<Waiting>({
    id: 'await-brokers',
    title: 'Wait until the running brokers have registered again',
    why: 'Running brokers connect again by themselves. A restart now would cause another outage.',
    effect: 'read',
    aspects: ['members', 'brokers', 'coordination'],
    budget: { expected: seconds(10), deadline: minutes(5) },
    resolve: async (world) => {
      const now = await world.survey()
      return { target: { since: now.takenAt, session: sessionsOver(now), brokers: from.value().brokers } }
    },
    takes: ({ session }) => session + minutes(1),
    preview: ({ session, brokers }, commands) => ({
      sentence: `wait up to ${formatDuration(session)} until broker ${few(brokers)} is registered`,
      changes: [],
      commands: [commands.kafka('kafka-broker-api-versions', [])],
    }),
    expect: (now, { brokers }) =>
      brokers.reduce((survey, id) => {
        // Replica lists may still name a broker that no node runs.
        const back = known(memberOfBroker(now, id) !== undefined || unmatchedBrokers(now).length > 0, 'projected')
        return withBroker(survey, id, { registered: back, reachable: back, advertised: back })
      }, now),
    done: reregistered,
  })
