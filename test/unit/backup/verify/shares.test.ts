// Several kdr verify one backup: the result is that of a single one, and a part that no worker has read means no result.
import { beforeEach, describe, expect, it } from 'vitest'
import { METADATA } from '../../../../src/backup/format/layout.ts'
import { readManifests } from '../../../../src/backup/read/read-archive.ts'
import { type Findings, resultOf, type Share, type Verified, WHOLE } from '../../../../src/backup/verify/findings.ts'
import { agreeOn, handedIn, handIn, hasHandedIn } from '../../../../src/backup/verify/hand-in.ts'
import { linksOf } from '../../../../src/cli/commands/backup/chain-links.ts'
import { VerifyProgress } from '../../../../src/cli/commands/backup/verify-in-cluster.ts'
import { look } from '../../../../src/cli/commands/backup/verifying.ts'
import type { Plain } from '../../../../src/model/evidence.ts'
import { type MemoryStore, memoryStore } from '../../../helpers/memory-store.ts'
import { writeSample } from '../../../helpers/sample-archive.ts'
import { backUp, produce, source } from '../../../simulated/restores.ts'

const FULL = 'full_backup_20261123_031500'
const INCREMENTAL = 'incremental_backup_20261124_031500'
const signal = new AbortController().signal

let store: MemoryStore
beforeEach(async () => {
  store = memoryStore()
  const { sidecar } = await writeSample({ store, name: FULL })
  const parent = { name: FULL, sha256: sidecar.manifest.sha256 }
  await writeSample({ store, name: INCREMENTAL, chain: { id: 'chain', sequence: 1, parent }, start: 20n })
})

const find = async (level: Verified['level'], share: Share, name = INCREMENTAL): Promise<Findings> =>
  look({ store, opener: null, level, share, line: { tell: () => {} }, signal }, await linksOf(store, name, signal))
const sharesOf = (level: Verified['level'], of: number, name?: string): Promise<readonly Findings[]> =>
  Promise.all(Array.from({ length: of }, (_, index) => find(level, { index, of }, name)))

const flip = (name: string, ...places: readonly number[]): void => {
  const bytes = store.objects.get(`${name}.tar.gz`)
  for (const at of places) bytes?.writeUInt8(bytes.readUInt8(at) ^ 0xff, at)
}

const grow = (name: string): void => {
  store.objects.set(`${name}.tar.gz`, Buffer.concat([store.objects.get(`${name}.tar.gz`) ?? Buffer.alloc(0), Buffer.from('x')]))
}

describe('have the result of a single kdr', () => {
  const cases: readonly [what: string, level: Verified['level'], outcome: Plain<Verified['outcome']>, damage: () => void][] = [
    ['an intact chain', 'file', 'intact', () => {}],
    ['damage in several places', 'file', 'corrupt', () => flip(FULL, 900, 2500, 5000)],
    ['damage in both archives', 'record', 'corrupt', () => [FULL, INCREMENTAL].map((name) => flip(name, 3000))],
    ['batches that cannot be decoded', 'record', 'corrupt', () => {}],
    ['a manifest that is cut off', 'file', 'corrupt', () => store.objects.set(`${FULL}.manifest.json`, Buffer.from('{'))],
    ['an archive that has grown', 'record', 'corrupt', () => grow(FULL)],
    ['a chain without its beginning', 'file', 'corrupt', () => [...store.objects.keys()].map((file) => file.startsWith(FULL) && store.objects.delete(file))],
  ]
  it.each(cases)('%s (%s level)', async (_, level, outcome, damage) => {
    damage()
    const single = resultOf([await find(level, WHOLE)], level)
    expect(single.outcome).toBe(outcome)
    for (const of of [2, 3, 40]) expect(resultOf(await sharesOf(level, of), level)).toEqual(single)
  })

  it('a list of groups that only some shares have read as a file', async () => {
    const { index } = await readManifests(store, FULL, signal)
    flip(FULL, (index.find(METADATA.groups)?.entry.offset ?? 0) + 30)
    const single = resultOf([await find('record', WHOLE)], 'record')
    expect(single).toMatchObject({ outcome: 'corrupt', problems: [{ where: expect.stringContaining(METADATA.groups) }] })
    for (const of of [2, 3]) expect(resultOf(await sharesOf('record', of), 'record')).toEqual(single)
  })

  it('every record of a chain', async () => {
    const simulation = await source()
    await backUp(simulation, store)
    await produce(simulation, 'orders', 0, 100, 50, 5)
    const name = await backUp(simulation, store, 'incremental')
    const single = resultOf([await find('record', WHOLE, name)], 'record')
    expect(single).toMatchObject({ outcome: 'intact', records: expect.any(Number) })
    const shares = await sharesOf('record', 3, name)
    expect(resultOf(shares, 'record')).toEqual(single)
    for (const { seen, whole } of shares) expect(seen.bytes).toBeLessThan(0.8 * whole.bytes)
  })
})

it.each(['file', 'record'] as const)('every worker says that it is done (%s level)', async (level) => {
  const links = await linksOf(store, INCREMENTAL, signal)
  for (const index of [0, 1, 2, 3, 4]) {
    const told: (number | null)[] = []
    const line = { tell: ({ share }: { readonly share: number | null }) => void told.push(share) }
    await look({ store, opener: null, level, share: { index, of: 5 }, line, signal }, links)
    expect(told.at(-1)).toBe(1)
  }
})

it('nothing is known of a backup if a share is missing, is there twice, or is of another chain', async () => {
  const [one, two, three] = (await sharesOf('file', 3)) as [Findings, Findings, Findings]
  const code = { code: 'not-verified', exit: 'unknown' }
  expect(() => resultOf([one, two], 'file')).toThrow(expect.objectContaining(code))
  expect(() => resultOf([one, two, two], 'file')).toThrow(expect.objectContaining(code))
  expect(() => resultOf([one, two, { ...three, chain: [] }], 'file')).toThrow(expect.objectContaining(code))
})

it('workers of a Job agree on a backup, and the last one to finish has the findings of all', async () => {
  const worker = (index: number) => ({ word: 'job', index, of: 2 })
  const choose = (name: string) => async (): Promise<string> => name
  expect(await agreeOn(store, worker(0), choose(INCREMENTAL), 0, signal)).toBe(INCREMENTAL)
  expect(await agreeOn(store, worker(1), choose('full_backup_20270101_000000'), 0, signal)).toBe(INCREMENTAL)
  const [first, second] = (await sharesOf('file', 2)) as [Findings, Findings]
  await handIn(store, worker(1), second, signal)
  expect(await handedIn(store, worker(1), signal)).toBeNull()
  expect(await hasHandedIn(store, worker(0), signal)).toBe(false)
  await handIn(store, worker(0), first, signal)
  expect(await handedIn(store, worker(0), signal)).toEqual([first, second])
  expect(await handedIn(store, { ...worker(0), word: 'next job' }, signal)).toBeNull()
})

it('shows the progress of all workers as one', () => {
  const progress = new VerifyProgress()
  const at = (share: number) => ({ doing: 'reading x', bytes: 100 * share, records: null, share })
  progress.tell(1, at(1), 4)
  expect(progress.tell(3, at(0.5), 4)).toEqual({ doing: 'reading x; workers at 100, 0, 50, 0 %', bytes: 150, records: null, share: 0.375 })
})
