// Every command that kdr prints about a cluster parses, and selects that cluster although the configuration has another
// default. After a refusal the advice is the diagnosis's, and a repetition keeps the operator's choices. Each fault
// meets the diagnosis and two scenarios in turn; KDR_PAIRS=all gives it all of them.
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, it } from 'vitest'
import type { Invocation } from '../../../src/cli/invocation.ts'
import { formatRunEnding } from '../../../src/cli/output/run-messages.ts'
import { validateScenarioFlags } from '../../../src/cli/run/scenario.ts'
import { selectCluster } from '../../../src/cli/wiring/select-cluster.ts'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { inspect } from '../../../src/engine/task.ts'
import { onKdrError } from '../../../src/errors.ts'
import { resolveScenario } from '../../../src/operations/recover/options.ts'
import { getFaultRecipe } from '../../../src/ports/faults.ts'
import { SCENARIOS } from '../../../src/scenarios/index.ts'
import { loadRunbook } from '../../../src/scenarios/shared/scenario.ts'
import { seconds } from '../../../src/units.ts'
import { expectSameRequest, findPrintedCommands, parseCommand } from '../../helpers/advised-command.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { createSuiteFolder } from '../../helpers/temp-folder.ts'
import { composeRebuild, openBackedUpCluster } from '../complete-loss-setup.ts'
import { formatScreen, readDiagnosisView } from '../diagnose-screen.ts'
import { type ComposedRun, composeRun, makeGrantApprover, openSimulation } from '../harness.ts'
import type { Simulation } from '../simulation.ts'

const RECOVERIES = SCENARIOS.filter(({ rebuilds }) => rebuilds !== true)
const EVERY_NTH = process.env['KDR_PAIRS'] === 'all' ? 1 : 3

const home = createSuiteFolder('advice')
const [config, store, timeout] = [join(home, 'two.yaml'), join(home, 'store'), seconds(45)]
const described = (project: string) => ({ platform: { docker: { project } } })
writeFileSync(config, JSON.stringify({ default: 'prod', clusters: { prod: described('a'), staging: described('b') } }))

const checked = new Set<string>()

const expectCommandsToSelect = async (cluster: string, printed: unknown): Promise<void> => {
  for (const { line, words, input } of findPrintedCommands(printed)) {
    if (checked.has(`${cluster} ${line}`)) continue
    checked.add(`${cluster} ${line}`)
    const { args, options } = await parseCommand(words)
    expect(options.config, input).toBe(config)
    if (words[0] === 'recover') validateScenarioFlags(args[0] ? resolveScenario(args[0]) : null, options as object)
    if (/^(recover|diagnose|doctor|runs resume)/.test(line)) expect(options, input).toMatchObject({ store, timeout })
    // A drill makes a cluster of its own, and would break one that it is given.
    if (words[0] === 'drill') {
      expect(options.cluster, input).toBeUndefined()
      continue
    }
    // The journal of a run names its cluster.
    if (words[0] === 'runs' && args[0] !== undefined) continue
    const invocation = { options, globals: options, env: { HOME: home }, terminal: { registerSecrets: () => {} } }
    const chosen = await selectCluster(
      invocation as unknown as Invocation,
      { list: () => [], find: () => null },
      'write',
    )
    expect(chosen.name, input).toBe(cluster)
  }
}

const expectGoodAdvice = async (
  cluster: string,
  simulation: Simulation,
  { deps, events }: ComposedRun,
  isDryRun: boolean,
) => {
  const { outcome, hint, why } = await (isDryRun ? rehearse({ ...deps, isDryRun }) : executeRun(deps))
  const started = events.find((event) => event.type === 'run.started') ?? null
  const ending = events.flatMap((event) =>
    event.type === 'run.finished' ? formatRunEnding(event, started, { columns: 80, selection: deps.selection }) : [],
  )
  await expectCommandsToSelect(cluster, [events, ending])
  await expectSameRequest(deps.selection?.typed ?? [], [events, ending])
  const [, pasted] = ending.flatMap((line) => /^Next: kdr (.*)/.exec(line) ?? [])
  if (pasted !== undefined) await parseCommand(pasted.split(' '))
  expect(JSON.stringify([events, ending])).not.toMatch(/\\ud[bf]f/)
  if (outcome !== 'refused' || events.some((event) => event.type === 'run.finished' && event.exitCode === 4)) return
  const { next, command } = await readDiagnosisView(simulation, deps.selection)
  if (next[0] !== 'recover') return
  if (next[1] === deps.scenario.id) expect(hint, why).not.toBe(command)
  else expect(hint, why).toBe(command)
}

describe.each([
  ['zookeeper', { name: 'staging' }],
  ['kraft', { name: 'shop', flags: ['--project', 'shop'] }],
] as const)("kdr's advice in a %s cluster that was selected with the options %j", (mode, cluster) => {
  const selection = { cluster, config, store, timeout }
  const open = () => openSimulation({ mode, registries: 2, partitions: 3 })
  const faults = open().faults.supported.filter((fault) => getFaultRecipe(fault).hits !== 'data')

  it.each([...faults.entries()])(
    'names the same cluster in every command that it prints after fault %i, %s',
    async (row, fault) => {
      const simulation = open()
      // A cluster that cannot have the fault stays healthy, and is refused too.
      await simulation.faults.inject(fault, {}, NO_ABORT).catch(onKdrError(NO_ABORT, () => {}))
      await simulation.clock.sleep(seconds(30))
      const view = await readDiagnosisView(simulation, selection)
      const json = [view.instead, view.next.length > 0 && `kdr ${view.next.join(' ')}`, view.diagnosis.incidents]
      await expectCommandsToSelect(cluster.name, [json, await formatScreen(view), await formatScreen(view, true)])
      for (const [column, entry] of RECOVERIES.entries()) {
        if ((row + column) % EVERY_NTH !== 0) continue
        const given = {
          selection: { ...selection, typed: ['recover', entry.id, '--stall-timeout', '7m', '--force', 'min-isr'] },
          scenario: await loadRunbook(entry),
          approver: makeGrantApprover('simulated'),
          pace: { poll: seconds(10), heartbeat: seconds(60) },
        }
        await expectGoodAdvice(
          cluster.name,
          simulation,
          composeRun(simulation.beside(), given),
          (row + column) % 2 === 0,
        )
      }
    },
  )

  it('advises a single-broker recovery of the same cluster when complete-loss is run with only one broker down', async () => {
    const loss = await openBackedUpCluster({ mode })
    await loss.simulation.faults.inject('kill-broker', { broker: 2 }, NO_ABORT)
    await loss.simulation.clock.sleep(seconds(30))
    const { deps, events } = composeRebuild(loss, {}, { approver: makeGrantApprover('simulated') })
    const { hint } = await executeRun({ ...deps, selection })
    expect(JSON.stringify(events)).not.toContain('recover multi-broker')
    expect(hint).toMatch(/^kdr recover single-broker --broker 2 /)
    await expectCommandsToSelect(cluster.name, events)
  })

  it('includes the advice of the step that refused to continue, even if the diagnosis advises another command', async () => {
    const simulation = open()
    await simulation.faults.inject('kill-broker', { broker: 2 }, NO_ABORT)
    await simulation.clock.sleep(seconds(30))
    const scenario = await loadRunbook(resolveScenario('schema-registry'))
    const refuse = inspect({
      id: 'refuse',
      title: 'Refuse',
      why: 'A test.',
      budget: { expected: 1, deadline: seconds(1) },
      resolve: async () => ({ blocked: 'no', hint: 'add --gone 2' }),
      summary: () => '',
    })
    const { deps, events } = composeRun(simulation, {
      scenario: { ...scenario, steps: () => [refuse] },
      approver: makeGrantApprover('simulated'),
    })
    expect((await executeRun(deps)).hint).toMatch(/^kdr recover single-broker /)
    expect(events).toContainEqual(expect.objectContaining({ text: 'the step that refused advises: add --gone 2' }))
  })

  it('fails the check of these tests if a printed command does not name the cluster', () =>
    expect(expectCommandsToSelect(cluster.name, `run kdr verify --config ${config}`)).rejects.toThrow(/'prod'/))
})
