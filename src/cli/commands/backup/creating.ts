// What the commands that make backups share: their options, their progress and their result.
import { existsSync } from 'node:fs'
import type { CreateEvent, CreateOptions, CreatePorts, CreateProgress, CreateResult } from '../../../backup/create/types.ts'
import { KdrError } from '../../../errors.ts'
import { formatBytes, formatDuration, formatInstant, type Millis, plural } from '../../../units.ts'
import { VERSION } from '../../../version.ts'
import { type Invocation, optionFlag, optionList, optionNumber, optionText } from '../../invocation.ts'
import { inJob, paced } from '../../output/paced.ts'
import { wrap } from '../../output/text.ts'
import { countWords, type TransferLine } from '../../output/transfer.ts'
import { sealerOf } from '../../wiring/backup-keys.ts'
import type { ChosenStore } from '../../wiring/choose-store.ts'
import { openKeeping, type World } from '../../wiring/open-world.ts'
import { factLines, gapWords, openWords, statusWord } from './output.ts'

const PARALLEL = 8

const compressionOf = (invocation: Invocation): CreateOptions['compression'] => {
  const named = optionText(invocation, 'compression')
  return named === 'none' || named === 'gzip' || named === 'zstd' ? named : 'auto'
}

/**
 * All schemas. If kdr cannot see the Schema Registry, this throws and the backup is incomplete: unknown does not mean that there
 * are no schemas.
 */
export const schemasOf =
  (invocation: Invocation, world: World): CreatePorts['schemas'] =>
  async (signal) => {
    if (invocation.options['schemas'] === false) return null
    const { platform, schemaRegistry } = world.settings
    // Only a platform or the configuration can show a registry, and Kafka's answer about its own nodes is large.
    if (platform.kind === 'none' && schemaRegistry.urls.length === 0) return null
    // Only what finds the registry: a survey of everything takes more time and memory than all else before the first record.
    const { registry } = await world.observe(['members', 'registry'], null, signal)
    if (!registry.known) throw new KdrError(`kdr could not see the Schema Registry: ${registry.why}`, { code: 'nothing-seen', exit: 'unknown' })
    if (registry.value === null) return null
    const { clusterId } = await world.ports.kafka.glance([], signal)
    const { exportSchemas } = await import('../../../survey/export-schemas.ts')
    const content = await exportSchemas(world.ports, registry.value, clusterId, signal)
    return { content, missing: content.missing }
  }

export const optionsOf = async (invocation: Invocation, chosen: ChosenStore, world: World): Promise<CreateOptions> => {
  const { user, host, pid } = (await openKeeping(invocation.env)).actor
  return {
    type: optionFlag(invocation, 'incremental') ? 'incremental' : 'full',
    topics: optionList(invocation, 'topic'),
    schemasTopic: world.settings.schemaRegistry.topic,
    compression: compressionOf(invocation),
    encryption: await sealerOf(chosen),
    bytesPerSecond: optionNumber(invocation, 'rate'),
    rack: optionText(invocation, 'rack') ?? null,
    parallel: optionNumber(invocation, 'parallel') ?? PARALLEL,
    kdrVersion: VERSION,
    holder: `${user}@${host}, process ${pid}`,
  }
}

export const shareOf = ({ bytes, estimatedBytes }: CreateProgress): number | null =>
  estimatedBytes === null || estimatedBytes === 0 ? null : Math.min(1, bytes / estimatedBytes)

/** Passes progress to the terminal line and, with ndjson, to stdout. */
export const teller = ({ terminal, env }: Invocation, line: TransferLine, now: () => number): ((event: CreateEvent) => void) => {
  const print = (progress: CreateProgress): void =>
    terminal.json({ at: formatInstant(now()), type: 'backup.progress', ...progress, remaining: undefined, remainingSeconds: secondsOf(progress.remaining) })
  const json = inJob(env) ? paced({ env }, () => performance.now(), print) : print
  return (event) => {
    if (event.type === 'note') line.note(event.text)
    else {
      const { partitions, ofPartitions, bytes, records, rate, remaining } = event.progress
      line.tell({ doing: `${partitions} of ${plural(ofPartitions, 'partition')}`, bytes, records, share: shareOf(event.progress), rate, remaining })
    }
    if (terminal.format !== 'ndjson') return
    if (event.type === 'note') terminal.json({ at: formatInstant(now()), type: 'backup.note', text: event.text })
    else json(event.progress)
  }
}

const secondsOf = (length: Millis | null): number | null => (length === null ? null : length / 1000)

export const resultJson = (result: CreateResult, where: string, took: Millis): unknown => ({
  schema: 'kdr/backup/1',
  name: result.name,
  type: result.type,
  status: result.status,
  store: where,
  chain: result.chain.id,
  sequence: result.chain.sequence,
  parent: result.parent,
  topics: result.topics,
  partitions: result.partitions,
  records: result.records,
  groups: result.groups,
  bytes: result.bytes,
  stored: result.stored,
  seconds: took / 1000,
  gaps: result.gaps,
  incomplete: result.incomplete,
  forcedFull: result.forcedFull,
  openTransactions: result.openTransactions,
  leftOut: result.leftOut,
})

/** A mistyped path, or one whose volume is not mounted, would become a store on the wrong disk. */
export const newStore = (where: string): string | null =>
  where.startsWith('s3:') || existsSync(where) ? null : `${where} does not exist yet: kdr creates it as a new store`

const gapCount = ({ gaps, partitions, status }: Omit<CreateResult, 'chain'>): string => {
  if (gaps.length > 0) return String(gaps.length)
  if (partitions === 0) return 'not checked: kdr has read no partition'
  return status === 'complete' ? 'none' : `none in ${plural(partitions, 'partition')} that kdr has read`
}

/** `took` is null if several kdr have read the records. */
export const resultLines = (result: Omit<CreateResult, 'chain'>, where: string, took: Millis | null, columns: number): readonly string[] => {
  const { topics, partitions, records, groups, bytes, stored, parent, gaps, incomplete, openTransactions } = result
  const speed = took === null ? '' : ` in ${formatDuration(took)}${took < 1 ? '' : `, ${formatBytes((bytes * 1000) / took)}/s`}`
  return [
    `${result.name} ${statusWord(result.status)}${result.status === 'empty' ? ': the cluster has no topic to back up' : ''}`,
    ...factLines(
      [
        ['in', where],
        ['contains', `${plural(topics, 'topic')}, ${plural(partitions, 'partition')}, ${countWords(records)} records, ${formatBytes(bytes)} of batches`],
        ...(groups === undefined ? [] : [['groups', `offsets of ${plural(groups, 'consumer group')}`] as const]),
        ['stored', `${formatBytes(stored)}${speed}`],
        ...(parent === null ? [] : [['after', parent] as const]),
        ['gaps', gapCount(result)],
      ],
      columns,
    ),
    ...gaps.flatMap((gap) => wrap(gapWords(gap), columns, '  - ', '    ')),
    ...openTransactions.filter(({ hanging }) => !hanging).flatMap((open) => wrap(openWords(open), columns, '  - ', '    ')),
    ...incomplete.flatMap((why) => wrap(`INCOMPLETE: ${why}`, columns, '', '  ')),
  ]
}
