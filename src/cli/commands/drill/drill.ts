// kdr drill <scenario>: breaks a disposable cluster, recovers it with the same steps as in an incident, and checks a ledger of
// acknowledged records for losses.
import type { DrillRequest } from '../../../drill/drill.ts'
import type { DrillReport } from '../../../drill/report.ts'
import { drillApprover } from '../../../engine/gate.ts'
import type { RunDeps } from '../../../engine/interaction.ts'
import { type Exit, KdrError, usage, wordsOf } from '../../../errors.ts'
import { FAULTS, type Fault } from '../../../ports/faults.ts'
import type { Options } from '../../../scenarios/options.ts'
import { NO_ARCHIVES, NO_SOURCES, runbookOf, type Scenario } from '../../../scenarios/scenario.ts'
import type { Instant } from '../../../units.ts'
import { type Invocation, optionFlag, optionText } from '../../invocation.ts'
import { wrap } from '../../output/text.ts'
import { pastRuns } from '../../run/past-runs.ts'
import { stopDesk } from '../../run/prompter.ts'
import { baselineOf } from '../../run/saved-survey.ts'
import { findScenario, scenarioOptions } from '../../run/scenario-options.ts'
import { openSession, rehearsalDeps } from '../../run/session.ts'
import { chooseStore } from '../../wiring/choose-store.ts'
import { notifierFor } from '../../wiring/notifier.ts'
import { openStore } from '../../wiring/open-store.ts'
import { faultLines } from '../lab/fault-help.ts'
import type { DrillGround } from './cluster.ts'
import { openGround } from './open-cluster.ts'
import { drillLines } from './output.ts'

export const run = async (invocation: Invocation): Promise<Exit> => {
  const { terminal } = invocation
  const entry = await findScenario(invocation.args[0])
  if (optionFlag(invocation, 'fault')) {
    for (const line of [`Faults that lead to ${entry.id}:`, ...faultLines(fitting(entry))]) terminal.out(line)
    return 'ok'
  }
  const named = faultOf(optionText(invocation, 'fault'), entry)
  if (named !== undefined) demandGrant(invocation, entry, named)
  if (entry.rebuilds !== true && optionText(invocation, 'store') !== undefined)
    throw usage(`a drill of ${entry.id} makes no backups`, 'remove --store, or drill complete-loss')
  const ground = await openGround(invocation, entry.drill.services ?? [])
  try {
    const fault = named ?? usualFault(entry, ground)
    demandKnown(fault, entry, ground)
    demandGrant(invocation, entry, fault)
    const session = await openSession(invocation, ground.world, false)
    try {
      const prepares = entry.drill.faults[fault]?.prepares
      const backups = prepares === 'backups' ? await (await import('./backups.ts')).openDrillBackups(invocation, ground) : null
      const deps = await depsOf(
        invocation,
        ground,
        session,
        await runbookOf(entry, { ...NO_SOURCES, archives: backups?.source ?? NO_ARCHIVES }),
        backups !== null,
      )
      const { runDrill } = await import('../../../drill/drill.ts')
      const { prepareSchemas } = await import('../../../drill/schemas.ts')
      const { saveBackups } = await import('../../../drill/backups.ts')
      const report = await runDrill({
        deps,
        ...(prepares === 'schemas' ? { prepare: prepareSchemas(deps, ground.keep) } : {}),
        ...(backups === null ? {} : { save: saveBackups(deps, backups) }),
        faults: ground.faults,
        fault,
        expects: expectedOf(entry, fault, ground),
        kafka: ground.kafka,
        before: ground.phases,
        tell: (line) => tell(invocation, session, line),
      })
      session.close()
      if (terminal.format === 'text')
        for (const line of drillLines(report, { kept: ground.store === null, style: session.style, columns: terminal.columns })) terminal.out(line)
      else terminal.json(report)
      await leaveTrace(invocation, ground, report, session.keeping.clock.now())
      return exitOf(report)
    } finally {
      session.close()
    }
  } finally {
    await ground.close()
  }
}

/**
 * For kdr readiness, from any machine: that of a CronJob ends with the drill. Only a configured test cluster has a store; a drill on a
 * cluster of its own touches nothing else.
 */
const leaveTrace = async (invocation: Invocation, { world }: DrillGround, report: DrillReport, at: Instant): Promise<void> => {
  const { terminal, interruption } = invocation
  if (world.kind !== 'config' || report.result === 'FAIL' || report.outcome !== 'recovered') return
  try {
    const chosen = chooseStore(invocation)
    const [{ leaveDrill }, store] = await Promise.all([import('../../../drill/traces.ts'), openStore(chosen, { create: false })])
    await leaveDrill(store, report, at, interruption.signal).finally(() => store.close())
  } catch (thrown) {
    interruption.signal.throwIfAborted()
    if (thrown instanceof KdrError && thrown.code === 'no-store') return
    terminal.err(...wrap(`note: kdr readiness will know of this drill only on this machine: ${wordsOf(thrown)}`, terminal.columns, '', '  '))
  }
}

const tell = ({ terminal }: Invocation, session: Awaited<ReturnType<typeof openSession>>, line: string): void => {
  if (terminal.quiet) return
  session.renderer.yield()
  terminal.err(`drill: ${line}`)
}

const fitting = ({ drill: { faults } }: Scenario): readonly Fault[] => FAULTS.filter((fault) => fault in faults)

/** Checks `--fault` before the cluster starts: a fault of another scenario would only test that one. Throws `usage`. */
const faultOf = (given: string | undefined, entry: Scenario): Fault | undefined => {
  const fault = FAULTS.find((name) => name === given)
  const hint = `faults that fit ${entry.id}: ${fitting(entry).join(', ')}`
  if (given !== undefined && fault === undefined) throw usage(`there is no fault ${given}`, hint)
  if (fault !== undefined && !(fault in entry.drill.faults)) throw usage(`${fault} does not lead to ${entry.id}`, hint)
  return fault
}

/** The default fault. Kubernetes restarts killed pods itself, before kdr could recover them, so that it needs another one. */
const usualFault = ({ drill }: Scenario, { world: { ports } }: DrillGround): Fault => {
  const fault = ports.platform.kind === 'kubernetes' ? (drill.revived ?? drill.usual) : drill.usual
  return ports.coordination === null ? (drill.kraft ?? fault) : fault
}

/** The faults of the scenario that kdr can cause on this cluster and that the platform does not repair itself. */
const fittingHere = (entry: Scenario, { faults, world }: DrillGround): readonly Fault[] =>
  fitting(entry).filter((fault) => faults.known.includes(fault) && entry.drill.faults[fault]?.undoneOn !== world.ports.platform.kind)

const expectedOf = ({ drill: { faults } }: Scenario, fault: Fault, { world }: DrillGround): NonNullable<DrillRequest<Options>['expects']> => {
  const { refusedOn = [], ...expected } = faults[fault] ?? {}
  return refusedOn.includes(world.ports.platform.kind) ? { ...expected, outcome: 'refused' } : expected
}

/** Throws `not-on-this-platform` (exit usage). */
const demandKnown = (fault: Fault, entry: Scenario, ground: DrillGround): void => {
  const here = fittingHere(entry, ground)
  if (here.includes(fault)) return
  const { name, ports } = ground.world
  const why = ground.faults.known.includes(fault) ? 'would be repaired by the platform on' : 'is not possible on'
  throw usage(
    `${fault} ${why} ${name} (${ports.platform.kind})`,
    here.length === 0 ? `no fault of ${entry.id} is possible there` : `faults of ${entry.id} that are possible there: ${here.join(', ')}`,
    'not-on-this-platform',
  )
}

const grantsLoss = (invocation: Invocation): boolean => optionText(invocation, 'allow') === 'lose-data'

/** If the recovery gives up records, the operator must allow that first, even on a drill's own cluster. Throws `usage`. */
const demandGrant = (invocation: Invocation, { drill: { faults } }: Scenario, fault: Fault): void => {
  if (faults[fault]?.loses === true && !grantsLoss(invocation))
    throw usage(`the recovery from ${fault} loses acknowledged records; even a drill needs your permission for that`, 'add --allow lose-data')
}

/** The same parts as in an incident, but without questions: the drill approves every change of its own cluster. */
const depsOf = async (
  invocation: Invocation,
  ground: DrillGround,
  session: Awaited<ReturnType<typeof openSession>>,
  scenario: RunDeps<Options>['scenario'],
  /** Only records are lost that the drill itself wrote after its last backup. */
  losesItsOwn: boolean,
): Promise<RunDeps<Options>> => {
  const { world, write } = ground
  const store = ground.store ?? session.keeping.store
  const { identity } = await world.ports.platform.identity(invocation.interruption.signal)
  return {
    ...rehearsalDeps(invocation, world, session, scenario, await scenarioOptions(world.settings, {})),
    write,
    baseline: baselineOf(world),
    store,
    lock: world.lock,
    notifier: await notifierFor(invocation, world, true),
    approver: drillApprover(losesItsOwn || grantsLoss(invocation)),
    desk: stopDesk,
    mode: 'drill',
    takeOver: null,
    pastRunsSeconds: pastRuns(store, scenario.id, identity),
    pace: { poll: 500, heartbeat: 15_000 },
    timeout: world.timeout,
  }
}

const exitOf = ({ result, outcome }: DrillReport): Exit => {
  if (result === 'PASS') return 'ok'
  return outcome === 'unknown' ? 'unknown' : 'failed'
}
