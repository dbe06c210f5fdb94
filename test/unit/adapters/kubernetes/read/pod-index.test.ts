// A node without a disk and without a pod is matched to its voter by the settings of its template.
import { expect, it } from 'vitest'
import { getContainerSettings } from '../../../../../src/adapters/kubernetes/read/nodes.ts'

const readSettings = (label: string) => {
  const env = [
    { name: 'KAFKA_NODE_ID', valueFrom: { fieldRef: { fieldPath: `metadata.labels['${label}']` } } },
    { name: 'KAFKA_CONTROLLER_QUORUM_VOTERS', value: '1@kafka-1.kafka:9093' },
  ]
  return getContainerSettings({ name: 'kafka', env }, ['broker', 'controller'], 'kafka-1')
}

it("reads the settings of a node whose id is its pod's index, but of no other label", () => {
  expect(readSettings('apps.kubernetes.io/pod-index')).toMatchObject({
    value: { 'node.id': '1', 'controller.quorum.voters': '1@kafka-1.kafka:9093' },
  })
  expect(readSettings('id').known).toBe(false)
})
