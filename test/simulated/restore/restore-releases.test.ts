// A restore releases to the prune only what it has restored: its topics, up to its backup or moment.
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it, vi } from 'vitest'
import { days, formatInstant, minutes } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { useCommandLine } from '../command-line.ts'
import { produce, stageCluster, TOPICS, truncate } from '../lost-data-setup.ts'

const openCommandLine = useCommandLine()
const GRANTS = '--allow restart,change,stop,delete,lose-data --confirm prod --accept-loss all'

/** Makes two backups with records between them. `staysAfterPrune` runs the scheduled backup and prune. */
const stage = async () => {
  const staged = await stageCluster(openCommandLine(), { begins: Date.now() - days(1) })
  const { cluster, backUp, prune, isStored, run } = staged
  const older = await backUp()
  const moment = formatInstant(cluster.ports.clock.now())
  await cluster.ports.clock.sleep(minutes(1))
  await produce(cluster, TOPICS, 'later')
  const good = await backUp()
  const restore = async (words: string) => (await run(0, `backup restore ${words} --existing recreate ${GRANTS}`)).text
  const staysAfterPrune = async (flags = '') => {
    await backUp()
    await prune(` --forget-topic *@former${flags}`)
    return isStored(good)
  }
  return { ...staged, older, moment, good, restore, staysAfterPrune }
}

it.each(['', ' --keep-days 30'])('names the backup before a noted reset, and how to give it up%s', async (rule) => {
  const { cluster, backUp, restore, older, good, staysAfterPrune, run, store, isStored } = await stage()
  truncate(cluster, TOPICS, 0)
  await produce(cluster, TOPICS, 'new')
  await backUp()
  expect(await restore(`${older} all`)).toContain(`--forget-chain ${good}`)
  expect([await staysAfterPrune(), isStored(older)]).toEqual([true, false])
  await run(0, 'diagnose --check')

  const others = [await backUp(), await backUp()]
  await run(0, `backup prune --forget-chain ${good}${rule} --allow delete --confirm ${store}`)
  expect([good, ...others].map(isStored)).toEqual([false, true, true])
})

it.each(['an older backup', 'a moment'])('holds the records after %s until they are restored', async (choice) => {
  const { restore, older, moment, good, staysAfterPrune } = await stage()
  const words = choice === 'a moment' ? `${good} all --to-time ${moment}` : `${older} all`
  expect(await restore(words)).toContain(`--forget-chain ${good}`)
  expect(await staysAfterPrune()).toBe(true)
  expect(await restore(`${good} all`)).not.toContain('--forget-chain')
  expect(await staysAfterPrune()).toBe(false)
})

it.each(['', ' --exclude-topic people'])('holds the newer backups if the search for them fails%s', async (flags) => {
  const { cluster, restore, older, good, staysAfterPrune } = await stage()
  const { clock } = cluster.ports
  const deadline = clock.deadline.bind(clock)
  // Only the search runs out of time, so the restore can still write its note.
  const timeout = vi
    .spyOn(clock, 'deadline')
    .mockImplementation((...args) =>
      new Error('caller').stack?.includes('searchNewerBackup')
        ? AbortSignal.abort(new Error('timed out'))
        : deadline(...args),
    )
  expect(await restore(`${older} all${flags}`)).toContain('kdr could not (timed out)')
  timeout.mockRestore()
  expect(await staysAfterPrune()).toBe(true)
  await restore(`${good} all`)
  expect(await staysAfterPrune()).toBe(false)
})

it.each(['backup restore GOOD data --topic people', 'recover topic people --backup GOOD', null])(
  'holds a deferred topic until it is restored or named: %s',
  async (command) => {
    const { cluster, restore, good, staysAfterPrune, run } = await stage()
    await cluster.write.restore.deleteTopics(TOPICS, NO_ABORT)
    await restore(`${good} all --exclude-topic people`)
    expect(await staysAfterPrune()).toBe(true)
    if (command !== null) await run(0, `${command.replace('GOOD', good)} ${GRANTS}`)
    expect(await staysAfterPrune(command === null ? ' --forget-topic people@former' : '')).toBe(false)
  },
)

it.each([
  ['OLDER all', true],
  ['GOOD all --to-time MOMENT', true],
  ['GOOD all --exclude-topic people', true],
  ['GOOD all', false],
])('judges a restore of %s by its journal if the store lacks its note', async (words, isHeld) => {
  const { cluster, deploy, restore, older, good, moment, store, staysAfterPrune, run } = await stage()
  deploy({ seed: 2, begins: cluster.ports.clock.now() + minutes(1) }).state.clusterId = cluster.state.clusterId
  await restore(words.replace('OLDER', older).replace('GOOD', good).replace('MOMENT', moment))
  rmSync(join(store, 'resets'), { recursive: true })
  expect(await staysAfterPrune()).toBe(isHeld)
  await run(0, 'diagnose --check')
})
