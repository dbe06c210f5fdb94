// kdr recover offsets: the group continues where it was before the reset, or kdr says why it cannot.
import { expect, it } from 'vitest'
import { executeRun } from '../../../src/engine/runner.ts'
import { offsetsScenario } from '../../../src/scenarios/offsets/index.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { numbered, Shop } from '../data-recovery-setup.ts'
import { truncate } from '../lost-data-setup.ts'

const openReading = async (keep: 'backUp' | 'saveSurvey' = 'backUp') => {
  const shop = new Shop()
  await shop.send(numbered('old', 30))
  await shop.consume('billing', 3)
  await shop[keep]()
  const before = shop.simulation.clock.now()
  await shop.send(numbered('new', 6))
  return { shop, before, unread: await shop.listUnread('billing') }
}

it.each(['backUp', 'saveSurvey'] as const)(
  'kdr undoes an accidental offset reset to the log end, although the latest saved offsets (%s) are from after the reset, and refuses to undo it twice',
  async (keep) => {
    const { shop, unread } = await openReading(keep)
    await shop.break('reset-offsets')
    for (let count = 0; count < 40; count += 1) await shop[keep]()
    const effects = shop.simulation.world.effects.length
    const result = await shop.recover(offsetsScenario)
    expect(result.report, result.why).toMatchObject({ status: 'complete' })
    expect(await shop.listUnread('billing')).toEqual(unread)
    expect(shop.simulation.world.effects.slice(effects).map(({ what }) => what)).toEqual(['commit-offsets'])
    expect(shop.simulation.store.find(result.run).read().lines.join()).toContain('offsets-before.csv')
    expect(await shop.recover(offsetsScenario)).toMatchObject({
      outcome: 'refused',
      hint: expect.stringContaining('--to-time'),
    })
  },
)

it('undoes an offset reset to the log start, although the group has kept reading since', async () => {
  const { shop, unread } = await openReading()
  for (const left of [100, 9, 8]) {
    await shop.consume('billing', left)
    await shop.backUp()
  }
  await shop.recover(offsetsScenario)
  expect(await shop.listUnread('billing')).toEqual(unread)
})

it("sets a group's offsets back to those at --to-time", async () => {
  const { shop, before, unread } = await openReading()
  for (const left of [2, 1, 0]) {
    await shop.consume('billing', left)
    await shop.backUp()
  }
  await shop.recover(offsetsScenario, { toTime: before })
  expect(await shop.listUnread('billing')).toEqual(unread)
})

it('restores the earlier offsets of a share group', async () => {
  const { shop } = await openReading()
  await shop.setShareOffsets([1, 2, 3])
  await shop.backUp()
  await shop.setShareOffsets([7, 7, 7])
  await shop.recover(offsetsScenario, { name: 'workers' })
  expect(await shop.readShareOffsets()).toEqual([1, 2, 3])
})

it('refuses to set the offsets of a running group', async () => {
  const { shop } = await openReading()
  await shop.break('reset-offsets')
  Object.assign(shop.simulation.state.groups.get('billing') ?? {}, { state: 'Stable' })
  expect(await shop.recover(offsetsScenario)).toMatchObject({
    outcome: 'refused',
    why: expect.stringContaining('group billing'),
  })
})

it('refuses to restore offsets that belong to an earlier topic of the same name', async () => {
  const { shop, before } = await openReading()
  await shop.break('recreate-topic')
  await shop.send(numbered('other', 50))
  expect(await shop.recover(offsetsScenario, { toTime: before })).toMatchObject({
    outcome: 'refused',
    why: expect.stringContaining('kdr recover topic orders'),
  })
})

it.each([
  ['backUp', 0],
  ['backUp', 2],
  ['saveSurvey', 0],
  ['saveSurvey', 2],
] as const)('skips no new record with the offsets of %s, after a log was cut at %i', async (keep, cut) => {
  const { shop } = await openReading(keep)
  truncate(shop.simulation, ['orders'], cut, [1])
  const newer = numbered('newer', 60)
  await shop.send(newer)
  shop.simulation.state.groups.delete('billing')
  expect((await shop.recover(offsetsScenario)).report).toMatchObject({
    status: 'incomplete',
    warnings: [expect.stringMatching(`^orders-1 has lost .* continues at ${cut}, and may read \\d+ records? twice`)],
  })
  expect(await shop.listUnread('billing')).toEqual(expect.arrayContaining([...newer]))
})

it('sets a group to the log start offset if its saved offset has expired, and says so', async () => {
  const { shop } = await openReading()
  await shop.break('reset-offsets')
  await shop.simulation.write.restore.deleteRecords(
    [0, 1].map((partition) => ({ topic: 'orders', partition, before: -1n })),
    NO_ABORT,
  )
  expect((await shop.recover(offsetsScenario)).report).toMatchObject({
    status: 'incomplete',
    warnings: expect.arrayContaining([expect.stringContaining('have expired')]),
  })
})

it('restores the same group offsets when kdr is killed at any journal line and resumed', async () => {
  for (let line = 1, killed = true; killed; line += 1) {
    const { shop, unread } = await openReading()
    await shop.break('reset-offsets')
    shop.simulation.crashAfterLine(line)
    await shop.recover(offsetsScenario).catch(() => {})
    shop.simulation = shop.simulation.reboot()
    const [takeOver = ''] = shop.simulation.store.list()
    killed = !shop.simulation.store.find(takeOver).read().lines.join().includes('"run.finished"')
    if (killed)
      expect((await executeRun((await shop.compose(offsetsScenario, {}, { takeOver })).deps, takeOver)).outcome).toBe(
        'recovered',
      )
    expect(await shop.listUnread('billing'), `line ${line}`).toEqual(unread)
  }
})
