// Projections say so, leave the rest alone, and never make known what was not.
import { describe, expect, it } from 'vitest'
import { getBrokerStatus } from '../../../src/judgement/brokers/status.ts'
import { listNonPreferredLeaders } from '../../../src/judgement/plans/reassignment.ts'
import type { PartitionRow } from '../../../src/model/partitions.ts'
import { findBrokerById, findNodeByName, type Survey } from '../../../src/model/survey.ts'
import { diagnoseCluster } from '../../../src/scenarios/shared/diagnose.ts'
import { withNodeStopped } from '../../../src/steps/nodes.ts'
import {
  projectBroker,
  projectBrokerBack,
  projectBrokerDown,
  projectNode,
  projectPreferredLeaders,
  projectQuorumNodeUp,
} from '../../../src/survey/projection.ts'
import { hours, minutes } from '../../../src/units.ts'
import { withFacts } from '../../helpers/facts.ts'
import {
  asKnown,
  changeBroker,
  changeNode,
  makeHealthySurvey,
  makeRow,
  makeTable,
  makeTopic,
  UNKNOWN_VALUE,
  withDeadBroker,
} from '../../helpers/survey.ts'

const rows = (survey: Survey): readonly PartitionRow[] =>
  survey.partitions.known ? [...survey.partitions.value.rows()] : []
const lone = (change: Partial<PartitionRow>): Survey => ({
  ...makeHealthySurvey(),
  partitions: makeTable([makeTopic('t')], [makeRow('t', 0, [1, 2, 3], change)]),
})

describe('the cluster states that a dry run predicts', () => {
  it.each([
    ['has run for an hour', { startedAt: asKnown(makeHealthySurvey().takenAt - hours(1)) }],
    [
      'has a renewed keystore',
      { startedAt: asKnown(makeHealthySurvey().takenAt - minutes(1)), changedFile: 'node.pem' },
    ],
  ])('do not take a restarted broker for its fenced predecessor, which %s', (_, node) => {
    const fenced = changeBroker(changeNode(makeHealthySurvey(), 'kafka2', node), 2, { uninformed: true })
    expect(getBrokerStatus(fenced, 2).status).toBe('hung')
    const restarted = projectQuorumNodeUp(withNodeStopped(fenced, 'kafka2'), 'kafka2')
    expect(getBrokerStatus(restarted, 2).status).toBe('up')
    expect(getBrokerStatus(withNodeStopped(fenced, 'kafka1'), 2).status).toBe('hung')
  })

  it('change one node or broker, and mark the new values as predicted', () => {
    const survey = projectBroker(projectNode(makeHealthySurvey(), 'kafka2', { state: asKnown('stopped') }), 2, {
      registered: asKnown(false),
    })
    expect(findNodeByName(survey, 'kafka2')?.state).toEqual({ known: true, value: 'stopped', by: 'projected' })
    expect(findBrokerById(survey, 2)?.registered).toEqual({ known: true, value: false, by: 'projected' })
    expect(findNodeByName(survey, 'kafka1')).toEqual(findNodeByName(makeHealthySurvey(), 'kafka1'))
    expect(survey.members.by).toBe('projected')
  })

  it('keep unknown values unknown', () => {
    const dark: Survey = {
      ...makeHealthySurvey(),
      members: UNKNOWN_VALUE,
      brokers: UNKNOWN_VALUE,
      partitions: UNKNOWN_VALUE,
    }
    const projected = projectPreferredLeaders(
      projectBrokerBack(projectBrokerDown(projectNode(dark, 'kafka1', { state: asKnown('stopped') }), 1), 1),
      [],
    )
    expect([projected.members, projected.brokers, projected.partitions]).toEqual([
      UNKNOWN_VALUE,
      UNKNOWN_VALUE,
      UNKNOWN_VALUE,
    ])
  })

  it('show a healthy cluster after a dead broker is back and the preferred leaders are elected', () => {
    const before = withDeadBroker(makeHealthySurvey(), 2)
    const back = projectBrokerBack(projectNode(before, 'kafka2', { state: asKnown('running') }), 2)
    expect(rows(back).every((one) => one.isr.length === 3 && one.leader > 0)).toBe(true)
    expect(diagnoseCluster(back).verdict).toBe('healthy')
    const skewed = listNonPreferredLeaders(withFacts(back, 'partitions'), 2)
    expect(skewed).toHaveLength(3)
    const balanced = projectPreferredLeaders(back, skewed)
    expect(listNonPreferredLeaders(withFacts(balanced, 'partitions'))).toEqual([])
    expect(rows(balanced).filter((one) => one.leaderEpoch === 1)).toHaveLength(3)
  })

  it('let a returning broker lead a leaderless partition only if it is in the last known ISR', () => {
    expect(rows(projectBrokerBack(lone({ isr: [2], leader: -1 }), 2))).toMatchObject([
      { leader: 2, isr: [2], leaderEpoch: 1 },
    ])
    expect(rows(projectBrokerBack(lone({ isr: [2], leader: -1 }), 1))).toMatchObject([{ leader: -1, isr: [2] }])
    expect(rows(projectBrokerBack(lone({ isr: [], elr: [], lastKnownElr: [3], leader: -1 }), 3))).toMatchObject([
      { leader: 3, isr: [3] },
    ])
  })

  it('give ZooKeeper a quorum only when a majority of its own servers runs', () => {
    const stop = (survey: Survey, name: string) => projectNode(survey, name, { state: asKnown('stopped') })
    const one = projectQuorumNodeUp(['zk1', 'zk2', 'zk3'].reduce(stop, makeHealthySurvey('zookeeper')), 'zk1')
    expect(one.coordination).toMatchObject({ value: { quorum: { value: false } } })
    expect(projectQuorumNodeUp(one, 'zk2').coordination).toMatchObject({ value: { quorum: { value: true } } })
  })

  it('remove a stopped broker from the ISR, unless it is the last in-sync replica', () => {
    expect(rows(projectBrokerDown(lone({}), 1))).toMatchObject([{ leader: 2, isr: [2, 3], leaderEpoch: 1 }])
    expect(rows(projectBrokerDown(lone({ isr: [1] }), 1))).toMatchObject([{ leader: -1, isr: [1] }])
    expect(rows(projectBrokerDown(lone({ isr: [2, 3], leader: 2 }), 1))).toMatchObject([
      { leader: 2, isr: [2, 3], leaderEpoch: 0 },
    ])
  })
})
