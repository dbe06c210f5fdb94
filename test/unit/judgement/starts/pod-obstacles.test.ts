import { expect, it } from 'vitest'
import { adviseCures } from '../../../../src/judgement/starts/cures.ts'
import { findLastingObstacle } from '../../../../src/judgement/starts/pod-obstacles.ts'
import { spellCommands } from '../../../../src/model/advice.ts'
import { asWaitingCode, type ClusterNode } from '../../../../src/model/node.ts'
import { findNodeByName } from '../../../../src/model/survey.ts'
import { diagnoseCluster } from '../../../../src/scenarios/shared/diagnose.ts'
import { asKnown, changeNode, makeHealthySurvey } from '../../../helpers/survey.ts'

const makeWaitingController = (reason: string, message: string, isRefused = false) => {
  const waiting = asKnown({ reason: asWaitingCode(reason), message, isRefused })
  const now = changeNode(makeHealthySurvey('kraft'), 'ctl3', { state: asKnown('pending'), waiting })
  return { now, node: findNodeByName(now, 'ctl3') as ClusterNode }
}

it.each([
  ['ImagePullBackOff', 'Back-off pulling image', /image name/],
  ['NotCreated', 'FailedCreate: exceeded quota', /quota, admission/],
  ['CreateContainerConfigError', "couldn't find key password", /cause in the message/],
  ['Unschedulable', '3 Insufficient cpu', /make room/],
  ['FailedMount', 'wrong fs type', /do not delete the claim/],
])('has a cure for a node of the quorum that waits for %s', (reason, message, cure) => {
  const { now, node } = makeWaitingController(reason, message, true)
  expect(findLastingObstacle(now, node)?.because).toContain(message)
  expect(spellCommands(adviseCures(now, [node]))).toMatch(cure)
})

it.each([
  ['ContainerCreating', 'Pulling image'],
  ['Attaching', 'FailedAttachVolume: Multi-Attach error'],
  ['Scheduling', '3 Insufficient cpu, unbound PersistentVolumeClaims'],
  ['NotCreated', 'its controller has not created it'],
])('sees no obstacle in %s, which passes by itself', (reason, message) => {
  const { now, node } = makeWaitingController(reason, message)
  expect(findLastingObstacle(now, node)).toBeNull()
})

it('names a cordon while an autoscaler may still place the pod', () => {
  const { now } = makeWaitingController('Scheduling', 'node3: cordoned')
  expect(spellCommands(diagnoseCluster(now).because)).toContain('it is not scheduled yet: node3: cordoned')
})
