// Selects the own steps for a run, and checks that each has a place in it.
//
// An own step names an anchor, which is the phase or task before or after which it runs.
import { DEFAULT_RESTORE_OPTIONS } from '../../backup/restore/options.ts'
import { unique } from '../../collections.ts'
import { DEFAULT_STABILITY_WAIT_MS } from '../../config/load.ts'
import { type ConfiguredStep, resolveOwnSteps } from '../../config/own-steps.ts'
import { formatDidYouMean } from '../../config/suggest.ts'
import { toOutline } from '../../engine/outline.ts'
import type { Outline, RunbookPart } from '../../engine/task.ts'
import { KdrError } from '../../errors.ts'
import { DEFAULT_HEALTH_THRESHOLDS } from '../../judgement/findings.ts'
import { advise, kdr, type Message } from '../../model/advice.ts'
import { type OwnStep, RUN_ANCHOR } from '../../model/own-steps.ts'
import { PAIR_RUN_KINDS } from '../../model/pair/pair.ts'
import type { ChosenCluster } from '../../operations/world.ts'
import type { OwnStepExecutor } from '../../ports/services.ts'
import { outlinePairRunbook } from '../../scenarios/failover/runbook.ts'
import { NAMED_SCENARIOS } from '../../scenarios/index.ts'
import { buildRestoreRunbook, RESTORE_RUNBOOK_ID, RESTORE_STEPS } from '../../scenarios/restore/runbook.ts'
import { loadRunbook, NO_SCENARIO_SOURCES } from '../../scenarios/shared/scenario.ts'
import type { Invocation } from '../invocation.ts'
import { printWrapped } from '../output/text.ts'
import { buildConfigRequest, findConfiguredClusterName, loadCommandConfig } from '../wiring/cluster-names.ts'
import { loadOwnStepExecutor } from '../wiring/world.ts'

/** A runbook to which own steps can be added. The first of its `names` is its id, and the others are aliases. */
interface RunbookOutline {
  readonly names: readonly string[]
  /** Whether the runbook works on a primary and its standby, as a failover does. */
  readonly isForPair?: boolean
  readonly outline: Outline
  readonly parts: readonly RunbookPart[]
}

/** Placeholder options for building a runbook only to list its ids. The ids do not depend on these values. */
const LISTING_OPTIONS = {
  broker: null,
  gone: [],
  schemas: null,
  snapshot: null,
  thresholds: DEFAULT_HEALTH_THRESHOLDS,
  stability: DEFAULT_STABILITY_WAIT_MS,
}

/** Lists all runbooks that accept own steps: those of the scenarios, the restore, failover and failback. */
export const listRunbookOutlines = async (): Promise<readonly RunbookOutline[]> => [
  ...(await Promise.all(
    NAMED_SCENARIOS.map(async (scenario) => ({
      names: [scenario.id, ...(scenario.aliases ?? [])],
      outline: scenario.outline,
      parts: (await loadRunbook(scenario)).steps(LISTING_OPTIONS),
    })),
  )),
  {
    names: [RESTORE_RUNBOOK_ID, 'restore'],
    outline: toOutline(RESTORE_STEPS),
    parts: buildRestoreRunbook(NO_SCENARIO_SOURCES.archives).steps({
      ...DEFAULT_RESTORE_OPTIONS,
      store: '',
      name: '',
      topics: [],
    }),
  },
  ...PAIR_RUN_KINDS.map((kind) => {
    const { runbook, parts } = outlinePairRunbook(kind)
    return { names: [kind], isForPair: true, outline: runbook.outline, parts }
  }),
]

/** Lists every phase and task that can be an anchor, including those inside branches and loops. */
export const listPlaces = (parts: readonly RunbookPart[]): readonly RunbookPart[] =>
  parts.flatMap((part) => {
    if (part.kind === 'step') return [part]
    if (part.kind === 'phase') return [part, ...listPlaces(part.parts)]
    return listPlaces(part.kind === 'choose' ? part.branches.flatMap((branch) => branch.parts) : part.sample())
  })

const hasAnchor = ({ parts }: RunbookOutline, anchor: string): boolean =>
  anchor === RUN_ANCHOR || listPlaces(parts).some(({ id }) => id === anchor)

/**
 * Whether a step applies to a runbook. A step in the section (`owner`) of a pair applies only to failovers and
 * failbacks, and one in that of a cluster only to the other runbooks. Its `scenarios` narrow that further.
 */
const isMeantFor = ({ owner, scenarios }: ConfiguredStep, { names, isForPair = false }: RunbookOutline): boolean =>
  (owner === null || isForPair === (owner === 'pairs')) && (scenarios?.some((name) => names.includes(name)) ?? true)

/**
 * Lists the runbooks that the step is meant for, but that do not have its anchor. A step without `scenarios` is meant
 * for all runbooks, and the list is empty if at least one of them has the anchor.
 */
const listLackingRunbooks = (step: ConfiguredStep, all: readonly RunbookOutline[]): readonly RunbookOutline[] => {
  const intended = all.filter((runbook) => isMeantFor(step, runbook))
  const withoutAnchor = intended.filter((runbook) => !hasAnchor(runbook, step.anchor))
  return step.scenarios === null && withoutAnchor.length < intended.length ? [] : withoutAnchor
}

/** Returns why the step would not run where it is meant to, or null if it would. */
export const findPlacementProblem = (step: ConfiguredStep, all: readonly RunbookOutline[]): Message | null => {
  const { path, position, anchor, scenarios } = step
  const names = all.flatMap((runbook) => runbook.names)
  const stray = scenarios?.find((name) => !names.includes(name))
  if (stray !== undefined) return `${path}.scenarios: there is no scenario ${stray}${formatDidYouMean(stray, names)}`

  const foreign = scenarios?.find((name) => !all.some((each) => each.names.includes(name) && isMeantFor(step, each)))
  if (foreign !== undefined)
    return `${path}.scenarios: ${foreign} takes its steps from ${step.owner === 'pairs' ? 'the cluster' : 'the pair'}`

  const lacking = listLackingRunbooks(step, all)
  if (lacking.length === 0) return null
  const anchors = lacking.flatMap(({ parts }) => listPlaces(parts).map(({ id }) => id))
  const where = scenarios === null ? 'no scenario has a' : `${lacking.map(({ names }) => names[0]).join(', ')} has no`
  const suggestion = formatDidYouMean(anchor, unique([RUN_ANCHOR, ...anchors]))
  return advise`${path}.${position}: ${where} phase or step ${anchor}${suggestion}; ${kdr('config', 'steps')} lists the ids`
}

/** Returns what this machine lacks for the step (a secret, a file or its program), or null if nothing. */
export const findPreparationProblem = ({ title, action }: OwnStep, executor: OwnStepExecutor): string | null => {
  try {
    if ('prepare' in action) executor.check(action.prepare())
    return null
  } catch (error) {
    if (!(error instanceof KdrError)) throw error
    return `your step "${title}" would fail: ${error.message}`
  }
}

/** Selects the own steps of one runbook. Those whose anchor is missing there are marked `unplaced`. */
const selectOwnSteps = (steps: readonly ConfiguredStep[], id: string, all: readonly RunbookOutline[]) => {
  const runbook = all.find(({ names }) => names[0] === id)
  if (runbook === undefined) return []
  return steps.flatMap((step): readonly ConfiguredStep[] => {
    if (!isMeantFor(step, runbook)) return []
    if (hasAnchor(runbook, step.anchor)) return [step]
    return listLackingRunbooks(step, all).includes(runbook) ? [{ ...step, unplaced: true }] : []
  })
}

/**
 * Returns a function that gives the own steps for a runbook on this cluster. A step that would not work causes only a
 * warning, because a mistake in it must not prevent a recovery.
 *
 * Own steps act on real systems. So on a lab they are marked `withheld` and do not run, unless they have `labs: true`.
 * A `found` cluster is not in the configuration, and has no section of its own. The `kind` is `page` if the steps are
 * only printed, as by `kdr show`.
 */
export const openOwnSteps = async (
  invocation: Invocation,
  { name, kind }: { readonly name: string; readonly kind: ChosenCluster['kind'] | 'page' },
  pair = name,
): Promise<(runbook: string) => readonly OwnStep[]> => {
  const configured = resolveOwnSteps(
    loadCommandConfig(invocation),
    kind === 'found' ? null : name,
    buildConfigRequest(invocation),
    pair,
  )
  if (configured.length === 0) return () => []

  const [all, executor] = await Promise.all([listRunbookOutlines(), loadOwnStepExecutor(invocation)])
  const warn = (text: Message | null) => text !== null && printWrapped(invocation.terminal, advise`warning: ${text}`)
  for (const step of configured) warn(findPlacementProblem(step, all))

  return (runbook) =>
    selectOwnSteps(configured, runbook, all).map((step) => {
      if (kind === 'lab' && !step.labs) return { ...step, withheld: 'on a lab, without labs: true' }
      if (kind !== 'page') warn(findPreparationProblem(step, executor))
      return step
    })
}

/** Finds the named or only cluster of the configuration, and its failover pair, without connecting to them. */
export const selectOffline = (invocation: Invocation) => {
  const config = loadCommandConfig(invocation)
  const name = findConfiguredClusterName(invocation, config) ?? ''
  const pairs = Object.entries(config.settings.pairs ?? {})
  const namedPair = pairs.find(([pair, { clusters }]) => pair === name || Object.values(clusters).includes(name))
  return { config, name, pair: namedPair ?? (pairs.length === 1 ? pairs[0] : undefined) }
}

/** Loads the own steps for printing: the general ones, and those of the cluster and pair of `selectOffline`. */
export const openOwnStepsOffline = async (invocation: Invocation) => {
  const { name, pair } = selectOffline(invocation)
  return openOwnSteps(invocation, { name, kind: 'page' }, pair?.[0])
}
