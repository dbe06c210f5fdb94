// What kdr 0.7.0 wrote opens in this one, whole. The run in `open` was recorded on the simulated cluster. The other
// folders come from Kafka 4.3:
// - `store`: a short `kdr protect`, encrypted, with lz4, zstd and uncompressed batches.
// - `lost-tail`: three of four topics lost the last 3 of their 1,003 records. `kdr protect` paused, and saved the later
//   records in a folder `opened-after-…`.
// - `open-reset`: the only broker came back on an empty disk, with the same topic ids. A second backup followed.
// - `incident`: a state folder. A first run lacked its approval, and a second one started the broker.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, describe, expect, it } from 'vitest'
import { openDirectoryStore } from '../../src/adapters/directory/open-directory.ts'
import { createFileRunStore } from '../../src/adapters/system/run-store.ts'
import { readAllNotes } from '../../src/backup/store/reset-notes.ts'
import { listJoinedRuns } from '../../src/engine/incident.ts'
import type { RunDeps } from '../../src/engine/interaction.ts'
import { executeRun } from '../../src/engine/runner.ts'
import { listRunSummaries } from '../../src/report/history.ts'
import { createMemoryStore } from '../helpers/memory-store.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { KILLS_ALL } from '../helpers/repetitions.ts'
import { openSimulation } from '../simulated/harness.ts'
import { composeRestore, dumpAllPartitions } from '../simulated/restore-setup.ts'
import { readRecordedRun } from './recorded-runs.ts'
import { unpackReleasedSamples } from './release-samples.ts'
import { testProtectedStore } from './samples.suite.ts'

const released = unpackReleasedSamples('0.7.0')
afterAll(released.remove)
const at = (...path: readonly string[]) => join(released.folder, ...path)

describe('the store of kdr protect', () => {
  testProtectedStore(at, '2027-01-02T12:00:00Z', [7n], { passphrase: 'correct-horse' })
})

it.each([
  ['lost-tail', ['orders', 'payments', 'signups']],
  ['open-reset', ['countries', 'orders', 'payments', 'signups']],
])('reads which topics have lost records in the store %s', async (folder, names) => {
  const notes = await readAllNotes(openDirectoryStore({ path: at(folder) }), NO_ABORT)
  expect(notes.flatMap(({ truncation }) => truncation?.topics.map(({ name }) => name) ?? []).sort()).toEqual(names)
})

it('reads two runs as one incident', () => {
  const runs = listRunSummaries(createFileRunStore(at('incident'))).filter(({ run }) => run.includes('single-broker'))
  expect(runs.map(({ finished }) => finished?.exitCode)).toEqual([0, 4])
  expect(listJoinedRuns(runs[0]!)).toEqual([runs[1]!.run])

  const [{ started, finished }, first] = [runs[0]!, runs[1]!]
  const seconds = (Date.parse(started!.at) - Date.parse(first.started!.at)) / 1000 + finished!.rtoSeconds!
  expect(finished?.verdict.incidentTime).toMatchObject({ seconds: expect.closeTo(seconds), isLowerBound: true })
  expect(first.closed).toEqual({ by: started?.run })
})

describe('a restore of small batches that a share group has not finished', () => {
  const { run, cuts, replay } = readRecordedRun(at('open/restore-share-group'))
  const inLoad = cuts.filter(({ name }) => name === 'produceRaw in load-data').slice(1, 3)

  it.each(KILLS_ALL ? cuts : inLoad)('ends with each record once, after $calls calls ($name)', async (cut) => {
    const target = openSimulation({ seed: 2, mode: 'kraft', topics: [{ name: '__consumer_offsets', partitions: 1 }] })
    const backups = createMemoryStore()
    const deps = composeRestore(target, backups, {}).deps as RunDeps<unknown>
    const store = await replay({ deps, clusters: [target.state], backups }, cut)

    const result = await executeRun({ ...deps, store }, run)

    expect(result.exit, result.why).toBe('ok')
    const records = JSON.parse(readFileSync(at('open/restore-share-group/records.json'), 'utf8'))
    expect(await dumpAllPartitions(target)).toEqual(records)
    expect((await target.ports.backup.shareGroupOffsets(NO_ABORT)).get('workers')).toMatchObject({
      value: [{ offset: 70n }, { offset: 70n }, { offset: 70n }],
    })
  })
})
