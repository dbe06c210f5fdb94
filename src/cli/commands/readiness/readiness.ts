// kdr readiness: checks how well a cluster is prepared for a disaster. It lists the weaknesses, the worst first, each
// with its evidence and its fix, as text, JSON or metrics for Prometheus.
//
// This file gathers the facts: a survey, the settings of the brokers and of Kubernetes or Docker, certificates,
// backups, and the results of drills. The checks themselves are in src/judgement/readiness.

import { X509Certificate } from 'node:crypto'
import { resolve } from 'node:path'
import { findNewestWholeBackup } from '../../../backup/choose/whole-cluster.ts'
import { PROTECT_NAME_PATTERN } from '../../../backup/format/layout.ts'
import { listRestorableBackups } from '../../../backup/read/latest-backup.ts'
import { findMergedInto } from '../../../backup/read/links.ts'
import { listVerifications } from '../../../backup/read/verifications.ts'
import { compact } from '../../../collections.ts'
import type { StoredDrill } from '../../../drill/report.ts'
import { type ExitName, errorMessage, hasCode, KdrError, usageError } from '../../../errors.ts'
import { isFailedOrUnknown } from '../../../judgement/findings.ts'
import {
  type BackupFacts,
  DEFAULT_READINESS_LIMITS,
  type DrillFacts,
  type ReadinessFacts,
  type ReadinessLimits,
} from '../../../judgement/readiness/check.ts'
import { READINESS_BROKER_CONFIGS } from '../../../judgement/readiness/cluster.ts'
import {
  checkReadiness,
  READINESS_CHECK_IDS,
  type ReadinessResult,
  summarizeReadiness,
} from '../../../judgement/readiness/readiness.ts'
import { advise, kdr, type Spelt, spellCommands } from '../../../model/advice.ts'
import { type Known, known, unknown, valueOrSafeChoice } from '../../../model/known.ts'
import { isRunOfScenario } from '../../../model/run-id.ts'
import { DIAGNOSIS_ASPECTS, type Survey } from '../../../model/survey.ts'
import { compareRunningDeployment } from '../../../operations/compare-deployment.ts'
import { markAbandonedMove } from '../../../operations/diagnose/abandoned-move.ts'
import { diagnose } from '../../../operations/diagnose/diagnose.ts'
import { surveyForDiagnosis } from '../../../operations/diagnose/evidence.ts'
import { readRestoreRecords } from '../../../operations/restore/records.ts'
import type { World } from '../../../operations/world.ts'
import type { BackupStoreReader } from '../../../ports/backup-store.ts'
import { hasRunRecovered, readRunSummary } from '../../../report/history.ts'
import { SCENARIOS_BY_RTO } from '../../../scenarios/index.ts'
import { readGroupProgress } from '../../../survey/contents.ts'
import { readPairFacts } from '../../../survey/mirror/pair-state.ts'
import { readReplicationThrottles } from '../../../survey/replica-details.ts'
import { formatInstant, type Instant, parseInstant, plural, toInstantOrNull } from '../../../units.ts'
import { CLUSTER_FLAGS, collectRepeated, createIntegerParser, STORE_FLAG } from '../../flags.ts'
import { defineCommand, type Invocation, type InvocationOf } from '../../invocation.ts'
import { writeOutputFile } from '../../output/atomic-file.ts'
import {
  type AdviceLayout,
  countScreenRows,
  joinWithLimit,
  loadTextStyle,
  printLines,
  RESULT_ROWS,
  type TextStyle,
  wrapText,
} from '../../output/text.ts'
import { openDiagnosisPorts } from '../../run/diagnosis-ports.ts'
import { checkRebuildLogin } from '../../run/rebuild-login.ts'
import {
  chooseBackupStore,
  loadDecryptionKeys,
  toStoreAccess,
  withoutOutageWait,
  withStore,
} from '../../wiring/backup-store.ts'
import { withPairOfCluster } from '../../wiring/pair.ts'
import { openLocalState, withWorld } from '../../wiring/world.ts'
import { requireKnownCheckIds } from '../config/check.ts'
import { readBackupDrillResults } from '../drill/backup/results.ts'
import { buildReadinessMetrics, formatPrometheusText, serveMetrics } from './metrics.ts'
import { findOpenRestore, readRestoreFacts, readSuspendedRetention } from './restore-facts.ts'

export const spec = defineCommand({
  flags: {
    '--format <format>': { help: 'prometheus: print metrics for the alert rules', choices: ['prometheus'] },
    '--file <path>': "with --format prometheus: write them to this file, for the node exporter's textfile collector",
    '--serve <port>': {
      help: 'with --format prometheus: serve them on this port, refreshed every minute',
      parse: createIntegerParser(1, 65_535, 'A port is a whole number from 1 to 65535.'),
    },
    '--deployment <path>': {
      help: 'compare the cluster with these files instead of the configured ones (repeatable)',
      parse: collectRepeated,
    },
    ...STORE_FLAG,
    ...CLUSTER_FLAGS,
  },
  examples: [
    'kdr readiness',
    'kdr readiness --cluster prod --output json',
    'kdr readiness --format prometheus --file /var/lib/prometheus/node-exporter/kdr.prom',
    'kdr readiness install | kubectl apply -f -',
  ],
})

/** Returns the result of `work`, or an unknown value with the reason if it fails. Throws only after an interrupt. */
const readUnlessInterrupted = async <T>(
  interruption: AbortSignal,
  by: string,
  work: () => Promise<T>,
): Promise<Known<T>> => {
  try {
    return known(await work(), by)
  } catch (error) {
    interruption.throwIfAborted()
    return unknown(errorMessage(error), by, error instanceof KdrError ? error.hint : undefined)
  }
}

const readFromStore = <T>(
  invocation: Invocation,
  work: (store: BackupStoreReader, signal: AbortSignal) => Promise<T>,
): Promise<Known<T>> => {
  const { signal } = invocation.interruption
  return readUnlessInterrupted(signal, 'backup store', () =>
    withStore(withoutOutageWait(chooseBackupStore(invocation)), (store) => work(store, signal)),
  )
}

/** Reads the newest backup of the whole cluster, and the newest verification of any of its backups. */
const readBackupFacts = (invocation: Invocation, clusterId: Known<string>): Promise<Known<BackupFacts>> =>
  readFromStore(invocation, async (store, signal) => {
    if (!clusterId.known) throw new Error(`the id of the cluster, to find its backups: ${clusterId.why}`)
    const { scanBackupStore } = await import('../../../backup/read/catalog.ts')
    const [listing, verifications] = await Promise.all([
      scanBackupStore(store, signal),
      listVerifications(store, signal),
    ])
    const restorable = listRestorableBackups(listing, clusterId.value)
    const { whole: last, partial } = await findNewestWholeBackup(store, restorable, signal)

    // A verified backup also counts if it is hidden, or `kdr protect` has since merged it into a larger one.
    const byName = new Map(listing.backups.map((backup) => [backup.name, backup]))
    const isOwn = (name: string): boolean =>
      (byName.get(name) ?? findMergedInto(name, listing.backups))?.cluster_id === clusterId.value
    const [lastVerification] = verifications.filter(({ backup }) => isOwn(backup)).sort((a, b) => b.at - a.at)

    const { listExpiryRules } = store
    return {
      ...(listExpiryRules && {
        expiryRules: await readUnlessInterrupted(signal, 'backup store', () => listExpiryRules(signal)),
      }),
      last: last === null ? null : { name: last.name, at: parseInstant(last.date) },
      ...(partial[0] !== undefined && { partial: partial[0].name }),
      ...(last !== null && PROTECT_NAME_PATTERN.test(last.name) && { protectedAt: parseInstant(last.date) }),
      ofOthers: listing.backups.some(({ cluster_id: of }) => typeof of === 'string' && of !== clusterId.value),
      verified:
        lastVerification === undefined
          ? null
          : { name: lastVerification.backup, at: lastVerification.at, outcome: lastVerification.outcome },
    }
  })

/** Reads the results that drills on other machines have left in the store. Without a store, there are none. */
const readStoredDrills = async (invocation: Invocation): Promise<Known<readonly StoredDrill[]>> => {
  const { listStoredDrills } = await import('../../../drill/report.ts')
  try {
    chooseBackupStore(invocation)
  } catch (error) {
    if (hasCode(error, 'no-store')) return known([], 'configuration')
  }
  return readFromStore(invocation, listStoredDrills)
}

/**
 * Finds the last drill of each scenario, on this machine or in the store. Because the metrics do this every minute, it
 * reads from the newest run back, and stops once each scenario is found.
 */
export const readDrillFacts = async (
  invocation: Invocation,
): Promise<Pick<ReadinessFacts, 'drills' | 'drillsUnseen'>> => {
  const [{ store }, stored] = await Promise.all([openLocalState(invocation.env), readStoredDrills(invocation)])
  const lastDrilledAt = new Map<string, Instant>()
  for (const run of store.list()) {
    const pending = SCENARIOS_BY_RTO.filter(({ id }) => !lastDrilledAt.has(id))
    if (pending.length === 0) break
    if (!pending.some(({ id }) => isRunOfScenario(run, id))) continue
    const summary = readRunSummary(store, run)
    const { started, finished } = summary
    if (started?.mode === 'drill' && started.platform !== 'simulated' && finished !== null && hasRunRecovered(summary))
      lastDrilledAt.set(started.scenario, parseInstant(finished.at))
  }

  // Without the stored results, a drill can only look older than it is.
  for (const { scenario, at } of valueOrSafeChoice(stored, []))
    lastDrilledAt.set(scenario, Math.max(at, lastDrilledAt.get(scenario) ?? 0))
  const drills: readonly DrillFacts[] = SCENARIOS_BY_RTO.map(({ id }) => ({
    scenario: id,
    last: lastDrilledAt.get(id) ?? null,
  }))
  return stored.known ? { drills } : { drills, drillsUnseen: stored.why }
}

const getClientCertExpiry = ({ settings: { tls } }: World): Instant | null => {
  try {
    return tls === null || tls.cert === null ? null : toInstantOrNull(new X509Certificate(tls.cert).validTo)
  } catch {
    // Ignore a certificate that cannot be parsed. No connection works with it, and the survey reports that.
    return null
  }
}

/** Returns the limits of the checks, such as the largest age of a backup, from the configuration or the defaults. */
export const buildReadinessLimits = ({ settings }: Pick<World, 'settings'>): ReadinessLimits => {
  const rpo = settings.objectives?.['complete-loss']?.rpoWindow
  const { backup = rpo, verified, drill, certificate, replicas } = settings.readiness ?? {}
  const given = { backup, verified, drill, certificate, replicas, diskUsed: settings.thresholds.diskUsed }
  return {
    ...DEFAULT_READINESS_LIMITS,
    ...Object.fromEntries(Object.entries(given).filter(([, value]) => value !== undefined)),
  }
}

type ReadinessInvocation = InvocationOf<typeof spec>

/**
 * Reads two things about restores: the topics whose retention an earlier restore has left turned off, and the time and
 * space that the next restore would need. The latter is skipped for metrics, because it is too slow to do every minute.
 */
const gatherRestoreFacts = async (
  invocation: ReadinessInvocation,
  { ports, surveyTimeout, settings }: World,
  { survey, backups }: Pick<ReadinessFacts, 'survey' | 'backups'>,
): Promise<Pick<ReadinessFacts, 'restore' | 'suspendedRetention'>> => {
  const { signal } = invocation.interruption
  // If the store does not answer, the check of the backup reports that.
  const chosen = backups.known ? chooseBackupStore(invocation) : null
  const records = await readRestoreRecords(
    await openLocalState(invocation.env),
    chosen && toStoreAccess(chosen),
    invocation.interruption.signal,
  )
  const suspendedRetention = await readUnlessInterrupted(signal, 'DescribeConfigs', () =>
    readSuspendedRetention(ports.kafka, survey, records, ports.clock.deadline(surveyTimeout, signal)),
  )
  const last = backups.known ? backups.value.last : null
  if (chosen === null || last === null || invocation.options.format === 'prometheus') return { suspendedRetention }
  const rto = settings.objectives?.['complete-loss']?.rto
  const restore = await readFromStore(invocation, async (store) =>
    readRestoreFacts({ store, keyring: await loadDecryptionKeys(chosen) }, last.name, records, signal, rto),
  )
  return { suspendedRetention, restore }
}

/** Reads the results of `kdr drill --backup-of`, which exists only for a configured cluster. */
const gatherBackupDrills = async (
  invocation: Invocation,
  { name, kind }: World,
  { survey: { clusterId }, backups }: Pick<ReadinessFacts, 'survey' | 'backups'>,
): Promise<Pick<ReadinessFacts, 'backupDrills'>> => {
  if (kind !== 'config' || !clusterId.known || !backups.known) return {}
  const results = await readFromStore(invocation, (store) =>
    readBackupDrillResults(
      invocation,
      { chosen: chooseBackupStore(invocation), store },
      { cluster: name, clusterId: clusterId.value },
    ),
  )
  // Without a usable backup there is nothing to drill, but a drill that has failed for that reason must still show.
  const hasFailed = results.known && results.value.some(({ hasPassed }) => !hasPassed)
  return backups.value.last === null && !hasFailed ? {} : { backupDrills: { cluster: name, results } }
}

/**
 * Takes the survey. Where kdr cannot see ZooKeeper, the metrics do not ask for the settings of topics. The brokers' own
 * rates then show whether a throttle can be in effect.
 */
const surveyForReadiness = async ({ gateRole, interruption }: Invocation, world: World): Promise<Survey> => {
  const { signal } = interruption
  const survey = await surveyForDiagnosis(world, signal, [...DIAGNOSIS_ASPECTS, 'throttles'])
  if (gateRole !== 'minutely' || survey.throttles.known || survey.partitions.known) return survey
  const throttles = await readUnlessInterrupted(signal, 'DescribeConfigs', async () => {
    const { kafka, clock } = world.ports
    const deadline = clock.deadline(world.surveyTimeout, signal)
    return readReplicationThrottles(kafka, await kafka.metadata(deadline), deadline, [])
  })
  return { ...survey, throttles }
}

/** Gathers everything that the checks judge. A fact that cannot be read becomes an unknown value. */
const gatherReadinessFacts = async (invocation: ReadinessInvocation, world: World): Promise<ReadinessFacts> => {
  const { signal } = invocation.interruption
  const { ports, settings } = world
  const readWithTimeout = <T>(by: string, work: (deadline: AbortSignal) => Promise<T>) =>
    readUnlessInterrupted(signal, by, () => work(ports.clock.deadline(world.surveyTimeout, signal)))
  const survey = await surveyForReadiness(invocation, world)
  const diagnosisPorts = openDiagnosisPorts(invocation)

  const brokerIds = survey.brokers.known ? survey.brokers.value.map(({ id }) => String(id)) : []
  const { precautions, backupVolumes } = ports.platform
  const { servers } = ports.kafka
  const isForMetrics = invocation.options.format === 'prometheus'
  const files = invocation.options.deployment?.map((path) => resolve(path)) ?? settings.rebuild?.deployment ?? []
  const [found, ofPlatform, configs, serverFacts, backups, drills, pair, rebuildLogin, deployment] = await Promise.all([
    diagnose({ world, survey, signal, skipsClients: true, needsStore: true }, diagnosisPorts),
    precautions === undefined ? null : readWithTimeout('platform', precautions),
    readWithTimeout('DescribeConfigs', (deadline) =>
      ports.kafka.configs('broker', brokerIds, READINESS_BROKER_CONFIGS, deadline),
    ),
    servers === undefined ? null : readWithTimeout('ApiVersions', servers),
    readBackupFacts(invocation, survey.clusterId),
    readDrillFacts(invocation),
    readUnlessInterrupted(signal, 'configuration', () =>
      // A mirror's copies can only be compared through lookups by time, so the metrics need them too.
      withPairOfCluster({ ...invocation, gateRole: undefined }, world.name, async (opened) =>
        markAbandonedMove(diagnosisPorts, await readPairFacts(opened, world.surveyTimeout, signal)),
      ),
    ),
    // Skip these for metrics, which often run on machines that lack the secrets of `rebuildLogin`, and the files.
    isForMetrics ? null : checkRebuildLogin(invocation, world, survey),
    isForMetrics ? null : compareRunningDeployment(world, files, signal),
  ])

  return {
    survey,
    diagnosis: found.diagnosis,
    store: found.store,
    commands: ports.platform.commands,
    precautions: ofPlatform,
    backupVolumes: backupVolumes === undefined ? null : await readWithTimeout('platform', backupVolumes),
    // If the request has failed as a whole, each broker's settings are unknown for that reason.
    settings: configs.known ? configs.value : new Map(brokerIds.map((id) => [id, configs])),
    servers: serverFacts,
    loginUntil: getClientCertExpiry(world),
    rebuildLogin,
    deployment,
    backups,
    ...(await gatherRestoreFacts(invocation, world, { survey, backups })),
    ...(await findOpenRestore(invocation, survey)),
    ...drills,
    ...(await gatherBackupDrills(invocation, world, { survey, backups })),
    // Leave `pair` out if the cluster is known to belong to none.
    ...(pair.known ? pair.value && { pair: known(pair.value, pair.by) } : { pair }),
    limits: buildReadinessLimits({ settings }),
  }
}

const INDENT = '          '
/** The text shows at most this many commands for a finding. JSON has all of them. */
const MAX_COMMANDS_SHOWN = 3

const formatSeverity = ({ result, severity }: Spelt<ReadinessResult>): string =>
  (result === 'UNKNOWN' ? 'unknown' : severity).toUpperCase().padEnd(INDENT.length)

const getSeverityColour = (style: TextStyle, { result, severity }: Spelt<ReadinessResult>) => {
  if (severity === 'low') return style.dim
  return result === 'UNKNOWN' || severity === 'medium' ? style.yellow : style.red
}

/**
 * Groups the checks that are unknown for the same reason, such as brokers that do not answer, so that it is printed
 * once.
 */
const groupByCause = (problems: readonly Spelt<ReadinessResult>[]) => [
  ...Map.groupBy(problems, ({ result, evidence, id }) => (result === 'UNKNOWN' ? evidence : id)).values(),
]

const formatFindingGroup = (
  group: readonly Spelt<ReadinessResult>[],
  style: TextStyle,
  layout: AdviceLayout,
): readonly string[] => {
  const [finding, ...others] = group
  if (finding === undefined) return []
  const { id, title, evidence, fix, commands } = finding
  const more = commands.length - MAX_COMMANDS_SHOWN
  const word = getSeverityColour(style, finding)(formatSeverity(finding))

  return [
    ...(others.length === 0
      ? [`${word}${style.bold(title)} (${id})`]
      : wrapText(`${word}${group.map((each) => each.id).join(', ')}`, layout, '', INDENT)),
    ...evidence
      .split('\n')
      .flatMap((line) => wrapText(line, layout, INDENT, line.startsWith('- ') ? `${INDENT}  ` : INDENT)),
    ...(fix === null ? [] : wrapText(`fix: ${fix}${commands.length > 0 ? ':' : ''}`, layout, INDENT)),
    // Commands are not wrapped, so that they can be copied.
    ...commands.slice(0, MAX_COMMANDS_SHOWN).map((command) => `  ${command}`),
    ...(more > 0 ? wrapText(`and ${plural(more, 'more command')}: --output json has them all`, layout, INDENT) : []),
    '',
  ]
}

/** Names the findings for which the screen has no room, with one entry for each severity. */
const formatFindingIds = (findings: readonly Spelt<ReadinessResult>[], style: TextStyle, columns: number) =>
  [...Map.groupBy(findings, formatSeverity)].flatMap(([word, group]) => {
    const paint = group[0] === undefined ? style.dim : getSeverityColour(style, group[0])
    return wrapText(group.map(({ id }) => id).join(', '), columns, paint(word), INDENT)
  })

/**
 * Formats the failed and unknown checks, followed by a summary. It explains as many of the worst as fit on one screen,
 * and names the others. With `verbose`, it explains all, and also lists the passed ones.
 */
export const formatReadiness = (
  cluster: string,
  results: readonly Spelt<ReadinessResult>[],
  style: TextStyle,
  layout: AdviceLayout,
  verbose: boolean,
): readonly string[] => {
  const { columns } = layout
  const problems = results.filter(({ result, accepted }) => isFailedOrUnknown({ result }) && !accepted)
  const skipped = results.filter(({ result }) => result === 'NOT_CHECKED').map(({ id }) => id)
  const passed = results.filter(({ result }) => result === 'PASS')
  const accepted = results.filter((each) => each.accepted)
  const failedCount = problems.filter(({ result }) => result === 'FAIL').length
  const counts = compact([
    plural(failedCount, 'finding'),
    problems.length > failedCount && `${problems.length - failedCount} unknown`,
    `${passed.length} checks passed`,
  ])

  const summary = [
    ...(verbose
      ? passed.flatMap(({ title, evidence }) => wrapText(`${style.ok} ${title}: ${evidence}`, layout, '', '  '))
      : []),
    ...(skipped.length === 0 ? [] : wrapText(`Not checked on this service: ${skipped.join(', ')}.`, columns)),
    ...(accepted.length === 0
      ? []
      : wrapText(`Accepted by the configuration: ${joinWithLimit(accepted.map(({ id }) => id))}.`, columns)),
    ...wrapText(`${cluster}: ${counts.join(', ')}.`, columns),
  ]

  const groups = groupByCause(problems)
  const explainFirst = (count: number): readonly string[] => [
    ...groups.slice(0, count).flatMap((group) => formatFindingGroup(group, style, layout)),
    ...formatFindingIds(groups.slice(count).flat(), style, columns),
    ...(count < groups.length ? [`${INDENT}-v shows the evidence and the fix for each of these`] : []),
    ...summary,
  ]
  let count = groups.length
  while (!verbose && count > 1 && countScreenRows(explainFirst(count).join('\n'), columns) > RESULT_ROWS) count -= 1
  return explainFirst(count)
}

const EXIT_BY_OUTCOME: Readonly<Record<ReturnType<typeof summarizeReadiness>, ExitName>> = {
  ready: 'ok',
  findings: 'failed',
  unknown: 'unknown',
}

/** Opens the cluster, runs the checks once, passes the results to `work`, and closes the cluster again. */
const withReadiness = <T>(
  invocation: ReadinessInvocation,
  work: (world: World, facts: ReadinessFacts, results: readonly Spelt<ReadinessResult>[]) => Promise<T>,
): Promise<T> =>
  withWorld(invocation, 'read', async (world) => {
    const { name, readiness: { accept = [] } = {} } = world.settings
    requireKnownCheckIds(name, accept, `the ids are ${READINESS_CHECK_IDS.join(', ')}`)
    const facts = await gatherReadinessFacts(invocation, world)
    return work(world, facts, spellCommands(checkReadiness(facts, accept), invocation.terminal.selection))
  })

/**
 * Prints, writes or serves the metrics. It exits 0 even with findings, which are in the metrics: a timer that fails
 * every minute would only hide real failures.
 */
const publishMetrics = async (invocation: ReadinessInvocation): Promise<ExitName> => {
  const { terminal, interruption, env } = invocation
  const { file, serve: port } = invocation.options
  const measure = () =>
    withReadiness(invocation, async (world, facts, results) => {
      const { name: cluster, ports, surveyTimeout } = world
      const { signal } = interruption
      const groups = await readUnlessInterrupted(signal, 'OffsetFetch', () =>
        readGroupProgress(ports, ports.clock.deadline(surveyTimeout, signal)),
      )
      const losses = facts.store?.topics.known ? facts.store.topics.value : undefined
      const owed = await ports.kafka.owedAnswers?.(false, signal)
      const metrics = buildReadinessMetrics({ cluster, facts, judged: results, groups, losses, owed })
      const lines = formatPrometheusText(metrics)
      return `${lines.map((line) => terminal.redact(line)).join('\n')}\n`
    })

  if (port !== undefined) return serveMetrics(invocation, (await openLocalState(env)).clock, port, measure)
  if (file === undefined) terminal.out(...(await measure()).trimEnd().split('\n'))
  // Make the file readable for all, because the node exporter runs as another user.
  else writeOutputFile(file, await measure(), true, 0o644)
  return 'ok'
}

export const run = async (invocation: ReadinessInvocation): Promise<ExitName> => {
  const { terminal } = invocation
  const { file, serve, format } = invocation.options
  if (file !== undefined && serve !== undefined)
    throw usageError('--file and --serve contradict each other', 'use one of them')
  if (format === 'prometheus') return publishMetrics({ ...invocation, gateRole: 'minutely' })
  if (file !== undefined)
    throw usageError(
      '--file is for metrics',
      advise`add --format prometheus, or redirect the output: ${kdr('readiness')} > FILE`,
    )
  if (serve !== undefined) throw usageError('--serve is for metrics', 'add --format prometheus')

  return withReadiness(invocation, async (world, facts, results) => {
    const outcome = summarizeReadiness(results)
    if (terminal.format === 'json')
      terminal.json({
        schema: 'kdr/readiness/1',
        cluster: world.name,
        takenAt: formatInstant(facts.survey.takenAt),
        outcome,
        checks: results,
        forecast: facts.restore?.known ? facts.restore.value.forecast : null,
      })
    else
      printLines(
        terminal,
        formatReadiness(world.name, results, await loadTextStyle(terminal), terminal, terminal.verbose),
      )
    return EXIT_BY_OUTCOME[outcome]
  })
}
