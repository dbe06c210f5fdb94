// A lost cluster whose clients come back during its recovery, at the steps that a test chooses.
import { expect } from 'vitest'
import type { RestoreOptions } from '../../src/backup/restore/options.ts'
import { createGrantApprover } from '../../src/engine/approval.ts'
import type { Approver, RunDeps, RunResult } from '../../src/engine/interaction.ts'
import { readJournal } from '../../src/engine/journal.ts'
import { listOpenings } from '../../src/engine/run-state.ts'
import { executeRun } from '../../src/engine/runner.ts'
import { encodeBatches } from '../../src/model/batches/records.ts'
import { patchForProduce } from '../../src/model/batches/rewrite.ts'
import type { Survey } from '../../src/model/survey.ts'
import { confirmStoppedConnect } from '../../src/operations/recover/options.ts'
import type { RunStore } from '../../src/ports/run-store.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { composeRebuild, openLostCluster } from './complete-loss-setup.ts'
import { DEFAULT_RESTORE_OPTIONS, dumpAllPartitions } from './restore-setup.ts'
import type { SimulationOptions } from './simulation.ts'

const MANUAL_GRANTS = createGrantApprover(
  { allow: ['restart', 'change', 'stop', 'delete', 'lose-data'], confirm: 'simulated', acceptLoss: ['all'] },
  'simulated',
)

interface LiveRun {
  readonly backup?: Partial<RestoreOptions>
  /** Runs before each survey and each write of kdr, with the id of the current step. */
  readonly client?: (step: string, moment: 'survey' | 'write') => unknown
  /** Adds to each survey what the simulated platform does not have. */
  readonly amend?: (now: Survey) => Survey
  readonly approver?: Approver
  readonly resume?: string
  /** The flags of `kdr runs resume`. */
  readonly resumeFlags?: readonly string[]
  readonly takeOver?: string
  /** Replaces the run folders of the simulation. */
  readonly store?: RunStore
  readonly interrupt?: RunDeps<unknown>['interrupt']
}

export const openLiveLoss = async (options: Partial<SimulationOptions> = {}) => {
  const lost = await openLostCluster({ mode: 'kraft', applications: [], ...options })
  const acknowledged: string[] = []
  const loss = {
    ...lost,
    acknowledged,
    /** As a producer on brokers that create topics: one partition, one replica. */
    write: async (topic: string, partition = 0, timestamp = lost.simulation.clock.now()): Promise<void> => {
      const { state, write } = loss.simulation
      if (!state.topics.has(topic))
        await write.restore.createTopics([{ name: topic, partitions: 1, replicationFactor: 1, configs: {} }], NO_ABORT)
      const value = `live-${acknowledged.length}`
      const record = {
        offset: 0n,
        timestamp,
        key: topic === 'people' ? Buffer.from('key-1') : null,
        value: Buffer.from(value),
        headers: [],
      }
      for (const { batch } of encodeBatches([record], { codec: 0, maxBytes: 1000 })) {
        patchForProduce(batch, await write.restore.producer(NO_ABORT), 0)
        const [answer] = await write.restore.produceRaw([{ topic, partition, batch }], NO_ABORT)
        if (answer?.error === null) acknowledged.push(value)
      }
    },
    run: async ({
      backup,
      client,
      amend,
      approver = MANUAL_GRANTS,
      resume,
      resumeFlags = [],
      takeOver = resume,
      store,
      interrupt,
    }: LiveRun = {}) => {
      const rebuild = {
        applications: [],
        backup: { ...DEFAULT_RESTORE_OPTIONS, name: lost.name, restoreRetention: true as const, ...backup },
      }
      const { deps, events } = composeRebuild({ ...lost, simulation: loss.simulation }, rebuild, {
        approver,
        store: store ?? loss.simulation.store,
        ...(interrupt && { interrupt }),
        takeOver: takeOver ?? null,
        pace: { poll: 2000, heartbeat: 15_000 },
      })
      const act = async (moment: 'survey' | 'write') =>
        client?.(events.findLast((event) => event.type === 'step.started')?.step ?? '', moment)
      const observe: typeof deps.observe = (...given) =>
        act('survey')
          .then(() => deps.observe(...given))
          .then(amend)
      const { restore } = deps.write
      const produceRaw: typeof restore.produceRaw = (...given) => act('write').then(() => restore.produceRaw(...given))
      const result: RunResult = await executeRun(
        { ...deps, observe, write: { ...deps.write, restore: { ...restore, produceRaw } } },
        resume,
        resumeFlags.includes('--connect-stopped') ? confirmStoppedConnect : undefined,
      )
      const { lines } = readJournal(deps.store.find(result.run))
      return {
        ...result,
        lines,
        opened: listOpenings(lines).map(({ topics, groups }) => [...topics, ...groups].sort().join()),
      }
    },
    /** Every partition has its old records at their offsets, and every new record comes once, after them. */
    expectAllRecords: async (label = ''): Promise<void> => {
      const appended: string[] = []
      for (const [name, lines] of Object.entries(await dumpAllPartitions(loss.simulation))) {
        const old = lost.before[name] ?? []
        expect(lines.slice(1, old.length), `${label} ${name}`).toEqual(old.slice(1))
        const values = lines.slice(old.length).map((line) => line.split(' ')[3] ?? '')
        expect(values, `${label} ${name}`).toEqual(acknowledged.filter((value) => values.includes(value)))
        appended.push(...values)
      }
      expect(appended.sort(), label).toEqual(acknowledged.toSorted())
    },
    readOffsets: async (): Promise<readonly bigint[] | undefined> =>
      (await loss.simulation.ports.backup.groupOffsets(['billing'], NO_ABORT))[0]?.offsets.map(({ offset }) => offset),
  }
  return loss
}

/** A client that acts at the first chance in this step. */
export const onceAt = (step: string, action: () => unknown, moment = 'survey'): NonNullable<LiveRun['client']> => {
  let acting: Promise<unknown> | undefined
  return (current, now) => {
    if (current === step && now === moment) acting ??= Promise.resolve(action())
    return acting
  }
}
