// What kdr 0.5.0 wrote opens in this one, whole. The folder `store` comes from Kafka 4.3; 0.5.0 wrote the other samples
// on its simulated cluster. With KDR_KILLS=all, the journals are cut at many more lines.
import { join } from 'node:path'
import { afterAll, describe, expect, it } from 'vitest'
import { openDirectoryStore } from '../../src/adapters/directory/open-directory.ts'
import { createArchiveKeyring } from '../../src/backup/format/encryption.ts'
import { openArchive } from '../../src/backup/read/read-archive.ts'
import { listVerifications } from '../../src/backup/read/verifications.ts'
import { listSavedSurveys, readSavedSurvey } from '../../src/backup/store/saved-surveys.ts'
import { listStoredBackupDrills } from '../../src/drill/backup/report.ts'
import { executeRun } from '../../src/engine/runner.ts'
import { hasLoadModeConfigs } from '../../src/model/contents.ts'
import { resolveBackupName } from '../../src/operations/backup-names.ts'
import { parseInstant, seconds } from '../../src/units.ts'
import { createMemoryStore } from '../helpers/memory-store.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { KILLS_ALL } from '../helpers/repetitions.ts'
import { multiBrokerRunbook } from '../helpers/runbooks.ts'
import { composeRun, listViolations, makeGrantApprover, openSimulation } from '../simulated/harness.ts'
import { composeRestore, dumpPartition } from '../simulated/restore-setup.ts'
import { unpackReleasedSamples } from './release-samples.ts'
import { replayCompleteLoss } from './replay-loss.ts'
import {
  fillStore,
  readLines,
  readRecordedWrites,
  readSampleJournal,
  testInterruptedLoads,
  testOpenRuns,
  testProtectedStore,
} from './samples.suite.ts'
import { BROKER_START_CASES, CONNECT_CASES, CONNECT_OFFSETS_TOPIC } from './unfinished-cases.ts'

const CLUSTER_ID = 'k0jI7mf3mc3YcqUFuxGvsg'
const PASSPHRASE = 'correct-horse'

const released = unpackReleasedSamples('0.5.0')
afterAll(released.remove)
const at = (...path: readonly string[]) => join(released.folder, ...path)

const readLatestMetadata = async (folder: string) => {
  const store = openDirectoryStore({ path: at(folder) })
  const keyring = await createArchiveKeyring({ identities: [], passphrases: [PASSPHRASE] })
  const name = await resolveBackupName(store, 'latest', NO_ABORT)
  return (await openArchive(store, name, keyring, NO_ABORT)).metadata(NO_ABORT)
}

describe('the store of kdr protect', () => {
  const store = openDirectoryStore({ path: at('store') })

  testProtectedStore(at, '2026-12-31T08:00:00Z', [7n], { passphrase: PASSPHRASE, excluded: 'shop.clicks' })

  it('has the feature levels of the cluster', async () => {
    expect((await readLatestMetadata('store')).featureLevels).toMatchObject({
      'metadata.version': 30,
      'group.version': 1,
    })
  })

  it('has a passed drill of all topics', async () => {
    expect(await listStoredBackupDrills(store, { cluster: 'prod', clusterId: CLUSTER_ID }, NO_ABORT)).toMatchObject([
      { at: Date.parse('2026-12-31T07:28:43Z'), hasAllTopics: true, hasPassed: true },
    ])
  })

  it('has a verification and a saved state of the cluster', async () => {
    expect(await listVerifications(store, NO_ABORT)).toMatchObject([
      { backup: 'full_backup_20261231_072614464', outcome: 'intact' },
    ])
    const [survey] = await listSavedSurveys(store, NO_ABORT)
    expect(await readSavedSurvey(store, survey!.name, NO_ABORT)).toMatchObject({
      cluster: 'prod',
      clusterId: CLUSTER_ID,
    })
  })
})

it('reads which services of a compose project were running at the backup', async () => {
  expect((await readLatestMetadata('compose')).runningServices).toEqual(['kafka1', 'kafka2', 'kafka3', 'web'])
})

describe('a store in which kdr protect was paused during two rebuilds', () => {
  const BEFORE_LOSS = 'full_backup_20260115_030010225'

  it('has the backup from before the loss as its latest', async () => {
    expect(await resolveBackupName(openDirectoryStore({ path: at('paused/store') }), 'latest', NO_ABORT)).toBe(
      BEFORE_LOSS,
    )
  })

  it.each([
    [1, `opened-after-${BEFORE_LOSS}`],
    [2, `opened-after-${BEFORE_LOSS}-rebuild-2`],
  ])('restores the records of rebuild %i from the folder %s', async (rebuild, folder) => {
    const store = fillStore(createMemoryStore(), at('paused/store', folder))
    const target = openSimulation({ mode: 'kraft', topics: [{ name: '__consumer_offsets', partitions: 1 }] })
    const name = await resolveBackupName(store, 'latest', NO_ABORT)

    const result = await executeRun(composeRestore(target, store, { name }).deps)

    expect(result.exit, result.why).toBe('ok')
    const dumps = await Promise.all([0, 1, 2].map((partition) => dumpPartition(target, 'orders', partition)))
    expect(dumps.flat()).toEqual(readLines(at('paused', `rebuild-${rebuild}.txt`)))
  })
})

testOpenRuns(at)
testInterruptedLoads(at, KILLS_ALL ? 'each kind of write' : 'half of the writes')

interface PlatformWrite {
  readonly lines: number
  readonly at: number
  readonly call: 'start' | 'inspect' | 'workloads.recreate'
  readonly args: readonly unknown[]
}

describe.each(BROKER_START_CASES)('a run that stopped between two broker starts: $id', ({ id, open }) => {
  const { run, lines, install } = readSampleJournal(at, `starts/${id}`)
  const writes = readRecordedWrites<PlatformWrite>(at('starts', id, 'writes.ndjson'))
  const starts = writes.filter(({ call }) => call === 'start').map((each) => each.lines)
  // The first broker is still starting, or it has rejoined and the next start is not in the journal yet.
  const usualCuts = [starts[0]!, starts[1]! - 1]
  const cuts = KILLS_ALL ? [...lines.keys()].slice(starts[0], starts.at(-1)! + 1) : usualCuts

  it.each(cuts)('starts each broker once when it is resumed after journal line %i', async (count) => {
    const simulation = await open()
    const {
      clock,
      world,
      write: { platform },
    } = simulation
    const sleepUntil = (time: number) => clock.sleep(Math.max(0, time - clock.now()))
    for (const { call, args, at: time } of writes.filter((each) => each.lines <= count)) {
      await sleepUntil(time)
      if (call === 'start') await Reflect.apply(platform.start, null, args)
      // The callback that saves the old manifest was recorded as null.
      const withCallback = args.map((each) => each ?? (() => {}))
      if (call === 'workloads.recreate') await Reflect.apply(platform.workloads!.recreate, null, withCallback)
    }
    await sleepUntil(parseInstant(lines[count - 1]!.at) + seconds(1))
    const resumed = { ...simulation.reboot(), store: install(count) }
    const approver = makeGrantApprover('simulated', 'restart', 'change', 'stop', 'delete')
    const pace = { poll: seconds(2), heartbeat: seconds(60) }

    const result = await executeRun(composeRun(resumed, { scenario: multiBrokerRunbook, approver, pace }).deps, run)

    expect(result, result.why).toMatchObject({ exit: 'ok', outcome: 'recovered', rpoRecords: 0 })
    expect(world.effects.filter(({ by, what }) => by === 'kdr' && what === 'start')).toHaveLength(starts.length)
    expect(listViolations(resumed)).toEqual([])
  })
})

describe.each(CONNECT_CASES)("a rebuild that waits for Connect's workers: $id", ({ id, cluster, backup }) => {
  const { run, lines, install } = readSampleJournal(at, `connect/${id}`)
  const writes = readRecordedWrites(at('connect', id, 'writes.ndjson'))
  const countUpTo = (step: string) => lines.findIndex((line) => line.type === 'step.intent' && line.step === step) + 1
  const waiting = lines.findIndex(({ type }) => type === 'run.finished') + 1
  const loading = countUpTo('load-data')
  const afterFirstBatch = writes.findIndex((each) => each.lines === loading && each.call === 'produceRaw') + 1
  const counts = KILLS_ALL
    ? [...lines.keys()].slice(countUpTo('create-topics'))
    : [waiting, countUpTo('confirm-connect-stopped')]
  const cuts = [
    { count: loading, maxWrites: afterFirstBatch },
    ...counts.map((count) => ({ count, maxWrites: writes.length })),
  ]

  it.each(cuts)(
    'ends with the positions of the backup when it is resumed after journal line $count',
    async ({ count, maxWrites }) => {
      const loss = await replayCompleteLoss(at('connect', id), cluster, count, maxWrites)
      const { state, store } = loss.simulation
      const resume = { backup, store: install(count), resume: run, takeOver: store.list()[0]! }
      // A resume confirms that the workers are stopped only if the run has asked for that.
      if (count < waiting) expect((await loss.run(resume)).why).toContain('Stop every Connect worker')

      const result = await loss.run(resume)

      expect(result.exit, result.why).toBe('ok')
      await loss.expectAllRecords()
      const [, ...positions] = await dumpPartition(loss.simulation, CONNECT_OFFSETS_TOPIC, 0)
      expect(positions.map((line) => line.split(' ')[3])).toEqual(['100'])
      expect((await loss.readOffsets())?.toSorted()).toEqual([55n, 56n, 57n])
      expect([...(state.security.acls?.values() ?? [])]).toEqual(cluster.rights?.acls ?? [])
      expect([...state.topics.values()].filter(({ configs }) => hasLoadModeConfigs(configs))).toEqual([])
    },
  )
})
