// Gives the commands that mend what a closing comparison has found missing.
import { formatRestoreOfTopics, type NotRestoredItem, type RestoreOptions } from '../../backup/restore/options.ts'
import { groupBy } from '../../collections.ts'
import { kdr, type Message, spellCommands } from '../../model/advice.ts'
import { type MissingItem, selectMissing } from '../../model/inventory/compare.ts'
import { describeMissing } from '../../model/inventory/describe.ts'
import { formatAlterConfigCommand } from '../../model/kafka-tools.ts'
import { formatRestoreFlag } from '../../model/restore-flags.ts'
import type { FollowUp } from '../../model/verdict.ts'
import type { PlatformCommands } from '../../ports/platform.ts'

export const formatAddPartitions = (commands: PlatformCommands, topic: string, partitions: number): string =>
  commands.kafka('kafka-topics', ['--alter', '--topic', topic, '--partitions', `${partitions}`])

const SECRET_PLACEHOLDER = '<secret>'

/** Lets the shell insert the secret. A command that is pasted without it then fails, and sets no guessable password. */
const withSecretVariable = (command: string): string => command.replace(`=${SECRET_PLACEHOLDER}`, `'"=\${PW:?}"'`)

const needsSecret = (item: MissingItem): boolean =>
  item.kind === 'user' || (item.kind === 'broker-setting' && item.value === null)

/** Returns the command of a Kafka tool, or null if the item needs a backup. */
export const mendWithKafkaTool = (commands: PlatformCommands, item: MissingItem): string | null => {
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
  [...groupBy(items, ({ kind }) => kind)].flatMap(([missing, ofKind]) => {
    const batches = [...groupBy(ofKind, (item) => spellCommands(mend(item), undefined)).values()]
    const verb = missing === 'user' ? 'create' : 'bring back'
    const shown = batches.slice(0, MAX_COMMANDS_PER_KIND).map((batch) => ({
      text: `${verb} ${describeMissing(batch).join()}${batch.some(needsSecret) ? ', with its password in the variable PW' : ''}`,
      command: mend(batch[0] as Item),
      missing,
    }))
    const others = describeMissing(batches.slice(MAX_COMMANDS_PER_KIND).flat(), MAX_OTHER_NAMES)
    return [...shown, ...others.map((what) => ({ text: `in the same way, ${verb} ${what}`, command: null, missing }))]
  })

/** Returns a report item for each missing user. */
export const listUserItems = (items: readonly MissingItem[]): readonly NotRestoredItem[] =>
  [...groupBy(selectMissing(items, 'user'), ({ user }) => user)].map(([user, logins]) => {
    const mechanisms = logins.map(({ mechanism, iterations }) => `${mechanism}, ${iterations} iterations`).join('; ')
    return { what: `user ${user}`, why: `Kafka does not reveal passwords: set the password again (${mechanisms})` }
  })
