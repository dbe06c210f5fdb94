// A restore on a machine that lacks compression libraries is refused before its first change, but only if it needs one.
import Module from 'node:module'
import { afterAll, beforeAll, expect, it, vi } from 'vitest'
import type { RestoreOptions } from '../../../src/backup/restore/options.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { CODEC_LZ4 } from '../../../src/model/batches/compression.ts'
import * as libraries from '../../../src/model/batches/native-libraries.ts'
import { createMemoryStore, type MemoryStore } from '../../helpers/memory-store.ts'
import { makeNoise, makeRawBatch, writeSampleArchive } from '../../helpers/sample-archive.ts'
import { openSimulation } from '../harness.ts'
import {
  backUpSimulation,
  composeRestore,
  dumpPartition,
  openSourceCluster,
  produceSampleRecords,
} from '../restore-setup.ts'

const MISSING_PACKAGES = ['lz4-napi', '@toondepauw/node-zstd']

beforeAll(() => {
  const load = Module.prototype.require
  vi.spyOn(Module.prototype, 'require').mockImplementation(function (this: Module, name: string) {
    if (MISSING_PACKAGES.includes(name)) throw new Error('Cannot find native binding')
    return load.call(this, name)
  })
})
afterAll(() => void vi.restoreAllMocks())

const restore = async (store: MemoryStore, options: Partial<RestoreOptions>) => {
  const target = openSimulation({ topics: [] })
  const { exit, why, hint } = await executeRun(composeRestore(target, store, options).deps)
  return { exit, why, hint, changes: target.world.effects.filter(({ by }) => by === 'kdr').length }
}

const toRefusal = (name: string) => ({
  exit: 'refused',
  why: expect.stringContaining(`the npm package ${name} has no binary`),
  hint: expect.stringContaining('install kdr on this machine'),
  changes: 0,
})

it('refuses a backup whose last batch a producer has compressed with a missing codec', async () => {
  const store = createMemoryStore()
  const batch = (base: bigint, count: number) =>
    makeRawBatch(base, count, makeNoise('records', 100), base > 10n ? CODEC_LZ4 : 0)
  const { name } = (await writeSampleArchive({ store, batch, compression: 'gzip' })).sidecar
  expect(await restore(store, { name })).toEqual(toRefusal('lz4-napi'))
})

it('needs zstd only to preserve offsets, if the backup has nothing compressed', async () => {
  const store = createMemoryStore()
  const name = await backUpSimulation(await openSourceCluster(), store)
  // orders-1 begins at offset 40, and filler records are compressed.
  expect(await restore(store, { name })).toEqual(toRefusal('@toondepauw/node-zstd'))
  expect(await restore(store, { name, offsets: 'mapped' })).toMatchObject({ exit: 'ok' })
  expect(await restore(store, { name, topics: ['people'] })).toMatchObject({ exit: 'ok' })
})

it('deletes no topic if it is resumed on a machine that lacks a library', async () => {
  const [store, cluster] = [createMemoryStore(), await openSourceCluster()]
  const name = await backUpSimulation(cluster, store)
  await produceSampleRecords(cluster, 'orders', 0, 100, 1, 1)
  const { deps } = composeRestore(cluster, store, { name, topics: ['orders'], existing: 'recreate' })
  const before = await dumpPartition(cluster, 'orders', 1)

  // The first machine has every library. Its operator stops the run before its first change.
  const onFirstMachine = vi.spyOn(libraries, 'findMissingLibraries').mockReturnValue([])
  const ctrlC = new AbortController()
  const { run } = await executeRun({
    ...deps,
    interrupt: { signal: ctrlC.signal, cause: () => 'SIGINT' },
    events: (event) => event.type === 'step.settled' && event.step === 'check-permissions' && ctrlC.abort(),
  })
  onFirstMachine.mockRestore()

  const { exit, why, hint } = await executeRun(deps, run)
  expect({ exit, why, hint }).toEqual({ ...toRefusal('@toondepauw/node-zstd'), exit: 'failed', changes: undefined })
  expect(await dumpPartition(cluster, 'orders', 1)).toEqual(before)
})
