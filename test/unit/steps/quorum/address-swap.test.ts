// Two of three ZooKeeper servers have died, on a platform that gives out addresses at each start.
import { expect, it } from 'vitest'
import type { Task, TaskProgress } from '../../../../src/engine/task.ts'
import { getZooKeeperView } from '../../../../src/judgement/survey-views.ts'
import { unknown } from '../../../../src/model/known.ts'
import type { Survey } from '../../../../src/model/survey.ts'
import { resolveFailedQuorum } from '../../../../src/steps/quorum/failed-quorum.ts'
import { startQuorumNode } from '../../../../src/steps/quorum/repair-node.ts'
import { createReplicaDisks } from '../../../../src/steps/replicas/replica-disks.ts'
import { seconds } from '../../../../src/units.ts'
import { valueOr } from '../../../helpers/facts.ts'
import { asKnown, changeNode, makeHealthySurvey } from '../../../helpers/survey.ts'

type Server = 'stopped' | 'silent' | 'not-serving' | 'leader' | 'follower'

const makeEnsemble = (states: readonly Server[], { uptime = 0, maySwap = true } = {}): Survey => {
  const healthy = makeHealthySurvey()
  const view = getZooKeeperView(healthy) ?? expect.fail('no ZooKeeper')
  const servers = view.servers.map((server, at) => {
    const state = states[at] ?? 'stopped'
    return {
      ...server,
      mode: state === 'silent' ? unknown('refused', 'srvr') : asKnown(state === 'stopped' ? 'not-serving' : state),
    }
  })
  return states.reduce<Survey>(
    (now, state, at) =>
      changeNode(now, `zk${at + 1}`, {
        id: asKnown(at + 1),
        state: asKnown(state === 'stopped' ? 'stopped' : 'running'),
        startedAt: asKnown(now.takenAt - seconds(uptime)),
        ...(maySwap && { maySwapAddress: true }),
      }),
    { ...healthy, coordination: asKnown({ ...view, servers, quorum: asKnown(states.includes('leader')) }) },
  )
}

const decide = (maySwap: boolean) => {
  const resolution = resolveFailedQuorum(makeEnsemble(['not-serving', 'stopped', 'stopped'], { maySwap }), false)
  return 'target' in resolution ? resolution.target : expect.fail(JSON.stringify(resolution))
}

const checkStart = (now: Survey): TaskProgress => {
  const failedQuorum = { step: {} as Task, value: () => decide(true), valueOrNull: () => decide(true) }
  const step = startQuorumNode({ failedQuorum, disks: createReplicaDisks(() => []), member: 'zk3' })
  return (step as unknown as { done(now: Survey, target: object): TaskProgress }).done(now, {
    member: 'zk3',
    operated: null,
  })
}

it('starts the stopped ZooKeeper server with the highest id first, but only if a restart may swap addresses', () => {
  expect(decide(true).broken.map(({ name }) => name)).toEqual(['zk1', 'zk3', 'zk2'])
  expect(decide(false).broken.map(({ name }) => name)).toEqual(['zk1', 'zk2', 'zk3'])
})

it.each([
  ['silent', 5, 'under-way'],
  ['not-serving', 5, 'done'],
  ['silent', 31, 'done'],
  ['silent', -3600, 'done'],
] as const)(
  'the start of a ZooKeeper server that is %s after running for %i s counts as %s',
  (server, uptime, state) => {
    expect(checkStart(makeEnsemble(['not-serving', 'stopped', server], { uptime })).state).toBe(state)
  },
)

it('advises restarting the surviving server once a ZooKeeper server has stayed outside the quorum for minutes', () => {
  const describeAfter = (uptime: number) =>
    checkStart(makeEnsemble(['follower', 'leader', 'not-serving'], { uptime })).detail
  expect(describeAfter(60)).toBe('zk3 is running and does not serve yet')
  expect(describeAfter(130)).toContain('restart the one that kept running')
})

it('advises no restart while a ZooKeeper server with an empty disk may still be copying data', () => {
  const now = makeEnsemble(['follower', 'leader', 'not-serving'], { uptime: 130 })
  const { volumes = [] } = valueOr(now.members, []).find(({ name }) => name === 'zk3') ?? {}
  const emptied = changeNode(now, 'zk3', { volumes: volumes.map((volume) => ({ ...volume, state: asKnown('blank') })) })
  expect(checkStart(emptied).detail).toBe('zk3 is running and does not serve yet')
})
