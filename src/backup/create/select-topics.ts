// Selects the topics of a backup. Leaves out Kafka's internal topics: a restore of them would bring back groups and producers of
// the old cluster.
import { KdrError } from '../../errors.ts'
import { BOOKKEEPING } from '../../model/saved-survey.ts'
import type { BackupTopic } from '../../ports/kafka-backup.ts'

const OWN_PREFIX = '__kdr_'

interface LeftOut {
  readonly topic: string
  readonly why: string
}

export interface Selection {
  readonly kept: readonly BackupTopic[]
  readonly leftOut: readonly LeftOut[]
}

/** Only `*` and `?` are special: dots are common in topic names. */
export const patternOf = (glob: string): RegExp =>
  new RegExp(
    `^${glob
      .replace(/[.+^${}()|[\]\\]/g, '\\$&')
      .replaceAll('*', '.*')
      .replaceAll('?', '.')}$`,
  )

/** A complete name, without wildcards. */
export const isLiteral = (glob: string): boolean => !/[*?]/.test(glob)

/** Returns a function that says why a topic is left out; null if the backup keeps it. */
const sieve = (globs: readonly string[]): ((name: string) => string | null) => {
  const patterns = globs.map(patternOf)
  return (name) => {
    if (BOOKKEEPING.has(name)) return 'bookkeeping of Kafka itself, which must never be replayed'
    // A drill names its own ledger topic, to restore it.
    if (name.startsWith(OWN_PREFIX) && !globs.includes(name)) return 'a canary of kdr'
    return patterns.length === 0 || patterns.some((pattern) => pattern.test(name)) ? null : 'no pattern matches it'
  }
}

/** Whether the backup would keep this topic. For topics that the cluster has but does not describe. */
export const wouldKeep = (topic: string, globs: readonly string[]): boolean => sieve(globs)(topic) === null

/**
 * The topics to keep: `schemasTopic` first, then by name. Throws `no-such-topic` (exit usage) if a pattern matches nothing, so
 * that a typing error does not cause an empty backup.
 */
export const selectTopics = (topics: readonly BackupTopic[], globs: readonly string[], schemasTopic: string): Selection => {
  const patterns = globs.map(patternOf)
  const idle = globs.filter((_, at) => !topics.some(({ name }) => patterns[at]?.test(name) === true))
  if (idle.length > 0)
    throw new KdrError(`no topic matches ${idle.join(', ')}`, {
      code: 'no-such-topic',
      exit: 'usage',
      hint: 'kdr sees only topics that its principal may describe; kdr doctor checks the permissions',
    })
  const whyNot = sieve(globs)
  const kept: BackupTopic[] = []
  const leftOut: LeftOut[] = []
  for (const topic of topics) {
    const why = whyNot(topic.name)
    const { name, id, partitions } = topic
    if (why === null) kept.push(name === schemasTopic ? { name, id, internal: true, partitions } : topic)
    else leftOut.push({ topic: topic.name, why })
  }
  if (globs.length > 0 && kept.length === 0)
    throw new KdrError(`only internal topics match ${globs.join(', ')}, and kdr does not back them up`, {
      code: 'no-such-topic',
      exit: 'usage',
      hint: 'name other topics; every backup has the offsets of the consumer groups',
    })
  const rank = ({ name }: BackupTopic): number => (name === schemasTopic ? 0 : 1)
  const order = (a: string, b: string): number => (a < b ? -1 : a > b ? 1 : 0)
  return { kept: kept.sort((a, b) => rank(a) - rank(b) || order(a.name, b.name)), leftOut: leftOut.sort((a, b) => order(a.topic, b.topic)) }
}
