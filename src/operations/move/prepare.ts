// Runs a failover or a failback.
//
// The engine works on one `World`. For a move it gets the target's world, changed in three ways: it has the pair's
// name, it locks both clusters, and its surveys also cover the source and the mirror.

import type { Invocation } from '../../cli/invocation.ts'
import { formatLabelledValues } from '../../cli/output/text.ts'
import { type ApprovalInvocation, parseForcedGuards, parseGrants } from '../../cli/run/approval.ts'
import { createLazyRecoveryStore } from '../../cli/run/data-recovery.ts'
import { buildRehearsalDeps, buildRunDeps, openRunSession, type RunSession } from '../../cli/run/session.ts'
import type { ResumedRun } from '../../cli/run/team-deps.ts'
import { refineSelection } from '../../cli/terminal.ts'
import { findBackupStore } from '../../cli/wiring/backup-store.ts'
import { withClusterName } from '../../cli/wiring/cluster-names.ts'
import { openPair, type PairWorld } from '../../cli/wiring/pair.ts'
import { openRunNotifier } from '../../cli/wiring/world.ts'
import { compact } from '../../collections.ts'
import { resolveStateDir } from '../../config/load.ts'
import type { EventSink } from '../../engine/events.ts'
import type { RunResult } from '../../engine/interaction.ts'
import { decodeJournalValue } from '../../engine/journal-values.ts'
import type { Runbook } from '../../engine/step.ts'
import { type ExitName, errorMessage, hasCode } from '../../errors.ts'
import { DEFAULT_HEALTH_THRESHOLDS } from '../../judgement/findings.ts'
import { getPair, getPairRecord, judgeWriteAccess, listMovedTopics, type WriteAccess } from '../../judgement/pair.ts'
import type { Spelt } from '../../model/advice.ts'
import type { PairRunKind, PairSettings } from '../../model/pair/pair.ts'
import type { Survey } from '../../model/survey.ts'
import { raceAbort } from '../../ports/async.ts'
import { getMirrorDirection } from '../../ports/pair.ts'
import type { AcquiredLock, RunLock } from '../../ports/run-store.ts'
import { buildPairRunbook, type PairRunOptions } from '../../scenarios/failover.ts'
import { NO_SCENARIO_SOURCES } from '../../scenarios/scenario.ts'
import { PAIR_ASPECTS, type PairMove } from '../../steps/pair/context.ts'
import { listRereadLines } from '../../steps/pair/plan.ts'
import { PAIR_REPORT_STEP_ID, type PairReport } from '../../steps/pair/switch.ts'
import { createPairObserver } from '../../survey/pair/observe-pair.ts'
import { plural, seconds } from '../../units.ts'
import type { World } from '../world.ts'

const SOURCE_LOCK_TIMEOUT_MS = seconds(5)

/**
 * Returns a lock on both clusters. In an unplanned failover the source may be lost, so its lock is optional: failing to
 * take it, or losing it, does not end the run. But if another run holds the source's lock, the move is refused.
 */
const lockBoth = (target: World, source: World, isPlanned: boolean, note: (text: string) => void): RunLock => ({
  ...target.lock,
  acquire: async (identity, run, takeOver) => {
    const targetLock = await target.lock.acquire(identity, run, takeOver)
    const lockSource = async () => {
      const signal = source.ports.clock.deadline(SOURCE_LOCK_TIMEOUT_MS + (isPlanned ? source.surveyTimeout : 0))
      const other = await raceAbort(source.ports.platform.identity(signal), signal)
      // If both clusters have the same identity on their platform, the target's lock already covers the source.
      if (other.identity === identity.identity) return null
      return { other, lock: await raceAbort(source.lock.acquire(other, run, takeOver), signal) }
    }

    const sourceLock = await lockSource().catch(async (error: unknown) => {
      if (isPlanned || hasCode(error, 'locked')) throw await targetLock.release().then(() => error)
      note(`kdr cannot lock ${source.name}: ${errorMessage(error)}`)
      return null
    })

    const both: AcquiredLock = {
      holder: targetLock.holder,
      targets: compact([identity, sourceLock?.other]),
      check: () => {
        targetLock.check()
        if (isPlanned) sourceLock?.lock.check()
      },
      confirm: async () =>
        void (await Promise.all([targetLock.confirm?.(), isPlanned && sourceLock?.lock.confirm?.()])),
      isExpired: () => targetLock.isExpired?.() === true || (isPlanned && sourceLock?.lock.isExpired?.() === true),
      release: async () => {
        await sourceLock?.lock.release().catch(() => {})
        await targetLock.release()
      },
    }
    return both
  },
})

type PairStores = Pick<PairMove, 'openBackups' | 'openStranded'>

/** Builds the world and the list of steps for one move. */
export const composePairRun = (
  pair: PairWorld,
  kind: PairRunKind,
  stores: PairStores,
  note: (text: string) => void,
) => {
  const { settings, primary, standby } = pair.ports
  const [from, to] = kind === 'failback' ? [standby, primary] : [primary, standby]
  const [source, target] = [from, to].map(({ alias }) => pair.worlds[alias]) as [World, World]

  const toInput = ({ settings: { rebuild, schemaRegistry } }: World) => ({
    applications: rebuild?.applications ?? [],
    schemasTopic: schemaRegistry.topic,
  })

  const move: PairMove = {
    kind,
    settings,
    // The incoming mirror copies from the source to the target, and the outgoing one in the opposite direction.
    incoming: getMirrorDirection(pair.ports, from.alias),
    outgoing: getMirrorDirection(pair.ports, to.alias),
    source: toInput(source),
    target: toInput(target),
    passwordOf: (user) => {
      const targetPassword = target.settings.scramPassword?.(user)
      return targetPassword?.known
        ? targetPassword
        : (source.settings.scramPassword ?? NO_SCENARIO_SOURCES.passwordOf)(user)
    },
    ...stores,
  }

  const isPlanned = kind !== 'failover'
  const { platform } = target.ports
  const locations = [source, target].flatMap(({ name, location }) => (location ? [[name, location] as const] : []))
  const identity: typeof platform.identity = async (signal) => ({
    ...(await platform.identity(signal)),
    cluster: settings.name,
    ...(locations.length > 0 && { pairLocations: Object.fromEntries(locations) }),
  })

  const world: World = {
    ...target,
    name: settings.name,
    ports: { ...target.ports, platform: { ...platform, identity } },
    observe: createPairObserver({
      ports: pair.ports,
      from: from.alias,
      isPlanned,
      observeSource: source.observe,
      observeTarget: target.observe,
      applications: move.source.applications.map(({ name }) => name),
      listTopics: listMovedTopics,
      timeout: Math.max(source.surveyTimeout, target.surveyTimeout),
    }),
    write: target.write && pair.write && { ...target.write, pair: pair.write },
    lock: lockBoth(target, source, isPlanned, note),
    close: pair.close,
  }
  return { world, scenario: buildPairRunbook(move) }
}

export interface PairRunRequest {
  readonly kind: PairRunKind
  /** Whether a failback replays the stranded records. The default is true. */
  readonly replay?: boolean | undefined
  /** The backup store. If omitted, it is that of --store, or the primary's in the configuration. */
  readonly store?: string | null | undefined
}

interface PairRun {
  readonly world: World
  readonly scenario: Runbook<PairRunOptions>
  readonly options: PairRunOptions
}

/**
 * Builds the run of a move, calls `use` with it, and then closes its backup stores. Stranded records are saved in a
 * separate store, so that no prune deletes them and no restore mistakes them for a backup.
 */
export const withPairRun = async <T>(
  invocation: Invocation,
  pair: PairWorld,
  { kind, replay = true, store: givenStore }: PairRunRequest,
  use: (run: PairRun) => Promise<T>,
): Promise<T> => {
  const { name, primary, standby } = pair.ports.settings
  const primaryInvocation = withClusterName(invocation, primary.cluster)
  const isChosenNow = givenStore === undefined || invocation.options.store !== undefined
  const store = isChosenNow ? (findBackupStore(primaryInvocation)?.where ?? null) : givenStore
  const backups = store === null ? null : createLazyRecoveryStore(primaryInvocation, store, { waits: false })

  const strandedLocation = `${(store ?? resolveStateDir(invocation.env)).replace(/\/+$/, '')}/stranded-${name}`
  const strandedInvocation = {
    ...primaryInvocation,
    options: { ...primaryInvocation.options, store: strandedLocation },
  }
  const [strandedToRead, strandedToCreate] = [false, true].map((create) =>
    createLazyRecoveryStore(strandedInvocation, strandedLocation, { create }),
  )
  const stores: PairStores = {
    openBackups: backups?.openStore ?? null,
    openStranded: (create) =>
      ((create ? strandedToCreate : strandedToRead) as NonNullable<typeof strandedToCreate>).openStore(),
  }
  const run = composePairRun(pair, kind, stores, (text) => invocation.terminal.err(`note: ${text}`))
  const target = kind === 'failback' ? primary : standby
  refineSelection(invocation.terminal, {
    cluster: { name: target.cluster, pair: name, config: invocation.globals.config },
  })

  const configured = Object.entries(run.world.settings.thresholds).filter(([, value]) => value !== undefined)
  const thresholds = { ...DEFAULT_HEALTH_THRESHOLDS, ...Object.fromEntries(configured) }
  try {
    return await use({ ...run, options: { replay, store, thresholds } })
  } finally {
    for (const each of [backups, strandedToRead, strandedToCreate]) await each?.close()
  }
}

interface PairWrites {
  /** The active cluster according to kdr's topic `__kdr_pair`, or null if that topic could not be read. */
  readonly active: string | null
  readonly clusters: Readonly<Record<string, WriteAccess>>
  /** Whether applications may be able to write to both clusters. */
  readonly both: boolean
}

/** Finds out from a survey which of the two clusters applications can write to. */
export const judgePairWrites = (survey: Survey): PairWrites => {
  const { from, to, record } = getPair(survey)
  const [source, target] = [judgeWriteAccess(survey, 'source'), judgeWriteAccess(survey, 'target')]
  const active = getPairRecord(survey).active === to.alias ? to : from
  return {
    active: record.known ? active.cluster : null,
    clusters: { [from.cluster]: source, [to.cluster]: target },
    both: [source, target].every((access) => access === 'open' || access === 'unknown'),
  }
}

const ACCESS_TEXTS: Readonly<Record<WriteAccess, string>> = {
  open: 'is open',
  fenced: 'is fenced',
  down: 'is down',
  unknown: 'cannot be seen',
}

const listWritesRows = ({ active, clusters, both }: PairWrites): readonly (readonly [string, string])[] => {
  const states = Object.entries(clusters).map(([cluster, access]) => `${cluster} ${ACCESS_TEXTS[access]}`)
  return [
    ['active', active ?? 'not known'],
    ['writes', `${states.join(', ')}${both ? ': BOTH CLUSTERS MAY TAKE WRITES from a client that reaches them' : ''}`],
  ]
}

const listReportRows = ({ groups, stranded, open }: Spelt<PairReport>): readonly (readonly [string, string])[] =>
  compact<readonly [string, string]>([
    stranded !== null && [
      'stranded',
      stranded.archive === null
        ? 'none'
        : `${stranded.exact ? '' : 'at most '}${plural(stranded.records, 'record')}, ${stranded.replayed} replayed; ` +
          `saved as ${stranded.archive}`,
    ],
    ...listRereadLines(groups.map(({ name, ...rest }) => ({ ...rest, group: name, bookmarkAge: null }))).map(
      (line) => ['groups', line] as const,
    ),
    ...open.map((line) => ['open', line] as const),
  ])

/**
 * Collects the report of a move. It says where applications can write, even if the run has failed. An "open" item is
 * something that the operator still has to do or to know.
 */
export const createPairReporter = (columns = 120) => {
  let report: Spelt<PairReport> | null = null
  let writes: PairWrites | null = null
  const sink: EventSink = (event) => {
    if (event.type === 'step.settled' && event.step === PAIR_REPORT_STEP_ID)
      report = decodeJournalValue(event.target) as Spelt<PairReport> | null
  }

  return {
    sink,
    report: () => report,
    setSurvey: (survey: Survey | null): void => {
      writes = survey?.pair === undefined ? null : judgePairWrites(survey)
    },
    addOpenItem: (text: string): void => {
      report &&= { ...report, open: [text, ...report.open] }
    },
    json: (run: Readonly<Record<string, unknown>>) => ({ ...run, pair: report, writes }),
    lines: (): readonly string[] => {
      const rows = [
        ...(writes === null ? [] : listWritesRows(writes)),
        ...(report === null ? [] : listReportRows(report)),
      ]
      return rows.length === 0 ? [] : ['', ...formatLabelledValues(rows, columns)]
    },
  }
}

const FINAL_SURVEY_TIMEOUT_MS = seconds(20)

/** Runs a failover or failback, as a new run, a dry run or a resume, and prints its result. */
export const runPairMove = async (
  invocation: ApprovalInvocation,
  settings: PairSettings,
  request: PairRunRequest,
  runMode: { readonly dryRun?: boolean | undefined; readonly resumed?: ResumedRun },
): Promise<ExitName> => {
  const { dryRun = false, resumed } = runMode
  const past = resumed?.past
  // Parse these flags only for their errors, so that a typo is reported before the clusters are opened.
  parseForcedGuards(invocation)
  parseGrants(invocation)

  const pair = await openPair(invocation, settings, dryRun ? 'read' : 'write')
  const reporter = createPairReporter(invocation.terminal.columns)
  const execute = async ({ world, scenario, options }: PairRun, session: RunSession): Promise<RunResult> => {
    if (dryRun) {
      const { rehearse } = await import('../../engine/rehearsal.ts')
      return rehearse(buildRehearsalDeps(invocation, world, session, scenario, options))
    }

    session.recall(past?.lines ?? [])
    const { baseline: _, ...built } = await buildRunDeps(invocation, world, session, {
      scenario,
      options,
      // `look`: check only for read access to the platform, such as Kubernetes, before the run.
      need: 'look',
      resumed,
      storeOf: settings.primary.cluster,
    })

    const deps = { ...built, notifier: await openRunNotifier(invocation, pair.worlds[settings.primary.alias] ?? world) }
    const { executeRun } = await import('../../engine/runner.ts')
    const result = await executeRun(deps, past?.run)

    // kdr cannot redirect the clients itself. That takes a step of the team, and one that is `withheld` has not run.
    if (!session.ownSteps(scenario.id).some(({ anchor, withheld }) => anchor === 'redirect' && !withheld))
      reporter.addOpenItem(`no step of yours redirects the clients: point them to ${reporter.report()?.to}`)

    // After a failure, read the clusters again for the report: the run's last survey may be older than its last change.
    const signal = world.ports.clock.deadline(FINAL_SURVEY_TIMEOUT_MS)
    const surveyAgain = () => world.observe(PAIR_ASPECTS, result.survey, signal).catch(() => result.survey)
    const hasChanged = result.outcome !== 'refused' && result.outcome !== 'declined'
    if (hasChanged) reporter.setSurvey(result.exit === 'ok' ? result.survey : await surveyAgain())
    return result
  }

  return withPairRun(invocation, pair, request, async (run) => {
    const session = await openRunSession(invocation, run.world, dryRun, reporter)
    try {
      return session.finish(await execute(run, session))
    } finally {
      session.close()
    }
  }).finally(pair.close)
}
