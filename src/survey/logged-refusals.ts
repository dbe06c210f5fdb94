// Finds the records and connections that a serving broker keeps refusing because of a setting. Kafka logs no refusal of
// a large batch, a join or a transaction, so those are judged by the settings alone (src/model/client-limits.ts).
import type { LoggedRefusal, WRITE_REFUSALS } from '../model/client-limits.ts'
import { shortenLogLine } from '../model/formats/log-lines.ts'
import type { Instant } from '../units.ts'

/** One refusal may be a test by hand. */
const MIN_REFUSALS = 2
const MAX_REFUSALS = 20

/** Kafka 4 puts the id of the topic before its name. */
const APPEND_ERROR_PATTERN = /Error processing append operation on partition (?:[\w-]+:)?([\w.-]+)-\d+\b/
const CONNECTION_PATTERN = /Rejected connection from \S*\/(\S+), address already has the configured maximum of (\d+)/
const EXCEPTION_PATTERNS: readonly (readonly [keyof typeof WRITE_REFUSALS, RegExp])[] = [
  ['no-key', /Compacted topic cannot accept message without key/],
  ['timestamp', /InvalidTimestampException|Timestamp -?\d+ of message .{0,40} is out of range/],
  ['index', /Invalid max index size|Attempt to append to a full (?:time )?index/],
]

const parseRefusal = (line: string, exception: string, since: Instant): LoggedRefusal | null => {
  const [, address, limit] = CONNECTION_PATTERN.exec(line) ?? []
  if (address !== undefined) return { kind: 'connection', address, limit: Number(limit), since }
  const topic = APPEND_ERROR_PATTERN.exec(line)?.[1]
  const kind = EXCEPTION_PATTERNS.find(([, pattern]) => pattern.test(exception))?.[0]
  return topic === undefined || kind === undefined ? null : { kind, topic, since }
}

/** Lists each refusal that these lines repeat, once for its topic or address. */
export const findLoggedRefusals = (
  lines: readonly string[],
  parseTime: (line: string) => Instant | null,
): readonly LoggedRefusal[] => {
  const all = lines.flatMap((line, at) => {
    if (!line.includes('append operation') && !line.includes('Rejected connection')) return []
    const time = parseTime(line)
    return (time !== null && parseRefusal(shortenLogLine(line), shortenLogLine(lines[at + 1] ?? '', 2000), time)) || []
  })
  return [
    ...Map.groupBy(all, (each) => `${each.kind} ${each.kind === 'connection' ? each.address : each.topic}`).values(),
  ]
    .flatMap((same) => (same.length < MIN_REFUSALS ? [] : same.slice(0, 1)))
    .slice(0, MAX_REFUSALS)
}
