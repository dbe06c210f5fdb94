// A KafkaNodePool is deleted under the stand-in for Strimzi, while its Kafka resource and the other pool stay.
import { expect, it } from 'vitest'
import { type DisasterLab, useDisasterLab } from '../lab/strimzi/disaster-lab.ts'
import { defineStrimziLab, KAFKA_NAME } from '../lab/strimzi/test-cluster.ts'
import { expectExit } from '../real/kdr-run.ts'
import { waitUntil } from '../real/waiting.ts'

const lab = defineStrimziLab('kdr-test-strimzi-pool', '--nodes', '1+1')
let setting: DisasterLab

useDisasterLab(lab, (opened) => {
  setting = opened
})

const createBackup = () =>
  setting.whileAllowedToRebuild(async () =>
    expectExit(await setting.sandbox.kdr(['backup', 'create', ...setting.flags]), 0),
  )

it.each(['broker', 'controller'])('creates the deleted pool %s again, with its ids and every record', async (pool) => {
  await setting.writeRecords()
  await createBackup()
  // Only the volumes have these records.
  await setting.writeRecords()
  const readIdentity = () => [lab.read('pods', '.items[*].spec.hostname'), lab.read('pvc', '.items[*].metadata.uid')]
  const before = readIdentity()
  lab.kubectl('delete', `kafkanodepool/${pool}`)
  await waitUntil('its pods are gone', () => !lab.kubectl('get', 'pods', '-o', 'name').includes(`-${pool}-`), 300_000)

  const diagnosis = JSON.stringify(await setting.sandbox.json(['diagnose', ...setting.flags]))
  expect(diagnosis).toMatch(new RegExp(`KafkaNodePool ${pool} of Kafka ${KAFKA_NAME} was deleted.*complete-loss`))
  await setting.whileAllowedToRebuild(() =>
    setting.recover(setting.followAdvice({ next: ['recover', 'complete-loss'] })),
  )
  expect(readIdentity()).toEqual(before)
  await setting.expectNothingLost()
})

it('restores the backup into new pools if the volumes went with the old ones', async () => {
  await setting.writeRecords()
  await createBackup()
  const volumes = lab.read('pvc', '.items[*].spec.volumeName').split(' ')
  lab.kubectl('delete', 'kafkanodepools,pvc', '--all')
  lab.kubectl('delete', 'pv', ...volumes)

  const args = setting.followAdvice(await setting.diagnose('complete-loss'), 'delete', 'lose-data')
  await setting.whileAllowedToRebuild(() => setting.recover([...args, '--accept-loss', 'all']))
  expect(lab.read('kafkanodepools', '.items[*].status.nodeIds')).toBe('[0] [1]')
  await setting.expectNothingLost()
})
