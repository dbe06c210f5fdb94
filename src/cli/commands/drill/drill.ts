// kdr drill <scenario>: breaks a disposable cluster on purpose, and recovers it with the same steps as in an incident.
//
// The drill writes records to a test topic (the ledger) throughout, and checks afterwards that no acknowledged record
// is lost.
import { pick } from '../../../collections.ts'
import { type DrillRequest, runDrill } from '../../../drill/drill.ts'
import { createDrillBackups, prepareDrillSchemas } from '../../../drill/prepare.ts'
import { prepareDataDrill } from '../../../drill/prepare-data.ts'
import { createProtectedDrill } from '../../../drill/protected-drill.ts'
import { type DrillDeps, type DrillReport, storeDrillReport } from '../../../drill/report.ts'
import { createDrillApprover } from '../../../engine/approval.ts'
import type { RunDeps } from '../../../engine/interaction.ts'
import { type ExitName, errorMessage, hasCode, usageError } from '../../../errors.ts'
import { advise, kdr, type Message } from '../../../model/advice.ts'
import { nameCommand } from '../../../model/kdr-command.ts'
import { LAB_PROFILES, LAB_VERSIONS, ZOOKEEPER_LAB_VERSION } from '../../../model/lab.ts'
import { type OperationPorts, onOpenWorld, type RunOperator } from '../../../operations/ports.ts'
import { resolveScenario } from '../../../operations/recover/options.ts'
import { ALL_FAULTS, type Fault } from '../../../ports/faults.ts'
import { readRunSummary } from '../../../report/history.ts'
import { ALL_SCENARIOS } from '../../../scenarios/index.ts'
import type { DrilledScenario, RecoveryOptions } from '../../../scenarios/shared/scenario.ts'
import type { Instant } from '../../../units.ts'
import { STREAMING_FORMATS } from '../../flags.ts'
import { defineCommand, type Invocation, type InvocationOf } from '../../invocation.ts'
import { formatFaultList } from '../../output/faults.ts'
import { writeUnfinishedJunit } from '../../output/junit.ts'
import { printLines, printWrapped, type TextStyle } from '../../output/text.ts'
import { canAskOperator, createPrompter } from '../../run/approval.ts'
import { openOperationPorts } from '../../run/ports.ts'
import { openRunSession } from '../../run/session.ts'
import { refineSelection } from '../../terminal.ts'
import { chooseBackupStore, withStore } from '../../wiring/backup-store.ts'
import { openRunNotifier } from '../../wiring/world.ts'
import { LAB_PROFILE_HELP, rejectStandbyFlags, STANDBY_FLAGS } from '../lab/lab.ts'
import { BACKUP_DRILL_FLAGS, requireFittingBackupFlags } from './backup/flags.ts'
import { DEFAULT_DRILL_KAFKA_VERSION, type DrillCluster } from './cluster.ts'
import { writeDrillJunit } from './junit.ts'
import { openDrillBackups, openDrillCluster } from './open-cluster.ts'
import { formatDrillReport, renameForKraft } from './result.ts'

export const spec = defineCommand({
  flags: {
    '--simulated': 'use a simulated cluster: takes seconds, needs no Java',
    '--ask': 'ask you before each change, as in an incident; needs a terminal',
    '--non-interactive': {
      help: 'for CI: without Java, fail instead of using a simulated cluster',
      conflicts: 'ask',
    },
    '--platform <platform>': {
      help:
        'where to run it; kubernetes: in a new namespace of the current context, ' +
        'which must be labelled disposable, or on the cluster that --cluster names',
      choices: ['process', 'docker', 'kubernetes', 'simulated'],
    },
    '--kafka <version>': {
      help: `Kafka version (default: ${DEFAULT_DRILL_KAFKA_VERSION}); only ${ZOOKEEPER_LAB_VERSION} has ZooKeeper`,
      choices: LAB_VERSIONS,
    },
    '--fault [name]': {
      help:
        'what to break (default: the usual cause); ' +
        'without a name, list the faults of this scenario; kdr help faults lists all',
      choices: ALL_FAULTS,
    },
    '--profile <profile>': { help: LAB_PROFILE_HELP, choices: LAB_PROFILES },
    '--image <images>': 'images for a drill on Kubernetes, separated by commas (default: those in deploy/)',
    '--allow <effect>': { help: 'required for lose-isr, whose recovery loses records', choices: ['lose-data'] },
    '--store <where>':
      'a folder or s3://bucket/prefix for the result, which kdr readiness reads; ' +
      'complete-loss, topic and offsets also back up there, and recover from there; with --backup-of: the real store',
    '--protect': 'complete-loss: run kdr protect meanwhile, and pass only if at most 15 s of records are lost',
    ...BACKUP_DRILL_FLAGS,
    '--planned': 'failover: break nothing, and drill a planned switchover and the way back',
    ...STANDBY_FLAGS,
    '--junit <file>': 'write the result as a JUnit report',
    '--keep': 'keep the lab afterwards; a lab named by --cluster always stays',
    '--seed <number>':
      'seed of a simulated drill; the same seed breaks the same nodes, but times and counts vary in a drill with backups',
  },
  moreHelp: () =>
    [
      '',
      'Scenarios:',
      ...[...ALL_SCENARIOS, { id: 'failover', title: 'Failover to a standby, and back' }].map(
        ({ id, title }) => `  ${id.padEnd(17)}${title}`,
      ),
    ].join('\n'),
  examples: [
    'kdr drill single-broker --simulated --ask',
    'kdr drill single-broker --kafka 3.9 --fault hang-broker --keep',
    'kdr drill multi-broker --cluster lab',
    'kdr drill single-broker --platform kubernetes --cluster staging',
    "kdr drill complete-loss --backup-of prod --topic 'orders*'",
    'kdr drill failover --fault freeze-link --mirror connect',
  ],
  formats: STREAMING_FORMATS,
})

type DrillInvocation = InvocationOf<typeof spec>
type DrillSession = Awaited<ReturnType<typeof openRunSession>>

/** Runs the drill on the opened cluster, then prints and saves its result. */
const runDrillOn = async (
  invocation: DrillInvocation,
  drillCluster: DrillCluster,
  session: DrillSession,
  scenario: DrilledScenario,
  fault: Fault,
): Promise<ExitName> => {
  const { terminal } = invocation
  // `prepares` says what the drill needs before the fault: schemas, or some kind of backup. `grantsLoss` is set if the
  // recovery will ask to accept a possible loss.
  const { prepares, grantsLoss } = scenario.drill.faults[fault] ?? {}
  const backups =
    prepares === undefined || prepares === 'schemas' ? null : await openDrillBackups(invocation, drillCluster)
  const operations = await openDrillPorts(
    invocation,
    drillCluster,
    session,
    prepares === 'backups' || grantsLoss === true,
  )
  const { ports, write } = drillCluster.world
  if (write === null) throw new Error('a drill needs a world with a write half')
  const deps: DrillDeps = {
    ...pick(operations.localState, ['store', 'actor']),
    ...pick(terminal, ['redact', 'selection']),
    ports,
    write,
    observe: session.observe,
    interrupt: operations.interrupt,
  }

  const onPhase = (line: Message) => printDrillProgress(invocation, line)
  const protect = backups && invocation.options.protect ? createProtectedDrill(deps, backups, onPhase) : null
  const report = await runDrill({
    deps,
    scenario,
    operations,
    ...(prepares === 'schemas' ? { prepare: prepareDrillSchemas(deps, drillCluster.saveFile) } : {}),
    ...(backups && {
      save:
        prepares === 'topic' || prepares === 'offsets'
          ? prepareDataDrill(deps, backups, prepares)
          : createDrillBackups(deps, backups),
    }),
    faults: drillCluster.faults,
    fault,
    expects: getExpectedResult(scenario, fault, drillCluster),
    kafka: drillCluster.kafka,
    before: drillCluster.phases,
    isTemporary: drillCluster.isTemporary === true,
    onPhase,
    // With --protect, `kdr protect` makes the backups, so this replaces the `save` above.
    ...(protect && { save: protect.save }),
  }).finally(() => protect?.stop())
  session.close()

  // The cluster has a `store` only if the journal is temporary, and `coordination` only if it has ZooKeeper.
  const view = { kept: drillCluster.store === null, journal: readRunSummary(deps.store, report.run).lines }
  const shown = ports.coordination === null ? renameForKraft(report) : report
  if (terminal.format === 'text') printLines(terminal, formatDrillReport(shown, view, session.style, terminal))
  else terminal.json(report)
  writeDrillJunit(invocation, shown)
  await recordDrillResult(invocation, drillCluster, report, operations.localState.clock.now())
  if (report.result === 'PASS') return 'ok'
  return report.outcome === 'unknown' ? 'unknown' : 'failed'
}

export const run = async (invocation: DrillInvocation): Promise<ExitName> => {
  const { terminal, args } = invocation
  const { fault: namedFault, backupOf, junit } = invocation.options
  requireFittingBackupFlags(invocation)
  requireAskable(invocation)
  // Write the file now, so that a wrong path fails before a cluster is started.
  if (junit !== undefined && namedFault !== true) writeUnfinishedJunit(junit)
  if (backupOf !== undefined) return (await import('./backup/drill.ts')).runBackupDrill(invocation, backupOf)
  if (args[0] === 'failover') return (await import('./failover.ts')).runFailoverDrill(invocation)

  const named = resolveScenario(args[0])
  const scenario = ALL_SCENARIOS.find((each) => each === named)
  if (scenario === undefined)
    throw usageError(`${named.id} has no drill`, kdr('recover', named.id, '--dry-run', '--assume-failure'))
  rejectStandbyFlags(invocation.options, 'drill failover')
  if (invocation.options.planned)
    throw usageError('--planned applies to failover only', 'remove --planned, or drill failover')

  const scenarioFaults = listScenarioFaults(scenario)
  // The value is true if --fault was given without a name.
  if (namedFault === true) {
    terminal.out(`Faults that lead to ${args[0]}:`, ...formatFaultList(scenarioFaults))
    return 'ok'
  }

  // Reject a fault that leads to another scenario, before a cluster is started.
  if (namedFault !== undefined && !scenarioFaults.includes(namedFault))
    throw usageError(
      `${namedFault} does not lead to ${args[0]}`,
      `faults that fit ${args[0]}: ${scenarioFaults.join(', ')}`,
    )

  if (namedFault !== undefined) requireLossGrant(invocation, scenario, namedFault)
  // Check --store now, so that a wrong location fails before a cluster is started.
  if (invocation.options.store !== undefined) chooseBackupStore(invocation)
  if (scenario.rebuilds !== true && invocation.options.protect)
    throw usageError('--protect applies to complete-loss only', 'remove --protect, or drill complete-loss')

  // A cluster of the drill's own takes minutes to start, so say this first. A named one shows its mode once it is open.
  const { kafka = DEFAULT_DRILL_KAFKA_VERSION } = invocation.options
  const { cluster } = invocation.globals
  if (cluster === undefined && kafka !== ZOOKEEPER_LAB_VERSION) noteKraftDrill(invocation, `Kafka ${kafka}`)
  const drillCluster = await openDrillCluster(invocation, scenario.drill.services ?? [])
  if (cluster !== undefined && drillCluster.world.ports.coordination === null) noteKraftDrill(invocation, cluster)
  refineSelection(invocation.terminal, { cluster: drillCluster.world })
  try {
    const fault = namedFault ?? chooseDefaultFault(scenario, drillCluster)
    requirePossibleFault(fault, scenario, drillCluster)
    requireLossGrant(invocation, scenario, fault)
    const { allow: _, ...flags } = invocation.options
    const plan = { kind: 'recovery', scenario, choices: {} } as const
    const session = await openRunSession(invocation, drillCluster.world, { plan, dryRun: false }, { flags })
    return await runDrillOn(invocation, drillCluster, session, scenario, fault).finally(() => session.close())
  } catch (error) {
    if (invocation.interruption.signal.aborted) printDrillProgress(invocation, describeStoppedDrill(drillCluster))
    throw error
  } finally {
    await drillCluster.close()
  }
}

/**
 * Saves the result of a passed drill in the backup store, so that `kdr readiness` finds it from any machine. This needs
 * --store, or a cluster from the configuration. Simulated drills are not saved, because they prove nothing about real
 * clusters.
 */
const recordDrillResult = async (
  invocation: Invocation,
  { world }: DrillCluster,
  report: DrillReport,
  at: Instant,
): Promise<void> => {
  const { terminal, interruption } = invocation
  const hasStore = world.kind === 'config' || invocation.options.store !== undefined
  if (!hasStore || report.platform === 'simulated' || report.result === 'FAIL' || report.outcome !== 'recovered') return
  try {
    await withStore(chooseBackupStore(invocation), (store) => storeDrillReport(store, report, at, interruption.signal))
  } catch (error) {
    interruption.signal.throwIfAborted()
    if (hasCode(error, 'no-store')) return
    printWrapped(
      terminal,
      `note: ${nameCommand('readiness')} will know of this drill only on this machine: ${errorMessage(error)}`,
    )
  }
}

const printDrillProgress = ({ terminal }: Invocation, line: Message): void => {
  if (!terminal.quiet) terminal.err(advise`drill: ${line}`)
}

const describeStoppedDrill = ({ isTemporary }: DrillCluster): Message =>
  isTemporary
    ? 'stopped without a result; it used only its own cluster, which kdr removes'
    : advise`stopped without a result; ${kdr('diagnose')} shows whether its cluster is still broken`

/** Tells an operator who has typed `kdr drill zookeeper` that `subject`, a version or a cluster, runs KRaft. */
const noteKraftDrill = ({ args, globals, terminal }: DrillInvocation, subject: string): void => {
  if (args[0] !== 'zookeeper' || terminal.quiet) return
  const others = globals.cluster === undefined ? '' : ' instead of --cluster'
  printWrapped(terminal, `This drill breaks the KRaft controllers of ${subject}, not ZooKeeper.`, 'err')
  printWrapped(terminal, `To drill ZooKeeper, use --kafka ${ZOOKEEPER_LAB_VERSION}${others}.`, 'err')
}

const listScenarioFaults = ({ drill: { faults } }: DrilledScenario): readonly Fault[] =>
  ALL_FAULTS.filter((fault) => fault in faults)

/**
 * Chooses the fault to inject if the operator names none. Besides its `usual` fault, a scenario may name one for KRaft,
 * and one called `revived` for Kubernetes, which would restart a killed pod before kdr could recover it.
 */
const chooseDefaultFault = ({ drill }: DrilledScenario, { world: { ports } }: DrillCluster): Fault => {
  const fault = ports.platform.kind === 'kubernetes' ? (drill.revived ?? drill.usual) : drill.usual
  return ports.coordination === null ? (drill.kraft ?? fault) : fault
}

/** The faults of the scenario that kdr can cause on this cluster and that the platform does not repair itself. */
const listPossibleFaults = (scenario: DrilledScenario, { faults, world }: DrillCluster): readonly Fault[] =>
  listScenarioFaults(scenario).filter(
    (fault) => faults.supported.includes(fault) && scenario.drill.faults[fault]?.undoneOn !== world.ports.platform.kind,
  )

/** Returns what the drill expects after the fault. On the platforms in `refusedOn`, the recovery must refuse. */
const getExpectedResult = (
  { drill: { faults } }: DrilledScenario,
  fault: Fault,
  { world }: DrillCluster,
): NonNullable<DrillRequest['expects']> => {
  const { refusedOn = [], ...expected } = faults[fault] ?? {}
  return refusedOn.includes(world.ports.platform.kind) ? { ...expected, outcome: 'refused' } : expected
}

/** Throws `not-on-this-platform` (exit usage) if this cluster cannot have the fault, or would repair it itself. */
const requirePossibleFault = (fault: Fault, scenario: DrilledScenario, drillCluster: DrillCluster): void => {
  const possible = listPossibleFaults(scenario, drillCluster)
  if (possible.includes(fault)) return
  const { name, ports } = drillCluster.world
  const why = drillCluster.faults.supported.includes(fault)
    ? 'would be repaired by the platform on'
    : 'is not possible on'
  throw usageError(
    `${fault} ${why} ${name} (${ports.platform.kind})`,
    possible.length === 0
      ? 'no fault of this scenario is possible there'
      : `faults of this scenario that are possible there: ${possible.join(', ')}`,
    'not-on-this-platform',
  )
}

/** Throws a usage error if the recovery from this fault loses records, unless `--allow lose-data` was given. */
const requireLossGrant = ({ options }: DrillInvocation, { drill: { faults } }: DrilledScenario, fault: Fault): void => {
  if (faults[fault]?.loses === true && options.allow !== 'lose-data')
    throw usageError(
      `the recovery from ${fault} loses acknowledged records; even a drill needs your permission for that`,
      'add --allow lose-data',
    )
}

/** Throws `usageError` if --ask was given without a terminal, or for a drill that cannot ask. */
const requireAskable = (invocation: DrillInvocation): void => {
  const { options, args } = invocation
  if (!options.ask) return
  if (options.backupOf !== undefined || args[0] === 'failover')
    throw usageError('--ask does not apply to a drill of a failover or of a real backup', 'remove --ask')
  if (!canAskOperator(invocation)) throw usageError('--ask needs a terminal', 'run it in a terminal, or remove --ask')
}

/**
 * For --ask, returns the prompts that a real recovery would show. A simulated cluster's clock stops while they wait.
 */
const openDrillQuestions = (
  { terminal, interruption }: DrillInvocation,
  { pauseDuring = (work) => work() }: DrillCluster,
  style: TextStyle,
): Pick<RunDeps<RecoveryOptions>, 'approver' | 'failureHandler'> => {
  const { approver, desk } = createPrompter({ terminal, style, interruption, host: process })
  return {
    approver: { ...approver, ask: (...question) => pauseDuring(() => approver.ask(...question)) },
    failureHandler: { ...desk, choose: (...question) => pauseDuring(() => desk.choose(...question)) },
  }
}

/** Returns the ports of an incident, on the drill's cluster. Without --ask, the drill approves every change itself. */
const openDrillPorts = async (
  invocation: DrillInvocation,
  drillCluster: DrillCluster,
  session: DrillSession,
  /**
   * Whether the drill approves a loss of records without --allow lose-data. It does so if only its own records since
   * its last backup can be lost, or if it checks afterwards that none was lost.
   */
  approvesLoss: boolean,
): Promise<OperationPorts> => {
  const { world, store } = drillCluster
  const { allow, ask } = invocation.options
  const ports = await openOperationPorts(invocation, { flags: {} })
  const operator: RunOperator = {
    mode: 'drill',
    skipsPermissionCheck: true,
    notifier: await openRunNotifier(invocation, world, true),
    approver: createDrillApprover(approvesLoss || allow === 'lose-data'),
    ...(ask && openDrillQuestions(invocation, drillCluster, session.style)),
  }
  return {
    ...onOpenWorld(ports, world),
    localState: { ...ports.localState, ...(store && { store }) },
    // The drill prints a result of its own.
    openSession: async () => ({ ...pick(session, ['events', 'connect']), openOperator: async () => operator }),
    showCandidates: () => {},
  }
}
