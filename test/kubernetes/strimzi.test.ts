// What the gate of a release runs under Strimzi, on one combined node to be quick. `test/long/strimzi-*` have the other disasters.
import { expect, it } from 'vitest'
import { type DisasterLab, useDisasterLab } from '../lab/strimzi/disaster-lab.ts'
import { defineStrimziLab, KAFKA_NAME } from '../lab/strimzi/test-cluster.ts'
import { expectExit } from '../real/kdr-run.ts'

const POD = `${KAFKA_NAME}-mixed-0`
const lab = defineStrimziLab('kdr-test-strimzi-one')
let setting: DisasterLab

useDisasterLab(lab, (opened) => {
  setting = opened
})

it('diagnoses and backs up a healthy cluster with the login of a KafkaUser', async () => {
  await setting.writeRecords()
  await setting.diagnose('healthy')
  expectExit(await setting.sandbox.kdr(['backup', 'create', ...setting.flags]), 0)
  expect(await setting.listMissing()).toEqual([])
})

it('shows the Strimzi version in kdr doctor, and no missing operator or ACL', async () => {
  const { out } = await setting.sandbox.kdr(['doctor', ...setting.flags, '--output', 'json'])
  const version = { id: 'operator-version', result: 'PASS', detail: 'Strimzi 0.49.1' }
  expect(JSON.parse(out).findings).toContainEqual(expect.objectContaining(version))
  const failed = JSON.parse(out).findings.filter(({ result }: { result: string }) => result === 'FAIL')
  expect(JSON.stringify(failed)).not.toMatch(/"id":"operator"|kafka-acls/)
})

it('diagnoses a Strimzi controller that has no pod, and starts it on its old volume', async () => {
  await setting.writeRecords()
  await lab.pause()
  await lab.removeFromPodSet(POD)
  const diagnosis = await setting.diagnose('zookeeper')
  expect(JSON.stringify(diagnosis)).toContain(POD)
  await setting.recover(setting.followAdvice(diagnosis))
  await setting.expectNothingLost()
}, 600_000)
