// A backup of one topic does not stand for the cluster.
import { expect, it } from 'vitest'
import { findNewestWholeBackup } from '../../../src/backup/choose/whole-cluster.ts'
import { scanBackupStore } from '../../../src/backup/read/catalog.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { openPair, RECOVERED } from '../failover-setup.ts'
import type { SimPair } from '../pair.ts'
import { backUpSimulation } from '../restore-setup.ts'

const chooseBackups = async ({ backups: store }: SimPair) =>
  findNewestWholeBackup(store, (await scanBackupStore(store, NO_ABORT)).backups, NO_ABORT)

it('takes the settings of each topic in a failover from the newest backup that contains that topic', async () => {
  const pair = await openPair()
  const [whole] = (await scanBackupStore(pair.backups, NO_ABORT)).backups
  pair.a.topics.get('prices')?.configs.set('max.message.bytes', '700000')
  const name = await backUpSimulation(pair.sims.a, pair.backups, 'full', ['prices'])
  expect(await chooseBackups(pair)).toMatchObject({ whole, partial: [{ name }] })
  await pair.losePrimary()
  expect(await pair.run('failover')).toMatchObject(RECOVERED)
  const limits = ['orders', 'prices'].map((topic) => pair.b.topics.get(topic)?.configs.get('max.message.bytes'))
  expect(limits).toEqual(['500000', '700000'])
})

it('names the topics whose settings are in no backup', async () => {
  const pair = await openPair()
  pair.backups.objects.clear()
  await backUpSimulation(pair.sims.a, pair.backups, 'full', ['prices'])
  expect((await chooseBackups(pair)).whole).toBeNull()
  await pair.losePrimary()
  const { report, events } = await pair.run('failover')
  expect(report?.open).toContain('no backup has every topic: kdr knows only the settings of prices')
  expect(JSON.stringify(events)).toContain('kdr does not know the settings of orders')
})
