// The lock of a dead process. kdr resumes the same restore, takes the lock of a run that did nothing, and leaves any
// other lock alone.
import { describe, expect, it } from 'vitest'
import type { RestoreOptions } from '../../../../../../src/backup/restore/options.ts'
import { encodeJournalValue } from '../../../../../../src/engine/journal-values.ts'
import { findDetachedRestore, findKilledRestore } from '../../../../../../src/operations/restore/interrupted.ts'
import type { LockHolder } from '../../../../../../src/ports/run-store.ts'
import { NO_ABORT } from '../../../../../helpers/no-abort.ts'
import { makeRunFinished, makeRunStarted, writeRunJournal } from '../../../../../helpers/runs.ts'
import { createSimulation } from '../../../../../simulated/simulation.ts'

const OPTIONS: RestoreOptions = {
  store: '/backups',
  name: 'full_backup_20261123_031500',
  what: 'all',
  topics: [],
  topicPrefix: null,
  toTime: 1_700_000_000_000,
  existing: 'refuse',
  offsets: 'auto',
  replicationFactor: null,
  bytesPerSecond: null,
  acceptLossy: false,
  groups: true,
}
const RUN = '20261123-031500-restore-backup-000001'

const stage = ({
  scenario = 'restore-backup',
  options = OPTIONS,
  began = true,
  ended = false,
  alive = false as boolean | 'unknown',
  user = 'root',
  run = RUN,
} = {}) => {
  const simulation = createSimulation({ seed: 1, mode: 'kraft' })
  const { store, clock, ports } = simulation
  const entries = [
    ...(began
      ? [
          makeRunStarted(RUN, {
            scenario,
            platform: 'simulated',
            identity: 'lab',
            options: encodeJournalValue(options),
            mode: 'scripted',
          }),
        ]
      : []),
    ...(ended ? [makeRunFinished(RUN)] : []),
  ]
  writeRunJournal(store, RUN, entries, clock)
  const holder: LockHolder = { run, user: 'root', host: 'here', pid: 1, processStart: '1', since: 0, fence: 1 }
  const lock = {
    covers: 'a test',
    acquire: () => Promise.reject(new Error('this test acquires no lock')),
    inspect: async () => ({ holder, alive }),
  }
  return findKilledRestore({ lock, ports }, { store, actor: { user, host: 'here', pid: 2 } }, OPTIONS, NO_ABORT)
}

describe('the cluster lock of a killed kdr process', () => {
  it('makes kdr resume the killed restore, instead of starting a new one, if the same restore command is run again', async () => {
    expect(await stage()).toMatchObject({ resume: { run: RUN } })
  })

  it('is taken over if the killed run wrote nothing or had already ended', async () => {
    expect(await stage({ began: false })).toEqual({ takeOver: RUN })
    expect(await stage({ ended: true })).toEqual({ takeOver: RUN })
  })

  it('is not taken over if it belongs to another restore or to a recovery', async () => {
    expect(await stage({ options: { ...OPTIONS, topicPrefix: 'x.' } })).toBeNull()
    expect(await stage({ scenario: 'single-broker' })).toBeNull()
  })

  it('is taken over without a journal of the killed run only if that run was a restore by the same user', async () => {
    const other = '20261123-031500-restore-backup-000002'
    expect(await stage({ run: other })).toEqual({ takeOver: other })
    expect(await stage({ run: other, user: 'another' })).toBeNull()
    expect(await stage({ run: '20261123-031500-single-broker-000002' })).toBeNull()
  })

  it('is not taken over if the process is alive or may be alive', async () => {
    expect(await stage({ alive: true })).toBeNull()
    expect(await stage({ alive: 'unknown' })).toBeNull()
  })
})

it('kdr resumes a restore whose pods have kept running, unless another kdr process is still coordinating them', async () => {
  const { store, clock, ports } = createSimulation({ seed: 1, mode: 'kraft' })
  const { identity } = await ports.platform.identity(NO_ABORT)
  writeRunJournal(
    store,
    RUN,
    [
      makeRunStarted(RUN, {
        scenario: 'restore-backup',
        platform: 'kubernetes',
        identity,
        options: encodeJournalValue(OPTIONS),
      }),
    ],
    clock,
  )
  const found = (holder: LockHolder | null) => {
    const lock = {
      covers: '',
      acquire: () => Promise.reject(new Error('')),
      inspect: async () => holder && { holder, alive: true },
    }
    return findDetachedRestore({ lock, ports }, { store }, OPTIONS, async () => true, NO_ABORT)
  }
  expect(await found(null)).toMatchObject({ run: RUN })
  expect(
    await found({ run: RUN, user: 'root', host: 'here', pid: 1, processStart: '1', since: 0, fence: 1 }),
  ).toBeNull()
})
