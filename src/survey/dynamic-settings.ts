// Reads from a broker's log the limits that were set on it at run time, for the case that it does not answer. Kafka logs
// all dynamic settings of an entity whenever one changes, and at every start.
import { CLIENT_LIMITS, PER_ADDRESS_OVERRIDES_KEY, stripListenerPrefix } from '../model/client-limits.ts'
import { shortenLogLine } from '../model/formats/log-lines.ts'
import type { NodeSettings } from '../model/node.ts'

const MAX_SETTINGS_LINE_CHARS = 10_000

/** The lines with the defaults of the cluster, and those with the broker's own settings, in KRaft and with ZooKeeper. */
const UPDATE_PATTERNS = [
  /DynamicConfigPublisher.* Updating cluster configuration :(.*)|entityPath: brokers\/<default> with config:(.*)/,
  /DynamicConfigPublisher.* Updating (?:node|broker) \d+ with new configuration :(.*)|entityPath: brokers\/\d+ with config:(.*)/,
]
const ENTRY_PATTERN = /(?<=[ (,])([\w.-]+) -> ([^\s,)]+)/g

const isLimit = (key: string): boolean =>
  key === PER_ADDRESS_OVERRIDES_KEY || CLIENT_LIMITS.some((limit) => limit.key === stripListenerPrefix(key))

/** Returns the newest dynamic values of the limits, or undefined if the lines show none. */
export const findDynamicSettings = (lines: readonly string[]): NodeSettings | undefined => {
  const updates = lines
    .filter((line) => line.includes('DynamicConfigPublisher') || line.includes('entityPath: brokers/'))
    .map((line) => shortenLogLine(line, MAX_SETTINGS_LINE_CHARS))
  const entries = UPDATE_PATTERNS.flatMap((pattern) => {
    const [, ofKraft, ofZooKeeper = ''] = pattern.exec(updates.findLast((line) => pattern.test(line)) ?? '') ?? []
    return [...(ofKraft ?? ofZooKeeper).matchAll(ENTRY_PATTERN)].map(
      ([, key = '', value = '']) => [key, value] as const,
    )
  }).filter(([key]) => isLimit(key))
  return entries.length === 0 ? undefined : Object.fromEntries(entries)
}
