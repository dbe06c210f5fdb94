// Small accessors for the parts of a survey that many judgements need.
import { unique } from '../collections.ts'
import { type FileDamage, listFileDamages } from '../model/damaged-files/table.ts'
import { shortenLogLine } from '../model/formats/log-lines.ts'
import { isKnownFalse, type ValueSource, valueForDisplay } from '../model/known.ts'
import { type ClusterNode, getFullLine, type LogSignal, type WaitingCode } from '../model/node.ts'
import type { PartitionRow } from '../model/partitions.ts'
import type { KraftView, ZooKeeperView } from '../model/quorum.ts'
import type { Survey, SurveyedBroker } from '../model/survey.ts'

export const getKraftView = ({ coordination }: Survey): KraftView | null =>
  coordination.known && coordination.value.kind === 'kraft' ? coordination.value : null

export const getZooKeeperView = ({ coordination }: Survey): ZooKeeperView | null =>
  coordination.known && coordination.value.kind === 'zookeeper' ? coordination.value : null

export const listDistinctTopics = (rows: readonly PartitionRow[]): readonly string[] =>
  unique(rows.map(({ topic }) => topic))

export const listOutOfSync = ({ replicas, isr }: PartitionRow): readonly number[] =>
  replicas.filter((id) => !isr.includes(id))

/** Looks up the brokers that kdr has matched to these nodes. A node without a match may still run one. */
export const listBrokersOnNodes = ({ brokers }: Survey, nodes: readonly string[]): readonly number[] =>
  brokers.known
    ? brokers.value.flatMap(({ id, member: node }) => (node.known && nodes.includes(node.value) ? [id] : []))
    : []

/** Returns the platform's own reason why it cannot list the nodes that should exist, if it has one. */
export const findUnreadWorkload = ({ members }: Survey) =>
  valueForDisplay(members, []).flatMap(({ workload }) => (workload.known ? [] : [workload]))[0]

export const isWaitingFor = (node: ClusterNode | undefined, reason: WaitingCode): boolean =>
  node?.waiting.known === true && node.waiting.value?.reason === reason

/** Whether the broker is known not to answer at its advertised address. */
export const isMisadvertised = ({ advertised }: SurveyedBroker): boolean =>
  advertised !== undefined && isKnownFalse(advertised)

interface DiskSize<Bytes = number | null> {
  readonly path: string
  readonly usable: Bytes
  readonly total: Bytes
  readonly by: ValueSource
}

export const isMeasured = (disk: DiskSize): disk is DiskSize<number> => disk.usable !== null && disk.total !== null

/** Lists the sizes of a node's disks as the platform measures them. */
export const listVolumeSizes = (node: ClusterNode | undefined): readonly DiskSize[] =>
  (node?.volumes ?? []).map(({ path, usableBytes, totalBytes }) => ({
    path,
    usable: usableBytes.known ? usableBytes.value : null,
    total: totalBytes.known ? totalBytes.value : null,
    by: usableBytes.by,
  }))

/** Lists the sizes of a broker's log directories as the broker reports them. */
export const listLogDirSizes = (broker: SurveyedBroker | undefined): readonly DiskSize[] =>
  broker?.logDirs.known === true
    ? broker.logDirs.value.map(({ path, usableBytes, totalBytes }) => ({
        path,
        usable: usableBytes,
        total: totalBytes,
        by: broker.logDirs.by,
      }))
    : []

// The rest of this file reads what the log of a node says about damaged files.

const ALL_DIRS_FAILED_PATTERN = /all log dirs in .{0,400} have failed/
/** Matches a file that Kafka could not open, which it otherwise reports in the same words as a damaged one. */
const UNOPENED_FILE_PATTERN = /AccessDeniedException|Too many open files/

/** Whether the log has a fatal line after the node's last start. */
export const hasDied = (signals: readonly LogSignal[]): boolean =>
  signals
    .slice(signals.findLastIndex(({ kind }) => kind === 'started') + 1)
    .some((signal) => signal.kind === 'fatal' || ALL_DIRS_FAILED_PATTERN.test(getFullLine(signal)))

export const listDamageLines = (signals: readonly LogSignal[]): readonly string[] =>
  signals.filter(({ kind }) => kind === 'corrupt-data').map(getFullLine)

interface LoggedDamage {
  readonly damage: FileDamage
  readonly line: string
}

/**
 * Returns the damage that ended a node, by the log of one process, or null. Kafka survives most damage, and clients can
 * provoke such lines, so they count only if the node died.
 */
export const findLoggedDamage = (now: Survey, signals: readonly LogSignal[]): LoggedDamage | null => {
  if (!hasDied(signals) || signals.map(getFullLine).some((line) => UNOPENED_FILE_PATTERN.test(line))) return null
  const lines = listDamageLines(signals)
  for (const damage of listFileDamages(getKraftView(now) !== null)) {
    const line = lines.findLast((each) => damage.signature?.test(each))
    if (line !== undefined) return { damage, line: shortenLogLine(line) }
  }
  return null
}

/** Returns the end of a sentence about nodes that do not run. It is empty if their logs show no damage. */
export const describeLoggedDamage = (now: Survey, ...nodes: readonly ClusterNode[]): string => {
  const causes = nodes.flatMap(({ name, signals }) => {
    const logged = findLoggedDamage(now, valueForDisplay(signals, []))
    return logged === null ? [] : [`${nodes.length > 1 ? `on ${name}, ` : ''}${logged.damage.cause}`]
  })
  return causes.length === 0 ? '' : `: ${causes.join('; ')}`
}
