// Several kdr verify one backup: the result is that of a single one, and a part that no worker has read means no
// result.
import { beforeEach, describe, expect, it } from 'vitest'
import { METADATA_ENTRY_PATHS } from '../../../../src/backup/format/layout.ts'
import { loadManifestPair } from '../../../../src/backup/read/read-archive.ts'
import {
  type BackupVerifyResult,
  mergeVerifyFindings,
  SINGLE_VERIFY_SHARD,
  type VerifyFindings,
  type VerifyShard,
} from '../../../../src/backup/read/verifications.ts'
import { checkBackupChain, readChainLinks } from '../../../../src/backup/verify/check-chain.ts'
import {
  agreeOnBackupToVerify,
  collectVerifyFindings,
  hasSubmittedFindings,
  submitVerifyFindings,
} from '../../../../src/backup/verify/worker-results.ts'
import { VerifyWorkersProgress } from '../../../../src/cli/commands/backup/verify/in-cluster.ts'
import { encodeBatches } from '../../../../src/model/batches/records.ts'
import type { PlainWord } from '../../../../src/model/evidence.ts'
import { makeStoredRecord, toStoredBatch } from '../../../helpers/batches.ts'
import { createMemoryStore, type MemoryStore } from '../../../helpers/memory-store.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { makeNoise, makeRawBatch, SAMPLE_METADATA, writeSampleArchive } from '../../../helpers/sample-archive.ts'
import { backUpSimulation, openSourceCluster, produceSampleRecords } from '../../../simulated/restore-setup.ts'

const FULL = 'full_backup_20261123_031500'
const INCREMENTAL = 'incremental_backup_20261124_031500'

/** The times that the manifest of a sample archive states. */
const [FIRST_TIMESTAMP, LAST_TIMESTAMP] = [1_700_000_000_000, 1_700_000_000_500]

/** A batch of real records, so that the undamaged chain is intact at the record level too. */
const makeValidBatch = (baseOffset: bigint, count: number): Buffer => {
  const records = Array.from({ length: count }, (_, at) =>
    makeStoredRecord(
      BigInt(at),
      makeNoise(`${baseOffset} ${at}`, 150).toString('base64'),
      at === 0 ? FIRST_TIMESTAMP : LAST_TIMESTAMP,
    ),
  )
  const [encoded] = encodeBatches(records, { codec: 0, maxBytes: 1_000_000 })
  return toStoredBatch(encoded?.batch ?? Buffer.alloc(0), baseOffset)
}

let store: MemoryStore

const writeChain = async (batch: typeof makeValidBatch): Promise<void> => {
  store = createMemoryStore()
  const { sidecar } = await writeSampleArchive({ store, name: FULL, batch })
  const chain = { id: 'chain', sequence: 1, parent: { name: FULL, sha256: sidecar.manifest.sha256 } }
  // The sample group has read three records of each archive.
  const groups = SAMPLE_METADATA.groups.map((group) => ({
    ...group,
    offsets: group.offsets.map((position) => ({ ...position, offset: '23' })),
  }))
  const metadata = { ...SAMPLE_METADATA, groups }
  await writeSampleArchive({ store, name: INCREMENTAL, chain, start: 20n, batch, metadata })
}

beforeEach(() => writeChain(makeValidBatch))

const find = async (
  level: BackupVerifyResult['level'],
  share: VerifyShard,
  name = INCREMENTAL,
): Promise<VerifyFindings> =>
  checkBackupChain(
    { store, opener: null, level, share, line: { update: () => {} }, signal: NO_ABORT },
    await readChainLinks(store, name, NO_ABORT),
  )
const sharesOf = (level: BackupVerifyResult['level'], of: number, name?: string): Promise<readonly VerifyFindings[]> =>
  Promise.all(Array.from({ length: of }, (_, index) => find(level, { index, of }, name)))

const flip = (name: string, ...places: readonly number[]): void => {
  const bytes = store.objects.get(`${name}.tar.gz`)
  for (const at of places) bytes?.writeUInt8(bytes.readUInt8(at) ^ 0xff, at)
}

const grow = (name: string): void => {
  store.objects.set(
    `${name}.tar.gz`,
    Buffer.concat([store.objects.get(`${name}.tar.gz`) ?? Buffer.alloc(0), Buffer.from('x')]),
  )
}

describe('verifying a backup with several workers', () => {
  const cases: readonly [
    what: string,
    level: BackupVerifyResult['level'],
    outcome: PlainWord<BackupVerifyResult['outcome']>,
    damage: () => unknown,
  ][] = [
    ['an intact chain', 'file', 'intact', () => {}],
    ['an intact chain', 'record', 'intact', () => {}],
    ['damage in several places', 'file', 'corrupt', () => flip(FULL, 900, 2500, 5000)],
    ['damage in both archives', 'record', 'corrupt', () => [FULL, INCREMENTAL].map((name) => flip(name, 3000))],
    [
      'batches that cannot be decoded',
      'record',
      'corrupt',
      () => writeChain((offset, count) => makeRawBatch(offset, count, makeNoise('no records', 900))),
    ],
    ['a truncated manifest', 'file', 'corrupt', () => store.objects.set(`${FULL}.manifest.json`, Buffer.from('{'))],
    ['an archive with extra bytes', 'record', 'corrupt', () => grow(FULL)],
    [
      'a chain without its full backup',
      'file',
      'corrupt',
      () => [...store.objects.keys()].map((file) => file.startsWith(FULL) && store.objects.delete(file)),
    ],
  ]
  it.each(cases)('gives the same result as a single process for %s (%s level)', async (_, level, outcome, damage) => {
    await damage()
    const single = mergeVerifyFindings([await find(level, SINGLE_VERIFY_SHARD)], level)
    expect(single.outcome, JSON.stringify(single.problems)).toBe(outcome)
    for (const workers of [2, 3, 40]) expect(mergeVerifyFindings(await sharesOf(level, workers), level)).toEqual(single)
  })

  it('gives the same result as a single process for a damaged file of consumer groups', async () => {
    const { index } = await loadManifestPair(store, FULL, NO_ABORT)
    flip(FULL, (index.find(METADATA_ENTRY_PATHS.groups)?.entry.offset ?? 0) + 30)
    const single = mergeVerifyFindings([await find('record', SINGLE_VERIFY_SHARD)], 'record')
    expect(single).toMatchObject({
      outcome: 'corrupt',
      problems: [{ where: expect.stringContaining(METADATA_ENTRY_PATHS.groups) }],
    })
    for (const workers of [2, 3])
      expect(mergeVerifyFindings(await sharesOf('record', workers), 'record')).toEqual(single)
  })

  it('checks every record of a chain, while each worker reads only part of it', async () => {
    const simulation = await openSourceCluster()
    await backUpSimulation(simulation, store)
    await produceSampleRecords(simulation, 'orders', 0, 100, 50, 5)
    const name = await backUpSimulation(simulation, store, 'incremental')
    const single = mergeVerifyFindings([await find('record', SINGLE_VERIFY_SHARD, name)], 'record')
    expect(single).toMatchObject({ outcome: 'intact', records: expect.any(Number) })
    const shares = await sharesOf('record', 3, name)
    expect(mergeVerifyFindings(shares, 'record')).toEqual(single)
    for (const { seen, whole } of shares) expect(seen.bytes).toBeLessThan(0.8 * whole.bytes)
  })
})

it.each(['file', 'record'] as const)(
  'reports full progress from every verification worker at its end (%s level)',
  async (level) => {
    const links = await readChainLinks(store, INCREMENTAL, NO_ABORT)
    for (const index of [0, 1, 2, 3, 4]) {
      const told: (number | null)[] = []
      const line = { update: ({ share }: { readonly share: number | null }) => void told.push(share) }
      await checkBackupChain({ store, opener: null, level, share: { index, of: 5 }, line, signal: NO_ABORT }, links)
      expect(told.at(-1)).toBe(1)
    }
  },
)

it("gives no verification result if a worker's findings are missing, duplicated or for another chain", async () => {
  const [one, two, three] = (await sharesOf('file', 3)) as [VerifyFindings, VerifyFindings, VerifyFindings]
  const code = { code: 'not-verified', exit: 'unknown' }
  expect(() => mergeVerifyFindings([one, two], 'file')).toThrow(expect.objectContaining(code))
  expect(() => mergeVerifyFindings([one, two, two], 'file')).toThrow(expect.objectContaining(code))
  expect(() => mergeVerifyFindings([one, two, { ...three, chain: [] }], 'file')).toThrow(expect.objectContaining(code))
})

it('the workers of a verification Job agree on one backup, and the last worker to finish collects the findings of all', async () => {
  const worker = (index: number) => ({ jobToken: 'job', index, of: 2 })
  const choose = (name: string) => async (): Promise<string> => name
  expect(await agreeOnBackupToVerify(store, worker(0), choose(INCREMENTAL), 0, NO_ABORT)).toBe(INCREMENTAL)
  expect(await agreeOnBackupToVerify(store, worker(1), choose('full_backup_20270101_000000'), 0, NO_ABORT)).toBe(
    INCREMENTAL,
  )
  const [first, second] = (await sharesOf('file', 2)) as [VerifyFindings, VerifyFindings]
  await submitVerifyFindings(store, worker(1), second, NO_ABORT)
  expect(await collectVerifyFindings(store, worker(1), NO_ABORT)).toBeNull()
  expect(await hasSubmittedFindings(store, worker(0), NO_ABORT)).toBe(false)
  await submitVerifyFindings(store, worker(0), first, NO_ABORT)
  expect(await collectVerifyFindings(store, worker(0), NO_ABORT)).toEqual([first, second])
  expect(await collectVerifyFindings(store, { ...worker(0), jobToken: 'next job' }, NO_ABORT)).toBeNull()
})

it('combines the progress of all verification workers into one line', () => {
  const progress = new VerifyWorkersProgress()
  const at = (share: number) => ({ doing: 'reading x', bytes: 100 * share, records: null, share })
  progress.update(1, at(1), 4)
  expect(progress.update(3, at(0.5), 4)).toEqual({
    doing: 'reading x; workers at 100, 0, 50, 0 %',
    bytes: 150,
    records: null,
    share: 0.375,
  })
})
