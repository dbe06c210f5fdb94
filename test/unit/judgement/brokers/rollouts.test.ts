// From the pods of a StatefulSet to the diagnosis, during a bad rollout and after its rollback.
import type { V1ContainerStatus, V1StatefulSetSpec } from '@kubernetes/client-node'
import { expect, it } from 'vitest'
import { findFinishedRollout, findPodRollout } from '../../../../src/adapters/kubernetes/read/rollouts.ts'
import { classifyFailure } from '../../../../src/judgement/brokers/classify-failure.ts'
import { spellCommands } from '../../../../src/model/advice.ts'
import type { NodeRollout } from '../../../../src/model/node.ts'
import { buildDiagnosisView } from '../../../../src/operations/diagnose/view.ts'
import { diagnoseCluster } from '../../../../src/scenarios/shared/diagnose.ts'
import { parseLogSignals } from '../../../../src/survey/log-signals.ts'
import { makePod, makeStatefulSet, STARTED_AT } from '../../../helpers/kubernetes-objects.ts'
import {
  asKnown,
  changeNode,
  makeHealthySurvey,
  makeVolume,
  UNKNOWN_VALUE,
  withDeadBroker,
} from '../../../helpers/survey.ts'
import { formatScreen } from '../../../simulated/diagnose-screen.ts'

const LINE = 'org.apache.kafka.common.config.ConfigException: Invalid value 7d for configuration log.retention.hours'
const EXITED = { terminated: { exitCode: 1, startedAt: STARTED_AT, finishedAt: STARTED_AT } }
const CRASHING = { state: { waiting: { reason: 'CrashLoopBackOff' } }, lastState: EXITED, restartCount: 3 }

const CONTEXT = {
  client: { namespace: 'kafka', context: 'prod', kubeconfig: null, inCluster: false },
  scope: { namespace: 'kafka', context: null, kubeconfig: null, kubectl: (command: string) => `kubectl ${command}` },
  now: STARTED_AT.getTime() + 120_000,
}

const readRollout = (wanted: string, status: Partial<V1ContainerStatus>, spec: Partial<V1StatefulSetSpec> = {}) => {
  const pod = makePod({ labels: { 'controller-revision-hash': 'bad' }, ready: false, status })
  const revisions = { replicas: 3, observedGeneration: 42, currentRevision: 'good', updateRevision: wanted }
  return findPodRollout(
    { pod, statefulSet: { ...makeStatefulSet(spec), status: revisions } },
    { ...CONTEXT, pods: [pod] },
  )
}

const crash = (brokers: readonly number[], rollout: NodeRollout | null, line = LINE) =>
  brokers.reduce(
    (survey, id) =>
      changeNode(withDeadBroker(survey, id), `kafka${id}`, {
        restartPolicy: 'always',
        restarts: asKnown(3),
        signals: asKnown(parseLogSignals(['ERROR Exiting Kafka due to fatal exception', line])),
        ...(rollout && { rollout }),
      }),
    makeHealthySurvey(),
  )

it.each([[[3]], [[2, 3]], [[1, 2, 3]]])(
  'the diagnosis names the Kubernetes rollout that crashed the brokers %j, and advises a rollback after their first exit',
  (brokers) => {
    const survey = crash(brokers, readRollout('bad', { state: EXITED }))
    const rollback = expect.stringMatching(/kubectl rollout undo statefulset\/kafka$/)
    expect(diagnoseCluster(survey)).toMatchObject({
      because: expect.stringContaining(LINE),
      next: [],
      instead: rollback,
    })
    expect(classifyFailure(survey, 3)).toMatchObject({ because: LINE, instead: rollback })
  },
)

it.each([
  ['single-broker', [3]],
  ['multi-broker', [1, 2, 3]],
])(
  'the diagnosis advises the %s recovery once a bad rollout was rolled back, and kdr does not ask whether the cause of the crash was repaired',
  (scenario, brokers) => {
    const survey = crash(brokers, readRollout('good', CRASHING))
    expect(diagnoseCluster(survey).next.slice(0, 2)).toEqual(['recover', scenario])
    expect(classifyFailure(survey, 3)).toMatchObject({ restart: 'yes', instead: 'kdr replaces the pod' })
    expect(classifyFailure(survey, 3).confirm).toBeUndefined()
  },
)

it('the diagnosis quotes the fatal log line of a pod in a crash loop if no rollout is under way', () => {
  expect(diagnoseCluster(crash([3], null)).because).toContain(`kafka3 exits at its start: ${LINE}`)
})

it.each([
  'java.io.IOException: No space left on device',
  'KeeperException$NodeExistsException',
  'ZooKeeperClientTimeoutException',
])('does not blame the rollout for %s', (line) =>
  expect(diagnoseCluster(crash([3], readRollout('bad', CRASHING), line)).because).not.toContain('rollout'),
)

it("kdr does not blame a rollout for a pod of the old revision that exited only once, runs again, or is below the rolling update's partition", () => {
  expect(readRollout('good', { state: EXITED })).toBeNull()
  expect(readRollout('good', { ...CRASHING, state: { running: { startedAt: STARTED_AT } } })).toBeNull()
  expect(readRollout('good', CRASHING, { updateStrategy: { rollingUpdate: { partition: 3 } } })).toBeNull()
})

const diagnoseFinished = (brokers: readonly number[], { line = LINE, generation = 2 } = {}) => {
  const pod = makePod({ labels: { 'controller-revision-hash': 'bad' }, ready: false, status: CRASHING })
  const statefulSet = {
    ...makeStatefulSet(),
    metadata: { name: 'kafka', generation },
    status: { replicas: 3, observedGeneration: generation, currentRevision: 'bad', updateRevision: 'bad' },
  }
  const finishedRollout = findFinishedRollout({ pod, statefulSet }, { ...CONTEXT, pods: [pod] }) ?? undefined
  const change = { finishedRollout, volumes: [makeVolume('data', { state: UNKNOWN_VALUE })] }
  return diagnoseCluster(brokers.reduce((now, id) => changeNode(now, `kafka${id}`, change), crash(brokers, null, line)))
}

it('the diagnosis suggests a rollback if brokers crash after a finished rollout, and still advises the single-broker recovery if only one crashes', () => {
  const rollback = expect.stringMatching(
    /if this began with the last rollout: kubectl rollout undo statefulset\/kafka$/,
  )
  expect(diagnoseFinished([1, 2, 3])).toMatchObject({ because: expect.stringContaining(LINE), instead: rollback })
  expect(diagnoseFinished([3])).toMatchObject({ because: rollback, next: diagnoseCluster(crash([3], null)).next })
})

it.each([{ generation: 1 }, { line: 'java.io.IOException: No space left on device' }])(
  'suggests no rollback for a first deployment or an unrelated error: %j',
  (change) => {
    const { because, instead } = diagnoseFinished([1, 2, 3], change)
    expect(`${spellCommands(because)} ${spellCommands(instead)}`).not.toContain('rollout')
  },
)

it("prints Helm's history and a rollback to a chosen revision, each on one line of the screen", async () => {
  const context = 'arn:aws:eks:eu-west-1:123456789012:cluster/prod'
  const pod = makePod({ labels: { 'controller-revision-hash': 'bad' }, ready: false, status: CRASHING })
  const statefulSet = {
    ...makeStatefulSet(),
    metadata: { name: 'kafka', generation: 2, annotations: { 'meta.helm.sh/release-name': 'orders' } },
    status: { replicas: 3, observedGeneration: 2, currentRevision: 'good', updateRevision: 'bad' },
  }
  const client = { ...CONTEXT.client, context }
  const survey = crash([3], findPodRollout({ pod, statefulSet }, { ...CONTEXT, client, pods: [pod] }))

  const view = buildDiagnosisView({ cluster: 'prod', hasPlatform: true }, survey, diagnoseCluster(survey), null)
  const lines = (await formatScreen(view)).map((line) => line.trim())

  expect(lines).toContain(`helm -n kafka --kube-context ${context} history orders`)
  expect(lines).toContain(`helm -n kafka --kube-context ${context} rollback orders REVISION`)
})

it('names the variables that a rollout has changed, without their values', () => {
  const statefulSet = {
    ...makeStatefulSet(),
    status: { replicas: 3, observedGeneration: 42, currentRevision: 'good', updateRevision: 'bad' },
  }
  const buildPod = (revision: string) => {
    const pod = makePod({ labels: { 'controller-revision-hash': revision }, ready: false, status: CRASHING })
    const env = [
      { name: 'SAME', value: '1' },
      { name: 'KAFKA_OPTS', value: revision },
    ]
    return { ...pod, spec: { containers: pod.spec?.containers.map((each) => ({ ...each, env })) ?? [] } }
  }
  const rollout = findPodRollout({ pod: buildPod('bad'), statefulSet }, { ...CONTEXT, pods: [buildPod('good')] })
  expect(spellCommands(diagnoseCluster(crash([3], rollout)).instead)).toContain('(the rollout has changed KAFKA_OPTS;')
})
