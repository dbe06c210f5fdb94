// What kdr 0.8.0 wrote opens in this one, whole. The folder `store` is a short `kdr protect` on Kafka 4.3, encrypted,
// with lz4, zstd and uncompressed batches. 0.8.0 recorded the runs in `open` on its simulated cluster. With
// KDR_KILLS=all, each run is cut at every journal line and after every write.
import { join } from 'node:path'
import { afterAll, describe, expect, it } from 'vitest'
import { createDrillApprover } from '../../src/engine/approval.ts'
import type { RunDeps } from '../../src/engine/interaction.ts'
import { readJournal } from '../../src/engine/journal.ts'
import { executeRun } from '../../src/engine/runner.ts'
import { seconds } from '../../src/units.ts'
import { createMemoryStore } from '../helpers/memory-store.ts'
import { multiBrokerRunbook } from '../helpers/runbooks.ts'
import { SAMPLE_VERSIONS } from '../helpers/sample-schemas.ts'
import { composeRebuild } from '../simulated/complete-loss-setup.ts'
import { composeRun } from '../simulated/harness.ts'
import { listIdPlaceholders, REGISTRY_URLS, readServedVersions } from '../simulated/registry-setup.ts'
import { dumpAllPartitions } from '../simulated/restore-setup.ts'
import { openStaggeredOutage } from '../simulated/staggered-outage.ts'
import { readRecordedCuts, readRecordedRun } from './recorded-runs.ts'
import { unpackReleasedSamples } from './release-samples.ts'
import { testProtectedStore } from './samples.suite.ts'
import { openLossWithRegistry } from './unfinished-cases.ts'

const released = unpackReleasedSamples('0.8.0')
afterAll(released.remove)
const at = (...path: readonly string[]) => join(released.folder, ...path)

const RESUME = { approver: createDrillApprover(true), pace: { poll: seconds(2), heartbeat: seconds(60) } }

describe('the store of kdr protect', () => {
  testProtectedStore(at, '2027-01-03T16:00:00Z', [7n], { passphrase: 'correct-horse' })
})

describe('a rebuild with a Schema Registry', () => {
  const { run, cuts, replay } = readRecordedCuts(at('open/rebuild-registry'), [
    'produceRaw in load-data',
    'step.nothing restore-schemas',
    'step.settled start-registry',
  ])

  it.each(cuts)('ends with every record, every schema and one placeholder, after line $lines ($name)', async (cut) => {
    const loss = await openLossWithRegistry()
    const { simulation } = loss
    const deps = composeRebuild(loss).deps as RunDeps<unknown>
    const store = await replay({ deps, clusters: [simulation.state], backups: loss.store }, cut)

    const result = await executeRun({ ...deps, ...RESUME, store }, run)

    expect(result, result.why).toMatchObject({ exit: 'ok', outcome: 'recovered' })
    const after = await dumpAllPartitions(simulation)
    // The application and the registry write on after the restored records.
    for (const [name, [, ...records]] of Object.entries(loss.before))
      expect(after[name]?.slice(1, records.length + 1), name).toEqual(records)
    for (const url of REGISTRY_URLS)
      expect(await readServedVersions(simulation, url)).toEqual(expect.arrayContaining(SAMPLE_VERSIONS))
    expect(await listIdPlaceholders(simulation)).toEqual([expect.toSatisfy((id: number) => id > 1000)])
    expect(simulation.state.applications.map(({ replicas }) => replicas)).not.toContain(0)
  })
})

describe('a recovery with three unclean elections', () => {
  type RecordedRun = Omit<ReturnType<typeof readRecordedRun>, 'cuts'>

  const expectFinished = async ({ run, replay }: RecordedRun, cut: RecordedRun['end']) => {
    const { simulation, last } = await openStaggeredOutage('kraft')
    const listReplicas = () => simulation.world.partitions().map(({ replicas }) => replicas.join())
    const assigned = listReplicas()
    const deps = composeRun(simulation, { scenario: multiBrokerRunbook }).deps as RunDeps<unknown>
    const store = await replay({ deps, clusters: [simulation.state], backups: createMemoryStore() }, cut)
    const listElected = () =>
      simulation.world.elections.filter(({ unclean }) => unclean).map(({ partition }) => `events-${partition}`)
    // If 0.8.0 was killed right after an election, no kdr has seen it work, so it counts only as requested.
    const { lines } = readJournal(store.find(run))
    const unconfirmed = listElected().filter(
      (name) => !lines.some((line) => line.type === 'step.settled' && line.key === `elect-unclean[${name}]`),
    )

    const result = await executeRun({ ...deps, ...RESUME, store }, run)

    // There is no upper bound for the records that only the lost disk held.
    expect(result, result.why).toMatchObject({ exit: 'breached', outcome: 'unverified' })
    expect(listElected()).toEqual(['events-0', 'events-1', 'events-2'])
    const confirmed = listElected().filter((name) => !unconfirmed.includes(name))
    expect(result.why.split('; ').slice(1)).toEqual([
      expect.stringContaining(`of ${confirmed.join(', ')}: the operator accepted this loss`),
      ...unconfirmed.map((name) => `kdr has requested an unclean election of ${name}`),
    ])
    expect(simulation.world.lost().map(({ value }) => value?.toString())).toEqual([last, last, last])
    expect(listReplicas()).toEqual(assigned)
  }

  const killed = readRecordedCuts(at('open/unclean-elections'), [
    'step.settled elect-unclean[events-0]',
    'step.intent elect-unclean[events-1]',
    'step.acted elect-unclean[events-1]',
  ])

  it.each(killed.cuts)('elects each partition once, after line $lines ($name)', (cut) => expectFinished(killed, cut))

  it('elects the other partitions after it has stopped, because the operator declined the second loss', () => {
    const stopped = readRecordedRun(at('open/stopped-elections'))
    return expectFinished(stopped, stopped.end)
  })
})
