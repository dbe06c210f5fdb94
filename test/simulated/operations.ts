// Enters the simulation through src/operations, as the commands and the drills do. A composed run describes the case:
// its cluster, its operator and its choices. The operation then chooses the backup, builds the options and the runbook,
// and reads the journal at a resume.
import { DEFAULT_RESTORE_OPTIONS, type RestoreOptions } from '../../src/backup/restore/options.ts'
import { buildLabSettings } from '../../src/cli/wiring/cluster-names.ts'
import { loadLocalProcesses } from '../../src/cli/wiring/world.ts'
import { omitUndefined, pick } from '../../src/collections.ts'
import { type DrillRequest, runDrill as runDrillOn } from '../../src/drill/drill.ts'
import type { DrillReport } from '../../src/drill/report.ts'
import type { AbandonOptions } from '../../src/engine/abandonment.ts'
import type { RunDeps, RunResult } from '../../src/engine/interaction.ts'
import type { Runbook } from '../../src/engine/task/runbook.ts'
import { isPairRunKind } from '../../src/model/pair/pair.ts'
import { ABANDON_RUNBOOK_ID, VERIFY_RUNBOOK_ID } from '../../src/model/run-id.ts'
import { runAbandon } from '../../src/operations/abandon/abandon.ts'
import { toOnlyStore } from '../../src/operations/backups.ts'
import { type DiagnosisRequest, diagnose } from '../../src/operations/diagnose/diagnose.ts'
import { move } from '../../src/operations/move/move.ts'
import type { OperationPorts, RunSession } from '../../src/operations/ports.ts'
import { resolveScenario } from '../../src/operations/recover/options.ts'
import { recover } from '../../src/operations/recover/recover.ts'
import type { KnownRuns, RecoveryChoices } from '../../src/operations/requests.ts'
import { restore } from '../../src/operations/restore/restore.ts'
import { resume } from '../../src/operations/resume.ts'
import { runVerification } from '../../src/operations/verify.ts'
import type { PairWorld, World } from '../../src/operations/world.ts'
import type { BackupStore } from '../../src/ports/backup-store.ts'
import type { ReadPorts } from '../../src/ports/world.ts'
import { readRunSummary } from '../../src/report/history.ts'
import type { PairRunOptions } from '../../src/scenarios/failover/runbook.ts'
import { RESTORE_RUNBOOK_ID } from '../../src/scenarios/restore/runbook.ts'
import type { RecoveryOptions } from '../../src/scenarios/shared/scenario.ts'
import type { VerifyOptions } from '../../src/scenarios/verify/report.ts'
import type { ScramPasswordLookup } from '../../src/steps/rebuild/users-and-configs.ts'
import { minutes, seconds } from '../../src/units.ts'
import { forbidUnaskedFacts } from './unasked-facts.ts'

/** What an operation opens besides the cluster. */
interface Surroundings {
  readonly backups?: BackupStore
  readonly passwordOf?: ScramPasswordLookup
  readonly pair?: PairWorld
  readonly stranded?: BackupStore
}

/** A symbol survives the copies that tests make of a runbook. */
const SURROUNDINGS = Symbol('the stores and the pair of a composed run')

export const withSurroundings = <Options>(runbook: Runbook<Options>, surroundings: Surroundings): Runbook<Options> =>
  Object.assign({ ...runbook }, { [SURROUNDINGS]: surroundings })

/** Changes the runbook that the operation has built, for example to remove a safeguard. */
type RunbookChange<Options> = (runbook: Runbook<Options>) => Runbook<Options>

/** The journal of a real cluster: kdr resumes no run on a simulated one. */
const asRealCluster = (ports: ReadPorts): ReadPorts => {
  const identity = async (signal: AbortSignal) => ({
    ...(await ports.platform.identity(signal)),
    platform: 'process' as const,
  })
  return { ...ports, platform: { ...ports.platform, identity } }
}

export const openPorts = <Options>(
  deps: RunDeps<Options>,
  change: RunbookChange<Options> = (same) => same,
): OperationPorts => {
  const { scenario, options, events, takeOver, ...given } = { ...deps, ports: asRealCluster(deps.ports) }
  const { backups, stranded, pair, passwordOf }: Surroundings = Reflect.get(scenario, SURROUNDINGS) ?? {}
  const { rebuild, thresholds = {}, stability } = options as Partial<RecoveryOptions>
  const { store, lock, actor, interrupt } = given
  const lab = buildLabSettings('simulated', { settings: { kind: 'process', state: '' }, bootstrap: [], zookeeper: [] })
  const world: World = {
    ...pick(given, ['ports', 'observe', 'write', 'lock']),
    name: lab.name,
    kind: 'lab',
    settings: {
      ...lab,
      thresholds,
      ...omitUndefined({ rebuild, stabilityInterval: stability, scramPassword: passwordOf }),
    },
    endpoints: [],
    surveyTimeout: seconds(6),
    close: async () => {},
  }
  const session: RunSession = {
    events,
    connect: (runbook) => {
      const trapped = forbidUnaskedFacts(runbook, given.observe).scenario
      return { ...given, scenario: change(trapped as never) as never }
    },
    openOperator: async () => given,
  }
  const history: KnownRuns = { store, views: [], inspectLock: (_, target) => lock.inspect(target) }
  const ports: OperationPorts = {
    interrupt,
    localState: { store, actor, clock: given.ports.clock },
    stateFolder: '/state',
    stores: toOnlyStore(backups ?? null),
    select: ({ store: named }) =>
      named?.includes('/stranded-') ? { ...ports, stores: toOnlyStore(stranded ?? null) } : ports,
    openWorld: async () => world,
    openPair: async () => pair!,
    openSession: async () => session,
    openLoadSharing: async (_, { store: markers }) => ({
      lock,
      sharing: { markers: { store: markers, processes: await loadLocalProcesses() }, takeoverTimeout: minutes(10) },
      close: async () => {},
    }),
    findRun: async (run) => ({
      past: readRunSummary(store, run!),
      history,
      openCluster: () => ({ ports, store: undefined }),
    }),
    openHistory: async () => store,
    readHealthyAt: async () => null,
    findStopEvidence: async () => rebuild?.stopEvidence,
    findLastLocation: async () => undefined,
    isStoreShared: () => false,
    findPair: async () => null,
    openLocalState: async () => ports.localState,
    readRuns: async () => history,
    noteTopicRestore: async () => ({ reset: null }),
    saveBackupSchemas: () => Promise.reject(new Error('give the run a file of schemas')),
    exists: () => true,
    note: () => {},
    showCandidates: () => {},
    adviseOnCluster: () => {},
  }
  return ports
}

/** Diagnoses the cluster of a composed run. */
export const diagnoseComposed = async <Options>(deps: RunDeps<Options>, request: Partial<DiagnosisRequest> = {}) => {
  const ports = openPorts(deps)
  return diagnose({ world: await ports.openWorld('read'), signal: deps.interrupt.signal, ...request }, ports)
}

/** A rebuild names no backup, so that the operation chooses it. */
const toChoices = ({ broker, gone, rebuild, thresholds, stability, ...choices }: RecoveryOptions): RecoveryChoices => {
  const { store, name, ...how } = rebuild?.backup ?? { ...DEFAULT_RESTORE_OPTIONS, topics: [], store: '', name: '' }
  return {
    ...choices,
    ...(broker !== null && { broker }),
    gone: [...gone, ...(rebuild?.goneNodes ?? [])],
    restore: how,
  }
}

/** Starts the composed run through its operation, or resumes the run `resumed`. */
export const operate = async <Options>(
  deps: RunDeps<Options>,
  resumed?: string,
  change?: RunbookChange<Options>,
): Promise<RunResult> => {
  const [ports, { id }, options] = [openPorts(deps, change), deps.scenario, deps.options as unknown]
  const takeOver = deps.takeOver ?? undefined
  if (resumed !== undefined) return resume({ run: resumed, takeOver }, ports)
  if (isPairRunKind(id))
    return move({ move: id, pair: undefined, replay: (options as PairRunOptions).replay, takeOver }, ports)
  if (id === RESTORE_RUNBOOK_ID) {
    const { store, name, ...choices } = options as RestoreOptions
    return restore({ backup: name, choices, takeOver }, ports)
  }
  if (id === ABANDON_RUNBOOK_ID) {
    const abandoning = options as AbandonOptions
    return runAbandon(await ports.findRun(abandoning.run), abandoning, { takeOver })
  }
  if (id === VERIFY_RUNBOOK_ID) {
    const request = pick(options as VerifyOptions, ['parts', 'schemas', 'baseline', 'load'])
    return (await runVerification({ ...request, metrics: null }, ports)).result
  }
  return recover({ scenario: resolveScenario(id), choices: toChoices(options as RecoveryOptions), takeOver }, ports)
}

/** Runs a drill whose recovery has the cluster and the operator of a composed run. */
export const runDrill = (
  request: Omit<DrillRequest, 'scenario' | 'operations'> & { readonly deps: RunDeps<RecoveryOptions> },
): Promise<DrillReport> =>
  runDrillOn({ ...request, scenario: resolveScenario(request.deps.scenario.id), operations: openPorts(request.deps) })
