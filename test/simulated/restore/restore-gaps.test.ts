// Restores from chains that lack archives.
import { readdirSync, readFileSync, rmSync, utimesSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, it } from 'vitest'
import { openDirectoryStore } from '../../../src/adapters/directory/open-directory.ts'
import { findClusterBackup } from '../../../src/backup/choose/latest.ts'
import { listNotedLosses } from '../../../src/backup/history/noted-losses.ts'
import { getFirstSequence } from '../../../src/backup/read/links.ts'
import type { RestoreOptions } from '../../../src/backup/restore/options.ts'
import { readAllNotes } from '../../../src/backup/store/reset-notes.ts'
import { createMemoryStore, type MemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { ProtectedStore } from '../../helpers/protected-store.ts'
import { useCommandLine } from '../command-line.ts'
import { openSimulation } from '../harness.ts'
import { operate } from '../operations.ts'
import {
  backUpSimulation,
  composeRestore,
  dumpPartition,
  findRestoreReport,
  openSourceCluster,
  produceSampleRecords,
  SOURCE_TOPICS,
} from '../restore-setup.ts'
import type { Simulation } from '../simulation.ts'

const openCommandLine = useCommandLine()

const readRecords = async (cluster: Pick<Simulation, 'ports'>, topic = 'orders') =>
  (await dumpPartition(cluster, topic, 0)).slice(1).map((line) => line.replace(/^\d+ /, ''))

/** The full backup has 100 records of orders-0, and each later one has 10 more. */
const makeChain = async (increments: number) => {
  const [store, source] = [createMemoryStore(), await openSourceCluster()]
  const [names, times] = [[await backUpSimulation(source, store)], [source.clock.now()]]
  for (let at = 0; at < increments; at += 1) {
    await source.clock.sleep(25_000)
    await produceSampleRecords(source, 'orders', 0, 100 + at * 10, 10, 5)
    names.push(await backUpSimulation(source, store, 'incremental'))
    times.push(source.clock.now())
  }
  return { store, source, names, times }
}

const copyWithout = (store: MemoryStore, ...prefixes: readonly (string | undefined)[]) => {
  const copy = createMemoryStore()
  for (const [name, bytes] of store.objects)
    if (!prefixes.some((prefix) => name.startsWith(prefix ?? ''))) copy.objects.set(name, bytes)
  return copy
}

const restore = async (store: MemoryStore, options: Partial<RestoreOptions> = {}) => {
  const target = openSimulation({ topics: [], groups: [] })
  const { deps, events } = composeRestore(target, store, { name: 'latest', allowGaps: true, ...options })
  const { exit } = await operate(deps)
  const items = findRestoreReport(events)?.notRestored ?? []
  const report = items.map(({ what, why }) => `${what}: ${String(why)}`).join('\n')
  return { exit, target, report, questions: JSON.stringify(events.filter(({ type }) => type.startsWith('gate.'))) }
}

describe('a restore with --allow-gaps', () => {
  it('gives every remaining record and names the rest, whichever file of a merged chain is missing', async () => {
    const { store, source } = await makeChain(10)
    const protector = new ProtectedStore(store)
    protector.cluster.clusterId = (await protector.list())[0]?.cluster_id ?? null
    protector.now = source.clock.now() + 90_000
    const [merged] = await protector.merge()
    const all = await readRecords(source)

    // As long as its members are there, a merged archive is not needed.
    const early = await restore(copyWithout(store, `${merged?.name}.manifest`))
    expect([early.exit, await readRecords(early.target)]).toEqual(['ok', all])

    protector.now += 61_000
    await protector.deleteReplaced()
    const archives = await protector.list()
    expect(archives.filter((one) => one.merged).length).toBeGreaterThan(1)
    for (const archive of archives)
      for (const file of [`${archive.name}.manifest.json`, ...archive.parts.map(({ name }) => name)]) {
        const from = archive.type === 'full' ? 0 : 90 + getFirstSequence(archive) * 10
        const to = 100 + archive.chain.sequence * 10
        const { exit, target, report } = await restore(copyWithout(store, file))
        expect([file, exit]).toEqual([file, 'backupIncomplete'])
        expect(await readRecords(target), file).toEqual(all.toSpliced(from, to - from))
        expect(await readRecords(target, 'people'), file).toHaveLength(from === 0 ? 0 : 30)
        expect(report, file).toContain(archive === archives.at(-1) ? archive.name : `orders-0 ${from} to ${to}`)
      }
  }, 120_000)

  it('warns in its question, and is complete only if the chosen topics lack nothing', async () => {
    const { store, source, names } = await makeChain(4)
    const copy = copyWithout(store, names[1], names[3])
    const { exit, target, questions } = await restore(copy)
    expect(exit).toBe('backupIncomplete')
    expect(await readRecords(target)).toEqual((await readRecords(source)).toSpliced(120, 10).toSpliced(100, 10))
    expect(questions).toMatch(
      /MISSING: the records of orders from .*half a transaction.*offsets may change.*Deleted keys/,
    )
    expect((await restore(copy, { topics: ['people'] })).exit).toBe('ok')
    expect((await restore(copy, { what: 'metadata' })).exit).toBe('ok')
  })

  it('counts a gap only if it begins before --to-time', async () => {
    const { store, names, times } = await makeChain(4)
    const restoreAfter = async (at: number) =>
      (await restore(copyWithout(store, names[2]), { toTime: (times[at] ?? 0) + 1000 })).exit
    expect([await restoreAfter(0), await restoreAfter(1), await restoreAfter(3)]).toEqual([
      'ok',
      'backupIncomplete',
      'backupIncomplete',
    ])
  })
})

describe('the commands on a chain that lacks an archive', () => {
  const GRANTS = '--non-interactive --allow restart,change,stop,delete,lose-data --confirm prod --accept-loss all'

  /** Makes three backups, each with 10 records, and loses the cluster. */
  const openStory = async (sequel?: 'newer chain' | 'deleted topic') => {
    const { kdr, deploy, store } = openCommandLine()
    const source = deploy({ topics: SOURCE_TOPICS })
    const names: string[] = []
    for (const at of [0, 10, 20]) {
      await produceSampleRecords(source as unknown as Simulation, 'orders', 0, at, 10, 5)
      names.push(JSON.parse((await kdr('backup create --incremental --output json')).out).name)
    }
    const moment = new Date(source.ports.clock.now() + 1000).toISOString()
    if (sequel === 'deleted topic') {
      await source.write.restore.deleteTopics(['orders'], NO_ABORT)
      await source.ports.clock.sleep(60_000)
      expect(JSON.parse((await kdr('backup create --incremental --output json')).out).type).toBe('incremental')
    }
    if (sequel === 'newer chain') {
      await source.ports.clock.sleep(60_000)
      await kdr('backup create --incremental')
      await source.ports.clock.sleep(60_000)
      await kdr('backup create --full')
    }
    const remove = (prefix = '') => {
      for (const file of readdirSync(store)) if (file.startsWith(prefix)) rmSync(join(store, file))
    }
    return { kdr, store, names, moment, remove, source, target: deploy({ seed: 2, topics: [] }) }
  }

  it('refuse a named backup, let latest fall back, and print the restore of the rest', async () => {
    const { kdr, names, remove, target } = await openStory()
    remove(names[1])
    const advice = new RegExp(`records of orders from \\S+ to .*kdr backup restore ${names[2]} all .*--allow-gaps`)
    for (const [line, code] of [
      [`backup restore ${names[2]} all ${GRANTS}`, 21],
      ['backup verify latest', 20],
      [`backup restore latest all ${GRANTS}`, 20],
    ] as const)
      expect(await kdr(line), line).toMatchObject({ code, text: expect.stringMatching(advice) })
    expect(await readRecords(target)).toHaveLength(10)

    // This marks the archive after the gap as corrupt, although its own records are intact.
    expect((await kdr(`backup verify ${names[2]}`)).code).toBe(21)
    const rest = await kdr(`backup restore ${names[2]} all --allow-gaps --topic-prefix r. ${GRANTS}`)
    expect(rest.code, rest.text).toBe(20)
    expect(await readRecords(target, 'r.orders')).toHaveLength(20)
  })

  const findAdvisedRestore = (text: string) =>
    text.match(/backup restore \S+ \w+ (?:(?!kdr ).)*?--store [\w/.-]+/g)?.at(-1)

  it('print a restore of the rest that works after latest has loaded the topic', async () => {
    const { kdr, names, remove, target } = await openStory()
    remove(names[1])
    const advised = findAdvisedRestore((await kdr(`backup restore latest all --topic orders ${GRANTS}`)).text)
    expect(advised).toContain('--topic orders')
    expect(await kdr(`${advised} ${GRANTS}`)).toMatchObject({ code: 20 })
    expect(await readRecords(target)).toHaveLength(10)
    expect(await readRecords(target, 'rest.orders')).toHaveLength(20)
  })

  it.each([
    [0, false, 5],
    [1, false, 20],
    [1, true, 21],
  ])('print that restore for a deleted topic without archive %i (--backup: %s)', async (missing, isNamed, exit) => {
    const { kdr, names, remove, source, target } = await openStory('deleted topic')
    target.state.clusterId = source.state.clusterId
    remove(names[missing])
    const { code, text } = await kdr(`recover topic orders ${isNamed ? `--backup ${names[2]} ` : ''}${GRANTS}`)
    expect(code, text).toBe(exit)
    expect(await kdr(`${findAdvisedRestore(text)} ${GRANTS}`)).toMatchObject({ code: 20 })
    expect(await readRecords(target, 'rest.orders')).toHaveLength(20)
  })

  it.each([0, 1])('name the missing archive %i of an earlier chain that --to-time needs', async (missing) => {
    const { kdr, names, moment, remove, target } = await openStory('newer chain')
    remove(names[missing])
    const { code, text } = await kdr(`backup restore latest all --to-time ${moment} ${GRANTS}`)
    expect([code, text]).toEqual([20, expect.stringContaining('lack the records of orders')])
    expect(findAdvisedRestore(text)).toContain('--to-time')
    expect(await kdr(`${findAdvisedRestore(text)} ${GRANTS}`)).toMatchObject({ code: 20 })
    expect(await readRecords(target, 'rest.orders')).toHaveLength(20)
  })

  it('advise no wider restore than the operator has asked for', async () => {
    const { kdr, store, names, remove } = await openStory()
    remove(names[0])
    const { text } = await kdr(`backup restore ${names[2]} retention --topic orders --dry-run`)
    expect(text).toMatch(/rest: kdr backup restore \S+ retention (?=.*--allow-gaps).*--topic orders --dry-run/)
    const error = await findClusterBackup(openDirectoryStore({ path: store }), 'latest', null, NO_ABORT).catch((e) => e)
    expect(error.message).toContain('lack the records of orders')
    expect(String(error.hint)).toContain('kdr backup list')
  })

  it('rebuild a cluster without the full backup, and release nothing to the prune', async () => {
    const { kdr, store, names, remove, target } = await openStory()
    remove(names[0])
    const text = expect.stringMatching(/records of orders up to .*--allow-gaps/)
    expect(await kdr('backup restore latest all')).toMatchObject({ code: 23, text })
    expect(await kdr(`recover complete-loss ${GRANTS}`)).toMatchObject({ code: 21, text })
    const rebuild = await kdr(`recover complete-loss --allow-gaps ${GRANTS}`)
    expect(rebuild.code, rebuild.text).toBe(20)
    expect((await dumpPartition(target, 'orders', 0))[0]).toBe('10 to 30')

    expect((await kdr('backup create')).code).toBe(0)
    const opened = openDirectoryStore({ path: store })
    const losses = listNotedLosses(await readAllNotes(opened, NO_ABORT), await new ProtectedStore(opened).list())
    expect(losses).toMatchObject([
      { backup: { name: names[2] }, note: { lacking: expect.arrayContaining(['orders', 'people']) } },
    ])
  })

  it('name a newer archive without its manifest, but wait for a backup that is about to end', async () => {
    const { kdr, names, store } = await openStory()
    const file = join(store, `${names[2]}.manifest.json`)
    const manifest = readFileSync(file)
    rmSync(file)
    setTimeout(() => writeFileSync(file, manifest), 700)
    expect((await kdr('backup verify latest')).code).toBe(0)

    rmSync(file)
    utimesSync(join(store, `${names[2]}.tar.gz`), 1, 1)
    for (const line of ['backup verify latest', `backup restore latest all ${GRANTS}`])
      expect(await kdr(line)).toMatchObject({ code: 20, text: expect.stringContaining(`${names[2]} --relist`) })
  })
})
