// A bad change of a node pool is taken back under the stand-in for Strimzi, whose reconciliation still waits for the pod
// that the change has broken.
import { expect, it } from 'vitest'
import { type DisasterLab, useDisasterLab } from '../lab/strimzi/disaster-lab.ts'
import { defineStrimziLab, KAFKA_NAME } from '../lab/strimzi/test-cluster.ts'
import { waitUntil } from '../real/waiting.ts'

const POD = `pod/${KAFKA_NAME}-mixed-0`
const lab = defineStrimziLab('kdr-test-strimzi-change')
let setting: DisasterLab

useDisasterLab(lab, (opened) => {
  setting = opened
})

const setHeap = (size: string) => lab.patch('kafkanodepool/mixed', { spec: { jvmOptions: { '-Xmx': size } } })
const diagnose = async () => JSON.stringify(await setting.sandbox.json(['diagnose', ...setting.flags]))

it('prints the restart of the operator once the heap is corrected, and that restart brings the node back', async () => {
  await setting.writeRecords()
  setHeap('4m')
  const countRestarts = () => Number(lab.read(POD, '.status.containerStatuses[0].restartCount'))
  await waitUntil('the pod keeps crashing', () => countRestarts() >= 2, 300_000)
  expect(await diagnose()).not.toContain('has not reached')

  setHeap('256m')
  expect(await diagnose()).toMatch(
    /KafkaNodePool mixed has not reached my-cluster-mixed-0.*restart the operator: kubectl .*delete pod -l strimzi/,
  )
  const broken = lab.readUid(POD)
  lab.runInOperatorNamespace('delete', 'pod', '-l', 'strimzi.io/kind=cluster-operator')
  await waitUntil('the operator replaces the pod', () => ![broken, ''].includes(lab.readUid(POD)))
  await setting.expectNothingLost()
})
