// Opens, rehearses or runs, and closes a run. Every operation goes through `performRun`, which is the only caller of
// the engine. In the code, a dry run is called a rehearsal.
import type { FailureHandler, RehearsalDeps, RunDeps, RunResult } from '../engine/interaction.ts'
import type { Runbook } from '../engine/task/runbook.ts'
import { advise } from '../model/advice.ts'
import { withObjectives } from '../model/objectives.ts'
import type { Survey } from '../model/survey.ts'
import type { PermissionScope } from '../ports/platform.ts'
import { listPastRtoSeconds, type RunSummary } from '../report/history.ts'
import { diagnoseCluster } from '../scenarios/shared/diagnose.ts'
import { seconds } from '../units.ts'
import { diagnose } from './diagnose/diagnose.ts'
import { listAccessWarnings, requireRecoveryPermissions } from './permissions.ts'
import type { OperationPorts, RunOperator, RunSession } from './ports.ts'
import type { RunPlan, RunRequest } from './requests.ts'
import { createBaselineCapture } from './saved-survey.ts'
import { chooseSchemaIdStores, type StoresOfRun } from './schema-id-stores.ts'
import { findWaitingRestore } from './waiting-restore.ts'
import type { World } from './world.ts'

/** The timeout for the permission checks, so that a silent API server does not keep the operator waiting. */
const PREFLIGHT_TIMEOUT_MS = seconds(20)
const RUN_PACE = { poll: seconds(0.5), heartbeat: seconds(15) }

/** The failure handler of runs without a terminal: a failed task stops the run. */
const STOP_ON_FAILURE: FailureHandler = { by: 'policy', choose: async () => ({ choice: 'stop' }) }

/** What the preparation of a run works with. */
export interface RunScope extends RunRequest {
  readonly ports: OperationPorts
  readonly access: 'read' | 'write'
  /** The run that is being resumed, if any. */
  readonly resumed?: RunSummary | undefined

  /** Returns the id of the run, or null if it has not begun. */
  readonly getRun: () => string | null
  /** Returns `resource`, and closes it when the run has ended, before those that were kept earlier. */
  keep<Resource extends { close?(): unknown }>(resource: Resource): Resource
  openSession(world: World, plan: RunPlan): Promise<RunSession>
}

export interface PreparedRun<Options> {
  readonly world: World
  readonly session: RunSession
  readonly runbook: Runbook<Options>
  readonly options: Options
  /**
   * The kind of work for which kdr checks its permissions on the platform, such as Kubernetes. Null for a run that
   * needs none, and that looks at no earlier run.
   */
  readonly need: PermissionScope | null
  /** The cluster whose store and contacts apply, if that is not `world`. */
  readonly home?: World | undefined
  readonly stores?: StoresOfRun
  /** Set if no survey is saved before the first step. */
  readonly skipsBaseline?: true
  /** Set if a step reads the journal of an earlier run, which may be a colleague's. */
  readonly readsEarlierRun?: boolean
  readonly assumesFailure?: boolean | undefined
  /** The run to continue instead of starting one, if the request has named none. */
  readonly continues?: string | undefined
  /** The run whose lock this one takes, if the request has named none. */
  readonly takeOver?: string | undefined
  readonly overrides?: Partial<Pick<RunDeps<never>, 'pastRunsSeconds' | 'notifier'>>
  /** Changes the options that a resume has read from the journal. */
  readonly amend?: (options: Options) => Options
  /** Does what is due after the run, before its result is reported. It may return another result. */
  readonly conclude?: (result: RunResult) => Promise<RunResult>
}

export type RunBasis = RunRequest & Pick<RunScope, 'resumed'>

/** Calls `work`, and then closes everything that it has kept. An error in closing must not hide the result. */
export const withRunScope = async <T>(
  ports: OperationPorts,
  basis: RunBasis,
  work: (scope: RunScope) => Promise<T>,
): Promise<T> => {
  const kept: { close?(): unknown }[] = []
  let run = basis.resumed?.run ?? null
  const scope: RunScope = {
    ...basis,
    ports,
    access: basis.dryRun ? 'read' : 'write',
    getRun: () => run,
    onEvent: (event) => {
      if (event.type === 'run.started') run = event.run
      basis.onEvent?.(event)
    },
    keep: (resource) => {
      kept.unshift(resource)
      return resource
    },
    openSession: async (world, plan) => {
      const session = scope.keep(await ports.openSession(world, plan, basis.dryRun === true))
      if (basis.resumed) recallRun(scope, session, basis.resumed)
      return session
    },
  }
  try {
    return await work(scope)
  } finally {
    for (const resource of kept) await (async () => resource.close?.())().catch(() => {})
  }
}

/** Tells the session and the listeners about the earlier part of a run that goes on now. */
export const recallRun = ({ onEvent }: RunScope, session: RunSession, { lines, started }: RunSummary): void => {
  session.recall?.(lines)
  if (started !== null) onEvent?.(started)
}

/** Checks kdr's permissions, and reads what earlier runs on this cluster mean for this one. */
const checkAndLookBack = async <Options>(
  ports: OperationPorts,
  { world, runbook, readsEarlierRun = false }: PreparedRun<Options>,
  need: PermissionScope,
  { readRuns, skipsPermissionCheck }: RunOperator,
) => {
  const { store } = ports.localState
  const signal = world.ports.clock.deadline(PREFLIGHT_TIMEOUT_MS, ports.interrupt.signal)
  if (!skipsPermissionCheck) await requireRecoveryPermissions(world, need, signal)
  const target = await world.ports.platform.identity(signal)
  for (const warning of skipsPermissionCheck ? [] : await listAccessWarnings(world, need, signal))
    ports.note(advise`warning: ${warning}`)

  // The loss of a recovery includes that of earlier runs for the same failure, which colleagues may have made.
  // A restore needs the store anyway, so it waits for the journals of earlier restores.
  const needsHistory = runbook.checkOtherRuns !== undefined || readsEarlierRun
  const runs = (runbook.joinsIncident || needsHistory) && readRuns ? await readRuns(store, !needsHistory) : store
  return {
    incidentSources: { runs, healthyAt: await ports.readHealthyAt(target) },
    findWaitingRestore: (now: Survey) => findWaitingRestore(runs, now)?.run ?? null,
    pastRunsSeconds: listPastRtoSeconds(store, runbook.id, target.identity),
  }
}

const rehearseOrExecute = async <Options>(scope: RunScope, run: PreparedRun<Options>): Promise<RunResult> => {
  const { ports } = scope
  const { world, session, options, need, assumesFailure = false } = run
  const runbook = withObjectives(run.runbook, world.settings.objectives)
  const reading: RehearsalDeps<Options> = {
    scenario: runbook,
    options,
    ports: world.ports,
    observe: world.observe,
    diagnose: diagnoseCluster,
    diagnoseWithStore: async (survey) =>
      (await diagnose({ world, survey, signal: ports.interrupt.signal, skipsClients: true }, ports)).diagnosis,
    isDryRun: world.write === null,
    events: (event) => {
      scope.onEvent?.(event)
      session.events(event)
    },
    interrupt: ports.interrupt,
    actor: ports.localState.actor,
    force: [],
    ...session.connect(runbook),
  }
  if (scope.dryRun) {
    const needsHistory = (runbook.checkOtherRuns !== undefined || run.readsEarlierRun) && !assumesFailure
    const history = needsHistory ? { runs: await ports.openHistory(world), own: null } : undefined
    const { rehearse } = await import('../engine/rehearsal.ts')
    return rehearse({ ...reading, history, assumesFailure, observeWithOneRole: world.observeWithOneRole })
  }

  if (world.write === null) throw new Error('a run needs a world with a write half')
  const { executeRun } = await import('../engine/runner.ts')
  const takeOver = scope.takeOver ?? run.takeOver ?? null
  const operator = await session.openOperator(world, run.home ?? world, takeOver)
  const deps: RunDeps<Options> = {
    ...reading,
    write: world.write,
    ...(!run.skipsBaseline && { baseline: createBaselineCapture(world) }),
    store: ports.localState.store,
    lock: world.lock,
    failureHandler: STOP_ON_FAILURE,
    takeOver,
    faultAt: scope.faultAt,
    pastRunsSeconds: [],
    pace: RUN_PACE,
    timeout: world.timeout,
    stallTimeout: world.settings.stallTimeout,
    ...(need !== null && (await checkAndLookBack(ports, run, need, operator))),
    ...(operator.mode !== 'drill' && { schemaIdStores: chooseSchemaIdStores(ports.stores, world, run.stores) }),
    ...operator,
    ...run.overrides,
  }
  return executeRun(deps, scope.resumed?.run ?? run.continues, run.amend)
}

/** Prepares a run, rehearses or executes it, reports its result to its session, and closes what it has opened. */
export const performRun = <Options>(
  ports: OperationPorts,
  basis: RunBasis,
  prepare: (scope: RunScope) => Promise<PreparedRun<Options>>,
): Promise<RunResult> =>
  withRunScope(ports, basis, async (scope) => {
    const run = await prepare(scope)
    const ended = await rehearseOrExecute(scope, run)
    const result = (await run.conclude?.(ended)) ?? ended
    run.session.finish?.(result)
    return result
  })
