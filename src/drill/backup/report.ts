import { listStoredNames, putIfAbsent } from '../../backup/store/small-objects.ts'
import { compact, unique } from '../../collections.ts'
import { EXIT_CODES, type ExitName } from '../../errors.ts'
import type { StoredBackupDrill } from '../../judgement/readiness/check.ts'
import { claimGoodNews, type GoodNews, toEvidence } from '../../model/evidence.ts'
import type { BackupStoreReader, BackupStoreWriter } from '../../ports/backup-store.ts'
import { formatInstant, type Instant, parseInstant } from '../../units.ts'
import type { DrillReport } from '../report.ts'
import type { LabComparison } from './compare.ts'

/** The reasons to fail a drill, the worst first. The worst one decides the exit code. */
const PROBLEM_EXITS = {
  damaged: 'corrupt',
  different: 'lost',
  'not-restored': 'failed',
  'not-compared': 'unknown',
  incomplete: 'backupIncomplete',
} as const satisfies Readonly<Record<string, ExitName>>

export interface BackupDrillProblem {
  readonly kind: keyof typeof PROBLEM_EXITS
  readonly what: string
}

/** The document of `kdr drill complete-loss --backup-of CLUSTER --output json`; see docs/reference/json.md. */
export interface BackupDrillReport {
  readonly schema: 'kdr/drill-backup/1'
  readonly cluster: string
  readonly clusterId: string | null
  /** Null in the saved result of a drill that has found no backup to open. */
  readonly backup: string | null
  readonly backedUpAt: string | null
  readonly finishedAt: string
  readonly kafka: string
  /** The scope is `some` if the operator has chosen topics, or if the backup has only some. */
  readonly scope: 'all' | 'some'
  /** The number of topics to restore; null if kdr could not open the backup. */
  readonly topics: number | null
  /** What was compared, or null if the drill ended before the comparison. */
  readonly compared: Omit<LabComparison, 'differences'> | null
  readonly phases: DrillReport['phases']
  /** A drill passes only if it has compared at least one record and found no problem. */
  readonly result: GoodNews<'PASS'> | 'FAIL'
  readonly exitCode: number
  readonly problems: readonly BackupDrillProblem[]
}

export interface BackupDrillFindings extends Pick<BackupDrillReport, 'scope' | 'topics' | 'phases' | 'problems'> {
  readonly comparison: LabComparison | null
}

/** Returns the exit for the worst of the problems, or `ok` if there is none. */
export const chooseBackupDrillExit = (problems: readonly BackupDrillProblem[]): ExitName =>
  Object.entries(PROBLEM_EXITS).find(([kind]) => problems.some((problem) => problem.kind === kind))?.[1] ?? 'ok'

/** Builds the report. A drill that has compared no record fails, even if it found no problem. */
export const buildBackupDrillReport = (
  subject: Pick<BackupDrillReport, 'cluster' | 'kafka'> & {
    readonly backup: Readonly<Record<'cluster_id' | 'name' | 'date', string | null>>
    readonly at: Instant
  },
  { scope, topics, phases, problems: earlierProblems, comparison }: BackupDrillFindings,
): BackupDrillReport => {
  const { differences = [], ...counts } = comparison ?? {}
  // A PASS needs evidence of what was checked. `evidence` is null if no record was compared.
  const evidence = toEvidence(comparison?.records ?? 0, 'record')
  const problems: BackupDrillProblem[] = [
    ...differences.map((what) => ({ kind: 'different' as const, what })),
    ...earlierProblems,
  ]
  if (evidence === null && problems.length === 0)
    problems.push({ kind: 'incomplete', what: 'the backup has no record of these topics, so the drill proves nothing' })

  return {
    schema: 'kdr/drill-backup/1',
    cluster: subject.cluster,
    clusterId: subject.backup.cluster_id,
    backup: subject.backup.name,
    backedUpAt: subject.backup.date,
    finishedAt: formatInstant(subject.at),
    kafka: subject.kafka,
    scope,
    topics,
    compared: comparison && (counts as Omit<LabComparison, 'differences'>),
    phases,
    result: evidence === null || problems.length > 0 ? 'FAIL' : claimGoodNews('PASS', evidence),
    exitCode: EXIT_CODES[chooseBackupDrillExit(problems)].code,
    problems,
  }
}

/** A drill that could not learn the cluster's id from a backup is saved under the cluster's name. */
const formatNamePrefix = ({ cluster, clusterId }: Pick<BackupDrillReport, 'cluster' | 'clusterId'>): string =>
  `drilled/backup.${(clusterId ?? `named-${cluster}`).replaceAll(/[^\w-]/g, '_')}.`

const NAME_END_PATTERN = /\.(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)Z\.(all|some)\.(passed|failed)\.json$/

/** Saves the result in the store, and returns the name of the object. Throws the store's errors. */
export const storeBackupDrillReport = async (
  store: BackupStoreWriter,
  report: BackupDrillReport,
  signal: AbortSignal,
): Promise<string> => {
  const time = `${report.finishedAt.slice(0, 19).replaceAll(/[-:]/g, '')}Z`
  const outcome = report.result === 'FAIL' ? 'failed' : 'passed'
  const name = `${formatNamePrefix(report)}${time}.${report.scope}.${outcome}.json`
  await putIfAbsent(store, name, `${JSON.stringify(report, null, 2)}\n`, signal)
  return name
}

/** Lists the stored results for the backups of this cluster. Throws the store's errors. */
export const listStoredBackupDrills = async (
  store: BackupStoreReader,
  { cluster, clusterId }: Pick<BackupDrillReport, 'cluster' | 'clusterId'>,
  signal: AbortSignal,
): Promise<readonly StoredBackupDrill[]> => {
  const parse = (name: string): StoredBackupDrill | null => {
    const [, year, month, day, hour, minute, second, scope, outcome] = NAME_END_PATTERN.exec(name) ?? []
    const at = parseInstant(`${year}-${month}-${day}T${hour}:${minute}:${second}Z`)
    if (Number.isNaN(at)) return null
    return { at, hasAllTopics: scope === 'all', hasPassed: outcome === 'passed', file: `${store.location}/${name}` }
  }
  const lists = unique([clusterId, null]).map((id) =>
    listStoredNames(store, formatNamePrefix({ cluster, clusterId: id }), signal),
  )
  return compact((await Promise.all(lists)).flat().map(parse))
}
