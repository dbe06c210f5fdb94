// The scale-down before a ZooKeeper snapshot is restored.
import { expect, it } from 'vitest'
import { scaleDownStatefulSets } from '../../../../src/steps/quorum/scale-down.ts'
import { planClusterStop } from '../../../../src/steps/quorum/stop-cluster.ts'
import { asKnown, changeNode, makeHealthySurvey, withKilledBroker } from '../../../helpers/survey.ts'

it.each([
  ['Terminating', 'under-way', 'always'],
  ['ScaledDown', 'done', 'never'],
] as const)(
  'a scale-down of a StatefulSet whose stopped broker has a pod in the state %s counts as %s',
  (reason, state, restartPolicy) => {
    const waiting = asKnown({ reason, message: '' })
    const now = changeNode(withKilledBroker(makeHealthySurvey(), 3), 'kafka3', { waiting, restartPolicy })
    const step = scaleDownStatefulSets(planClusterStop())
    expect(step.done(now, { sets: [], members: ['kafka3'], running: [] }).state).toBe(state)
  },
)
