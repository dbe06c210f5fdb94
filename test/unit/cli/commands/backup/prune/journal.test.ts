// A prune that fails or is interrupted reports the deletions made, those left and the next command: in the error, in
// the journal and after a second Ctrl-C.
import { describe, expect, it } from 'vitest'
import { readStoreInventory } from '../../../../../../src/backup/prune/inventory.ts'
import { planPrune } from '../../../../../../src/backup/prune/plan.ts'
import { listBackupRemovals, type RemovalJournal, removeBackups } from '../../../../../../src/backup/prune/remove.ts'
import { openPruneJournal, summarisePrune } from '../../../../../../src/cli/commands/backup/prune/journal.ts'
import type { Invocation } from '../../../../../../src/cli/invocation.ts'
import { listenForSignals } from '../../../../../../src/cli/signals.ts'
import { readJournal } from '../../../../../../src/engine/journal.ts'
import { KdrError } from '../../../../../../src/errors.ts'
import { kdr, spellCommands } from '../../../../../../src/model/advice.ts'
import type { BackupStore } from '../../../../../../src/ports/backup-store.ts'
import { createMemoryStore } from '../../../../../helpers/memory-store.ts'
import { NO_ABORT } from '../../../../../helpers/no-abort.ts'
import { writeSampleArchive } from '../../../../../helpers/sample-archive.ts'
import { createSimulation } from '../../../../../simulated/simulation.ts'

const A = 'full_backup_20250101_000000'
const B = 'full_backup_20250102_000000'
const C = 'full_backup_20250103_000000'
const D = 'full_backup_20250104_000000'

const stage = async () => {
  const { store: runs, clock } = createSimulation({ seed: 1, mode: 'kraft' })
  const store = createMemoryStore()
  for (const name of [A, B, C, D]) {
    const date = `${name.slice(12, 16)}-${name.slice(16, 18)}-${name.slice(18, 20)}T00:00:00Z`
    await writeSampleArchive({ store, name, date, chain: { id: name, sequence: 0, parent: null } })
  }
  const plan = planPrune(await readStoreInventory(store, NO_ABORT), { keepFull: 1 }, Date.parse('2026-01-01'))
  const said: string[] = []
  const exits: number[] = []
  const interruption = listenForSignals(
    { on: () => {}, exit: (code: number) => exits.push(code) } as unknown as NodeJS.Process,
    (text) => said.push(spellCommands(text)),
  )
  const invocation = {
    terminal: { redact: (text: string) => text, interactive: false },
    interruption,
    options: {},
    globals: {},
    env: {},
    args: [],
  } as unknown as Invocation
  const run = openPruneJournal(
    invocation,
    { store: runs, clock, actor: { user: 'ann', host: 'here', pid: 1 } },
    store.location,
    plan,
    {
      keepFull: 1,
    },
  )
  return { store, plan, run, said, exits, interruption, lines: () => readJournal(runs.find(run.id)).lines }
}

/** A store that deletes the manifest of `name` and then fails at its archive. */
const failing = (store: BackupStore, name: string): BackupStore => ({
  ...store,
  remove: async (names, signal) => {
    if (names[0] !== `${name}.manifest.json`) return store.remove(names, signal)
    await store.remove(names.slice(0, 1), signal)
    throw new KdrError('the bucket does not answer', { code: 'store-unreachable', hint: 'check the network' })
  },
})

const thrownBy = (work: Promise<unknown>): Promise<unknown> =>
  work.then(
    () => null,
    (error: unknown) => error,
  )

describe('a prune of backups that does not finish', () => {
  it('counts the deletions made and left, and names the backup that may be partly deleted', async () => {
    const { store, plan, run, lines } = await stage()
    const error = await thrownBy(removeBackups(failing(store, B), listBackupRemovals(plan), run.record, NO_ABORT))
    const told = run.failed(error)
    expect(told).toMatchObject({
      code: 'store-unreachable',
      exit: 'failed',
      message: `kdr could not finish pruning memory: 1 of 3 deletions made, 2 left; ${B} may be partly deleted: the bucket does not answer`,
      hint: `check the network; ${spellCommands(kdr('runs', 'show', run.id))} lists the deleted backups, ${spellCommands(kdr('backup', 'prune', '--store', 'memory'))} makes a new plan`,
    })
    expect([...store.objects.keys()].sort()).toEqual(
      [B, C, D].flatMap((name) => [`${name}.manifest.json`, `${name}.tar.gz`]).sort(),
    )
    expect(lines().at(-2)).toMatchObject({ type: 'step.failed', key: `delete-backup/${B}`, kind: 'failed' })
    expect(lines().at(-1)).toMatchObject({ type: 'run.finished', outcome: 'failed', exitCode: 1 })
  })

  it('does not count as left what another command has deleted since the approval', async () => {
    const { store, plan, run } = await stage()
    const smaller = { ...plan, chains: plan.chains.filter(({ name }) => name !== C) }
    run.replanned(smaller)
    const error = await thrownBy(removeBackups(failing(store, B), listBackupRemovals(smaller), run.record, NO_ABORT))
    expect(run.failed(error)).toMatchObject({ message: expect.stringContaining('1 of 2 deletions made, 1 left') })
  })

  it('passes on an error unchanged if it occurs before the first deletion', async () => {
    const { run } = await stage()
    const refused = new KdrError('the store changed', { code: 'plan-outdated', exit: 'refused' })
    expect(run.failed(refused)).toBe(refused)
  })

  it('reports an interruption, and suggests running kdr backup prune again instead of kdr runs resume', async () => {
    const { store, plan, run, said, exits, interruption } = await stage()
    const record: RemovalJournal = {
      ...run.record,
      recordIntent: (removal) => {
        if (removal.name === B) interruption.raise('SIGINT')
        run.record.recordIntent(removal)
      },
    }
    const pruned = await removeBackups(store, listBackupRemovals(plan), record, interruption.signal)
    expect(summarisePrune(plan, pruned, 'interrupted')).toEqual({
      exit: 'stopped',
      why: '2 deletions made, then interrupted; 1 left',
    })
    interruption.raise('SIGINT')
    expect(spellCommands(said.join('\n'))).toContain('kdr backup prune --store memory makes a new plan')
    expect(said.join('\n')).not.toContain('runs resume')
    expect(exits).toEqual([6])
  })
})
