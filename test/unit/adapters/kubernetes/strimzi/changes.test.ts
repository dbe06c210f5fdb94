// Which changes of Strimzi's resources have not reached a pod.
import type { V1Pod } from '@kubernetes/client-node'
import { expect, it } from 'vitest'
import { describePendingChanges } from '../../../../../src/adapters/kubernetes/strimzi/changes.ts'
import type { StrimziNode } from '../../../../../src/adapters/kubernetes/strimzi/pod-sets.ts'

const [BEFORE_STATUS, STATUS_TIME, AFTER_STATUS] = ['01', '02', '03'].map((day) => `2026-01-${day}T00:00:00Z`)

const makePod = (revision: string, createdAt = AFTER_STATUS): V1Pod => ({
  metadata: { annotations: { 'strimzi.io/revision': revision }, creationTimestamp: new Date(createdAt ?? '') },
})

const makeResource = (name: string, unobserved: number) => ({
  apiVersion: 'kafka.strimzi.io/v1',
  kind: 'any',
  metadata: { name, generation: 4 + unobserved },
  status: { observedGeneration: 4, conditions: [{ lastTransitionTime: `${STATUS_TIME}` }] },
})

const makeNode = (ofPool: number, ofKafka: number): StrimziNode => ({
  ...{ name: 'shop-main-0', setName: 'shop-main', labels: {}, podSet: undefined, listing: 'listed' },
  pool: makeResource('main', ofPool),
  kafka: makeResource('shop', ofKafka),
  template: makePod('new'),
})

it.each([
  ['no change', 0, 0, AFTER_STATUS, undefined],
  ['a change of the node pool', 1, 0, AFTER_STATUS, 'KafkaNodePool main'],
  ['the change of the Kafka that has created the pod', 0, 1, AFTER_STATUS, undefined],
  ['a second change of the Kafka in one reconciliation', 0, 2, AFTER_STATUS, 'Kafka shop'],
  ['a change of the Kafka after a failed reconciliation', 0, 1, BEFORE_STATUS, 'Kafka shop'],
])('tells whether a pod lacks a change after %s', (_, ofPool, ofKafka, createdAt, expected) => {
  expect(describePendingChanges(makeNode(ofPool, ofKafka), makePod('new', createdAt))).toEqual({
    unappliedChange: expected,
  })
})

it('finds a pod that a rolling update has yet to restart', () => {
  expect(describePendingChanges(makeNode(0, 0), makePod('old'))).toEqual({ awaitsRestart: true })
})

it.each([
  ['restarts', {}, { awaitsRestart: true }],
  ['resizes in place', { 'strimzi.io/in-place-resizing': 'true' }, {}],
])('tells whether a pod with old CPU or memory awaits a restart, if Strimzi %s', (_, annotations, expected) => {
  const withResources = (revision: string): V1Pod => ({
    metadata: { annotations: { 'strimzi.io/revision': 'same', 'strimzi.io/resource-revision': revision } },
    status: { phase: 'Running' },
  })
  const podSet = {
    apiVersion: 'core.strimzi.io/v1',
    kind: 'StrimziPodSet',
    metadata: { name: 'shop-main', annotations },
  }
  const node = { ...makeNode(0, 0), podSet, template: withResources('new') }
  expect(describePendingChanges(node, withResources('old'))).toEqual(expected)
  expect(describePendingChanges(node, withResources('new'))).toEqual({})
})
