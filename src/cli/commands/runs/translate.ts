// kdr runs translate RUN: translates positions that are stored outside Kafka into the offsets of the topics that a run
// has restored. It needs the run's journal and its backups, and no cluster.

import { existsSync, readFileSync } from 'node:fs'
import { openArchiveSource } from '../../../backup/open/archive-source.ts'
import { withSharedReads } from '../../../backup/read/opened-store.ts'
import { listRenumberedTopics } from '../../../backup/restore/plan.ts'
import { RESTORE_KINDS } from '../../../backup/restore/restore-run.ts'
import { joinTruncated, unique } from '../../../collections.ts'
import { parseBucketLocation } from '../../../config/backup.ts'
import { type ExitName, errorMessage, usageError } from '../../../errors.ts'
import { advise, kdr } from '../../../model/advice.ts'
import {
  type ConsumerPosition,
  formatPosition,
  parsePosition,
  parsePositionsFile,
} from '../../../model/formats/positions.ts'
import { toSharedIdentity } from '../../../model/node.ts'
import {
  type FinishedLoad,
  readFinishedLoad,
  type TranslatedPosition,
  translatePositions,
} from '../../../operations/restore/translate-offsets.ts'
import type { RunStore } from '../../../ports/run-store.ts'
import { listRunsOf, type RunSummary, readRunSummary, resolveRunId } from '../../../report/history.ts'
import { plural } from '../../../units.ts'
import { STORE_FLAG } from '../../flags.ts'
import { defineCommand, type InvocationOf } from '../../invocation.ts'
import { formatTable, printLines, printWrapped } from '../../output/text.ts'
import { adoptClusterOfRun, openRunHistory, withClusterOfSummary } from '../../run/team-history.ts'
import type { Terminal } from '../../terminal.ts'
import { chooseStoreByLocation, loadDecryptionKeys, withStore } from '../../wiring/backup-store.ts'
import { openLocalState } from '../../wiring/world.ts'

export const spec = defineCommand({
  arguments: {
    run: 'the run that has restored the topics',
    positions: 'each as TOPIC,PARTITION,OFFSET, with the old offset of the next record to read',
  },
  flags: {
    '--from-file <file>': 'read one position from each line, perhaps after a group; - is standard input',
    ...STORE_FLAG,
  },
  examples: [
    'kdr runs translate d990a4 orders,0,1500 orders,1,1320',
    'kdr runs translate d990a4 --from-file old.csv --output csv > new.csv',
  ],
  formats: ['text', 'json', 'csv'],
})

type TranslateInvocation = InvocationOf<typeof spec>

const readPositionsFile = (file: string): readonly ConsumerPosition[] => {
  const name = file === '-' ? 'standard input' : file
  let text: string
  try {
    text = new TextDecoder().decode(readFileSync(file === '-' ? 0 : file))
  } catch (error) {
    throw usageError(`cannot read ${name}: ${errorMessage(error)}`, 'correct --from-file', 'file-unreadable')
  }
  const positions = parsePositionsFile(text, name)
  if (positions.length === 0) throw usageError(`${name} has no position`, 'write one in each line, as orders,0,1500')
  return positions
}

/** Lists the later runs that have replaced one of these topics again, so that the result is outdated. */
const listReplacingRestores = (store: RunStore, own: RunSummary, load: FinishedLoad, topics: readonly string[]) =>
  listRunsOf(store, ...RESTORE_KINDS).flatMap(({ started, lines, run }) => {
    if (started === null || own.started === null || started.at <= own.started.at) return []
    if (toSharedIdentity(started) !== toSharedIdentity(own.started)) return []
    const later = readFinishedLoad(lines)
    const loaded = new Set(later?.partitions.map(({ target }) => target))
    const again = topics.filter((name) => loaded.has(name) && later?.topics.get(name)?.id !== load.topics.get(name)?.id)
    return again.length === 0 ? [] : { run, topics: again }
  })

const OUTSIDE_NOTES = { before: 'before the first restored record', after: 'beyond the end of the backup' } as const

const formatTranslations = (translated: readonly TranslatedPosition[]): readonly string[] => {
  const hasGroups = translated.some(({ old }) => old.group !== null)
  const rows = translated.map(({ old, new: { group, topic, partition, offset }, outside }) => [
    ...(hasGroups ? [group ?? ''] : []),
    ...[topic, partition, old.offset, offset].map(String),
    outside === null ? '' : OUTSIDE_NOTES[outside],
  ])
  return formatTable([[...(hasGroups ? ['GROUP'] : []), 'TOPIC', 'PARTITION', 'OLD', 'NEW', ''], ...rows])
}

const toPositionJson = ({ old, new: { topic, offset }, outside }: TranslatedPosition) => ({
  ...old,
  offset: String(old.offset),
  newTopic: topic,
  newOffset: String(offset),
  outside,
})

/** Says which topics have new offsets, and how to translate a position in them. */
const printRenumbered = (terminal: Terminal, run: string, renumbered: readonly string[]): void => {
  const [first] = renumbered
  if (first === undefined) printWrapped(terminal, `Run ${run} has given no topic new offsets.`, 'out')
  else
    for (const line of [
      `These topics have new offsets: ${renumbered.join(', ')}`,
      advise`Add each old position as TOPIC,PARTITION,OFFSET, or many with --from-file: ${kdr('runs', 'translate', run, `${first},0,1500`)}`,
    ])
      printWrapped(terminal, line, 'out')
}

export const run = async (invocation: TranslateInvocation): Promise<ExitName> => {
  const { args, options, terminal, interruption, env } = invocation
  const [named = '', typed = ''] = args
  const positions = [
    ...(typed.match(/\S+/g) ?? []).map((text) => parsePosition(text, 'this argument')),
    ...(options.fromFile === undefined ? [] : readPositionsFile(options.fromFile)),
  ]
  if (positions.length === 0 && terminal.format === 'csv')
    throw usageError('there is no position to translate', 'add positions such as orders,0,1500, or --from-file')

  const { store: runs } = await openRunHistory(invocation)
  const summary = adoptClusterOfRun(invocation, readRunSummary(runs, resolveRunId(runs, named)))
  const load = readFinishedLoad(summary.lines)
  if (load === null || load.partitions.length === 0)
    throw usageError(`run ${summary.run} has loaded no topic`, advise`name a finished restore: ${kdr('runs', 'list')}`)

  const translate = async () => {
    // A colleague may have mounted the same store folder at another path.
    const { store: where } = load.options
    const isMoved = options.store === undefined && parseBucketLocation(where) === null && !existsSync(where)
    const chosen = chooseStoreByLocation(
      withClusterOfSummary(invocation, summary),
      (isMoved && summary.shared?.store) || where,
    )
    const [keyring, { clock }] = [await loadDecryptionKeys(chosen), await openLocalState(env)]
    return withStore(chosen, (store) => {
      const archives = openArchiveSource(store, keyring, clock, { dryRun: true })
      const opened = withSharedReads({ store, keyring })
      return translatePositions(load, positions, { archives, opened }, interruption.signal)
    })
  }
  const translated = positions.length === 0 ? [] : await translate()
  const renumbered = listRenumberedTopics(load.partitions)
  const laterRuns = listReplacingRestores(runs, summary, load, unique(translated.map((each) => each.new.topic)))

  if (terminal.format === 'json') {
    const document = { run: load.run, renumbered, positions: translated.map(toPositionJson), laterRuns }
    terminal.json({ schema: 'kdr/translation/1', ...document })
  } else if (terminal.format === 'csv')
    printLines(
      terminal,
      translated.map((each) => formatPosition(each.new)),
    )
  else if (translated.length > 0) printLines(terminal, formatTranslations(translated))
  else printRenumbered(terminal, load.run, renumbered)

  const beyond = translated.filter(({ outside }) => outside === 'after').length
  if (beyond > 0)
    printWrapped(
      terminal,
      `note: ${plural(beyond, 'position is', 'positions are')} beyond the end of the backup, so the consumer has read ` +
        'records that are not restored. It continues after the last restored one.',
    )
  for (const later of laterRuns)
    printWrapped(
      terminal,
      advise`WARNING: a later run has restored ${joinTruncated(later.topics)} again, so these offsets may be outdated: ${kdr('runs', 'translate', later.run)}`,
    )
  return 'ok'
}
