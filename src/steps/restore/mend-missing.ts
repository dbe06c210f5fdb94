// Gives the commands that mend what a closing comparison has found missing.
import { formatRestoreOfTopics, type NotRestoredItem, type RestoreOptions } from '../../backup/restore/options.ts'
import { buildKafkaAclsArgs, describeAclGrant, groupIntoAclGrants } from '../../backup/restore/permissions.ts'
import { compact, unique } from '../../collections.ts'
import { kdr, type Message, spellCommands } from '../../model/advice.ts'
import type { AclBinding } from '../../model/contents.ts'
import { type MissingItem, selectMissing } from '../../model/inventory/compare.ts'
import { describeMissing } from '../../model/inventory/describe.ts'
import { formatAlterConfigCommand } from '../../model/kafka-tools.ts'
import { formatRestoreFlag } from '../../model/restore-flags.ts'
import type { FollowUp } from '../../model/verdict.ts'
import type { PlatformCommands } from '../../ports/platform.ts'

export const formatAddPartitions = (commands: PlatformCommands, topic: string, partitions: number): string =>
  commands.kafka('kafka-topics', ['--alter', '--topic', topic, '--partitions', `${partitions}`])

/** Returns the commands that create these ALLOW ACLs of topics. One command takes all that differ only in name. */
export const listGrantFollowUps = (
  commands: PlatformCommands,
  acls: readonly AclBinding[],
): readonly FollowUp<Message>[] =>
  [...Map.groupBy(acls, ({ principal, host, patternType }) => `${principal} ${host} ${patternType}`).values()].flatMap(
    (same) => {
      const { principal, host, patternType } = same[0] as AclBinding
      const needs = same.map(({ resourceName: name, operation }) => ({ resource: 'TOPIC' as const, name, operation }))
      return groupIntoAclGrants(needs).map((grant) => ({
        text: `unless the access was revoked on purpose, give ${principal} ${describeAclGrant(grant)}${patternType === 'PREFIXED' ? ', as a prefix' : ''}`,
        command: commands.kafka('kafka-acls', [
          ...buildKafkaAclsArgs({ ...grant, ...(patternType === 'PREFIXED' && { isPrefixed: true }) }, principal),
          ...(host === '*' ? [] : ['--allow-host', host]),
        ]),
        missing: 'acl',
      }))
    },
  )

const SECRET_PLACEHOLDER = '<secret>'

/** Lets the shell insert the secret. A command that is pasted without it then fails, and sets no guessable password. */
const withSecretVariable = (command: string): string => command.replace(`=${SECRET_PLACEHOLDER}`, `'"=\${PW:?}"'`)

const needsSecret = (item: MissingItem): boolean =>
  item.kind === 'user' || (item.kind === 'broker-setting' && item.value === null)

const formatMissingSetting = (item: MissingItem): string =>
  item.kind === 'topic-setting' || item.kind === 'broker-setting' ? `${item.key}=${item.value}` : ''

const NO_COMPACTION_PATTERN = /cleanup\.policy=(?!.*compact)/

/** What a setting of a topic or broker may cost in a cluster that has worked without it. The first match counts. */
const SETTING_COSTS: readonly (readonly [setting: RegExp, cost: string])[] = [
  [NO_COMPACTION_PATTERN, 'Leave a compacted topic as it is, or the retention deletes its old records'],
  [/cleanup\.policy=.*delete/, 'Kafka then compacts the records, and deletes those beyond the retention'],
  [/cleanup\.policy=/, 'Kafka then deletes all but the last record of each key, and refuses records without a key'],
  [/compaction\.lag\.ms=|delete\.retention\.ms=/, 'Kafka may then delete tombstones and replaced records sooner'],
  [/retention\.(?:ms|bytes)=\d/, 'Kafka then deletes the oldest records, as far as they are beyond that limit'],
  [/unclean\.leader\.election\.enable=true/, 'A stale replica may then lead, which deletes the records that it lacks'],
  [/\bmax\b|min\.insync\.replicas|segment\.bytes/, 'That limit may refuse clients that work now'],
]

const describeCost = (item: MissingItem): string | undefined =>
  SETTING_COSTS.find(([setting]) => setting.test(formatMissingSetting(item)))?.[1]

/** Returns the command of a Kafka tool, or null if the item needs a backup or could end a compaction. */
export const mendWithKafkaTool = (commands: PlatformCommands, item: MissingItem): string | null => {
  if (NO_COMPACTION_PATTERN.test(formatMissingSetting(item))) return null
  switch (item.kind) {
    case 'partitions':
      return formatAddPartitions(commands, item.topic, item.partitions)
    case 'topic-setting':
      return formatAlterConfigCommand(commands, { type: 'topic', name: item.topic }, { [item.key]: item.value })
    case 'user': {
      const credential = `iterations=${item.iterations},password=${SECRET_PLACEHOLDER}`
      return withSecretVariable(
        formatAlterConfigCommand(commands, { type: 'user', name: item.user }, { [item.mechanism]: credential }),
      )
    }
    case 'broker-setting': {
      const broker = { type: 'broker', name: `${item.broker ?? ''}` } as const
      return withSecretVariable(
        formatAlterConfigCommand(commands, broker, { [item.key]: item.value ?? SECRET_PLACEHOLDER }),
      )
    }
    default:
      return null
  }
}

/** Returns the command that brings an item back from the backup. `isLoaded` says whether a topic should get records. */
export const mendFromBackup = (
  options: RestoreOptions,
  commands: PlatformCommands,
  isLoaded: (topic: string) => boolean,
  item: MissingItem,
): Message | null => {
  const { name, store, topics, topicPrefix, isTopicRecovery } = options
  const source = ['--backup', name, '--store', store]
  const toSourceName = (topic: string) => topic.slice(topicPrefix?.length ?? 0)
  const restoreRecords = (topic: string) =>
    topicPrefix === null
      ? kdr('recover', 'topic', topic, ...formatRestoreFlag(options, 'toTime'), ...source)
      : formatRestoreOfTopics(options, 'all', [toSourceName(topic)], '--existing', 'recreate')

  switch (item.kind) {
    case 'topic':
      if (!isLoaded(item.topic)) return formatRestoreOfTopics(options, 'metadata', topics)
      return isTopicRecovery
        ? restoreRecords(item.topic)
        : formatRestoreOfTopics(options, 'all', [toSourceName(item.topic)])
    case 'partitions':
    case 'records':
      return isLoaded(item.topic) ? restoreRecords(item.topic) : mendWithKafkaTool(commands, item)
    case 'acl':
    case 'quota':
      return formatRestoreOfTopics(
        options,
        'metadata',
        topics,
        ...(topics.length === 0 ? ['--exclude-topic', '*'] : []),
      )
    case 'schema':
      return kdr('recover', 'schema-registry', ...source)
    case 'group':
      return topicPrefix === null
        ? kdr('recover', 'offsets', '--group', item.group, ...formatRestoreFlag(options, 'toTime'), ...source)
        : formatRestoreOfTopics(options, 'data', topics)
    default:
      return mendWithKafkaTool(commands, item)
  }
}

const MAX_COMMANDS_PER_KIND = 3
const MAX_OTHER_NAMES = 100

/** Returns one follow-up for each command. After a few commands of a kind, one more names the remaining items. */
export const listMendingFollowUps = <Item extends MissingItem>(
  items: readonly Item[],
  mend: (item: Item) => Message | null,
): readonly FollowUp<Message>[] =>
  [...Map.groupBy(items, ({ kind }) => kind)].flatMap(([missing, ofKind]) => {
    const batches = [...Map.groupBy(ofKind, (item) => spellCommands(mend(item), undefined)).values()]
    const verb = missing === 'user' ? 'create' : 'bring back'
    const withCosts = (text: string, batch: readonly Item[]) =>
      [text, ...unique(compact(batch.map(describeCost)))].join('. ')
    const shown = batches.slice(0, MAX_COMMANDS_PER_KIND).map((batch) => ({
      text: withCosts(
        `${verb} ${describeMissing(batch).join()}${batch.some(needsSecret) ? ', with its password in the variable PW' : ''}`,
        batch,
      ),
      command: mend(batch[0] as Item),
      missing,
    }))
    const rest = batches.slice(MAX_COMMANDS_PER_KIND).flat()
    const others = describeMissing(rest, MAX_OTHER_NAMES).map((what) =>
      withCosts(`in the same way, ${verb} ${what}`, rest),
    )
    return [...shown, ...others.map((text) => ({ text, command: null, missing }))]
  })

/** Returns a report item for each missing user. */
export const listUserItems = (items: readonly MissingItem[]): readonly NotRestoredItem[] =>
  [...Map.groupBy(selectMissing(items, 'user'), ({ user }) => user)].map(([user, logins]) => {
    const mechanisms = logins.map(({ mechanism, iterations }) => `${mechanism}, ${iterations} iterations`).join('; ')
    return { what: `user ${user}`, why: `Kafka does not reveal passwords: set the password again (${mechanisms})` }
  })
