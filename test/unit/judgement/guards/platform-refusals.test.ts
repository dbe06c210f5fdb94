// Each rule of the guards that ask the platform, and that none of their refusals hides another.
import { describe } from 'vitest'
import { listRefusals } from '../../../../src/judgement/guards/define.ts'
import {
  canRestartGuard,
  checkApplicationClaims,
  claimRetentionGuard,
  disruptionBudgetGuard,
  noToolManagesNodeGuard,
  noToolManagesStatefulSetGuard,
} from '../../../../src/judgement/guards/platform.ts'
import { stillStoppedGuard } from '../../../../src/judgement/guards/still-stopped.ts'
import { strandedClaimsGuard } from '../../../../src/judgement/guards/stranded-claims.ts'
import { type ClusterNode, type ManagingTool, STRANDED_PHASE } from '../../../../src/model/node.ts'
import type { KafkaApplication } from '../../../../src/model/rebuild.ts'
import type { Survey } from '../../../../src/model/survey.ts'
import { checking, hiding, itJudges, makeOperator, makeWorkload, withOrders } from '../../../helpers/refusals.ts'
import {
  asKnown,
  changeBroker,
  changeNode,
  changeVolume,
  changeZooKeeper,
  makeHealthySurvey,
  UNKNOWN_VALUE,
  withDeadBroker,
  withExpiredBroker,
  withPausedBroker,
} from '../../../helpers/survey.ts'

const healthy = makeHealthySurvey()
const withNode = (change: Partial<ClusterNode>, now = healthy) => changeNode(now, 'kafka1', change)
const managedBy = (change: Partial<ManagingTool> = {}) => ({
  owner: asKnown<ManagingTool>({
    name: 'Argo CD',
    reconciles: 'restart',
    instead: 'sync it',
    pause: 'argocd pause',
    ...change,
  }),
})
const BOTH = { members: ['kafka1', 'kafka2'] }

describe('operator', () => {
  const unmatched = changeBroker(withNode(managedBy()), 1, { member: UNKNOWN_VALUE })
  itJudges(checking(noToolManagesNodeGuard(), { broker: 1 }), [
    ['a managed node', withNode(managedBy()), 'OWNER stop(): kafka1 is managed*argocd pause'],
    ['a node of a Kubernetes operator that kdr works with', withNode({ ...managedBy(), operator: makeOperator() })],
    ['a node of a passive tool', withNode(managedBy({ isPassive: true }))],
    ['if the nodes are unread', hiding(healthy, 'members'), 'OWNER waits stop():'],
    ['a broker on an unknown node', unmatched, 'OWNER waits stop(): kdr cannot see which node'],
  ])
  itJudges(checking(noToolManagesNodeGuard(), { broker: 1, member: 'kafka1' }), [
    ['a managed node that only its name identifies', unmatched, 'OWNER stop(): kafka1 is managed'],
    ['a node that no longer exists', withNode({ name: 'other' }, unmatched)],
  ])
  itJudges(checking(noToolManagesStatefulSetGuard(), BOTH), [
    [
      'each managed node',
      changeNode(withNode({ owner: UNKNOWN_VALUE }), 'kafka2', managedBy()),
      'OWNER waits stop():',
      'OWNER stop(): kafka2',
    ],
  ])
})

describe('disruption-budget', () => {
  const forbidden = withNode({ disruption: asKnown('the budget is used up') })
  const operated = withNode({ operator: makeOperator() }, forbidden)
  itJudges(checking(disruptionBudgetGuard(), { broker: 1 }), [
    ['a serving node of a Kubernetes operator', operated, 'PDB stop(): the budget'],
    ['an unregistered node of a Kubernetes operator', withExpiredBroker(operated, 1)],
    ['any other hung node', withPausedBroker(forbidden, 1), 'PDB stop(): the budget'],
  ])
  itJudges(checking(disruptionBudgetGuard(), { member: 'kafka1' }), [
    ['a paused node of a Kubernetes operator', withPausedBroker(operated, 1)],
  ])
})

describe('pod-return', () => {
  const pod = withNode({ restartPolicy: 'always' })
  const troubles = {
    operator: makeOperator({ isRunning: asKnown(false) }),
    nodeTrouble: asKnown('cordoned'),
    workload: UNKNOWN_VALUE,
  }
  itJudges(checking(canRestartGuard(), { broker: 1 }), [
    ['if the Kubernetes operator runs', withNode({ operator: makeOperator() }, pod)],
    ['a login that may not read Kubernetes nodes', withNode({ nodeTrouble: UNKNOWN_VALUE }, pod)],
    [
      'a pod of a Deployment for good',
      withNode({ workload: makeWorkload({ kind: 'Deployment' }) }, pod),
      'RETURN: kafka1 belongs',
    ],
    [
      'for every reason',
      withNode(troubles, pod),
      'RETURN waits stop():',
      'RETURN stop(): *does not run',
      'RETURN stop(): *return to laptop',
    ],
    ['a node that kdr starts itself', withNode(troubles)],
  ])
})

const makeApplication = (change: Partial<KafkaApplication>): KafkaApplication => ({
  name: 'shop',
  role: 'application',
  version: '1',
  replicas: 1,
  ready: asKnown(1),
  savedReplicas: null,
  because: '',
  owner: asKnown(null),
  ...change,
})

describe('volume-claims', () => {
  const deleting = (whenScaled: boolean, whenDeleted: boolean) =>
    withNode({ workload: makeWorkload({ deletesClaims: { whenScaled, whenDeleted } }) })
  itJudges(checking(claimRetentionGuard(), BOTH), [
    ['claims that are kept', deleting(false, false)],
    ['claims that a scale-down deletes', deleting(true, false), 'CLAIMS: *is scaled down'],
    ['claims that go with their StatefulSet', deleting(false, true), 'CLAIMS: *is deleted'],
    ['an unread workload', withNode({ workload: UNKNOWN_VALUE }), 'CLAIMS waits:'],
  ])
  itJudges(
    (change: Partial<KafkaApplication>) => listRefusals(checkApplicationClaims(makeApplication(change))),
    [
      ['an application that keeps its claims', {}],
      ['an application that deletes them', { retainCommand: 'patch it' }, 'CLAIMS: shop deletes*-> patch it'],
      ['an application that is stopped already', { retainCommand: 'patch it', replicas: 0 }],
    ],
  )
})

describe('still-stopped', () => {
  const withApplication = (change: Partial<KafkaApplication>) => ({
    ...healthy,
    applications: asKnown([makeApplication(change)]),
  })
  itJudges(
    (side: Survey | null) => stillStoppedGuard(() => side).check(healthy, null),
    [
      ['if there is no side to check', null],
      ['unread applications', healthy, 'still-stopped waits stop():'],
      ['an application that kdr never stopped', withApplication({})],
      ['an application that has stayed stopped', withApplication({ savedReplicas: 1, replicas: 0 })],
      [
        'an application that a tool has started',
        withApplication({ savedReplicas: 1, ...managedBy() }),
        'still-stopped stop(): *argocd pause',
      ],
      [
        'an application whose mark is gone',
        withApplication({ isHoldBroken: true, ...managedBy({ pause: null }) }),
        'still-stopped stop(): *-> stop shop',
      ],
    ],
  )
})

describe('replacing a volume claim whose Kubernetes node is gone', () => {
  const backing = { claim: 'data', phase: STRANDED_PHASE, volume: null, reclaim: null, node: 'worker' }
  const stranded = changeVolume(withDeadBroker(healthy, 1), 'kafka1', { backing })
  itJudges(checking(strandedClaimsGuard(), { member: 'kafka1' }), [
    ['a node without such a claim', hiding(healthy, 'partitions')],
    ['a node that no longer exists', withNode({ name: 'other' })],
    ['if live brokers have everything', stranded],
    ['a node that is no broker', withNode({ roles: ['zookeeper'] }, hiding(stranded, 'partitions'))],
    ['a last copy', withOrders(stranded, [{}, { leader: -1, isr: [1] }]), 'G2: *last copy*[orders-1]'],
    ['without a quorum', changeZooKeeper(stranded, { quorum: asKnown(false) }), 'G2: without a quorum'],
    [
      'if the quorum has lost the metadata',
      changeZooKeeper(stranded, { forgot: 'it knows no topic' }),
      'G5: *lost the metadata',
    ],
    ['if the partitions are unread', hiding(stranded, 'partitions'), 'G2 waits:'],
    ['if its broker is unknown', changeBroker(stranded, 1, { member: UNKNOWN_VALUE }), 'G2 waits:'],
    ['if the nodes are unread', hiding(stranded, 'members'), 'G2 waits:'],
  ])
})
