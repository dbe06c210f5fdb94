// A shop whose recoveries run as operations, so that they write the note of each load.
import { expect } from 'vitest'
import { planStorePrune } from '../../src/backup/prune/plan-store.ts'
import { listBackupRemovals } from '../../src/backup/prune/remove.ts'
import { createCatalogCache } from '../../src/backup/read/catalog-cache.ts'
import { readAllNotes } from '../../src/backup/store/reset-notes.ts'
import type { RunEvent } from '../../src/engine/events.ts'
import type { OperationPorts } from '../../src/operations/ports.ts'
import { recover } from '../../src/operations/recover/recover.ts'
import { noteLosses } from '../../src/operations/resets/notes.ts'
import { topicScenario } from '../../src/scenarios/topic/index.ts'
import { DATA_REPORT_TASK_ID, type DataRecoveryOptions, type TopicReport } from '../../src/steps/data-context.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { Shop } from './data-recovery-setup.ts'
import { openPorts } from './operations.ts'
import { composeRestore } from './restore-setup.ts'

interface RunTwists {
  /** The task after whose action kdr is killed. */
  readonly killAfter?: string
  /** Is called with each event of the run. */
  readonly onEvent?: (event: RunEvent) => void
  readonly takeOver?: string | undefined
}

export class NotingShop extends Shop {
  /** Opens the ports as the command line does, which writes the note of each load. */
  async connect(events: (event: RunEvent) => void = () => {}): Promise<OperationPorts> {
    const opened = openPorts({ ...composeRestore(this.simulation, this.store, {}).deps, events })
    const target = { world: await opened.openWorld('write'), access: opened.stores.choose(), ports: opened }
    const note: OperationPorts['noteTopicRestore'] = (_, __, loaded) =>
      noteLosses({ ...target, interrupt: NO_ABORT, loaded }, 'restore', NO_ABORT)
    const findRun: OperationPorts['findRun'] = async (run) => ({
      ...(await opened.findRun(run)),
      openCluster: () => ({ ports, store: undefined }),
    })
    const ports = { ...opened, noteTopicRestore: note, findRun }
    return ports
  }

  async recoverTopic(flags: Partial<DataRecoveryOptions> = {}, { killAfter, takeOver, onEvent }: RunTwists = {}) {
    let report: TopicReport | undefined
    const ports = await this.connect((event) => {
      if (event.type === 'step.settled' && event.step === DATA_REPORT_TASK_ID) report = event.target as TopicReport
      onEvent?.(event)
      if (event.type === 'step.acted' && event.step === killAfter) this.simulation.kill()
    })
    const data = { store: 'memory', name: 'orders', backup: null, toTime: null, ...flags }
    const result = await recover({ scenario: topicScenario, choices: { data }, takeOver }, ports)
    await this.simulation.clock.sleep(1000)
    return { ...result, report }
  }

  async recoverWell(flags: Partial<DataRecoveryOptions> = {}) {
    const { exit, why, report } = await this.recoverTopic(flags)
    expect(exit, why).toBe('ok')
    return report
  }

  async listKeys(): Promise<readonly string[]> {
    return (await this.readKeys()).flat().sort()
  }

  get id() {
    return this.simulation.state.topics.get('orders')?.id
  }

  async listLoadNotes() {
    const notes = await readAllNotes(this.store, NO_ABORT)
    return notes.filter(({ kind }) => kind === 'loaded').sort((one, other) => one.at - other.at)
  }

  deleteObjects(prefix: string): void {
    for (const name of this.store.objects.keys()) if (name.startsWith(prefix)) this.store.objects.delete(name)
  }

  /** Returns the backups that `--keep-full 1` would delete. */
  async listPrunable(forget: readonly string[] = []): Promise<readonly string[]> {
    const query = { now: this.simulation.clock.now(), cache: createCatalogCache() }
    const plan = await planStorePrune(this.store, { keepFull: 1, forget, forgetsAhead: true }, query, NO_ABORT)
    return listBackupRemovals(plan).map(({ name }) => name)
  }
}
