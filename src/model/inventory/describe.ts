// Puts the result of a comparison of inventories into words.
import { joinTruncated, sumBy, unique } from '../../collections.ts'
import { plural } from '../../units.ts'
import { describeAcl } from '../contents.ts'
import { formatPartition } from '../partitions.ts'
import { describeQuota } from '../quotas.ts'
import { describeSchemaVersion } from '../schema-registry.ts'
import { type MissingItem, type MissingKind, selectMissing, type UncomparedPart } from './compare.ts'

const NOUNS: Readonly<Record<MissingKind, string>> = {
  topic: 'topic',
  'topic-id': 'former topic',
  partitions: 'partition',
  records: 'record',
  'topic-setting': 'topic setting',
  acl: 'ACL',
  user: 'SCRAM user',
  quota: 'quota',
  'broker-setting': 'broker setting',
  schema: 'schema',
  group: 'group offset',
}

export const describeBrokerSetting = (key: string, broker: number | null): string =>
  `${key} of ${broker === null ? 'all brokers' : `broker ${broker}`}`

const nameItem = (item: MissingItem): string => {
  switch (item.kind) {
    case 'records':
      return formatPartition(item)
    case 'topic-setting':
      return `${item.key}=${item.value} of ${item.topic}`
    case 'acl':
      return describeAcl(item.acl)
    case 'user':
      return item.user
    case 'quota':
      return describeQuota(item.quota)
    case 'broker-setting':
      return describeBrokerSetting(item.value === null ? item.key : `${item.key}=${item.value}`, item.broker)
    case 'schema':
      return describeSchemaVersion(item)
    case 'group':
      return item.group
    default:
      return item.topic
  }
}

export const sumMissingRecords = (items: readonly MissingItem[]): number =>
  sumBy(selectMissing(items, 'records'), ({ records }) => records)

/** Returns one text for each kind of these items, such as `SCRAM users alice, bob` or `30 records of orders-1`. */
export const describeMissing = (items: readonly MissingItem[], limit = 3): readonly string[] =>
  Array.from(
    Map.groupBy(items, ({ kind }) => kind),
    ([kind, same]) => {
      const names = unique(same.map(nameItem))
      const count =
        sumMissingRecords(same) +
        sumBy(selectMissing(same, 'partitions'), ({ partitions, found }) => partitions - found) +
        sumBy(selectMissing(same, 'group'), ({ offsets }) => offsets.length)
      const subject = count > 0 ? `${plural(count, NOUNS[kind])} of` : `${NOUNS[kind]}${names.length > 1 ? 's' : ''}`
      return `${subject} ${joinTruncated(names, limit)}`
    },
  )

/** Returns one text for each reason, such as `ACLs, quotas (a saved state does not have them)`. */
export const describeUncompared = (parts: readonly UncomparedPart[]): readonly string[] =>
  Array.from(
    Map.groupBy(parts, ({ why }) => why),
    ([why, same]) => `${unique(same.map(({ kind }) => `${NOUNS[kind]}s`)).join(', ')} (${why})`,
  )
