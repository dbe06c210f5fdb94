// The size block: max.message.bytes=0, with which Kafka refuses every write to a topic. A failover can use it as its
// write block, and kdr sets it for the seconds in which it deletes a topic.
//
// Before a deletion, the same request stores the topic's own limit in the digits of another setting, the "marker". So
// every kdr can tell this 0 from one that a person has set, and can give the topic its limit back, without a journal.
import type { SettingChanges } from './left-changes.ts'

export const SIZE_LIMIT_KEY = 'max.message.bytes'
export const BLOCKING_SIZE_LIMIT = '0'

/**
 * The settings that can be the marker. Their default is `NEVER`, and a marker is as good as that. Managed services
 * allow only some of them.
 */
export const BLOCK_MARKER_KEYS = ['flush.ms', 'flush.messages', 'max.compaction.lag.ms'] as const
const NEVER = '9223372036854775807'

/** After its fixed digits, a marker has 1 if the topic had set that key to `NEVER` itself, and then the own limit. */
const MARKER = { prefix: '90000537', pattern: /^90000537([01])(\d{10})$/, noLimit: '9999999999' } as const

type TopicSettings = ReadonlyMap<string, string | null>

/** Returns the changes that give a topic its own settings back, or null if it has no marker. */
export const findBlockLift = (settings: TopicSettings): SettingChanges | null => {
  for (const key of BLOCK_MARKER_KEYS) {
    const [, wasSet, limit] = MARKER.pattern.exec(settings.get(key) ?? '') ?? []
    if (limit === undefined) continue
    // A limit that a person has set since then stays.
    const isBlocked = settings.get(SIZE_LIMIT_KEY) === BLOCKING_SIZE_LIMIT
    return {
      ...(isBlocked && { [SIZE_LIMIT_KEY]: limit === MARKER.noLimit ? null : String(Number(limit)) }),
      [key]: wasSet === '1' ? NEVER : null,
    }
  }
  return null
}

/** Returns the settings as they are without the block of a deletion. */
export const omitSizeBlock = (settings: TopicSettings): TopicSettings => {
  const lift = findBlockLift(settings)
  if (lift === null) return settings
  const own = new Map(settings)
  for (const [key, value] of Object.entries(lift))
    if (value === null) own.delete(key)
    else own.set(key, value)
  return own
}

export interface SizeBlock {
  readonly set: SettingChanges
  readonly lift: SettingChanges
}

/** Lists the ways to block a topic with these overrides: one for each key that is free to be the marker. */
export const listSizeBlocks = (overrides: TopicSettings): readonly SizeBlock[] => {
  const own = omitSizeBlock(overrides)
  const limit = own.get(SIZE_LIMIT_KEY) ?? null
  return BLOCK_MARKER_KEYS.filter((key) => (own.get(key) ?? NEVER) === NEVER).map((key) => {
    const marker = `${MARKER.prefix}${own.has(key) ? 1 : 0}${(limit ?? MARKER.noLimit).padStart(10, '0')}`
    return {
      set: { ...findBlockLift(overrides), [SIZE_LIMIT_KEY]: BLOCKING_SIZE_LIMIT, [key]: marker },
      lift: { ...findBlockLift(overrides), [SIZE_LIMIT_KEY]: limit, [key]: own.get(key) ?? null },
    }
  })
}
