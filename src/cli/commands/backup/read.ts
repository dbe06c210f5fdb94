// kdr backup read NAME --topic TOPIC: prints stored records as `kcat -J` does, one partition after the other. It writes
// nothing to the store, and has only one segment in memory at a time.
import { InvalidArgumentError } from 'commander'
import { maxOffset } from '../../../backup/format/offsets.ts'
import { openArchiveSource } from '../../../backup/open/archive-source.ts'
import { doubtIndex } from '../../../backup/read/catalog-cache.ts'
import { openTopicWindow } from '../../../backup/window/open-topic.ts'
import { listWindowLogs, type TimeWindow } from '../../../backup/window/parts.ts'
import { readWindowPart } from '../../../backup/window/records.ts'
import { type ExitName, hasCode, usageError } from '../../../errors.ts'
import { advise, kdr } from '../../../model/advice.ts'
import { createRecordFormatter } from '../../../model/batches/record-json.ts'
import { raceAbort } from '../../../ports/async.ts'
import { KIB } from '../../../units.ts'
import { createIntegerParser, STORE_AS_OF_FLAG, STORE_FLAG } from '../../flags.ts'
import { defineCommand, type InvocationOf } from '../../invocation.ts'
import { printWrapped } from '../../output/text.ts'
import { parseTimeFlag } from '../../typed-times.ts'
import { chooseStoreWithoutCluster, loadDecryptionKeys, withStore } from '../../wiring/backup-store.ts'
import { resolveBackupToRead } from '../../wiring/latest-backup.ts'
import { openLocalState } from '../../wiring/world.ts'
import { BACKUP_ARGUMENT } from './flags.ts'

const parseRecordOffset = (value: string): bigint => {
  if (!/^\d{1,19}$/.test(value)) throw new InvalidArgumentError('Write the offset of the first record, as 1500.')
  return BigInt(value)
}

export const spec = defineCommand({
  arguments: BACKUP_ARGUMENT,
  flags: {
    '--topic <name>': 'the topic to print (required)',
    '--partition <n>': { help: 'only this partition', parse: createIntegerParser(0, 2 ** 31 - 1) },
    '--offset <n>': { help: 'only records from this offset on', parse: parseRecordOffset },
    '--count <n>': {
      help: 'stop after this many records',
      parse: createIntegerParser(1, Number.MAX_SAFE_INTEGER, 'Write a whole number from 1 on.'),
    },
    '--from-time <time>': { help: 'only records from this time on, also from older backups', parse: parseTimeFlag },
    '--to-time <time>': { help: 'only records up to this time, also from older backups', parse: parseTimeFlag },
    ...STORE_FLAG,
    ...STORE_AS_OF_FLAG,
  },
  examples: [
    'kdr backup read latest --topic orders --count 10',
    'kdr backup read latest --topic orders --partition 3 --offset 1500 --count 1',
    'kdr backup read latest --topic orders --from-time 2026-11-23T02:00:00Z --to-time 2026-11-23T03:00:00Z',
  ],
  formats: ['text', 'ndjson'],
})

type ReadInvocation = InvocationOf<typeof spec>

/** kdr collects this many characters for one write. */
const OUTPUT_CHUNK_CHARS = 64 * KIB

/** Prints the records. Returns false if the reader has closed the pipe. */
const printWindowRecords = async (
  { terminal, interruption: { signal }, options: { topic = '', offset = 0n, count = Infinity } }: ReadInvocation,
  partitions: Awaited<ReturnType<typeof openTopicWindow>>['partitions'],
  window: TimeWindow,
): Promise<boolean> => {
  async function* readChosenBatches() {
    for (const rows of partitions) {
      const format = createRecordFormatter(topic, rows.partition)
      for (const log of await listWindowLogs(rows, window, signal))
        for (const part of log.parts.filter(({ end }) => end > offset))
          for await (const batches of readWindowPart(
            { ...part, start: maxOffset(part.start, offset) },
            log,
            window,
            signal,
          ))
            yield { batches, format }
    }
  }

  let left = count
  for await (const { batches, format } of readChosenBatches()) {
    let text = ''
    for (const { batch, records } of batches)
      for (const record of records) {
        text += format(record, batch)
        left -= 1
        if (left === 0) return terminal.records(text)
        if (text.length < OUTPUT_CHUNK_CHARS) continue
        if (!(await raceAbort(terminal.records(text), signal))) return false
        text = ''
      }
    if (!(await raceAbort(terminal.records(text), signal))) return false
  }
  return true
}

export const run = async (invocation: ReadInvocation): Promise<ExitName> => {
  const { args, terminal, interruption, options } = invocation
  const [given = '', { signal }] = [args[0], interruption]
  const { topic, partition, fromTime: from = -Infinity, toTime: to = Infinity } = options
  if (topic === undefined)
    throw usageError('--topic is missing', advise`name one of the topics that ${kdr('backup', 'show', given)} lists`)
  if (to < from) throw usageError('--from-time is later than --to-time', 'give the start of the window to --from-time')
  const chosen = chooseStoreWithoutCluster(invocation, given)

  return withStore(chosen, async (store): Promise<ExitName> => {
    doubtIndex(store)
    const { name, passedOver } = await resolveBackupToRead(invocation, store, 'read')
    const { clock } = await openLocalState(invocation.env)
    const source = openArchiveSource(store, await loadDecryptionKeys(chosen), clock, { dryRun: true })
    const open = (one: string) =>
      source
        .open(one, () => {}, signal, [], true)
        .catch((error: unknown) =>
          hasCode(error, 'store-denied') ? source.open(one, () => {}, signal) : Promise.reject(error),
        )
    const window = { from, to }
    const { partitions, missing, notes, mayHaveOlder } = await openTopicWindow(
      { store, open, name, topic, partition, window },
      signal,
    )
    if (!(await printWindowRecords(invocation, partitions, window))) return 'ok'

    if (mayHaveOlder)
      printWrapped(terminal, `note: older backups may have more records of ${topic}; --from-time reads those too`)
    for (const { what, why } of notes) printWrapped(terminal, advise`note: ${what} are in no backup: ${why}`)
    for (const { what, why } of missing) printWrapped(terminal, advise`INCOMPLETE: kdr cannot print ${what}: ${why}`)
    return missing.length + passedOver.length > 0 ? 'backupIncomplete' : 'ok'
  })
}
