// The advice to stop pods must delete no volume claim.
import { expect, it } from 'vitest'
import { spellCommands } from '../../../src/model/advice.ts'
import type { ClusterNode, ManagingTool, NodeOperator, NodeWorkload } from '../../../src/model/node.ts'
import { adviseStoppingPods, planPodStop } from '../../../src/model/stop-pods.ts'
import { adviseAfterRetain } from '../../../src/model/volume-deletion.ts'
import { asKnown, UNKNOWN_VALUE } from '../../helpers/survey.ts'

const PLACE = { location: { namespace: 'kafka' } }
const DELETES = { deletesClaims: { whenScaled: true, whenDeleted: false } }

const makePod = (name: string, workload: Partial<NodeWorkload> = {}, more: Partial<ClusterNode> = {}) => ({
  name,
  roles: [name.startsWith('zk') ? 'zookeeper' : 'broker'] as const,
  owner: asKnown(null),
  workload: asKnown({
    ...{ kind: 'StatefulSet', name: name.slice(0, -2), version: '1', replicas: 3, first: 0, ordered: false },
    deletesClaims: { whenScaled: false, whenDeleted: false },
    ...workload,
  }),
  ...more,
})
const listSteps = (...request: [Parameters<typeof planPodStop>[1], ('pods' | 'workloads')?]) =>
  planPodStop(PLACE, ...request)
    .command?.replaceAll('kubectl -n kafka ', '')
    .split(' && ')

it('keeps the claims before each scale-down that would delete them, and stops the brokers first', () =>
  expect(listSteps([makePod('zk-0'), makePod('kafka-0', DELETES), makePod('kafka-1', DELETES)])).toEqual([
    expect.stringMatching(/^patch statefulset kafka .*"whenScaled":"Retain"/),
    'scale statefulset kafka --replicas=0',
    'scale statefulset zk --replicas=0',
  ]))

it.each([
  ['zk-2', 'scale statefulset zk --replicas=2', []],
  ['zk-1', 'scale statefulset zk --replicas=1', ['that also stops zk-2']],
  ['zk-0', `patch statefulset zk -p '{"spec":{"ordinals":{"start":1},"replicas":2}}'`, []],
])('stops %s with as few others as it can', (name, step, cautions) => {
  expect(listSteps([makePod(name, DELETES)], 'pods')).toEqual([expect.stringContaining('whenScaled'), step])
  expect(planPodStop(PLACE, [makePod(name)], 'pods').cautions).toEqual(cautions)
})

it('first pauses a tool that would undo the patch', () => {
  const argo: ManagingTool = { name: 'Argo CD', reconciles: 'spec', instead: '', pause: 'argocd pause' }
  const stopUnder = (tool: ManagingTool) => listSteps([makePod('kafka-0', DELETES, { owner: asKnown(tool) })])
  expect(stopUnder(argo)?.[0]).toBe('argocd pause')
  expect(stopUnder({ ...argo, pause: null })).toBeUndefined()
  expect(stopUnder({ ...argo, pause: null, isPassive: true })).toHaveLength(2)
})

it('prints no scale-down of a workload that it cannot see', () =>
  expect(adviseStoppingPods('kafka-0', PLACE, [makePod('kafka-0', {}, { workload: UNKNOWN_VALUE })])).toBe(
    'stop kafka-0 (make sure first that this deletes no volume claim)',
  ))

it('names no StatefulSet under Strimzi', () => {
  const commands = { pause: 'PAUSE', unpause: 'UNPAUSE', restart: '' }
  const operator = { resource: 'Kafka main', commands } as NodeOperator
  expect(listSteps([makePod('main-pool-0', { kind: 'StrimziPodSet' }, { operator })])).toEqual([
    'PAUSE',
    expect.stringContaining('wait kafka/main --for=condition=ReconciliationPaused'),
    'delete strimzipodset main-pool',
  ])
  const claims = [{ claim: 'data-main-pool-0', volume: 'pv', reclaim: 'Retain' }]
  expect(spellCommands(adviseAfterRetain({ namespace: null, claims, command: null }))).not.toMatch(/StatefulSet|scale/i)
})

it('is part of the advice after a deleted claim', () => {
  const claims = [{ claim: 'data-kafka-1', volume: 'pv', reclaim: 'Retain' }]
  const stop = planPodStop(PLACE, [makePod('kafka-1', DELETES)])
  expect(spellCommands(adviseAfterRetain({ namespace: null, claims, command: null, stop }))).toMatch(
    /until you set its policy back.*"whenScaled":"Retain".* && .*--replicas=0/,
  )
})
