// kdr drill <scenario>: breaks a disposable cluster, recovers it with the same steps as in an incident, and checks a
// ledger of acknowledged records for losses.
import { compact } from '../../../collections.ts'
import type { DrillRequest } from '../../../drill/drill.ts'
import type { DrillReport } from '../../../drill/report.ts'
import { ALL_PARTITIONS } from '../../../engine/accepted-loss.ts'
import { createDrillApprover } from '../../../engine/approval.ts'
import type { RunDeps } from '../../../engine/interaction.ts'
import { type ExitName, errorMessage, KdrError, usageError } from '../../../errors.ts'
import { shellQuote } from '../../../model/escaping.ts'
import { ALL_FAULTS, type Fault } from '../../../ports/faults.ts'
import { loadRunbook, NO_ARCHIVES, NO_SCENARIO_SOURCES, type RecoveryOptions, type Scenario } from '../../../scenarios/scenario.ts'
import { type Instant, plural } from '../../../units.ts'
import { formatFaultList } from '../../flags.ts'
import { getTextOption, type Invocation, isFlagSet } from '../../invocation.ts'
import { formatDurationSeconds } from '../../output/run-messages.ts'
import { formatTable, type TextStyle, wrapText } from '../../output/text.ts'
import { STOP_ON_FAILURE } from '../../run/approval.ts'
import { listPastRtoSeconds } from '../../run/history.ts'
import { createBaselineCapture } from '../../run/saved-survey.ts'
import { buildScenarioOptions, resolveScenario } from '../../run/scenario.ts'
import { buildRehearsalDeps, openRunSession } from '../../run/session.ts'
import { chooseBackupStore, openBackupStore } from '../../wiring/backup-store.ts'
import { openRunNotifier } from '../../wiring/world.ts'
import { type DrillCluster, openDrillCluster } from './cluster.ts'

const formatAcceptedLoss = (names: readonly string[]): string =>
  names.includes(ALL_PARTITIONS) ? 'records that no backup has, approved at the gate' : `records of ${names.length} partitions, each approved at the gate`

interface DrillReportLayout {
  /** The run folder outlives the drill. */
  readonly kept: boolean
  readonly style: TextStyle
  readonly columns: number
}

const formatDrillReport = (report: DrillReport, { kept, style, columns }: DrillReportLayout): readonly string[] => {
  const { ledger, diagnosis, problems } = report
  const unread = Object.keys(ledger.unread).length
  const head = report.result === 'PASS' ? style.green(`${style.ok} DRILL PASSED`) : style.red(`${style.bad} DRILL FAILED`)
  const rows = compact([
    ['Broken', `${report.broken.join(', ')} (${report.fault}), Kafka ${report.kafka}, ${report.platform}`],
    [
      'Diagnosis',
      diagnosis.right
        ? `right: ${diagnosis.got}${diagnosis.first === diagnosis.got ? '' : ` (at first ${diagnosis.first})`}`
        : `WRONG: ${diagnosis.got}, expected ${diagnosis.expected}`,
    ],
    [
      'Recovery',
      `${report.outcome}${report.outcome === 'refused' && report.expectedOutcome === 'refused' ? `, as expected of ${report.fault}` : ''}${report.rtoSeconds === null || report.outcome !== 'recovered' ? '' : `, RTO ${formatDurationSeconds(report.rtoSeconds)}`}`,
    ],
    [
      'Ledger',
      `${ledger.acknowledged} acknowledged, ${ledger.lost} lost, ${ledger.duplicated} duplicated${unread === 0 ? '' : `; ${plural(unread, 'partition')} not read`}`,
    ],
    [
      'Assessed',
      report.assessment.lost === null
        ? 'unknown: kdr assess cannot tell what was lost'
        : `${report.assessment.lost} records lost since before the fault, by kdr assess`,
    ],
    report.lossAccepted.length > 0 && ['Given up', formatAcceptedLoss(report.lossAccepted)],
    ...(kept
      ? [
          ['Record', `kdr runs show ${shellQuote(report.run)}`],
          ['Report', `kdr runs report ${shellQuote(report.run)}`],
        ]
      : []),
  ])
  const phases = formatTable(report.phases.map(({ name, seconds }) => [`  ${name}`, formatDurationSeconds(seconds)]))
  return [
    '',
    `${head}: ${report.scenario}`,
    ...formatTable(rows),
    'Phases',
    ...phases,
    ...problems.flatMap((problem) => wrapText(`${style.bad} ${problem}`, columns, '', '  ')),
  ]
}

export const run = async (invocation: Invocation): Promise<ExitName> => {
  const { terminal } = invocation
  const entry = await resolveScenario(invocation.args[0])
  if (isFlagSet(invocation, 'fault')) {
    for (const line of [`Faults that lead to ${entry.id}:`, ...formatFaultList(listScenarioFaults(entry))]) terminal.out(line)
    return 'ok'
  }
  const named = parseFaultFlag(getTextOption(invocation, 'fault'), entry)
  if (named !== undefined) requireLossGrant(invocation, entry, named)
  if (entry.rebuilds !== true && getTextOption(invocation, 'store') !== undefined)
    throw usageError(`a drill of ${entry.id} makes no backups`, 'remove --store, or drill complete-loss')
  const drillCluster = await openDrillCluster(invocation, entry.drill.services ?? [])
  try {
    const fault = named ?? chooseDefaultFault(entry, drillCluster)
    requirePossibleFault(fault, entry, drillCluster)
    requireLossGrant(invocation, entry, fault)
    const session = await openRunSession(invocation, drillCluster.world, false)
    try {
      const prepares = entry.drill.faults[fault]?.prepares
      const backups = prepares === 'backups' ? await (await import('./cluster.ts')).openDrillBackups(invocation, drillCluster) : null
      const deps = await buildDrillDeps(
        invocation,
        drillCluster,
        session,
        await loadRunbook(entry, { ...NO_SCENARIO_SOURCES, archives: backups?.source ?? NO_ARCHIVES }),
        backups !== null,
      )
      const { runDrill } = await import('../../../drill/drill.ts')
      const { prepareDrillSchemas } = await import('../../../drill/prepare.ts')
      const { createDrillBackups } = await import('../../../drill/prepare.ts')
      const report = await runDrill({
        deps,
        ...(prepares === 'schemas' ? { prepare: prepareDrillSchemas(deps, drillCluster.saveFile) } : {}),
        ...(backups === null ? {} : { save: createDrillBackups(deps, backups) }),
        faults: drillCluster.faults,
        fault,
        expects: getExpectedResult(entry, fault, drillCluster),
        kafka: drillCluster.kafka,
        before: drillCluster.phases,
        onPhase: (line) => printDrillProgress(invocation, session, line),
      })
      session.close()
      if (terminal.format === 'text')
        for (const line of formatDrillReport(report, { kept: drillCluster.store === null, style: session.style, columns: terminal.columns })) terminal.out(line)
      else terminal.json(report)
      await recordDrillResult(invocation, drillCluster, report, session.localState.clock.now())
      return getDrillExit(report)
    } finally {
      session.close()
    }
  } finally {
    await drillCluster.close()
  }
}

/**
 * Stores the result, so that kdr readiness finds it from any machine: the pod of a CronJob ends with the drill. Only a configured test cluster has a store; a
 * drill on a cluster of its own touches nothing else.
 */
const recordDrillResult = async (invocation: Invocation, { world }: DrillCluster, report: DrillReport, at: Instant): Promise<void> => {
  const { terminal, interruption } = invocation
  if (world.kind !== 'config' || report.result === 'FAIL' || report.outcome !== 'recovered') return
  try {
    const chosen = chooseBackupStore(invocation)
    const [{ storeDrillReport }, store] = await Promise.all([import('../../../drill/report.ts'), openBackupStore(chosen, { create: false })])
    await storeDrillReport(store, report, at, interruption.signal).finally(() => store.close())
  } catch (error) {
    interruption.signal.throwIfAborted()
    if (error instanceof KdrError && error.code === 'no-store') return
    terminal.err(...wrapText(`note: kdr readiness will know of this drill only on this machine: ${errorMessage(error)}`, terminal.columns, '', '  '))
  }
}

const printDrillProgress = ({ terminal }: Invocation, session: Awaited<ReturnType<typeof openRunSession>>, line: string): void => {
  if (terminal.quiet) return
  session.renderer.yield()
  terminal.err(`drill: ${line}`)
}

const listScenarioFaults = ({ drill: { faults } }: Scenario): readonly Fault[] => ALL_FAULTS.filter((fault) => fault in faults)

/** Checks `--fault` before the cluster starts: a fault of another scenario would only test that one. Throws `usageError`. */
const parseFaultFlag = (given: string | undefined, entry: Scenario): Fault | undefined => {
  const fault = ALL_FAULTS.find((name) => name === given)
  const hint = `faults that fit ${entry.id}: ${listScenarioFaults(entry).join(', ')}`
  if (given !== undefined && fault === undefined) throw usageError(`there is no fault ${given}`, hint)
  if (fault !== undefined && !(fault in entry.drill.faults)) throw usageError(`${fault} does not lead to ${entry.id}`, hint)
  return fault
}

/** The default fault. Kubernetes restarts killed pods itself, before kdr could recover them, so that it needs another one. */
const chooseDefaultFault = ({ drill }: Scenario, { world: { ports } }: DrillCluster): Fault => {
  const fault = ports.platform.kind === 'kubernetes' ? (drill.revived ?? drill.usual) : drill.usual
  return ports.coordination === null ? (drill.kraft ?? fault) : fault
}

/** The faults of the scenario that kdr can cause on this cluster and that the platform does not repair itself. */
const listPossibleFaults = (entry: Scenario, { faults, world }: DrillCluster): readonly Fault[] =>
  listScenarioFaults(entry).filter((fault) => faults.supported.includes(fault) && entry.drill.faults[fault]?.undoneOn !== world.ports.platform.kind)

const getExpectedResult = ({ drill: { faults } }: Scenario, fault: Fault, { world }: DrillCluster): NonNullable<DrillRequest<RecoveryOptions>['expects']> => {
  const { refusedOn = [], ...expected } = faults[fault] ?? {}
  return refusedOn.includes(world.ports.platform.kind) ? { ...expected, outcome: 'refused' } : expected
}

/** Throws `not-on-this-platform` (exit usage). */
const requirePossibleFault = (fault: Fault, entry: Scenario, drillCluster: DrillCluster): void => {
  const possible = listPossibleFaults(entry, drillCluster)
  if (possible.includes(fault)) return
  const { name, ports } = drillCluster.world
  const why = drillCluster.faults.supported.includes(fault) ? 'would be repaired by the platform on' : 'is not possible on'
  throw usageError(
    `${fault} ${why} ${name} (${ports.platform.kind})`,
    possible.length === 0 ? `no fault of ${entry.id} is possible there` : `faults of ${entry.id} that are possible there: ${possible.join(', ')}`,
    'not-on-this-platform',
  )
}

const isLossAllowed = (invocation: Invocation): boolean => getTextOption(invocation, 'allow') === 'lose-data'

/** If the recovery gives up records, the operator must allow that first, even on a drill's own cluster. Throws `usageError`. */
const requireLossGrant = (invocation: Invocation, { drill: { faults } }: Scenario, fault: Fault): void => {
  if (faults[fault]?.loses === true && !isLossAllowed(invocation))
    throw usageError(`the recovery from ${fault} loses acknowledged records; even a drill needs your permission for that`, 'add --allow lose-data')
}

/** The same dependencies as in an incident, but without questions: the drill approves every change of its own cluster. */
const buildDrillDeps = async (
  invocation: Invocation,
  drillCluster: DrillCluster,
  session: Awaited<ReturnType<typeof openRunSession>>,
  scenario: RunDeps<RecoveryOptions>['scenario'],
  /** Only records are lost that the drill itself wrote after its last backup. */
  losesItsOwn: boolean,
): Promise<RunDeps<RecoveryOptions>> => {
  const { world, write } = drillCluster
  const store = drillCluster.store ?? session.localState.store
  const { identity } = await world.ports.platform.identity(invocation.interruption.signal)
  return {
    ...buildRehearsalDeps(invocation, world, session, scenario, await buildScenarioOptions(world.settings, {})),
    write,
    baseline: createBaselineCapture(world),
    store,
    lock: world.lock,
    notifier: await openRunNotifier(invocation, world, true),
    approver: createDrillApprover(losesItsOwn || isLossAllowed(invocation)),
    failureHandler: STOP_ON_FAILURE,
    mode: 'drill',
    takeOver: null,
    pastRunsSeconds: listPastRtoSeconds(store, scenario.id, identity),
    pace: { poll: 500, heartbeat: 15_000 },
    timeout: world.timeout,
  }
}

const getDrillExit = ({ result, outcome }: DrillReport): ExitName => {
  if (result === 'PASS') return 'ok'
  return outcome === 'unknown' ? 'unknown' : 'failed'
}
