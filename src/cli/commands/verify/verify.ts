// kdr verify: checks that a cluster works, after a recovery or on any other day. With --watch it repeats.
//
// The checks write test records, and kdr records every change in a journal first. So a verification is run by the same
// engine as a recovery, but it never asks a question.

import { createHash } from 'node:crypto'
import fs from 'node:fs'
import { join, resolve } from 'node:path'
import * as v from 'valibot'
import { parseChecksummedJson } from '../../../backup/format/json.ts'
import { parseSchemaManifest } from '../../../backup/format/schema-manifest.ts'
import { findMemberlessGroups } from '../../../backup/memberless-groups.ts'
import { resolveStateDir } from '../../../config/load.ts'
import type { EventSink } from '../../../engine/events.ts'
import type { Approver, RunDeps } from '../../../engine/interaction.ts'
import { executeRun } from '../../../engine/runner.ts'
import { EXIT_CODES, type ExitName, errorMessage, KdrError, usageError } from '../../../errors.ts'
import { explainUnreachable } from '../../../judgement/diagnosis/unreachable.ts'
import { computeOverallGrade } from '../../../judgement/findings.ts'
import { advise, kdr, kdrNext, spellCommands } from '../../../model/advice.ts'
import { toPlainWord } from '../../../model/evidence.ts'
import { withChecksum } from '../../../model/formats/checksum.ts'
import type { TargetIdentity } from '../../../model/node.ts'
import type { Diagnosis, Survey } from '../../../model/survey.ts'
import type { World } from '../../../operations/world.ts'
import type { RunLock } from '../../../ports/run-store.ts'
import type { MetricsReader } from '../../../ports/services.ts'
import { diagnoseCluster } from '../../../scenarios/diagnose.ts'
import type { MemberlessGroupFinder } from '../../../scenarios/verify/application.ts'
import { VERIFY_PARTS, type VerifyPart } from '../../../scenarios/verify/id.ts'
import {
  DEFAULT_VERIFY_THRESHOLDS,
  getVerifyStepId,
  type VerifyOptions,
  type VerifyPartReport,
} from '../../../scenarios/verify/report.ts'
import { buildVerifyRunbook } from '../../../scenarios/verify/runbook.ts'
import { DEFAULT_LOAD_TEST_LIMITS } from '../../../steps/checks/verify-probes.ts'
import { formatInstant, type Millis, parseInstant, seconds } from '../../../units.ts'
import { CLUSTER_FLAGS, parseIntervalFlag, STORE_FLAG, STREAMING_FORMATS } from '../../flags.ts'
import { defineCommand, type Invocation, type InvocationOf } from '../../invocation.ts'
import { toSafeFileName, writeOutputFile } from '../../output/atomic-file.ts'
import { writeJunit, writeUnfinishedJunit } from '../../output/junit.ts'
import { type BusyLine, openBusyLine } from '../../output/progress.ts'
import { combineSinks } from '../../output/renderers.ts'
import { loadTextStyle, printLines, printWrapped } from '../../output/text.ts'
import { getWatchInterval, watchUntilQuit } from '../../output/watch.ts'
import { STOP_ON_FAILURE } from '../../run/approval.ts'
import { compareWithStore } from '../../run/evidence.ts'
import { endIncident } from '../../run/incident.ts'
import { openRunHistory } from '../../run/team-history.ts'
import { findBackupStore, withoutOutageWait, withStore } from '../../wiring/backup-store.ts'
import { loadCommandConfig } from '../../wiring/cluster-names.ts'
import { type LocalState, openClusterMetrics, openLocalState, withWorld } from '../../wiring/world.ts'
import {
  computeVerificationKey,
  formatVerification,
  formatVerificationLogLine,
  formatVerificationScreen,
  toVerificationJson,
  toVerificationJunit,
  type VerificationView,
} from './output.ts'

export const spec = defineCommand({
  arguments: { part: { help: 'what to check (default: everything)', choices: VERIFY_PARTS } },
  flags: {
    '--watch [seconds]': {
      help: 'repeat (default: every 60 s); without a terminal, print a line per change',
      parse: parseIntervalFlag,
    },
    '--schemas <file>':
      'the file that kdr schemas export wrote: the registry must have every subject, version and id in it',
    '--save-baseline': 'measure the speed of a healthy cluster, and keep it and the schemas for later verifications',
    '--junit <file>': 'write a JUnit report with a case per check',
    ...STORE_FLAG,
    ...CLUSTER_FLAGS,
  },
  examples: [
    'kdr verify --cluster prod',
    'kdr verify system --cluster prod --schemas schemas.json',
    'kdr verify performance --save-baseline   # on a healthy day',
    'kdr verify --watch --output ndjson >> verified.ndjson',
    'kdr verify system --bootstrap kafka-1:9092 --junit verify.xml',
  ],
  formats: STREAMING_FORMATS,
})

type VerifyInvocation = InvocationOf<typeof spec>

// A baseline has the speed, the schemas and the connectors of a healthy cluster. It stays on this machine, because the
// speed depends on where it is measured.

export type VerifyBaseline = NonNullable<VerifyOptions['baseline']>

const BASELINE_FORMAT = 'kdr/baseline/1'

const baselineFileSchema = v.object({
  schema: v.literal(BASELINE_FORMAT),
  takenAt: v.pipe(
    v.string(),
    v.check((text) => !Number.isNaN(parseInstant(text))),
  ),
  bytesPerSecond: v.pipe(v.number(), v.minValue(1)),
  p99Millis: v.pipe(v.number(), v.minValue(0)),
  schemas: v.nullable(
    v.array(v.looseObject({ subject: v.string(), version: v.number(), id: v.number(), deleted: v.boolean() })),
  ),
  connectors: v.nullable(v.array(v.string())),
})

/**
 * Returns the path of a cluster's baseline. It depends on the cluster's identity, so two clusters of the same name get
 * different files.
 */
const getBaselinePath = (env: Invocation['env'], { cluster, identity }: TargetIdentity): string => {
  const digest = createHash('sha256').update(identity).digest('hex').slice(0, 12)
  return join(resolveStateDir(env), 'baselines', `${toSafeFileName(cluster)}-${digest}.json`)
}

/** Reads the saved baseline of a cluster, or returns null if there is none. Throws `bad-baseline`. */
export const readVerifyBaseline = (env: Invocation['env'], target: TargetIdentity): VerifyBaseline | null => {
  const path = getBaselinePath(env, target)
  if (!fs.existsSync(path)) return null
  try {
    const toError = (why: string) => new KdrError(why, { code: 'bad-baseline' })
    const { takenAt, bytesPerSecond, p99Millis, schemas, connectors } = parseChecksummedJson(
      baselineFileSchema,
      fs.readFileSync(path, 'utf8'),
      toError,
    )
    return { load: { at: parseInstant(takenAt), bytesPerSecond, p99: p99Millis }, schemas, connectors }
  } catch (cause) {
    const hint = advise`delete the file, then keep a new baseline: ${kdr('verify', '--save-baseline')}`
    throw new KdrError(`the baseline ${path} cannot be read: ${errorMessage(cause)}`, {
      code: 'bad-baseline',
      exit: 'corrupt',
      hint,
      cause,
    })
  }
}

/** Saves the baseline of a cluster, and returns the path of its file. */
export const writeVerifyBaseline = (
  env: Invocation['env'],
  target: TargetIdentity,
  { load, schemas, connectors }: VerifyBaseline,
): string => {
  const path = getBaselinePath(env, target)
  fs.mkdirSync(join(path, '..'), { recursive: true, mode: 0o700 })
  const document = {
    schema: BASELINE_FORMAT,
    takenAt: formatInstant(load.at),
    bytesPerSecond: load.bytesPerSecond,
    p99Millis: load.p99,
    schemas,
    connectors,
  }
  writeOutputFile(path, `${JSON.stringify(withChecksum(document), null, 2)}\n`, true)
  return path
}

/**
 * Saves a new baseline unless a check has failed, and returns a message for the operator. The `previous` baseline
 * supplies what this verification did not check.
 */
const saveBaselineIfHealthy = (
  env: Invocation['env'],
  target: TargetIdentity,
  previous: VerifyBaseline | null,
  parts: readonly VerifyPartReport[],
): string => {
  // Ignore the checks of the speed. They compare with the old baseline, which this one is to replace.
  const failed = parts
    .flatMap(({ checks }) => checks)
    .find(({ id, result }) => result === 'FAIL' && id !== 'throughput' && id !== 'latency')
  if (failed !== undefined) return `No baseline kept, because a check has failed: ${failed.title}`

  const load = parts.find((part) => part.load !== null)?.load ?? null
  if (load === null) return 'No baseline kept, because the speed could not be measured'

  const currentInventory = parts.find(({ inventory }) => inventory !== null)?.inventory
  const merged = {
    schemas: currentInventory?.schemas ?? previous?.schemas ?? null,
    connectors: currentInventory?.connectors ?? previous?.connectors ?? null,
  }
  return `Baseline kept in ${writeVerifyBaseline(env, target, { load, ...merged })}`
}

/** Checks the file of --schemas, and returns its path and digest. Throws `file-unreadable`, `bad-manifest`. */
const readSchemasFlag = async (
  named: string | undefined,
  { ports: { files } }: World,
): Promise<VerifyOptions['schemas']> => {
  if (named === undefined) return null
  const path = resolve(named)
  const text = await files.read(path)
  parseSchemaManifest(text, path)
  return { path, sha256: await files.digest(text) }
}

/**
 * Whether to send a test load. It slows other clients, so kdr sends it only if there is a baseline to compare it with,
 * or if the operator asked for it.
 */
const shouldSendLoad = ({ options }: VerifyInvocation, parts: readonly VerifyPart[], hasBaseline: boolean): boolean => {
  if (!parts.includes('performance')) return false
  if (parts.length === 1 || options.saveBaseline) return true
  return hasBaseline && options.watch === undefined
}

const buildVerifyOptions = async (
  invocation: VerifyInvocation,
  world: World,
  parts: readonly VerifyPart[],
  target: TargetIdentity,
): Promise<VerifyOptions> => {
  const { settings } = world
  const { applications = [], event = null } = settings.rebuild ?? {}
  const baseline = readVerifyBaseline(invocation.env, target)
  const configured = Object.entries(settings.thresholds).filter(([, value]) => value !== undefined)

  return {
    parts,
    thresholds: { ...DEFAULT_VERIFY_THRESHOLDS, ...Object.fromEntries(configured) },
    platform: settings.platform.kind !== 'none',
    schemas: await readSchemasFlag(invocation.options.schemas, world),
    applications,
    event,
    baseline,
    load: shouldSendLoad(invocation, parts, baseline !== null) ? DEFAULT_LOAD_TEST_LIMITS : null,
  }
}

/** The engine requires an approver, but no step of a verification asks for approval. */
const NEVER_ASKED_APPROVER: Approver = { ask: () => Promise.reject(new Error('a verification asks nothing')) }

/**
 * Returns a stand-in for the cluster's lock. It fails if a recovery is running, but takes no lock itself, so that a
 * verification never blocks a recovery. This is safe, because a verification writes only to test topics of its own.
 */
const createReadOnlyLock = (lock: RunLock, invocation: Invocation, actor: LocalState['actor']): RunLock => ({
  covers: lock.covers,
  inspect: (target) => lock.inspect(target),
  acquire: async (target, run) => {
    // If the lock cannot be read, verify anyway, because a verification cannot harm a recovery.
    const history = await openRunHistory(invocation, { quick: true })
    const lockState = await history.inspectLock(lock, target).catch(() => null)
    if (lockState?.alive === true)
      throw new KdrError(`run ${lockState.holder.run} works on ${target.cluster}`, {
        code: 'locked',
        exit: 'locked',
        hint: advise`wait for it: ${kdr('runs', 'show', lockState.holder.run, '--follow')}`,
      })
    return { holder: { ...actor, run, processStart: '', since: 0, fence: 0 }, check: () => {}, release: async () => {} }
  },
})

const createMemberlessFinder =
  (invocation: Invocation, { name }: World): MemberlessGroupFinder =>
  async (groups, signal) => {
    const chosen = findBackupStore(invocation)
    if (chosen === null) return []
    return withStore(withoutOutageWait(chosen), (store) => findMemberlessGroups(store, name, groups, signal))
  }

interface VerifyRunDeps {
  readonly world: World
  readonly localState: LocalState
  readonly metrics: MetricsReader | null
  readonly options: VerifyOptions
  readonly busy: BusyLine
  /** Stops the verification, though never in the middle of a change. */
  readonly signal: AbortSignal
}

/** Runs one verification with the engine. The returned `parts` are empty if it ended before the first result. */
const runVerification = async (
  invocation: Invocation,
  { world, localState, metrics, options, busy, signal }: VerifyRunDeps,
) => {
  const { terminal, interruption } = invocation
  if (world.write === null) throw new Error('a verification needs a world with a write half')
  const parts: VerifyPartReport[] = []
  const ids = options.parts.map(getVerifyStepId)
  let title = ''

  const follow: EventSink = (event) => {
    if (event.type === 'step.started') title = event.title
    if (event.type === 'step.started') busy.update(title)
    // Show detailed progress only at a terminal, because a log would get a line for every update.
    else if (event.type === 'step.progress' && terminal.live) busy.update(`${title}: ${event.detail}`)
    else if (event.type === 'step.settled' && ids.includes(event.step)) parts.push(event.target as VerifyPartReport)
  }

  let diagnosed = null as { readonly survey: Survey; readonly diagnosis: Diagnosis } | null
  const compare = async (survey: Survey) => {
    const store = await compareWithStore(invocation, world, survey, signal)
    diagnosed = { survey, diagnosis: diagnoseCluster(survey, { store }) }
    return store
  }

  const deps: RunDeps<VerifyOptions> = {
    scenario: buildVerifyRunbook(metrics, world.ports.kafka, compare, createMemberlessFinder(invocation, world)),
    options,
    ports: world.ports,
    observe: world.observe,
    diagnose: diagnoseCluster,
    events: combineSinks(interruption.watch, follow),
    interrupt: { signal, cause: () => interruption.cause() },
    redact: terminal.redact,
    selection: terminal.selection,
    actor: localState.actor,
    force: [],
    write: world.write,
    store: localState.store,
    lock: createReadOnlyLock(world.lock, invocation, localState.actor),
    approver: NEVER_ASKED_APPROVER,
    failureHandler: STOP_ON_FAILURE,
    mode: 'scripted',
    takeOver: null,
    config: world.kind === 'lab' ? null : loadCommandConfig(invocation).path,
    clusterFlags: world.flags,
    pastRunsSeconds: [],
    pace: { poll: seconds(0.5), heartbeat: seconds(15) },
    timeout: world.timeout,
  }
  return { result: await executeRun(deps), parts, diagnosed }
}

const WATCH_INTERVAL_MS: Millis = seconds(60)

/** Returns the part that the argument names, or all parts. Commander has already checked the name. */
const selectParts = ({ args: [named] }: Invocation): readonly VerifyPart[] =>
  VERIFY_PARTS.filter((part) => named === undefined || part === named)

const EXIT_BY_GRADE = { FAIL: 'failed', UNKNOWN: 'unknown', PASS: 'ok', INCONCLUSIVE: 'ok' } as const

type ClusterVerifier = (signal: AbortSignal) => Promise<VerificationView & { readonly exit: ExitName }>

/** Opens what each verification needs, and returns a function that runs one. */
const createVerifier = async (
  invocation: VerifyInvocation,
  world: World,
  parts: readonly VerifyPart[],
): Promise<ClusterVerifier> => {
  const { terminal, env, interruption } = invocation
  const [localState, metrics, target] = await Promise.all([
    openLocalState(env),
    openClusterMetrics(world),
    world.ports.platform.identity(interruption.signal),
  ])

  const options = await buildVerifyOptions(invocation, world, parts, target)
  const { saveBaseline, junit: junitFile } = invocation.options
  // Write the JUnit file now, so that a wrong path is reported before the verification begins.
  if (junitFile !== undefined) writeUnfinishedJunit(junitFile)

  const style = await loadTextStyle(terminal)
  return async (signal) => {
    const busy = openBusyLine(terminal, style)
    const {
      result,
      parts: reports,
      diagnosed,
    } = await runVerification(invocation, {
      world,
      localState,
      metrics,
      options,
      busy,
      signal,
    }).finally(() => busy.close())
    // A part without a report means that the run has ended early.
    if (reports.length < parts.length) {
      signal.throwIfAborted()
      throw new KdrError(result.why, {
        code: 'not-verified',
        exit: result.exit,
        ...(result.hint === null ? {} : { hint: result.hint }),
      })
    }

    const checks = reports.flatMap((part) => part.checks)
    const exit = EXIT_BY_GRADE[toPlainWord(computeOverallGrade(checks))]
    if (junitFile !== undefined)
      writeJunit(junitFile, terminal.redact(toVerificationJunit(spellCommands(reports, terminal.selection))))
    // A cluster that has passed may end the incident which earlier recoveries have left open.
    if (exit === 'ok' && diagnosed !== null)
      await endIncident(invocation, localState.store, diagnosed.survey, diagnosed.diagnosis)
    if (saveBaseline) printWrapped(terminal, saveBaselineIfHealthy(env, target, options.baseline, reports))

    const next = (result.survey && explainUnreachable(result.survey))?.advice ?? kdr('diagnose')
    return {
      next: spellCommands(next, terminal.selection),
      run: result.run,
      cluster: world.name,
      at: world.ports.clock.now(),
      exit,
      exitCode: EXIT_CODES[exit].code,
      parts: spellCommands(reports, terminal.selection),
    }
  }
}

/** Runs one verification. Returns null while a recovery is running, because there is nothing to verify yet. */
const verifyUnlessLocked = async (verify: ClusterVerifier, signal: AbortSignal, { terminal }: Invocation) => {
  try {
    return await verify(signal)
  } catch (error) {
    if (!(error instanceof KdrError && error.exit === 'locked')) throw error
    printWrapped(terminal, `${error.message}; kdr checks again later`)
    return null
  }
}

export const run = async (invocation: VerifyInvocation): Promise<ExitName> => {
  const { terminal } = invocation
  const [interval, parts] = [getWatchInterval(invocation, WATCH_INTERVAL_MS), selectParts(invocation)]
  if (invocation.options.saveBaseline && !parts.includes('performance'))
    throw usageError(
      '--save-baseline needs the performance part',
      advise`${kdrNext('verify', '--save-baseline')}, or ${kdr('verify', 'performance', '--save-baseline')}`,
    )
  if (invocation.options.schemas !== undefined && !parts.includes('system'))
    throw usageError('--schemas needs the system part', kdr('verify', 'system', '--schemas', 'FILE'))

  return withWorld(invocation, 'write', async (world) => {
    const verify = await createVerifier(invocation, world, parts)
    if (interval !== null)
      return watchUntilQuit(invocation, world.ports.clock, interval, {
        poll: (signal) => verifyUnlessLocked(verify, signal, invocation),
        at: ({ at }) => at,
        screen: (view, style) => formatVerificationScreen(view, style, terminal.columns),
        line: formatVerificationLogLine,
        json: toVerificationJson,
        key: computeVerificationKey,
        exit: ({ exit }) => exit,
      })

    const view = await verify(invocation.interruption.signal)
    if (terminal.format === 'text')
      printLines(terminal, formatVerification(view, await loadTextStyle(terminal), terminal.columns, terminal.verbose))
    else terminal.json(toVerificationJson(view))
    return view.exit
  })
}
