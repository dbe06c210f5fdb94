// Every file that a later command relies on: damage gives the same value or a clear error, never a crash or another
// value.
import { readFileSync, writeFileSync } from 'node:fs'
import { gzipSync } from 'node:zlib'
import * as fc from 'fast-check'
import { beforeAll, describe, expect, it } from 'vitest'
import type { CreateBackupOptions, CreateBackupPorts } from '../../../src/backup/create/options.ts'
import { parseSchemaManifest, serializeSchemaManifest } from '../../../src/backup/format/schema-manifest.ts'
import { scanBackupStore } from '../../../src/backup/read/catalog.ts'
import { openArchive } from '../../../src/backup/read/read-archive.ts'
import { SINGLE_VERIFY_SHARD } from '../../../src/backup/read/verifications.ts'
import {
  type LoadMarkerStore,
  publishLoadPlan,
  readClaimOwner,
  readLoadPlan,
  type ShardedLoadPlan,
  tryClaimShard,
} from '../../../src/backup/restore/shard-markers.ts'
import { planShardedBackup } from '../../../src/backup/shards/plan-shards.ts'
import { backUpShard } from '../../../src/backup/shards/read-shard.ts'
import { sealBackup } from '../../../src/backup/shards/seal.ts'
import { decodeSavedSurvey, manifestToSavedSurvey } from '../../../src/backup/store/saved-surveys.ts'
import { checkBackupChain, readChainLinks } from '../../../src/backup/verify/check-chain.ts'
import {
  agreeOnBackupToVerify,
  collectVerifyFindings,
  submitVerifyFindings,
} from '../../../src/backup/verify/worker-results.ts'
import { readVerifyBaseline, writeVerifyBaseline } from '../../../src/cli/commands/verify/verify.ts'
import { KdrError } from '../../../src/errors.ts'
import { serializeSavedSurvey } from '../../../src/model/saved-survey.ts'
import { FUZZ_RUNS, FUZZ_SEED, mutatedArbitrary } from '../../helpers/fuzz.ts'
import { createMemoryStore, type MemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { createSuiteFolder } from '../../helpers/temp-folder.ts'
import { openSourceCluster } from '../../simulated/restore-setup.ts'

const OPTIONS: CreateBackupOptions = {
  type: 'full',
  topics: [],
  schemasTopic: '_schemas',
  compression: 'none',
  encryption: null,
  bytesPerSecond: null,
  rack: null,
  parallel: 2,
  kdrVersion: '0',
  holder: 'test',
}
const QUIET = (): void => {}
const home = createSuiteFolder('stored')

let ports: CreateBackupPorts
let name = ''
/** One backup: planned, with its shards stored, and sealed. */
let planned: MemoryStore
let unsealed: MemoryStore
let sealed: MemoryStore

const copyOf = (store: MemoryStore, changed: Readonly<Record<string, Buffer>> = {}): MemoryStore => {
  const copy = createMemoryStore()
  for (const [file, bytes] of [...store.objects, ...Object.entries(changed)]) copy.objects.set(file, bytes)
  return copy
}

beforeAll(async () => {
  const simulation = await openSourceCluster()
  planned = createMemoryStore()
  ports = {
    backup: simulation.ports.backup,
    kafka: simulation.ports.kafka,
    schemas: async () => null,
    store: planned,
    clock: simulation.clock,
  }
  name = await planShardedBackup(OPTIONS, ports, { of: 2, lockTimeout: 0 }, QUIET, NO_ABORT)
  unsealed = copyOf(planned)
  for (const shard of [1, 2])
    await backUpShard(OPTIONS, { ...ports, store: unsealed }, { name, shard }, QUIET, NO_ABORT)
  sealed = copyOf(unsealed)
  await sealBackup(OPTIONS, { ...ports, store: sealed }, name, NO_ABORT)
})

interface StoredFile {
  readonly good: Buffer
  /** Everything that a later command takes from the file. */
  read(bytes: Buffer): unknown
}

const inStore = (store: MemoryStore, file: string, read: (store: MemoryStore) => unknown): StoredFile => ({
  good: store.objects.get(file) as Buffer,
  read: (bytes) => read(copyOf(store, { [file]: bytes })),
})

const sealedContent = async (store: MemoryStore): Promise<unknown> => {
  const { status } = await sealBackup(OPTIONS, { ...ports, store }, name, NO_ABORT)
  const { manifest, metadata } = await openArchive(store, name, null, NO_ABORT)
  return JSON.stringify([status, { ...manifest, finished_at: null }, await metadata(NO_ABORT)])
}

const own = { user: 'ada', host: 'a', machine: 'm', namespace: '', boot: 'b', pid: 4711, processStart: '12' }
const notesIn = (store: MemoryStore): LoadMarkerStore => ({ store, processes: { own, isGone: () => false } })
const LOAD = { id: 'restores/cluster.run-1', over: false, claims: new Map() }
const WORKER = { jobToken: 'job', ...SINGLE_VERIFY_SHARD }
const refused = (): never => {
  throw new KdrError('refused', { code: 'failed', exit: 'corrupt' })
}

const surveyText = async (): Promise<Buffer> =>
  Buffer.from(
    serializeSavedSurvey(manifestToSavedSurvey((await openArchive(sealed, name, null, NO_ABORT)).manifest, 'prod')),
  )

/** Files that people open, and may save again in another form. */
const DOCUMENTS: Readonly<Record<string, () => Promise<StoredFile>>> = {
  'a backup manifest in a listing': async () =>
    inStore(sealed, `${name}.manifest.json`, async (store) => {
      const listing = await scanBackupStore(store, NO_ABORT)
      return listing.damaged.length > 0 ? refused() : listing
    }),
  'a backup manifest before a restore': async () =>
    inStore(
      sealed,
      `${name}.manifest.json`,
      async (store) => (await openArchive(store, name, null, NO_ABORT)).backupManifest,
    ),
  'a saved cluster state': async () => ({
    good: await surveyText(),
    read: (bytes) => decodeSavedSurvey(bytes, 'survey'),
  }),
  'a schema export': async () => {
    const versions = [
      { subject: 'orders-value', version: 1, id: 7, deleted: false, type: 'AVRO', schema: '"string"', references: [] },
    ]
    const rest = { configs: { '': 'BACKWARD' }, modes: {}, raw: null, missing: [] }
    const text = serializeSchemaManifest({
      schema: 'kdr/schemas/1',
      clusterId: 'c',
      takenAt: '2026-11-23T03:15:00Z',
      registry: 'http://registry',
      versions,
      ...rest,
    })
    return { good: Buffer.from(text), read: (bytes) => parseSchemaManifest(bytes.toString(), 'schemas') }
  },
  'a verification baseline': async () => {
    const [env, target] = [{ XDG_STATE_HOME: home }, { platform: 'process', cluster: 'prod', identity: 'lab' }] as const
    const file = writeVerifyBaseline(env, target, {
      load: { at: 1e12, bytesPerSecond: 1_000_000, p99: 12.5 },
      schemas: [],
      connectors: ['sink'],
    })
    const read = (bytes: Buffer) => {
      writeFileSync(file, bytes)
      return readVerifyBaseline(env, target)
    }
    return { good: readFileSync(file), read }
  },
}

/** Files that only kdr opens. */
const NOTES: Readonly<Record<string, () => Promise<StoredFile>>> = {
  'the plan of a sharded backup': async () => inStore(unsealed, `${name}.shards.json`, sealedContent),
  'the rows of a shard': async () => inStore(unsealed, `${name}.shard-1.rows.json`, sealedContent),
  'the last file of a shard': async () => inStore(unsealed, `${name}.shard-1.done.json`, sealedContent),
  'the plan of a shard': async () =>
    inStore(planned, `${name}.shard-1.plan.json`, async (store) => {
      const { partitions, records, bytes, incomplete } = await backUpShard(
        OPTIONS,
        { ...ports, store },
        { name, shard: 1 },
        QUIET,
        NO_ABORT,
      )
      const [, ...positions] = String(store.objects.get(`${name}.shard-1.done.json`)).split('\n')
      return { partitions, records, bytes, incomplete, positions }
    }),
  'a survey in the store': async () => ({
    good: gzipSync(await surveyText()),
    read: (bytes) => decodeSavedSurvey(bytes, 'survey'),
  }),
  'the plan of a shared restore': async () => {
    const store = createMemoryStore()
    const plan = {
      schema: 'kdr/restore-plan/1',
      run: 'run',
      by: own,
      of: 2,
      producer: { id: 7n, epoch: 0 },
    } as unknown as ShardedLoadPlan
    const row = { topic: 'orders', target: 'orders', how: 'preserved', base: 5n, records: 10, gone: 0 } as const
    const rows = [0, 1].map((partition) => ({ ...row, partition }))
    await publishLoadPlan(notesIn(store), LOAD.id, plan, rows, NO_ABORT)
    return inStore(store, `${LOAD.id}.plan.json`, (copy) => readLoadPlan(notesIn(copy), LOAD, NO_ABORT))
  },
  'the claim of a shard of a restore': async () => {
    const store = createMemoryStore()
    await tryClaimShard(notesIn(store), LOAD.id, 1, 1, NO_ABORT)
    return inStore(
      store,
      `${LOAD.id}.shard-1.1.json`,
      async (copy) => (await readClaimOwner(notesIn(copy), LOAD.id, 1, 1, NO_ABORT)) ?? refused(),
    )
  },
  'the backup that workers verify': async () => {
    const store = createMemoryStore()
    const agree = (where: MemoryStore) => agreeOnBackupToVerify(where, WORKER, async () => name, 0, NO_ABORT)
    await agree(store)
    return inStore(store, 'jobs/job.verify.txt', agree)
  },
  'the findings of a worker': async () => {
    const store = createMemoryStore()
    const task = {
      store: sealed,
      opener: null,
      level: 'record',
      share: SINGLE_VERIFY_SHARD,
      line: { update: QUIET },
      signal: NO_ABORT,
    } as const
    await submitVerifyFindings(
      store,
      WORKER,
      await checkBackupChain(task, await readChainLinks(sealed, name, NO_ABORT)),
      NO_ABORT,
    )
    return inStore(store, 'jobs/job.verified-1-of-1.json', (copy) => collectVerifyFindings(copy, WORKER, NO_ABORT))
  },
}

const outcomeOf = async (read: () => unknown): Promise<unknown> => {
  try {
    return await read()
  } catch (error) {
    if (error instanceof KdrError && error.exit !== 'failed') return error
    throw error
  }
}

/** One digit or letter becomes another: the text stays JSON, so only a checksum can show it. */
const mistyped = (good: Buffer): fc.Arbitrary<Buffer> =>
  fc
    .nat(good.length - 1)
    .map((at) => Buffer.concat([good.subarray(0, at), Buffer.of((good[at] as number) ^ 1), good.subarray(at + 1)]))

const cutAtLine = (good: Buffer): fc.Arbitrary<Buffer> =>
  fc.nat(good.length).map((at) => good.subarray(0, good.lastIndexOf(10, at) + 1))

const edited = (bytes: Buffer, change: (text: string) => string): Buffer => Buffer.from(change(bytes.toString()))
const withoutChecksums = (bytes: Buffer): Buffer =>
  edited(bytes, (text) => text.replace(/"checksum": ?"sha256:\w+",/, '').replace(/,"rows":"sha256:\w+"/, ''))

describe.each(Object.entries({ ...DOCUMENTS, ...NOTES }))('reading %s', (_, open) => {
  it('returns the original value or a clear error after random damage', async () => {
    const { good, read } = await open()
    const value = await read(good)
    const property = fc.property(fc.oneof(mutatedArbitrary(good), mistyped(good), cutAtLine(good)), async (bytes) => {
      const outcome = await outcomeOf(() => read(bytes))
      if (!(outcome instanceof KdrError)) expect(outcome).toEqual(value)
    })
    await fc.assert(property, { numRuns: Math.ceil(FUZZ_RUNS / 4), seed: FUZZ_SEED })
  })
})

describe.each(Object.entries(DOCUMENTS))('reading %s after it was edited', (_, open) => {
  it("accepts reindented and reordered JSON with CRLF and a byte-order mark, and an older kdr's file without checksum", async () => {
    const { good, read } = await open()
    const reversed = (__: string, item: unknown) =>
      item?.constructor === Object ? Object.fromEntries(Object.entries(item).reverse()) : item
    const reformatted = edited(
      good,
      (text) => `\uFEFF${JSON.stringify(JSON.parse(text), reversed, 4).replaceAll('\n', '\r\n')}`,
    )
    const value = await read(good)
    expect(await read(reformatted)).toEqual(value)
    expect(withoutChecksums(good)).not.toEqual(good)
    expect(await read(withoutChecksums(good))).toEqual(value)
  })

  it('rejects a file whose "checksum" key is misspelled, instead of treating it as a file of an older kdr', async () => {
    const { good, read } = await open()
    expect(
      await outcomeOf(() => read(edited(good, (text) => text.replace('"checksum"', '"checksun"')))),
    ).toBeInstanceOf(KdrError)
  })
})

it('rejects a saved cluster state that was edited and recompressed, with a hint about its checksum', async () => {
  const changed = edited(await surveyText(), (text) => text.replace('orders', 'orderz'))
  expect(() => decodeSavedSurvey(gzipSync(changed), 'survey')).toThrow(
    expect.objectContaining({ exit: 'corrupt', hint: expect.stringContaining('"checksum"') }),
  )
})

describe('finalizing shards that an older kdr wrote without checksums', () => {
  const older = (file = '', change = (bytes: Buffer): Buffer => bytes): MemoryStore => {
    const files = [...unsealed.objects]
      .filter(([each]) => each.endsWith('.json'))
      .map(([each, bytes]) => [each, withoutChecksums(bytes)] as const)
    return copyOf(
      unsealed,
      Object.fromEntries(files.map(([each, bytes]) => [each, each === `${name}.${file}` ? change(bytes) : bytes])),
    )
  }

  it('finalizes the backup, and marks it as unchecked', async () => {
    expect(await sealBackup(OPTIONS, { ...ports, store: older() }, name, NO_ABORT)).toMatchObject({
      status: 'complete',
      unchecked: true,
    })
  })

  it("refuses to finalize the backup if one letter of a topic or group name was changed in any of the shards' files", async () => {
    for (const file of ['shards.json', 'shard-1.rows.json', 'shard-1.done.json']) {
      const places = [...String(older().objects.get(`${name}.${file}`)).matchAll(/orders|billing/g)]
      expect(places.length).toBeGreaterThan(0)
      for (const { index } of places) {
        const store = older(file, (bytes) =>
          edited(bytes, (text) => `${text.slice(0, index)}x${text.slice(index + 1)}`),
        )
        await expect(sealedContent(store), `${file} at ${index}`).rejects.toMatchObject({ exit: 'corrupt' })
        expect([...store.objects.keys()].sort()).toEqual([...unsealed.objects.keys()].sort())
      }
    }
  })

  it.each(['shards.json', 'shard-1.rows.json', 'shard-1.done.json'])(
    'gives either a clear error or a backup that verifies, after damage to %s',
    async (file) => {
      const good = older().objects.get(`${name}.${file}`) as Buffer
      const property = fc.property(fc.oneof(mutatedArbitrary(good), mistyped(good), cutAtLine(good)), async (bytes) => {
        const store = older(file, () => bytes)
        if ((await outcomeOf(() => sealedContent(store))) instanceof KdrError)
          return void expect(store.objects.has(`${name}.manifest.json`)).toBe(false)
        const task = {
          store,
          opener: null,
          level: 'record',
          share: SINGLE_VERIFY_SHARD,
          line: { update: QUIET },
          signal: NO_ABORT,
        } as const
        const { files, broken, contents } = await checkBackupChain(task, await readChainLinks(store, name, NO_ABORT))
        expect([...files, ...broken, ...contents.flat().flatMap(({ problems }) => problems)]).toEqual([])
      })
      await fc.assert(property, { numRuns: Math.ceil(FUZZ_RUNS / 10), seed: FUZZ_SEED })
    },
  )
})

describe('a backup part with the right size but different content', () => {
  it('refuses to finalize the sharded backup', async () => {
    const part = Buffer.from(unsealed.objects.get(`${name}.tar.gz`) as Buffer)
    part.writeUInt8(part.readUInt8(part.length >> 1) ^ 1, part.length >> 1)
    await expect(sealedContent(copyOf(unsealed, { [`${name}.tar.gz`]: part }))).rejects.toMatchObject({
      code: 'shard-damaged',
    })
  })
})
