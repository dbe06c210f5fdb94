// The manual's examples of output. Each one plays an incident on a simulated cluster, and prints it with the functions
// that its command uses.
import { scanBackupStore } from '../../src/backup/read/catalog.ts'
import { formatAssessment } from '../../src/cli/commands/assess/output.ts'
import { formatBackupList, toBackupListRow } from '../../src/cli/commands/backup/output.ts'
import { formatChallenge, formatChange, formatPlan } from '../../src/cli/output/question.ts'
import { formatRunEnding } from '../../src/cli/output/run-messages.ts'
import { loadTextStyle } from '../../src/cli/output/text.ts'
import type { RunEvent } from '../../src/engine/events.ts'
import type { Approver, RunDeps } from '../../src/engine/interaction.ts'
import { executeRun } from '../../src/engine/runner.ts'
import { spellCommands } from '../../src/model/advice.ts'
import type { Fault } from '../../src/ports/faults.ts'
import { SCENARIOS } from '../../src/scenarios/index.ts'
import { loadRunbook } from '../../src/scenarios/shared/scenario.ts'
import { assessLosses } from '../../src/steps/checks/assess-loss.ts'
import { takeSavedSurvey } from '../../src/survey/saved-survey.ts'
import { minutes, seconds } from '../../src/units.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { openBackedUpCluster } from '../simulated/complete-loss-setup.ts'
import { composeRun, openSimulation } from '../simulated/harness.ts'
import { SimPair } from '../simulated/pair.ts'
import { backUpSimulation, openSourceCluster } from '../simulated/restore-setup.ts'
import type { Simulation } from '../simulated/simulation.ts'

const COLUMNS = 100
const OMITTED = '…'
const style = await loadTextStyle({ colour: false, unicode: true })
const layout = { terminal: { columns: COLUMNS, rows: 40, unicode: true }, style }

/**
 * Runs with an operator who agrees to everything. `shows` is what comes before the ending: the first plan, or the
 * questions about a loss.
 */
const showRun = async <Options>(deps: RunDeps<Options>, shows: 'plan' | 'loss') => {
  const lines: string[] = []
  const events: RunEvent[] = []
  const approver: Approver = {
    needsPlan: true,
    ask: async (gate, _, plan) => {
      if (shows === 'plan' && plan !== undefined && lines.length === 0)
        lines.push(OMITTED, ...formatPlan(layout, plan).lines)
      if (shows === 'loss' && gate.effect === 'lose-data')
        lines.push(OMITTED, ...formatChange(layout, gate), `? ${formatChallenge(gate)} ${gate.challenge}`)
      return { approved: true, by: 'operator', answer: gate.challenge ?? 'y' }
    },
  }
  const record = (event: RunEvent): void => {
    deps.events(event)
    events.push(event)
  }
  const result = await executeRun({ ...deps, mode: 'interactive', approver, events: record })
  if (result.exit !== 'ok') throw new Error(`the example ends with ${result.exit}: ${result.why}`)
  const ending = formatRunEnding(
    events.findLast((event) => event.type === 'run.finished')!,
    events.find((event) => event.type === 'run.started')!,
    { columns: COLUMNS },
  )
  const all = [...lines, OMITTED, ...ending]
  return all.filter((line, at) => line !== '' || all[at - 1] !== OMITTED)
}

const breakCluster = async (fault: Fault, simulation = openSimulation()): Promise<Simulation> => {
  await simulation.faults.inject(fault, {}, NO_ABORT)
  await simulation.clock.sleep(seconds(30))
  return simulation
}

const composeRecovery = async (id: string, simulation: Simulation, given: Parameters<typeof composeRun>[1] = {}) =>
  composeRun(simulation, { scenario: await loadRunbook(SCENARIOS.find((each) => each.id === id)!), ...given }).deps

/** By the name after `example=` in a page. */
export const EXAMPLES: Readonly<Record<string, () => Promise<readonly string[]>>> = {
  'single-broker': async () =>
    showRun(await composeRecovery('single-broker', await breakCluster('kill-broker')), 'plan'),

  failover: async () => {
    const pair = await (await new SimPair().warmUp()).losePrimary()
    return showRun(pair.compose('failover').deps, 'loss')
  },

  'backup-list': async () => {
    const { simulation, store } = await openBackedUpCluster()
    await simulation.clock.sleep(minutes(10))
    await backUpSimulation(simulation, store, 'incremental')
    const { backups } = await scanBackupStore(store, NO_ABORT)
    return formatBackupList(
      backups.map((backup) => toBackupListRow(backup)),
      simulation.clock.now() + minutes(2),
      COLUMNS,
    )
  },

  assess: async () => {
    const { ports, write, clock, identity } = await openSourceCluster()
    const takeSurvey = () => takeSavedSurvey(ports, { cluster: identity.cluster, timeout: minutes(1) }, NO_ABORT)
    const against = { kind: 'survey', name: 'before.json', survey: await takeSurvey() } as const
    await write.restore.deleteTopics(['people'], NO_ABORT)
    await clock.sleep(minutes(1))
    const losses = await assessLosses(ports.kafka, { against, now: await takeSurvey(), restored: [] }, NO_ABORT)
    return spellCommands(
      formatAssessment(
        losses,
        { backup: null, missing: [], uncompared: [] },
        { because: null, commands: ports.platform.commands, style, columns: COLUMNS },
      ),
    )
  },
}
