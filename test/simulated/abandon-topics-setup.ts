// A rebuild that was killed part-way, and `kdr runs abandon` for it.
import { expect } from 'vitest'
import { openArchiveSource } from '../../src/backup/open/archive-source.ts'
import { scanBackupStore } from '../../src/backup/read/catalog.ts'
import { isSavedCopy } from '../../src/backup/read/chain-ids.ts'
import type { AbandonOptions } from '../../src/engine/abandonment.ts'
import { createGrantApprover } from '../../src/engine/approval.ts'
import type { RunEvent } from '../../src/engine/events.ts'
import type { RunDeps } from '../../src/engine/interaction.ts'
import { executeRun } from '../../src/engine/runner.ts'
import { isInfrastructureTopic } from '../../src/model/contents.ts'
import { formatFollowUp } from '../../src/model/verdict.ts'
import { NO_SCENARIO_SOURCES, type ScenarioSources } from '../../src/scenarios/shared/scenario.ts'
import type { MemoryStore } from '../helpers/memory-store.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { composeAbandon } from './abandon-and-recover.ts'
import { parseAcl } from './authorizer.ts'
import { composeRun, openSimulation } from './harness.ts'
import { onceAt, openLiveLoss } from './live-clients-setup.ts'
import { withSurroundings } from './operations.ts'
import { composeRestore, dumpPartition } from './restore-setup.ts'
import type { Simulation } from './simulation.ts'

export const APP_ACLS = [parseAcl('ALLOW User:app ALL TOPIC *')]

const GRANTS = createGrantApprover(
  { allow: ['restart', 'change', 'delete', 'lose-data'], confirm: 'simulated', acceptLoss: ['all'] },
  'simulated',
)

interface Cluster {
  readonly simulation: Simulation
  readonly store: MemoryStore
}

interface AbandonCommand extends Partial<AbandonOptions> {
  /** Runs while kdr waits for the answer to its first question. */
  readonly atQuestion?: () => unknown
  readonly onEvent?: (event: RunEvent) => unknown
  readonly resume?: string
  readonly sources?: Partial<ScenarioSources>
}

export const composeTopicAbandon = async ({ simulation, store }: Cluster, run: string, command: AbandonCommand) => {
  const { atQuestion, onEvent, resume: _, sources: given, ...options } = command
  const sources: ScenarioSources = {
    ...NO_SCENARIO_SOURCES,
    archives: openArchiveSource(store, null, simulation.clock, { dryRun: true }),
    openStore: async () => ({
      store,
      keyring: null,
      saveOptions: async () => ({ encryption: null, kdrVersion: '0', holder: 'test' }),
    }),
    ...given,
  }
  const deps = await composeAbandon(composeRun(simulation).deps as RunDeps<unknown>, run, { sources, options })
  const scenario = withSurroundings(deps.scenario, { backups: store })
  const questions: string[] = []
  const ask: typeof GRANTS.ask = async (gate, ...rest) => {
    if (questions.push(gate.text.join('\n')) === 1) await atQuestion?.()
    return GRANTS.ask(gate, ...rest)
  }
  return {
    deps: { ...deps, scenario, approver: { ...GRANTS, ask }, events: (event: RunEvent) => void onEvent?.(event) },
    questions,
  }
}

/** Abandons the run without a terminal. */
export const abandon = async (cluster: Cluster, run: string, command: AbandonCommand) => {
  const { deps, questions } = await composeTopicAbandon(cluster, run, command)
  const result = await executeRun(deps, command.resume)
  const toDo = (result.verdict.followUps ?? []).map((each) => formatFollowUp(each)).join('\n')
  return { ...result, questions, toDo }
}

type LiveLoss = Awaited<ReturnType<typeof openLiveLoss>>

export const openLoss = (isFenced: boolean): Promise<LiveLoss> =>
  openLiveLoss(isFenced ? { rights: { acls: APP_ACLS } } : {})

/** Kills a rebuild when it reaches this task, and returns its id. */
export const killRebuild = async (loss: LiveLoss, step: string, given: Parameters<LiveLoss['run']>[0] = {}) => {
  const kill = onceAt(step, () => loss.simulation.kill())
  const running = loss.run({ ...given, client: (...now) => Promise.all([given.client?.(...now), kill(...now)]) })
  await expect(running).rejects.toThrow('killed')
  loss.simulation = loss.simulation.reboot()
  return loss.simulation.store.list()[0] ?? ''
}

export const listTopics = ({ simulation }: Cluster): readonly string[] =>
  [...simulation.state.topics.keys()].filter((name) => !isInfrastructureTopic(name)).sort()

export const listAcls = ({ simulation }: Cluster) => [...(simulation.state.security.acls?.values() ?? [])]

export const listCopies = async ({ store }: Cluster): Promise<readonly string[]> =>
  (await scanBackupStore(store, NO_ABORT)).backups.filter(isSavedCopy).map(({ name }) => name)

/** Restores each saved copy that the text names into another cluster, and returns the records of a topic's partition 0. */
export const readNamedCopies = async (cluster: Cluster, text: string, topic: string): Promise<string> => {
  const records: string[] = []
  for (const name of (await listCopies(cluster)).filter((each) => text.includes(each))) {
    const other = openSimulation({ topics: [], groups: [] })
    await executeRun(composeRestore(other, cluster.store, { name }).deps)
    if (other.state.topics.has(topic)) records.push(...(await dumpPartition(other, topic, 0)))
  }
  return records.join('\n')
}
