// Checks the permissions that a recovery needs on Kafka. The table lists every method of the Kafka ports; a missing method is a
// compile error.

import { KdrError } from '../../../errors.ts'
import { examined } from '../../../model/evidence.ts'
import { OFFSETS_TOPIC } from '../../../model/groups.ts'
import type { Survey } from '../../../model/survey.ts'
import type { KafkaProbe, KafkaReader, KafkaWriter } from '../../../ports/kafka.ts'
import type { Operations, Permits } from '../../../ports/kafka-backup.ts'
import type { PlatformCommands } from '../../../ports/platform.ts'
import type { RegistrySettings } from '../../../survey/registry.ts'
import type { World } from '../../wiring/open-world.ts'
import { withLogin } from '../../wiring/tool-login.ts'
import { type Finding, finding, passOn } from './machine.ts'

/**
 * `own`: topics that kdr creates and deletes itself, to check that records can be written and read. `schemas` and `group`: the
 * Schema Registry's topic and consumer group.
 */
type Place = 'cluster' | 'topics' | 'own' | 'schemas' | 'group'
type Right = readonly [operation: string, on: Place]
type Method = Exclude<keyof (KafkaReader & KafkaWriter & KafkaProbe), 'ping' | 'metadataOffset' | 'close'>

/** The operations that Kafka checks for each method's request (KafkaApis, ControllerApis). */
const NEEDED: Readonly<Record<Method, readonly Right[]>> = {
  metadata: [['DESCRIBE', 'topics']],
  glance: [['DESCRIBE', 'topics']],
  logDirs: [['DESCRIBE', 'cluster']],
  quorum: [['DESCRIBE', 'cluster']],
  // Reads the controllers' metadata log, as brokers do.
  onRecord: [['CLUSTER_ACTION', 'cluster']],
  offsets: [['DESCRIBE', 'topics']],
  endOfEpoch: [['DESCRIBE', 'topics']],
  reassigning: [['DESCRIBE', 'cluster']],
  configs: [
    ['DESCRIBE_CONFIGS', 'topics'],
    ['DESCRIBE_CONFIGS', 'cluster'],
  ],
  // Optional: steps report a missing permission for these two and go on.
  producers: [],
  transactions: [],
  groups: [['DESCRIBE', 'cluster']],
  // A broker answers this before it asks who is there.
  servers: [],
  describeGroup: [['DESCRIBE', 'group']],
  fetch: [
    ['READ', 'own'],
    ['READ', 'schemas'],
  ],
  append: [['WRITE', 'schemas']],
  electLeaders: [['ALTER', 'cluster']],
  alterConfigs: [
    ['ALTER_CONFIGS', 'topics'],
    ['ALTER_CONFIGS', 'cluster'],
  ],
  reassign: [['ALTER', 'cluster']],
  removeVoter: [['ALTER', 'cluster']],
  addVoter: [['ALTER', 'cluster']],
  createTopic: [['CREATE', 'own']],
  deleteTopic: [['DELETE', 'own']],
  produce: [['WRITE', 'own']],
}

/** A sample name for kdr's own topics: the ACLs for it apply to every canary topic. */
const OWN = '__kdr_canary_'
const SAMPLE = `${OWN}000000000000`

const inZooKeeperMode = ({ coordination }: Survey): boolean => coordination.known && coordination.value.kind === 'zookeeper'

type Registry = Pick<RegistrySettings, 'topic' | 'group'>

const topicsOf = ({ partitions }: Survey): readonly string[] => (partitions.known ? partitions.value.topics.map(({ name }) => name) : [])

/**
 * Each permission once. Leaves out those for KRaft controllers in ZooKeeper mode, and those for a Schema Registry if there is
 * none. Brokers answer for groups only once the offsets topic exists.
 */
const neededFor = (now: Survey, hasRegistry: boolean): readonly Right[] => {
  const all = Object.values(NEEDED).flat()
  const wanted = { schemas: hasRegistry, group: hasRegistry && topicsOf(now).includes(OFFSETS_TOPIC), cluster: true, topics: true, own: true }
  const fits = ([operation, on]: Right): boolean => wanted[on] && (operation !== 'CLUSTER_ACTION' || !inZooKeeperMode(now))
  return all.filter((right, at) => fits(right) && all.findIndex(([operation, on]) => operation === right[0] && on === right[1]) === at)
}

/** Whether the permission exists everywhere it is needed; null if the brokers gave no answer. */
const judge = (permits: Permits, [operation, on]: Right, { topic, group }: Registry): boolean | null => {
  const has = (said: { readonly known: boolean; readonly value?: Operations } | undefined) =>
    said?.known === true ? said.value?.has(operation) === true : null
  if (on === 'cluster') return has(permits.cluster)
  if (on === 'group') return has(permits.groups.get(group))
  const names = on === 'own' ? [SAMPLE] : on === 'schemas' ? [topic] : [...permits.topics.keys()]
  const answers = names.map((name) => has(permits.topics.get(name)))
  if (operation === 'CREATE' && has(permits.cluster) === true) return true
  return answers.includes(false) ? false : answers.includes(null) ? null : true
}

const byPlace = (rights: readonly Right[]): readonly (readonly [Place, readonly string[]])[] => {
  const places = [...new Set(rights.map(([, on]) => on))]
  return places.map((place) => [place, rights.filter(([, on]) => on === place).map(([operation]) => operation)])
}

const wordsOf = (rights: readonly Right[], { topic, group }: Registry): string => {
  const names = { cluster: 'the cluster', topics: 'all topics', own: `topics ${OWN}*`, schemas: `topic ${topic}`, group: `group ${group}` }
  return byPlace(rights)
    .map(([place, operations]) => `${operations.join(', ')} on ${names[place]}`)
    .join('; ')
}

/** kafka-acls takes `AlterConfigs` for ALTER_CONFIGS. */
const typed = (operation: string): string => operation.toLowerCase().replaceAll(/(?:^|_)(\w)/g, (_, letter: string) => letter.toUpperCase())

const commandsFor = (rights: readonly Right[], { topic, group }: Registry, principal: string, commands: PlatformCommands): readonly string[] => {
  const places = {
    cluster: ['--cluster'],
    topics: ['--topic', '*'],
    own: ['--topic', OWN, '--resource-pattern-type', 'prefixed'],
    schemas: ['--topic', topic],
    group: ['--group', group],
  }
  return byPlace(rights).map(([place, operations]) =>
    commands.kafka('kafka-acls', [
      '--add',
      '--allow-principal',
      principal,
      ...operations.flatMap((operation) => ['--operation', typed(operation)]),
      ...places[place],
    ]),
  )
}

/**
 * Why the cluster's policy (create.topic.policy.class.name) refuses a canary topic, although the ACLs allow it. null if the topic
 * would be created, or if the brokers gave no answer.
 */
const refusedCanary = async ({ ports }: World, now: Survey, signal: AbortSignal): Promise<string | null> => {
  const brokers = now.brokers.known ? now.brokers.value.filter(({ registered }) => registered.known && registered.value).length : 1
  const canary = { name: SAMPLE, partitions: 1, replicationFactor: Math.max(1, Math.min(3, brokers)), configs: { 'min.insync.replicas': '1' } }
  try {
    return (await ports.backup.judgeTopics([canary], signal)).get(SAMPLE) ?? null
  } catch (thrown) {
    signal.throwIfAborted()
    if (thrown instanceof KdrError) return null
    throw thrown
  }
}

/** Asks the brokers which permissions kdr has. A cluster without an authorizer allows everything. */
export const kafkaRights = async (world: World, now: Survey, signal: AbortSignal): Promise<Finding> => {
  const [id, title] = ['kafka-permission', 'Permissions on Kafka']
  const view = now.registry.known ? now.registry.value : null
  const registry = view ?? world.settings.schemaRegistry
  const hasRegistry = view === null ? world.settings.schemaRegistry.urls.length > 0 : view.standalone !== true
  let permits: Permits
  try {
    const names = new Set([SAMPLE, ...(hasRegistry ? [registry.topic] : []), ...topicsOf(now)])
    permits = await world.ports.backup.permits([...names], hasRegistry ? [registry.group] : [], signal)
  } catch (thrown) {
    signal.throwIfAborted()
    if (!(thrown instanceof KdrError)) throw thrown
    return finding(id, title, true, 'UNKNOWN', `could not ask: ${thrown.message}`, 'check that a broker answers, then run kdr doctor again')
  }
  const rights = neededFor(now, hasRegistry)
  const missing = rights.filter((right) => judge(permits, right, registry) === false)
  const unsaid = rights.filter((right) => judge(permits, right, registry) === null)
  if (missing.length > 0) {
    const secured = world.settings.tls !== null || world.settings.sasl !== null
    const commands = commandsFor(missing, registry, permits.principal ?? 'User:<kdr>', withLogin(world.ports.platform.commands, world.settings))
    return finding(
      id,
      title,
      true,
      'FAIL',
      `missing: ${wordsOf(missing, registry)}`,
      `ask an administrator to run this${secured ? ', with a client.properties that logs in' : ''}:\n${commands.join('\n')}`,
    )
  }
  if (unsaid.length > 0)
    return finding(id, title, true, 'UNKNOWN', `the brokers do not say whether kdr has ${wordsOf(unsaid, registry)}`, 'ask the administrator of the ACLs')
  const refused = await refusedCanary(world, now, signal)
  if (refused !== null)
    return finding(
      id,
      title,
      true,
      'FAIL',
      `the cluster refuses topics named ${OWN}*, and every recovery needs one for its checks: ${refused}`,
      'change the cluster policy for new topics (create.topic.policy.class.name) to accept them',
    )
  return finding(id, title, true, passOn(examined(rights.length, 'permission')), `kdr has all ${rights.length} permissions that recoveries need`)
}
