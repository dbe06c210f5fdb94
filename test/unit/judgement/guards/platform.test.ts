// What the platform's other masters are asked: nothing is forced on them unless it is named.
import { describe, expect, it } from 'vitest'
import {
  canRestartGuard,
  disruptionBudgetGuard,
  noToolManagesNodeGuard,
} from '../../../../src/judgement/guards/platform.ts'
import { brokerStopGuards } from '../../../../src/judgement/guards/start-stop.ts'
import type { ClusterNode, ManagingTool } from '../../../../src/model/node.ts'
import {
  asKnown,
  changeNode,
  changeVolume,
  makeHealthySurvey,
  UNKNOWN_VALUE,
  withDeadBroker,
} from '../../../helpers/survey.ts'

const strimzi: ManagingTool = {
  name: 'Strimzi (Kafka prod)',
  reconciles: 'restart',
  instead: 'kubectl annotate pod kafka2 strimzi.io/manual-rolling-update=true',
  pause: 'kubectl annotate kafka prod strimzi.io/pause-reconciliation=true',
}
const argo: ManagingTool = {
  name: 'Argo CD',
  reconciles: 'spec',
  instead: 'argocd app sync kafka',
  pause: 'argocd app set kafka --sync-policy none',
}
const with2 = (change: Partial<ClusterNode>) => changeNode(makeHealthySurvey(), 'kafka2', change)
const scaledDown = { reason: 'ScaledDown' as const, message: 'the StatefulSet wants 2 replicas' }
const at = { broker: 2 }

describe('the safety check against changing a node that another tool manages (OWNER)', () => {
  const check = (change: Partial<ClusterNode>) => noToolManagesNodeGuard().check(with2(change), at)[0] ?? null

  it('allows changing a node that no other tool manages', () => expect(check({})).toBeNull())

  it('refuses to restart a node whose restarts a Kubernetes operator controls, and prints the commands for that operator', () => {
    expect(check({ owner: asKnown(strimzi) })).toMatchObject({
      guard: 'OWNER',
      protects: ['kafka2'],
      instead: expect.stringMatching(/manual-rolling-update.*pause-reconciliation/),
      force: { partitions: [] },
    })
  })

  it('allows changing a node that Argo CD manages, unless kdr would have to change its replica count', () => {
    expect(check({ owner: asKnown(argo) })).toBeNull()
    expect(check({ owner: asKnown(argo), waiting: asKnown(scaledDown) })).toMatchObject({ guard: 'OWNER' })
  })

  it('lets kdr scale up a StatefulSet that Helm has installed', () =>
    expect(
      check({ owner: asKnown({ ...argo, name: 'Helm', isPassive: true }), waiting: asKnown(scaledDown) }),
    ).toBeNull())

  it('refuses if the owner of the node could not be read', () =>
    expect(check({ owner: UNKNOWN_VALUE })).toMatchObject({ lacksData: true }))
})

describe('the safety check that a stopped pod can start again (RETURN)', () => {
  const set = {
    kind: 'StatefulSet',
    name: 'kafka',
    version: '7',
    replicas: 3,
    first: 0,
    ordered: true,
    deletesClaims: { whenScaled: false, whenDeleted: false },
  }
  const pods = (change: Partial<ClusterNode> = {}, first: Partial<ClusterNode> = {}) => {
    const of = (ordinal: number): Partial<ClusterNode> => ({
      name: `kafka-${ordinal}`,
      restartPolicy: 'always',
      workload: asKnown(set),
    })
    const named = changeNode(changeNode(makeHealthySurvey(), 'kafka1', { ...of(0), ...first }), 'kafka2', {
      ...of(1),
      ...change,
    })
    if (!named.brokers.known) throw new Error('no brokers')
    return {
      ...named,
      brokers: asKnown(
        named.brokers.value.map((broker) => (broker.id === 2 ? { ...broker, member: asKnown('kafka-1') } : broker)),
      ),
    }
  }
  const check = (...given: Parameters<typeof pods>) => canRestartGuard().check(pods(...given), at)[0] ?? null

  it('allows stopping a pod that its StatefulSet would recreate', () => expect(check()).toBeNull())
  it('allows stopping a node that the platform does not restart automatically', () =>
    expect(check({ restartPolicy: 'never', nodeTrouble: asKnown('cordoned') })).toBeNull())
  it('refuses while the Kubernetes node of the pod is cordoned', () => {
    expect(check({ nodeTrouble: asKnown('cordoned by ada') })).toMatchObject({
      guard: 'RETURN',
      because: expect.stringContaining('cordoned'),
      force: { partitions: [] },
    })
  })
  it('refuses while a pod with a lower ordinal is not ready, unless the pods start in parallel', () => {
    const waits = { waiting: asKnown({ reason: 'CrashLoopBackOff' as const, message: 'its probe fails' }) }
    expect(check({}, waits)).toMatchObject({ because: expect.stringContaining('kafka-0') })
    expect(check({ workload: asKnown({ ...set, ordered: false }) }, waits)).toBeNull()
  })
  it('refuses a pod of a ReplicaSet even with --force, because its replacement would start beside it', () => {
    expect(check({ workload: asKnown({ ...set, kind: 'ReplicaSet' }) })).toMatchObject({ guard: 'RETURN', force: null })
  })
  it('refuses if the workload of the pod could not be read', () =>
    expect(check({ workload: UNKNOWN_VALUE })).toMatchObject({ lacksData: true }))
})

describe('the safety check of PodDisruptionBudgets (PDB)', () => {
  const check = (change: Partial<ClusterNode>) => disruptionBudgetGuard().check(with2(change), at)[0] ?? null
  const why = 'PodDisruptionBudget kafka allows no disruption: 2 of 3 are healthy, 3 wanted'

  it('allows stopping a pod that no budget covers', () => expect(check({})).toBeNull())
  it('refuses if the budget allows no disruption, and quotes the budget', () =>
    expect(check({ disruption: asKnown(why) })).toMatchObject({ guard: 'PDB', because: why }))
  it('refuses if the budgets could not be read', () =>
    expect(check({ disruption: UNKNOWN_VALUE })).toMatchObject({ lacksData: true }))
  it('does not refuse a node that is already stopped', () =>
    expect(check({ disruption: asKnown(why), state: asKnown('stopped') })).toBeNull())
})

describe('the blank-disk safety check (G2) before a broker is stopped', () => {
  const blank = (restartPolicy: ClusterNode['restartPolicy']) => {
    const down = changeVolume(withDeadBroker(withDeadBroker(makeHealthySurvey(), 1), 3), 'kafka2', {
      state: asKnown('blank'),
    })
    return changeNode(down, 'kafka2', { restartPolicy })
  }
  const g2 = (restartPolicy: ClusterNode['restartPolicy']) =>
    brokerStopGuards()
      .find(({ name }) => name === 'G2')
      ?.check(blank(restartPolicy), at)[0] ?? null

  const bound = { claim: 'data-kafka2', phase: 'Bound', volume: 'pv-2', reclaim: 'Delete', node: null }
  const lastOfIsr = (backing: typeof bound | null) => {
    const down = changeVolume(withDeadBroker(withDeadBroker(makeHealthySurvey(), 1), 3), 'kafka2', { backing })
    return (
      brokerStopGuards()
        .find(({ name }) => name === 'G2')
        ?.check(changeNode(down, 'kafka2', { restartPolicy: 'always' }), at)[0] ?? null
    )
  }

  it('refuses to stop the last in-sync replica unless its volume claim outlives the pod', () => {
    expect(lastOfIsr(bound)).toBeNull()
    expect(lastOfIsr({ ...bound, phase: 'Terminating' })).toMatchObject({
      guard: 'G2',
      because: expect.stringContaining('Terminating'),
    })
    expect(lastOfIsr(null)).toMatchObject({ guard: 'G2', because: expect.stringContaining('no volume claim') })
  })

  it('refuses to stop a broker with an empty disk if the platform would restart it at once', () =>
    expect(g2('always')).toMatchObject({ guard: 'G2' }))
  it('allows stopping a broker with an empty disk if the platform would not restart it', () =>
    expect([g2('never'), g2('crashes')]).toEqual([null, null]))
})
