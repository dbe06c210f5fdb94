// kdr drill failover: tests a failover on a disposable pair. It moves clients under load to the standby and back, with
// the steps of `kdr failover` and `kdr failback`. This file sets the pair up and prints the result; the drill itself is
// in src/drill/failover.
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { compact, pick } from '../../../collections.ts'
import { resolveStateDir } from '../../../config/load.ts'
import { recordDrillScore } from '../../../drill/drill.ts'
import { type PairDrillRequest, type PairDrillResult, runPairDrill } from '../../../drill/failover/drill.ts'
import { createDrillBackup } from '../../../drill/prepare.ts'
import type { DrillReport } from '../../../drill/report.ts'
import { createDrillApprover } from '../../../engine/approval.ts'
import { type ExitName, usageError } from '../../../errors.ts'
import { advise, kdr, type Message, spellCommands } from '../../../model/advice.ts'
import { shellQuote } from '../../../model/escaping.ts'
import type { LabPair } from '../../../model/lab.ts'
import type { PairSettings } from '../../../model/pair/pair.ts'
import { move } from '../../../operations/move/move.ts'
import type { OperationPorts } from '../../../operations/ports.ts'
import type { PairWorld } from '../../../operations/world.ts'
import { type FaultInjector, PAIR_DRILL_FAULTS, type PairDrillFault } from '../../../ports/faults.ts'
import { plural } from '../../../units.ts'
import type { Invocation } from '../../invocation.ts'
import { formatFaultList } from '../../output/faults.ts'
import { combineSinks } from '../../output/renderers.ts'
import { formatDurationSeconds } from '../../output/run-messages.ts'
import { loadTextStyle, printLines } from '../../output/text.ts'
import { createPairReporter } from '../../run/pair-report.ts'
import { openOperationPorts } from '../../run/ports.ts'
import { chooseStoreByLocation, openBackupStore } from '../../wiring/backup-store.ts'
import { getLabsFolder, type LabLookup } from '../../wiring/cluster-names.ts'
import { createNamespacePair, getLabPaths, loadDrillClients, loadLabApi } from '../../wiring/labs.ts'
import { openPair } from '../../wiring/pair.ts'
import { openLabLookup, openLocalState } from '../../wiring/world.ts'
import { toStandbyOptions } from '../lab/lab.ts'
import {
  createLabProgressPrinter,
  DEFAULT_DRILL_KAFKA_VERSION,
  type DrillClusterInvocation,
  formatDrillResult,
} from './cluster.ts'
import { writeDrillJunit } from './junit.ts'
import { findNamedLab, startDrillLab } from './open-cluster.ts'

interface DrillPair {
  readonly pair: LabPair
  /** Finds both clusters by name. */
  readonly labs: LabLookup
  readonly faults: FaultInjector
  readonly kafka: string
  readonly phases: DrillReport['phases']
  cleanUp(): Promise<void>
}

/** Deploys the primary and the standby into two new namespaces on Kubernetes. */
const openNamespaces = async (invocation: DrillClusterInvocation): Promise<DrillPair> => {
  const { env, terminal, interruption, options, globals } = invocation
  const { kafka = DEFAULT_DRILL_KAFKA_VERSION, image = '', keep, fault } = options
  const standby = toStandbyOptions(options)
  if (globals.cluster !== undefined)
    throw usageError('on Kubernetes, a failover drill deploys a pair of its own', 'remove --cluster')
  if (standby.mirror === 'connect' || fault === 'freeze-link' || fault === 'kill-mirror')
    throw usageError(
      'on Kubernetes, a failover drill has a dedicated mirror, and the faults kill-primary and fail-mirror-task',
      'remove --mirror and --fault, or drill on processes or in Docker',
      'not-on-this-platform',
    )

  const progress = createLabProgressPrinter(terminal)
  const images = image.split(',').filter((each) => each !== '')
  const start = performance.now()
  const request = { env, kafka, images, services: [], standby, progress, signal: interruption.signal }
  const { pair, labs, faults, context, down } = await createNamespacePair({ ...getLabPaths(env), ...request })
  const names = `${pair.primary} ${pair.standby}`

  const cleanUp = async (): Promise<void> => {
    const remove = `kubectl --context ${shellQuote(context)} delete namespace ${names}`
    progress(keep ? `kept both namespaces; to delete them: ${remove}` : `removing the namespaces ${names}`)
    if (!keep) await down()
  }

  return {
    pair,
    labs,
    faults,
    kafka,
    cleanUp,
    phases: [{ name: 'lab up', seconds: (performance.now() - start) / 1000 }],
  }
}

/**
 * Opens the pair of the drill: the lab that --cluster names, a new lab of processes or in Docker, or two new namespaces
 * on Kubernetes. Throws the errors of starting a lab, and `usageError`.
 */
const openDrillPair = async (invocation: DrillClusterInvocation): Promise<DrillPair> => {
  const { env, options } = invocation
  const { platform = 'process', kafka = DEFAULT_DRILL_KAFKA_VERSION } = options
  if (options.simulated || platform === 'simulated')
    throw usageError(
      'a failover drill needs a real MirrorMaker',
      'remove --simulated: it needs Java 25 and Maven, or Docker',
    )
  if (platform === 'kubernetes') return openNamespaces(invocation)

  const namedLab = await findNamedLab(invocation)
  const { name, phases, cleanUp } =
    namedLab === null
      ? await startDrillLab(invocation, platform, [], toStandbyOptions(options))
      : { name: namedLab, phases: [], cleanUp: async () => {} }
  const { findLab, findLabPair, openLabFaults } = await loadLabApi()
  const [lab, pair] = [findLab(name, getLabsFolder(env)), findLabPair(name, getLabsFolder(env))]
  if (lab === null || pair === null)
    throw usageError(
      `lab ${name} has no standby`,
      advise`remove --cluster, or start a lab with one: ${kdr('lab', 'up', '--with', 'standby')}`,
    )

  const faults = openLabFaults(lab.stateFile)
  return { pair, labs: await openLabLookup(env), faults, kafka: namedLab === null ? kafka : lab.kafka, phases, cleanUp }
}

/** Returns the fault to inject, or null for a planned drill. Throws `usageError` for flags of other drills. */
const chooseFault = ({ options }: DrillClusterInvocation): PairDrillFault | null => {
  const { fault = PAIR_DRILL_FAULTS[0], planned } = options
  const foreign = ['store', 'protect', 'seed'].find((name) => name in options)
  if (foreign !== undefined) throw usageError(`--${foreign} does not apply to failover`, `remove --${foreign}`)
  if (planned && options.fault !== undefined)
    throw usageError('a planned drill breaks nothing', 'remove --planned or --fault')
  const known = PAIR_DRILL_FAULTS.find((each) => each === fault)
  if (known !== undefined) return planned ? null : known
  throw usageError(`${fault} does not lead to failover`, `faults that fit failover: ${PAIR_DRILL_FAULTS.join(', ')}`)
}

/** Returns the function that runs a failover or failback as its command does, but approves every change itself. */
const createMover = async (
  invocation: Invocation,
  pair: PairWorld,
  store: string,
): Promise<PairDrillRequest['move']> => {
  const ports = await openOperationPorts(invocation, { flags: { nonInteractive: true } })
  const drillPorts: OperationPorts = {
    ...ports,
    openPair: async () => ({ ...pair, close: async () => {} }),
    openSession: async (...request) => {
      // The drill prints a result of its own.
      const { finish: _, ...session } = await ports.openSession(...request)
      const drill = { approver: createDrillApprover(true), mode: 'drill' } as const
      return { ...session, openOperator: async (...run) => ({ ...(await session.openOperator(...run)), ...drill }) }
    },
  }
  return async (kind, sink, faultAt) => {
    const reporter = createPairReporter()
    const onEvent = combineSinks(reporter.sink, sink)
    const result = await move({ move: kind, pair: pair.ports.settings.name, store, onEvent, faultAt }, drillPorts)
    return { result, claims: reporter.report() }
  }
}

const buildFailoverDrillReport = (
  { pair, kafka, phases }: DrillPair,
  platform: string,
  fault: PairDrillFault | null,
  result: PairDrillResult,
) => ({
  schema: 'kdr/drill-failover/1',
  scenario: 'failover',
  platform,
  kafka,
  ...pick(pair, ['mirror', 'policy', 'brokers']),
  fault,
  ...result,
  phases: [...phases, ...result.phases],
})

/** Lists the rows of the result. The ledger counts the drill's test records. */
const listFailoverDrillRows = (
  report: ReturnType<typeof buildFailoverDrillReport>,
): readonly (readonly Message[])[] => {
  const { ledger, standby, fault, clientsSeconds, stranded, strandedFound } = report
  const mirror = `MirrorMaker 2 ${report.mirror === 'connect' ? 'on Connect' : 'dedicated'}, ${report.policy} policy`
  const found = strandedFound === null ? '' : `; the failback found ${strandedFound}`

  return compact([
    ['Pair', `Kafka ${report.kafka}, ${report.platform}, ${mirror}`],
    fault !== null && ['Broken', `${report.broken.join(', ')} (${fault}), at ${report.recordsPerSecond} records/s`],
    ...report.runs.map(({ scenario, outcome, run }) => [
      'Run',
      advise`${scenario} ${outcome}: ${kdr('runs', 'show', run)}`,
    ]),
    report.policy === 'default' && ['Not tried', 'the failback: it needs the identity policy'],
    clientsSeconds !== null && [
      'Clients',
      `worked on the standby ${formatDurationSeconds(clientsSeconds)} after the command`,
    ],
    ['Written', `${ledger.acknowledged} acknowledged, ${ledger.lost} lost, ${ledger.duplicated} duplicated`],
    standby !== null && ['Standby', `${standby.missing} missing, ${standby.duplicated} duplicated`],
    fault !== null && ['Stranded', `${plural(stranded, 'record')} had not reached the standby${found}`],
    ...report.groups.map(({ name, skipped, reread, forecast }) => [
      'Group',
      `${name}: ${skipped} skipped, ${reread} read again; kdr had forecast at most ${forecast}`,
    ]),
  ])
}

/** Runs the drill on the opened pair, and prints its result. */
const drillPair = async (
  invocation: DrillClusterInvocation,
  lab: DrillPair,
  pair: PairWorld,
  request: Pick<PairDrillRequest, 'fault' | 'openClients'>,
): Promise<ExitName> => {
  const { terminal, interruption, env } = invocation
  const { ports } = pair.ports.primary
  const { store: runs, actor } = await openLocalState(env)
  const folder = join(resolveStateDir(env), 'drills', lab.pair.primary, 'backups')

  // A failover takes the ACLs and schemas of a lost primary from its backup.
  const backUp = async () => {
    rmSync(folder, { recursive: true, force: true })
    const store = await openBackupStore(chooseStoreByLocation(invocation, folder), { create: true })
    const deps = { ports, interrupt: interruption, actor }
    await createDrillBackup(deps, { type: 'full', topics: ['*'], store }).finally(() => store.close())
  }

  const result = await runPairDrill({
    ...request,
    ports: pair.ports,
    write: pair.write ?? {},
    faults: lab.faults,
    backUp,
    move: await createMover(invocation, pair, folder),
    onPhase: (line) => (terminal.quiet ? undefined : terminal.err(`drill: ${line}`)),
    signal: interruption.signal,
  })
  for (const { run } of result.runs)
    recordDrillScore({ store: runs, ports, redact: terminal.redact }, { ...result, run })

  const report = buildFailoverDrillReport(lab, ports.platform.kind, request.fault, result)
  if (terminal.format === 'text')
    printLines(
      terminal,
      formatDrillResult(
        report,
        spellCommands(listFailoverDrillRows(report), terminal.selection),
        await loadTextStyle(terminal),
        terminal,
      ),
    )
  else terminal.json(report)
  writeDrillJunit(invocation, report)

  // After a failure, a resumed run still needs the backup.
  if (result.result === 'PASS') rmSync(folder, { recursive: true, force: true })
  return result.result === 'PASS' ? 'ok' : 'failed'
}

/** Runs `kdr drill failover`. If --fault has no value, it only lists the ways to break the pair. */
export const runFailoverDrill = async (invocation: DrillClusterInvocation): Promise<ExitName> => {
  if (invocation.options.fault === true) {
    const heading = 'Faults that lead to failover; after a fault of the mirror, the drill also kills the primary:'
    invocation.terminal.out(heading, ...formatFaultList(PAIR_DRILL_FAULTS))
    return 'ok'
  }

  const fault = chooseFault(invocation)
  const openDrillClients = await loadDrillClients()
  const lab = await openDrillPair(invocation)
  const openClients: PairDrillRequest['openClients'] = ({ alias, ports: { platform } }) =>
    openDrillClients({ bootstrap: lab.pair.logins[alias === 'a' ? 'a' : 'b'], dial: platform.dial })

  try {
    const settings = lab.labs.find(lab.pair.primary)?.pair as PairSettings
    const pair = await openPair(invocation, settings, 'write', lab.labs)
    return await drillPair(invocation, lab, pair, { fault, openClients }).finally(pair.close)
  } finally {
    await lab.cleanUp()
  }
}
