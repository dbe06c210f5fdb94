// What a restore reads of its backup: each segment of the chosen topics once, if the backup is verified.
import { describe, expect, it } from 'vitest'
import { openArchiveSource } from '../../../src/backup/open/archive-source.ts'
import { openArchive } from '../../../src/backup/read/read-archive.ts'
import { recordVerification } from '../../../src/backup/read/verifications.ts'
import { verifyArchiveFiles } from '../../../src/backup/read/verify-file.ts'
import type { RestoreOptions } from '../../../src/backup/restore/options.ts'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import type { ByteRange } from '../../../src/ports/backup-store.ts'
import { buildRestoreRunbook } from '../../../src/scenarios/restore/runbook.ts'
import { days, hours } from '../../../src/units.ts'
import { createMemoryStore, type MemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { openSimulation } from '../harness.ts'
import { backUpSimulation, composeRestore, dumpPartition, produceSampleRecords } from '../restore-setup.ts'
import type { Simulation } from '../simulation.ts'

/** The metadata is read with some bytes after it, which `a` keeps away from the other topics. */
const RECORDS = { a: 3000, clicks: 600, orders: 600 }

const openBackup = async () => {
  const topics = Object.keys(RECORDS).map((name) => ({ name, partitions: 2, configs: { 'retention.ms': '-1' } }))
  const source = openSimulation({ topics, groups: [] })
  for (const [topic, count] of Object.entries(RECORDS))
    for (const partition of [0, 1]) await produceSampleRecords(source, topic, partition, 1, count, 100)
  const memory = createMemoryStore()
  const name = await backUpSimulation(source, memory)
  const { entries } = (await openArchive(memory, name, null, NO_ABORT)).manifest
  const [file, now] = [`${name}.tar.gz`, source.clock.now()]
  const [reads, modified] = [[] as ByteRange[], new Map<string, number>()]
  const store: MemoryStore = {
    ...memory,
    async *list(...given) {
      for await (const one of memory.list(...given)) yield { ...one, modified: modified.get(one.name) ?? now }
    },
    read: (object, range, ...rest) => {
      if (object === file) reads.push(range)
      return memory.read(object, range, ...rest)
    },
  }
  const findByte = (topic: string): number =>
    (entries.find(({ path }) => path.startsWith(`data/${topic}/1/`))?.offset ?? Number.NaN) + 2000
  const countReads = (topic: string) =>
    reads.filter(({ start, end }) => start <= findByte(topic) && findByte(topic) < end).length
  return {
    ...{ source, store, name, file, now, reads, modified },
    countReads: () => ({ clicks: countReads('clicks'), orders: countReads('orders') }),
    record: (outcome: 'intact' | 'corrupt' = 'intact', backup = name) =>
      recordVerification(store, { backup, at: now, outcome }, {}, NO_ABORT),
    damage: (topic: string) => memory.objects.get(file)?.write('damage', findByte(topic)),
    compose: (options: Partial<RestoreOptions>, target: Simulation = openSimulation({ topics: [] }), age = days(6)) => {
      const clock = { now: () => now + age, randomHex: () => '00' }
      const { deps } = composeRestore(target, store, { name, topics: ['orders'], ...options })
      return { ...deps, scenario: buildRestoreRunbook(openArchiveSource(store, null, clock)) }
    },
  }
}

describe('a restore', () => {
  it.each<[string, boolean, Partial<RestoreOptions>, string, object]>([
    ['the restored topics once if the backup was verified recently', true, {}, 'ok', { clicks: 0, orders: 1 }],
    [
      'the restored topics twice, and no others, if the backup was not verified',
      false,
      {},
      'ok',
      { clicks: 0, orders: 2 },
    ],
    ['every topic in advance with --verify-first', true, { verifyFirst: true }, 'ok', { clicks: 1, orders: 2 }],
    ['no record for a restore of metadata', false, { what: 'metadata' }, 'ok', { clicks: 0, orders: 0 }],
    [
      'no record if --topic names an unknown topic',
      false,
      { topics: ['orders', 'klicks'] },
      'refused',
      { clicks: 0, orders: 0 },
    ],
  ])('reads from the backup store %s', async (_, isVerified, options, exit, reads) => {
    const backup = await openBackup()
    if (isVerified) await backup.record()
    expect((await executeRun(backup.compose(options))).exit).toBe(exit)
    expect(backup.countReads()).toEqual(reads)
  })

  it("checks the backup's records before it replaces a live topic with them, even if the backup was verified recently", async () => {
    const backup = await openBackup()
    await backup.record()
    backup.damage('orders')
    const target = openSimulation({ topics: [{ name: 'orders', partitions: 1, configs: {} }] })
    await produceSampleRecords(target, 'orders', 0, 0, 5, 5)
    const before = await dumpPartition(target, 'orders', 0)
    expect((await executeRun(backup.compose({ existing: 'recreate' }, target))).exit).toBe('corrupt')
    expect(await dumpPartition(target, 'orders', 0)).toEqual(before)
  })

  it("loads no segment that was damaged after the backup's verification, and does not verify the whole backup again on resume", async () => {
    const backup = await openBackup()
    await backup.record()
    const intact = Buffer.from(backup.store.objects.get(backup.file) ?? '')
    backup.damage('orders')
    const target = openSimulation({ topics: [] })
    const deps = backup.compose({}, target)
    const { exit, run } = await executeRun(deps)
    expect(exit).toBe('corrupt')
    expect(await dumpPartition(target, 'orders', 1)).toEqual(['0 to 0'])
    backup.store.objects.set(backup.file, intact)
    backup.reads.length = 0
    const { scenario } = backup.compose({}, target, days(8))
    expect((await executeRun({ ...deps, scenario }, run)).exit).toBe('ok')
    expect(backup.countReads()).toEqual({ clicks: 0, orders: 1 })
  })
})

describe('a dry run of a restore', () => {
  type Backup = Awaited<ReturnType<typeof openBackup>>
  const rewriteAll = ({ store, modified, now }: Backup) => {
    for (const name of store.objects.keys()) modified.set(name, now + hours(1))
  }

  it.each<[string, number, number, (backup: Backup) => unknown]>([
    ['6 days ago', 0, days(6), () => {}],
    ['8 days ago', 1, days(8), () => {}],
    ['with a date in the future', 1, -days(1), () => {}],
    ['that found damage', 1, 0, (backup) => backup.record('corrupt')],
    ['of a file that has been rewritten since', 1, 0, ({ modified, file, now }) => modified.set(file, now + 1)],
    ['in a store that has been copied since', 1, days(1), rewriteAll],
  ])(
    'relies only on a recent, valid verification of the backup: after a verification %s, it reads the records %i times',
    async (_, orders, age, change) => {
      const backup = await openBackup()
      await backup.record()
      await change(backup)
      expect((await rehearse(backup.compose({}, undefined, age))).exit).toBe('ok')
      expect(backup.countReads()).toEqual({ clicks: 0, orders })
    },
  )

  it('trusts the verification of a later backup of the same chain', async () => {
    const backup = await openBackup()
    await backup.record('intact', await backUpSimulation(backup.source, backup.store, 'incremental'))
    expect((await rehearse(backup.compose({}))).exit).toBe('ok')
    expect(backup.countReads()).toEqual({ clicks: 0, orders: 0 })
  })

  it('reads no topic that --exclude-topic excludes', async () => {
    const backup = await openBackup()
    await rehearse(backup.compose({ topics: [], excludeTopics: ['cl*'] }))
    expect(backup.countReads()).toEqual({ clicks: 0, orders: 1 })
  })
})

it('verifies all segments of an archive with one request, plus one each for its manifest and its end', async () => {
  const { store, name, reads } = await openBackup()
  expect(await verifyArchiveFiles(store, name, null, () => {}, NO_ABORT)).toEqual([])
  expect(reads).toHaveLength(3)
})
