// Which restored topics keep their last chain after they are deleted or excluded.
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, it } from 'vitest'
import { days } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { useCommandLine } from '../command-line.ts'
import { produce, silenceLeaders, stageCluster, truncate } from '../lost-data-setup.ts'

const openCommandLine = useCommandLine()
const TRIAL = 'backup restore latest all --topic orders --topic-prefix trial. --no-groups --allow change'

const stage = async () => {
  const staged = await stageCluster(openCommandLine(), { begins: Date.now() - days(1) })
  await staged.backUp()
  return { ...staged, remove: (topic: string) => staged.cluster.write.restore.deleteTopics([topic], NO_ABORT) }
}
type Stage = Awaited<ReturnType<typeof stage>>

/** Makes a trial restore, and returns the chain that has it. */
const stageTrial = async () => {
  const staged = await stage()
  await staged.run(0, TRIAL)
  return { ...staged, withTrial: await staged.backUp() }
}

describe('a deleted trial topic', () => {
  it('keeps no chain, also after a second trial under its name', async () => {
    const { cluster, run, backUp, remove, prune, isStored, withTrial } = await stageTrial()
    await produce(cluster, ['orders'], 'later')
    await remove('trial.orders')
    await run(0, TRIAL)
    const withSecond = await backUp()
    expect((await prune()).text).not.toContain('@former')
    expect([withTrial, withSecond].map(isStored)).toEqual([false, true])
    await remove('trial.orders')
    const newest = await backUp()
    await prune()
    expect([withSecond, newest].map(isStored)).toEqual([false, true])
  })

  it.each<[string, (staged: Stage) => Promise<unknown>]>([
    [
      'a client has written to it',
      async ({ cluster, backUp }) => {
        await produce(cluster, ['trial.orders'], 'own')
        await backUp(' --incremental')
      },
    ],
    [
      'a client has written to it in place of lost records',
      async ({ cluster, run, backUp }) => {
        truncate(cluster, ['trial.orders'], 2)
        await run(0, 'assess --accept-reset')
        await produce(cluster, ['trial.orders'], 'own')
        await backUp(' --incremental')
      },
    ],
    ['its original is deleted', ({ remove }) => remove('orders')],
    [
      'its original has lost records',
      async ({ cluster, run }) => {
        truncate(cluster, ['orders'], 0)
        await run(0, 'assess --accept-reset')
      },
    ],
    ['the note of the restore is gone', async ({ store }) => rmSync(join(store, 'resets'), { recursive: true })],
  ])('keeps its chain if %s', async (_, change) => {
    const staged = await stageTrial()
    await change(staged)
    await staged.remove('trial.orders')
    await staged.backUp()
    expect((await staged.prune()).text).toMatch(/of (orders, )?trial\.orders/)
    expect(staged.isStored(staged.withTrial)).toBe(true)
  })

  it('keeps its chain while the newest backup excludes its original, or a later one is unreadable', async () => {
    const { backUp, remove, prune, store, withTrial } = await stageTrial()
    const isHeld = async () =>
      new RegExp(`keep\\s+${withTrial}[^:]*: [^:]*trial\\.orders`).test((await prune(' -n')).out)
    await remove('trial.orders')
    const between = await backUp(' --exclude-topic orders')
    expect(await isHeld()).toBe(true)
    await backUp()
    await backUp()
    expect(await isHeld()).toBe(false)
    rmSync(join(store, `${between}.tar.gz`))
    expect(await isHeld()).toBe(true)
  })
})

it('keeps the chain of a trial topic that is only excluded', async () => {
  const { backUp, prune, isStored, withTrial } = await stageTrial()
  await backUp(' --exclude-topic trial.*')
  await prune()
  expect(isStored(withTrial)).toBe(true)
})

it('lets --forget-topic free the source of a restored topic that is excluded before its next backup', async () => {
  const { run, backUp, remove, prune, isStored } = await stage()
  const source = await backUp()
  await remove('orders')
  await run(0, 'backup restore latest all --topic orders --allow change')
  await backUp(' --exclude-topic orders')
  await prune()
  expect(isStored(source)).toBe(true)
  await prune(' --forget-topic orders')
  expect(isStored(source)).toBe(false)
})

it('keeps the chain of a trial topic if an unread partition hides what a client has written to another', async () => {
  const { cluster, run, kdr, backUp, remove, prune, isStored } = await stage()
  await cluster.write.restore.createTopics(
    [{ name: 'wide', partitions: 2, replicationFactor: 3, configs: {} }],
    NO_ABORT,
  )
  await cluster.write.kafka.append({ topic: 'wide', partition: 1 }, [{ key: null, value: Buffer.from('a') }], NO_ABORT)
  await backUp()
  await run(0, TRIAL.replace('orders', 'wide'))
  await produce(cluster, ['trial.wide'], 'own')
  const answerAgain = silenceLeaders(cluster, ['trial.wide'], 1)
  const withWritten = JSON.parse((await kdr('backup create -o json')).out).name
  answerAgain()
  await remove('trial.wide')
  await backUp()
  await prune()
  expect(isStored(withWritten)).toBe(true)
})
