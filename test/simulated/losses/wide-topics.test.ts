// A loss in a topic with many partitions is over only when each of them is back.
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, it } from 'vitest'
import { openDirectoryStore } from '../../../src/adapters/directory/open-directory.ts'
import { type ResetNote, readAllNotes, writeResetNote } from '../../../src/backup/store/reset-notes.ts'
import { days, minutes } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { useCommandLine } from '../command-line.ts'
import { type Cluster, silenceLeaders, stageCluster, TOPICS, truncate } from '../lost-data-setup.ts'
import { startProtect } from '../protect-setup.ts'

const openCommandLine = useCommandLine()
const GRANTS = '--allow restart,change,stop,delete,lose-data --confirm prod --accept-loss all'
const [FIRST_DISK, SECOND_DISK] = [
  [0, 1, 2, 3],
  [4, 5, 6, 7],
]

const write = async ({ write: { kafka }, ports }: Cluster, partition: number, count: number) => {
  await ports.clock.sleep(10)
  const records = Array.from({ length: count }, () => ({ key: null, value: Buffer.from('x') }))
  await kafka.append({ topic: 'wide', partition }, records, NO_ABORT)
}

/** Lets retention delete every record that this partition has. */
const expire = async ({ write: { restore }, state }: Cluster, partition: number) => {
  const found = state.partition('wide', partition)!
  const before = BigInt(state.getLog(found.leader, found).end)
  await restore.deleteRecords([{ topic: 'wide', partition, before }], NO_ABORT)
}

/** The partitions of the first disk have 3 records each, and those of the second 2. */
const stage = async () => {
  const staged = await stageCluster(openCommandLine(), { begins: Date.now() - days(1) })
  const { cluster, store: folder, backUp, prune, isStored } = staged
  const topic = { name: 'wide', partitions: 8, replicationFactor: 3, configs: {} }
  await cluster.write.restore.createTopics([topic], NO_ABORT)
  for (const partition of FIRST_DISK) await write(cluster, partition, 3)
  for (const partition of SECOND_DISK) await write(cluster, partition, 2)
  const backup = await backUp()
  const store = openDirectoryStore({ path: folder })
  return {
    ...staged,
    backup,
    notes: store,
    survivesPrune: async (flags = '') => {
      await cluster.ports.clock.sleep(minutes(1))
      await backUp()
      await backUp()
      await prune(flags)
      return isStored(backup)
    },
    /** Replaces the note of the loss with the one that kdr 0.9.0 would have written. */
    ageNote: async (): Promise<ResetNote> => {
      const [note] = (await readAllNotes(store, NO_ABORT)).filter(({ kind }) => kind === 'truncated')
      const topics = note!.truncation!.topics.map(({ lostOffsets: _, partitions, ...rest }) => ({
        ...rest,
        partitions: partitions.slice(0, 3),
      }))
      const old = { ...note!, truncation: { ...note!.truncation!, topics } }
      rmSync(join(folder, 'resets'), { recursive: true })
      await writeResetNote(store, old, NO_ABORT)
      return old
    },
  }
}

const loseBothDisks = async () => {
  const staged = await stage()
  const { cluster, backUp } = staged
  const [returnFirst, returnSecond] = [
    truncate(cluster, ['wide'], 0, FIRST_DISK),
    truncate(cluster, ['wide'], 0, SECOND_DISK),
  ]
  await backUp()
  return { ...staged, returnFirst, returnSecond }
}

describe('two disks are lost', () => {
  it.each([
    ['this release', false, 'up to 8 '],
    ['an older release', true, 'up to 20 '],
  ])('stays a loss until both are back, with the note of %s', async (_, isOld, limit) => {
    const { run, returnFirst, returnSecond, survivesPrune, ageNote } = await loseBothDisks()
    if (isOld) await ageNote()
    returnFirst()
    expect(await survivesPrune()).toBe(true)
    expect((await run(1, 'diagnose --check')).text).toContain(`Lost: ${limit}`)
    returnSecond()
    expect(await survivesPrune()).toBe(false)
    await run(0, 'diagnose --check')
  })

  it('stays a loss if the last partitions regrow and expire, until it is accepted', async () => {
    const { run, cluster, returnFirst, survivesPrune } = await loseBothDisks()
    returnFirst()
    for (const partition of SECOND_DISK) await write(cluster, partition, 5).then(() => expire(cluster, partition))
    expect(await survivesPrune()).toBe(true)
    await run(1, 'diagnose --check')
    await run(0, 'assess --accept-reset')
    expect(await survivesPrune()).toBe(false)
  })

  it('raises no alarm for an expired partition that an older note may have omitted, but keeps the backup', async () => {
    const { run, cluster, returnFirst, returnSecond, survivesPrune, ageNote } = await loseBothDisks()
    await ageNote()
    returnFirst()
    returnSecond()
    await expire(cluster, 7)
    expect(await survivesPrune()).toBe(true)
    await run(0, 'diagnose --check')
  })

  it('keeps the backup although an older release has called the loss over', async () => {
    const { cluster, notes, returnFirst, survivesPrune, ageNote } = await loseBothDisks()
    const { truncation: _, ...loss } = await ageNote()
    returnFirst()
    const closes = { at: loss.at, why: 'restored' } as const
    await writeResetNote(notes, { ...loss, kind: 'closed', at: cluster.ports.clock.now(), closes }, NO_ABORT)
    expect([await survivesPrune(), await survivesPrune()]).toEqual([true, true])
    expect(await survivesPrune(' --forget-topic wide')).toBe(false)
  })
})

it('does not let an accepted loss of one partition excuse a smaller one of another', async () => {
  const { run, cluster } = await stage()
  const returnDisk = truncate(cluster, ['wide'], 0, [0])
  await run(0, 'assess --accept-reset')
  returnDisk()
  truncate(cluster, ['wide'], 1, [7])
  expect((await run(1, 'diagnose --check')).text).toContain('Lost: up to 1 ')
})

describe('a cluster is restored under new ids, without a note', () => {
  const restore = async (machine: string) => {
    const staged = await stage()
    const { run, deploy, backup, store } = staged
    const cluster = deploy({ seed: 2, begins: Date.now() - days(0.5) })
    cluster.state.clusterId = staged.cluster.state.clusterId
    await run(0, `backup restore ${backup} all ${GRANTS}`, machine)
    rmSync(join(store, 'resets'), { recursive: true })
    return { ...staged, cluster }
  }

  it('is still reset if its last partition is empty', async () => {
    const { run, cluster } = await restore('other')
    const returnDisk = truncate(cluster, ['wide'], 0, [7])
    await run(7, 'diagnose')
    returnDisk()
    await run(0, 'diagnose')
  })

  it.each([
    ['keeps its backup after an expiry', 'other', 'expire', true],
    ['releases its backup if every partition is back', 'other', 'nothing', false],
    ['releases its backup after an expiry, if a journal has verified the restore', 'laptop', 'expire', false],
    ['keeps its backup if a partition is empty, whatever the journal says', 'laptop', 'cut', true],
  ])('%s', async (_, machine, event, isKept) => {
    const { cluster, survivesPrune } = await restore(machine)
    if (event === 'expire') await expire(cluster, 7)
    if (event === 'cut') truncate(cluster, ['wide'], 0, [7])
    expect(await survivesPrune(' --forget-topic *@former')).toBe(isKept)
  })

  it('notes no restore while a leader is silent', async () => {
    const { kdr, cluster, notes } = await restore('laptop')
    silenceLeaders(cluster, ['wide'], 7)
    await kdr('assess --save')
    expect((await readAllNotes(notes, NO_ABORT)).map(({ kind }) => kind)).not.toContain('restored')
  })
})

it('reports the logs that the old disks lack, if the old topic ids return after a reset', async () => {
  const { run, cluster, backUp, survivesPrune } = await stage()
  const { topics } = cluster.state
  const ids = new Map([...topics.values()].map((topic) => [topic, topic.id]))
  for (const topic of topics.values()) Object.assign(topic, { id: `new-${topic.id}` })
  const returnOthers = truncate(cluster, TOPICS, 0)
  const returnFirst = truncate(cluster, ['wide'], 0, FIRST_DISK)
  truncate(cluster, ['wide'], 0, SECOND_DISK)
  await backUp()
  await run(7, 'diagnose')

  for (const [topic, id] of ids) Object.assign(topic, { id })
  returnOthers()
  returnFirst()
  expect((await run(1, 'diagnose --check')).text).toContain('8 backed-up records')
  expect(await survivesPrune()).toBe(true)
})

it('keeps kdr protect paused while new records in one partition make up for another', async () => {
  const { cluster, notes } = await stage()
  const { round } = startProtect({ clock: cluster.ports.clock, ports: cluster.ports }, notes)
  expect(await round()).toBeNull()
  const returnOthers = truncate(cluster, TOPICS, 0)
  const [returnMost, returnLast] = [
    truncate(cluster, ['wide'], 0, [0, 1, 2, 3, 4, 5, 6]),
    truncate(cluster, ['wide'], 0, [7]),
  ]
  expect(await round()).toContain('paused')
  returnOthers()
  returnMost()
  await write(cluster, 0, 10)
  expect(await round()).toContain('records are missing in 1 topic, such as wide')
  returnLast()
  expect(await round()).toBeNull()
})

it('finds a loss that only the oldest of many backups with --topic shows', async () => {
  const { run, cluster, backUp } = await stage()
  await write(cluster, 7, 1)
  await backUp(' --topic wide')
  for (let count = 0; count < 9; count += 1) await backUp(' --topic orders')
  truncate(cluster, ['wide'], 2, [7])
  expect((await run(1, 'diagnose --check')).text).toContain('Lost: up to 1 ')
})
