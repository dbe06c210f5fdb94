// What CI runs under Strimzi, on one combined node to be quick. `test/long/strimzi-*` have all disasters.
import { expect, it } from 'vitest'
import { type DisasterLab, useDisasterLab } from '../lab/strimzi/disaster-lab.ts'
import { defineStrimziLab } from '../lab/strimzi/test-cluster.ts'
import { expectExit } from '../real/kdr-run.ts'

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
