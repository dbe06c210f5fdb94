// kdr drill complete-loss --backup-of CLUSTER: restores the real backup of a cluster into a lab, to prove that it can
// be restored.
//
// 1. Choose the backup and open it. A marker in the backup store (a read lease) keeps kdr protect from deleting it
//    meanwhile.
// 2. Check the disk space, and say that real records will be on this machine.
// 3. Start a lab, restore into it, and compare it with the backup. The lab is removed however this ends.
// 4. Release the lease, and save the result for kdr readiness.
//
// The drill never connects to the real cluster. It reads only the settings of its backup store.
import type { BackupManifest } from '../../../../backup/format/manifest.ts'
import { listStoredPartitions } from '../../../../backup/read/stored-partitions.ts'
import { listTopicsLeftOutOfBackup } from '../../../../backup/read/topic-selection.ts'
import { tryKeys } from '../../../../backup/read/try-keys.ts'
import { listChainSpaceNeeds } from '../../../../backup/restore/costs.ts'
import type { ArchiveSource, RestoreArchive } from '../../../../backup/restore/options.ts'
import { selectTopicsToRestore } from '../../../../backup/restore/select-topics.ts'
import { sumBy } from '../../../../collections.ts'
import { estimateLabBytes, requireLabSpace } from '../../../../drill/backup/disk-space.ts'
import {
  type BackupDrillFindings,
  buildBackupDrillReport,
  chooseBackupDrillExit,
} from '../../../../drill/backup/report.ts'
import { compareLab, type DrilledBackup, restoreIntoLab } from '../../../../drill/backup/restore.ts'
import { type ExitName, KdrError, usageError } from '../../../../errors.ts'
import { kdr } from '../../../../model/advice.ts'
import { formatBytes, plural, seconds } from '../../../../units.ts'
import { openTransferLine } from '../../../output/progress.ts'
import { loadTextStyle, printLines, printWrapped } from '../../../output/text.ts'
import { openOperationPorts } from '../../../run/ports.ts'
import { refineSelection } from '../../../terminal.ts'
import { chooseBackupStore, createArchiveSource, withStore } from '../../../wiring/backup-store.ts'
import { withClusterName } from '../../../wiring/cluster-names.ts'
import { preloadAllModules } from '../../../wiring/preload.ts'
import { prepareTemporaryLab, type TemporaryWorld } from '../../../wiring/temporary-lab.ts'
import { abortAfter } from '../../../wiring/timeouts.ts'
import { openLocalState } from '../../../wiring/world.ts'
import { createLabProgressPrinter, DEFAULT_DRILL_KAFKA_VERSION } from '../cluster.ts'
import { writeDrillJunit } from '../junit.ts'
import { type ConfiguredClusters, chooseDrillBackup, readConfiguredClusters, requireOwnBackup } from './choose.ts'
import { saveAsFailedDrill, toUnopenedFindings } from './failures.ts'
import type { BackupDrillInvocation } from './flags.ts'
import { describeRealRecords, formatBackupDrillReport, openRestoreProgress } from './output.ts'
import { saveBackupDrillResult } from './results.ts'

const RELEASE_TIMEOUT_MS = seconds(15)

interface OpenedDrillBackup extends DrilledBackup {
  readonly scope: BackupDrillFindings['scope']
  /** The size of the records in bytes. `labBytes` is the disk space that the lab needs for them. */
  readonly bytes: number
  readonly labBytes: number
}

const printProgress = ({ terminal }: BackupDrillInvocation, line: string): void => {
  if (!terminal.quiet) printWrapped(terminal, `drill: ${line}`)
}

/**
 * Opens the backup with the earlier ones that it builds on, selects its topics, and estimates the disk space for the
 * lab. Throws if no topic matches, if the key is wrong, or if an archive is damaged.
 */
const openDrillBackup = async (
  { options, interruption: { signal } }: BackupDrillInvocation,
  source: ArchiveSource,
  clusters: ConfiguredClusters,
  { name }: BackupManifest,
): Promise<OpenedDrillBackup> => {
  const { archives } = await source.open(name, () => {}, signal)
  const newest = archives.at(-1) as RestoreArchive
  if (options.backup === undefined) requireOwnBackup(clusters, newest.manifest)
  await tryKeys(archives, signal)

  const globs = options.topic ?? []
  const selection = selectTopicsToRestore((await newest.metadata(signal)).topics, { topics: globs, topicPrefix: null })
  const topics = selection.topics.map((topic) => topic.name)
  const unmatched = topics.length === 0 ? globs : selection.unmatchedGlobs
  if (unmatched.length > 0)
    throw usageError(
      `${name} has no topic to restore that matches ${unmatched.join(' or ')}`,
      kdr('backup', 'show', name),
      'no-such-topic',
    )

  const isWhole = globs.length === 0 && listTopicsLeftOutOfBackup(newest.manifest).length === 0
  const needs = await listChainSpaceNeeds(archives, globs, signal)
  return {
    name,
    archives,
    globs,
    topics,
    scope: isWhole ? 'all' : 'some',
    bytes: sumBy(listStoredPartitions(archives, topics), ({ bytes }) => bytes),
    labBytes: estimateLabBytes(needs),
  }
}

/** Restores the backup into the lab and compares the two. `endPhase` records the time of a phase that has ended. */
const restoreAndCompare = async (
  invocation: BackupDrillInvocation,
  { world, state }: TemporaryWorld,
  backup: OpenedDrillBackup,
  endPhase: (name: string) => void,
): Promise<Pick<BackupDrillFindings, 'comparison' | 'problems'>> => {
  const { terminal } = invocation
  const style = await loadTextStyle(terminal)

  printProgress(invocation, `restoring ${plural(backup.topics.length, 'topic')}, ${formatBytes(backup.bytes)}`)
  const progress = openRestoreProgress(terminal, style)
  const ports = { ...(await openOperationPorts(invocation, { flags: {} })), localState: state }
  const deps = { world, ports, events: progress.sink, redact: terminal.redact }
  const restored = await restoreIntoLab(deps, backup).finally(progress.close)
  endPhase('restore')
  if (!restored.isLoaded) return { comparison: null, problems: restored.problems }

  printProgress(invocation, 'comparing every record and offset with the backup')
  const line = openTransferLine(terminal, style, () => state.clock.monotonic())
  let comparedBytes = 0
  const { comparison, problems } = await compareLab(deps, backup, (moreBytes) => {
    comparedBytes += moreBytes
    line.update({ doing: 'comparing', bytes: comparedBytes, records: null, share: comparedBytes / backup.bytes })
  }).finally(line.close)
  endPhase('compare')
  return { comparison, problems: [...restored.problems, ...problems] }
}

/**
 * Starts a temporary lab, restores the backup into it and compares the two. Throws `no-room` (exit 5), and the errors
 * of starting and removing a lab.
 */
const drillInLab = async (
  invocation: BackupDrillInvocation,
  cluster: string,
  backup: OpenedDrillBackup,
): Promise<BackupDrillFindings> => {
  const { terminal, interruption, options } = invocation
  const { scope, topics, labBytes, bytes } = backup
  const phases: { name: string; seconds: number }[] = []
  const findings = { scope, topics: topics.length, phases }
  // A backup without records needs no lab. The drill then fails, because it has compared nothing.
  if (bytes === 0) return { ...findings, comparison: null, problems: [] }

  const lab = await prepareTemporaryLab(invocation, createLabProgressPrinter(terminal))
  requireLabSpace(labBytes, lab.freeBytes, lab.home)
  printWrapped(terminal, describeRealRecords(cluster, lab.folder, labBytes, lab.freeBytes))

  preloadAllModules()

  let phaseStart = performance.now()
  const endPhase = (name: string): void => {
    phases.push({ name, seconds: (performance.now() - phaseStart) / 1000 })
    phaseStart = performance.now()
  }

  interruption.onFirstSignal(() => printWrapped(terminal, 'Stopping: kdr removes the lab and its records.'))
  const compared = await lab.use(options.kafka ?? DEFAULT_DRILL_KAFKA_VERSION, (world) => {
    endPhase('lab up')
    return restoreAndCompare(invocation, world, backup, endPhase)
  })
  return { ...findings, ...compared }
}

/** Runs the drill for the backup of this configured cluster, then saves and prints its result. */
export const runBackupDrill = async (invocation: BackupDrillInvocation, cluster: string): Promise<ExitName> => {
  const { terminal, interruption, options, env } = invocation
  const clusters = readConfiguredClusters(invocation, cluster)
  // The commands that kdr suggests must name this cluster, so that they find its backup store.
  refineSelection(terminal, { cluster: { name: cluster } })
  const chosen = chooseBackupStore(withClusterName(invocation, cluster))

  const attempt = { invocation, clusters, chosen }
  let isStoreOpen = false
  return withStore(chosen, async (store) => {
    isStoreOpen = true
    const { backup, problems } = await chooseDrillBackup(store, clusters, options.backup, interruption.signal).catch(
      saveAsFailedDrill({ ...attempt, store }),
    )
    printProgress(invocation, `opening ${backup.name} in ${store.location}`)

    const saveFailure = saveAsFailedDrill({ ...attempt, store, backup })
    const judgeUnopened = (error: unknown) =>
      error instanceof KdrError && error.exit === 'corrupt'
        ? toUnopenedFindings(invocation, { kind: 'damaged', what: error.message })
        : saveFailure(error)
    const source = await createArchiveSource(chosen, store).catch(saveFailure)
    const findings = await openDrillBackup(invocation, source, clusters, backup)
      .then((opened) => drillInLab(invocation, cluster, opened), judgeUnopened)
      .finally(() => source.release(abortAfter(RELEASE_TIMEOUT_MS)).catch(() => {}))

    const at = (await openLocalState(env)).clock.now()
    const report = buildBackupDrillReport(
      { cluster, kafka: options.kafka ?? DEFAULT_DRILL_KAFKA_VERSION, backup, at },
      { ...findings, problems: [...findings.problems, ...problems] },
    )
    const stored = await saveBackupDrillResult(invocation, { chosen, store }, report)

    if (terminal.format !== 'text') terminal.json({ ...report, stored })
    else printLines(terminal, formatBackupDrillReport(report, stored, await loadTextStyle(terminal), terminal.columns))
    writeDrillJunit(invocation, {
      ...report,
      scenario: `backup of ${cluster}`,
      problems: report.problems.map(({ what }) => what),
    })
    return chooseBackupDrillExit(report.problems)
  }).catch((error: unknown) => (isStoreOpen ? Promise.reject(error) : saveAsFailedDrill(attempt)(error)))
}
