// The tasks of kdr protect on a simulated cluster, for tests that run them one after the other.
import { expect } from 'vitest'
import { createProtectTasks, runProtector } from '../../src/backup/protect/protector.ts'
import {
  completeProtectSchedule,
  judgeProtection,
  type ProtectSetup,
  ProtectStatus,
} from '../../src/backup/protect/status.ts'
import { errorMessage } from '../../src/errors.ts'
import type { BackupStore } from '../../src/ports/backup-store.ts'
import { seconds } from '../../src/units.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import type { Simulation } from './simulation.ts'

export const startProtect = (
  simulation: Pick<Simulation, 'clock' | 'ports'>,
  store: BackupStore,
  more: Partial<ProtectSetup> = {},
) => {
  const { clock, ports } = simulation
  const setup: ProtectSetup = {
    cluster: 'prod',
    options: {
      type: 'auto',
      topics: [],
      schemasTopic: '_schemas',
      compression: 'none',
      encryption: null,
      bytesPerSecond: null,
      rack: null,
      parallel: 2,
      kdrVersion: '0',
      holder: 'test',
    },
    ports: { backup: ports.backup, kafka: ports.kafka, schemas: async () => null, store, clock },
    schedule: completeProtectSchedule({}),
    keyring: null,
    deletions: null,
    takeSurvey: () => Promise.reject(new Error('not in this test')),
    resumeCommand: 'kdr backup create',
    ...more,
  }
  const { status, rounds, opened, upkeep, verifier } = createProtectTasks(setup, new ProtectStatus(clock, () => {}))
  return {
    status,
    health: () => judgeProtection(status, clock.now(), setup.schedule.maxAge).status,
    /** Why the round has brought no new moment; null if it has. */
    round: async (after = seconds(10)): Promise<string | null> => {
      await clock.sleep(after)
      await rounds.observeStore(NO_ABORT)
      return rounds.backUp(NO_ABORT).then(() => null, errorMessage)
    },
    /** Runs all tasks side by side instead, as the command does. */
    run: (signal: AbortSignal) => runProtector(setup, status, signal),
    backUpOpened: () => opened.backUp(rounds.openedTopics, NO_ABORT),
    verify: () => verifier.verify(rounds.clusterId, NO_ABORT),
    tidy: () => upkeep.merge(rounds.clusterId, NO_ABORT).then(() => upkeep.remove(NO_ABORT)),
  }
}

export const recreateTopics = async (
  { write: { restore } }: Simulation,
  partitions: Readonly<Record<string, number>>,
) => {
  await restore.deleteTopics(Object.keys(partitions), NO_ABORT)
  const topics = Object.entries(partitions).map(([name, count]) => ({
    name,
    partitions: count,
    replicationFactor: 3,
    configs: {},
  }))
  expect(await restore.createTopics(topics, NO_ABORT)).toEqual(new Map())
}
