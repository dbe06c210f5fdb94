// Which losses pause kdr protect, with and without a working comparison with the store.
import { expect, it, vi } from 'vitest'
import type { ProtectSetup } from '../../../src/backup/protect/status.ts'
import { scanBackupStore } from '../../../src/backup/read/catalog.ts'
import { writeResetNote } from '../../../src/backup/store/reset-notes.ts'
import { unknown } from '../../../src/model/known.ts'
import { minutes } from '../../../src/units.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { silenceLeaders, truncate } from '../lost-data-setup.ts'
import { recreateTopics, startProtect } from '../protect-setup.ts'
import { openSourceCluster, produceSampleRecords } from '../restore-setup.ts'

const NO_LOSS = { reset: null, lostRecords: 0, isComplete: true }

/** Protects `orders`, with 100 records, and `people`, with 30. Comparisons fail at first. */
const stage = async () => {
  const simulation = await openSourceCluster()
  await recreateTopics(simulation, { orders: 1 })
  const noteLosses = vi.fn<NonNullable<ProtectSetup['noteLosses']>>().mockResolvedValue(null)
  const store = createMemoryStore()
  const protect = startProtect(simulation, store, { noteLosses })
  await protect.round()
  await produceSampleRecords(simulation, 'orders', 0, 0, 100, 10)
  await protect.round()
  expect(noteLosses).not.toHaveBeenCalled()
  return { simulation, store, noteLosses, ...protect }
}

it('goes on after lost tails, and repeats a failed comparison with the backup before them', async () => {
  const { simulation, noteLosses, round, status } = await stage()
  const before = status.moment?.backup
  truncate(simulation, ['orders'], 90)
  truncate(simulation, ['people'], 27)
  expect([await round(), await round()]).toEqual([null, null])
  expect(noteLosses).toHaveBeenCalledOnce()

  noteLosses.mockResolvedValueOnce({ ...NO_LOSS, lostRecords: 13 }).mockResolvedValue(NO_LOSS)
  expect([await round(minutes(1)), status.lostRecords]).toEqual([null, 13])
  expect(noteLosses).toHaveBeenLastCalledWith(expect.anything(), before)
  expect([await round(minutes(1)), status.lostRecords]).toEqual([null, 0])
})

it('goes on after a deleted topic, and looks for a while whether consumers miss it', async () => {
  const { simulation, noteLosses, round, status } = await stage()
  noteLosses.mockResolvedValueOnce(NO_LOSS).mockResolvedValueOnce({ ...NO_LOSS, lostRecords: 100 })
  noteLosses.mockResolvedValue(NO_LOSS)
  await recreateTopics(simulation, { orders: 1 })
  for (const lost of [0, 100, 0]) expect([await round(minutes(1)), status.lostRecords]).toEqual([null, lost])
  await round(minutes(15))
  expect(noteLosses).toHaveBeenCalledTimes(3)
})

it('pauses for a reset of regrown logs, until a complete comparison finds it settled', async () => {
  const { simulation, noteLosses, round } = await stage()
  truncate(simulation, ['orders'], 10)
  truncate(simulation, ['people'], 9)
  await produceSampleRecords(simulation, 'orders', 0, 100, 60, 10)
  for (const found of [null, { ...NO_LOSS, reset: 'records are gone' }, null, { ...NO_LOSS, isComplete: false }]) {
    noteLosses.mockResolvedValue(found)
    expect(await round(minutes(1))).toMatch(/^paused.*2 of 2 topics with records have shrunk/)
  }
  noteLosses.mockResolvedValue(NO_LOSS)
  expect(await round(minutes(1))).toBeNull()
})

it('stays paused if clients write to emptied logs whose loss a recovery has counted', async () => {
  const { simulation, noteLosses, round } = await stage()
  noteLosses.mockResolvedValue(NO_LOSS)
  truncate(simulation, ['orders', 'people'], 0)
  for (const count of [1, 60]) {
    await produceSampleRecords(simulation, 'orders', 0, 100, count, 1)
    expect(await round(minutes(1))).toMatch(/^paused/)
  }
})

it.each(['has a new id', 'is still empty'])('pauses without an open reset if the cluster %s', async (how) => {
  const { simulation, noteLosses, round } = await stage()
  noteLosses.mockResolvedValue(NO_LOSS)
  if (how === 'has a new id') simulation.state.clusterId = 'another'
  truncate(simulation, ['orders', 'people'], how === 'has a new id' ? 20 : 0)
  expect(await round()).toMatch(/^paused/)
})

it('goes on after all topics were recreated, if the store shows that the cluster has kept its metadata', async () => {
  const { simulation, noteLosses, round } = await stage()
  noteLosses.mockResolvedValue(NO_LOSS)
  await recreateTopics(simulation, { orders: 3, people: 1, empty: 2 })
  expect(await round()).toBeNull()
})

it('goes on after most topics were deleted or recreated, whose new leaders know no old epoch', async () => {
  const { simulation, round } = await stage()
  const { write, ports } = simulation
  await write.restore.deleteTopics(['orders'], NO_ABORT)
  await recreateTopics(simulation, { people: 1 })
  vi.spyOn(ports.kafka, 'endOfEpoch').mockImplementation(async (rows) =>
    rows.map((row) => ({ ...row, endOffset: unknown('the leader knows no such epoch', 'test') })),
  )
  expect(await round()).toBeNull()
})

it('goes on after an accepted reset that followed a backup without leaders', async () => {
  const { simulation, store, round } = await stage()
  const answerAgain = silenceLeaders(simulation, ['orders', 'people'])
  for (let count = 0; count < 3; count += 1) await round(minutes(1))
  answerAgain()
  truncate(simulation, ['orders', 'people'], 0)
  expect(await round(minutes(1))).toMatch(/^paused/)

  const backups = (await scanBackupStore(store, NO_ABORT)).backups.toSorted((a, b) => a.date.localeCompare(b.date))
  expect(backups.at(-1)?.status).toBe('incomplete')
  const { date, cluster_id: clusterId } = backups.findLast(({ status }) => status === 'complete')!
  const at = simulation.clock.now()
  const note = { at, by: 'test', lastSeenAt: Date.parse(date), clusterId, formerClusterId: clusterId, topics: [] }
  await writeResetNote(store, { ...note, kind: 'closed', closes: { at, why: 'accepted' } }, NO_ABORT)
  expect(await round(minutes(1))).toBeNull()
})
