// kdr verify: checks that a cluster works, after a recovery or on any other day. With --watch it repeats.
import { createHash } from 'node:crypto'
import fs from 'node:fs'
import { join } from 'node:path'
import * as v from 'valibot'
import { parseChecksummedJson } from '../../../backup/format/json.ts'
import { resolveStateDir } from '../../../config/load.ts'
import { EXIT_CODES, type ExitName, errorMessage, KdrError, usageError } from '../../../errors.ts'
import { explainUnreachable } from '../../../judgement/diagnosis/unreachable.ts'
import { computeOverallGrade } from '../../../judgement/findings.ts'
import { advise, kdr, kdrNext, spellCommands } from '../../../model/advice.ts'
import { toPlainWord } from '../../../model/evidence.ts'
import { withChecksum } from '../../../model/formats/checksum.ts'
import type { TargetIdentity } from '../../../model/node.ts'
import { onOpenWorld } from '../../../operations/ports.ts'
import { runVerification, type VerifyRequest } from '../../../operations/verify.ts'
import type { World } from '../../../operations/world.ts'
import { VERIFY_PARTS, type VerifyPart } from '../../../scenarios/verify/id.ts'
import type { VerifyOptions, VerifyPartReport } from '../../../scenarios/verify/report.ts'
import { DEFAULT_LOAD_TEST_LIMITS } from '../../../steps/checks/verify-probes.ts'
import { formatInstant, type Millis, parseInstant, seconds } from '../../../units.ts'
import { CLUSTER_FLAGS, parseIntervalFlag, STORE_FLAG, STREAMING_FORMATS } from '../../flags.ts'
import { defineCommand, type Invocation, type InvocationOf } from '../../invocation.ts'
import { toSafeFileName, writeOutputFile } from '../../output/atomic-file.ts'
import { writeJunit, writeUnfinishedJunit } from '../../output/junit.ts'
import { loadTextStyle, printLines, printWrapped } from '../../output/text.ts'
import { getWatchInterval, watchUntilQuit } from '../../output/watch.ts'
import { endIncident } from '../../run/incident.ts'
import { openOperationPorts } from '../../run/ports.ts'
import { readSchemasFlag } from '../../run/schemas-file.ts'
import { openVerifySession } from '../../run/verify-session.ts'
import { openClusterMetrics, withWorld } from '../../wiring/world.ts'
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

/**
 * Whether to send a test load. It slows other clients, so kdr sends it only if there is a baseline to compare it with,
 * or if the operator asked for it.
 */
const shouldSendLoad = ({ options }: VerifyInvocation, parts: readonly VerifyPart[], hasBaseline: boolean): boolean => {
  if (!parts.includes('performance')) return false
  if (parts.length === 1 || options.saveBaseline) return true
  return hasBaseline && options.watch === undefined
}

const VERIFY_WATCH_INTERVAL_MS: Millis = seconds(60)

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
  const [ports, metrics, target] = await Promise.all([
    openOperationPorts(invocation),
    openClusterMetrics(world),
    world.ports.platform.identity(interruption.signal),
  ])

  const baseline = readVerifyBaseline(env, target)
  const request: VerifyRequest = {
    parts,
    schemas: await readSchemasFlag(invocation.options.schemas),
    baseline,
    load: shouldSendLoad(invocation, parts, baseline !== null) ? DEFAULT_LOAD_TEST_LIMITS : null,
    metrics,
  }
  const { saveBaseline, junit: junitFile } = invocation.options
  // Write the JUnit file now, so that a wrong path is reported before the verification begins.
  if (junitFile !== undefined) writeUnfinishedJunit(junitFile)

  const style = await loadTextStyle(terminal)
  return async (signal) => {
    const {
      result,
      parts: reports,
      findings,
    } = await runVerification(request, {
      ...onOpenWorld(ports, world),
      // The signal stops the verification, though never in the middle of a change.
      interrupt: { signal, cause: () => interruption.cause() },
      openSession: async () => openVerifySession(invocation, world, style),
    })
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
    if (exit === 'ok' && findings)
      await endIncident(invocation, ports.localState.store, findings.survey, findings.diagnosis)
    if (saveBaseline) printWrapped(terminal, saveBaselineIfHealthy(env, target, baseline, reports))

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
const verifyUnlessLocked = async (verifyOnce: ClusterVerifier, signal: AbortSignal, { terminal }: Invocation) => {
  try {
    return await verifyOnce(signal)
  } catch (error) {
    if (!(error instanceof KdrError && error.exit === 'locked')) throw error
    printWrapped(terminal, `${error.message}; kdr checks again later`)
    return null
  }
}

export const run = async (invocation: VerifyInvocation): Promise<ExitName> => {
  const { terminal } = invocation
  const [interval, parts] = [getWatchInterval(invocation, VERIFY_WATCH_INTERVAL_MS), selectParts(invocation)]
  if (invocation.options.saveBaseline && !parts.includes('performance'))
    throw usageError(
      '--save-baseline needs the performance part',
      advise`${kdrNext('verify', '--save-baseline')}, or ${kdr('verify', 'performance', '--save-baseline')}`,
    )
  if (invocation.options.schemas !== undefined && !parts.includes('system'))
    throw usageError('--schemas needs the system part', kdr('verify', 'system', '--schemas', 'FILE'))

  return withWorld(invocation, 'write', async (world) => {
    const verifyOnce = await createVerifier(invocation, world, parts)
    if (interval !== null)
      return watchUntilQuit(invocation, world.ports.clock, interval, {
        poll: (signal) => verifyUnlessLocked(verifyOnce, signal, invocation),
        at: ({ at }) => at,
        screen: (view, style) => formatVerificationScreen(view, style, terminal),
        line: formatVerificationLogLine,
        json: toVerificationJson,
        key: computeVerificationKey,
        exit: ({ exit }) => exit,
      })

    const view = await verifyOnce(invocation.interruption.signal)
    if (terminal.format === 'text')
      printLines(terminal, formatVerification(view, await loadTextStyle(terminal), terminal, terminal.verbose))
    else terminal.json(toVerificationJson(view))
    return view.exit
  })
}
