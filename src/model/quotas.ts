// Decides which quotas of a backup would slow down kdr's own load, so that a restore sets them afterwards. Kafka applies
// quotas to super users too.
import { sumBy } from '../collections.ts'
import { type ClientQuota, toQuotaKeys } from './contents.ts'

export const KDR_CLIENT_ID = 'kdr'

/** New values for the quota of an entity. A value of null removes that limit. */
export interface QuotaChange extends Pick<ClientQuota, 'entity'> {
  readonly values: Readonly<Record<string, number | null>>
}

export const formatQuotaEntity = ({ entity }: Pick<ClientQuota, 'entity'>): string =>
  entity.map(({ type, name }) => `${type} ${name ?? '<default>'}`).join(', ')

export const describeQuota = (quota: ClientQuota): string =>
  `${Object.keys(quota.values).join(', ')} of ${formatQuotaEntity(quota)}`

/** Builds the arguments of kafka-configs that set or remove this quota. */
export const buildQuotaArgs = ({ entity, values }: ClientQuota, action: 'set' | 'remove'): readonly string[] => [
  '--alter',
  ...entity.flatMap(({ type, name }) => [
    '--entity-type',
    type === 'client-id' ? 'clients' : `${type}s`,
    ...(name === null ? ['--entity-default'] : ['--entity-name', name]),
  ]),
  action === 'set' ? '--add-config' : '--delete-config',
  Object.entries(values)
    .map(([key, value]) => (action === 'set' ? `${key}=${value}` : key))
    .join(','),
]

/** Returns one quota for each limit. */
export const splitQuotas = (quotas: readonly ClientQuota[]): readonly ClientQuota[] =>
  quotas.flatMap(({ entity, values }) =>
    Object.entries(values).map(([key, value]) => ({ entity, values: { [key]: value } })),
  )

export const isQuotaAmong = (quota: ClientQuota, keys: ReadonlySet<string>): boolean =>
  toQuotaKeys(quota).every((key) => keys.has(key))

const parseQuotaKey = (text: string): ClientQuota => {
  const [entity, limit, value] = JSON.parse(text) as [[string, string | null][], string, number]
  return { entity: entity.map(([type, name]) => ({ type, name })), values: { [limit]: value } }
}

/** Describes each new quota with the value that it replaces. Both are given as keys; `present` is null if unread. */
export const describeQuotaChanges = (present: ReadonlySet<string> | null, added: readonly string[]): string[] => {
  const toEntry = (key: string) => {
    const quota = parseQuotaKey(key)
    return [describeQuota(quota), Object.values(quota.values).join()] as const
  }
  const values = present && new Map(Array.from(present, toEntry))
  const describeOld = (name: string) => (values === null ? 'an unread value' : (values.get(name) ?? 'none'))
  return added.map(toEntry).map(([name, value]) => `${name} from ${describeOld(name)} to ${value}`)
}

/** kdr does not know from which address the brokers see it come, so every quota of an address may apply. */
const mayApplyToKdr = ({ entity }: Pick<ClientQuota, 'entity'>, principal: string | null): boolean =>
  entity.every(({ type, name }) => {
    if (name === null) return true
    if (type === 'client-id') return name === KDR_CLIENT_ID
    return type !== 'user' || principal === null || principal === `User:${name}`
  })

/** Of all quotas that fit a client, Kafka applies the one with the highest rank: by its user first, then by the rest. */
const rankEntity = ({ entity }: Pick<ClientQuota, 'entity'>): number =>
  sumBy(entity, ({ type, name }) => (type === 'user' ? 3 : 1) * (name === null ? 1 : 2))

/** Returns the value of a limit that applies under these quotas, or infinity. Among equal ranks, the lowest counts. */
const findLimitInForce = (quotas: readonly ClientQuota[], limit: string): number => {
  const setting = quotas.filter(({ values }) => limit in values)
  const highestRank = Math.max(...setting.map(rankEntity))
  return Math.min(...setting.flatMap((each) => (rankEntity(each) === highestRank ? (each.values[limit] ?? []) : [])))
}

/**
 * Selects the limits to set after the load. `principal` is null if kdr does not know its name. `existing` has the keys of
 * the quotas that the cluster had before the restore. A limit that is higher than the one in force for kdr is not
 * postponed, because it may be kdr's exemption from it.
 */
export const selectPostponedQuotas = (
  quotas: readonly ClientQuota[],
  principal: string | null,
  existing: ReadonlySet<string>,
): readonly ClientQuota[] => {
  // With an unknown name, only a quota for every user is sure to limit kdr already.
  const inForce = [...existing].map(parseQuotaKey).filter((each) => mayApplyToKdr(each, principal ?? ''))
  const raisesLimit = ({ values }: ClientQuota) =>
    Object.entries(values).some(([limit, value]) => value > findLimitInForce(inForce, limit))
  return splitQuotas(quotas).filter(
    (quota) => mayApplyToKdr(quota, principal) && !isQuotaAmong(quota, existing) && !raisesLimit(quota),
  )
}
