// Topics whose records a single failure would lose or block: too few replicas, a min ISR that protects nothing, unclean elections.
import { examined } from '../../model/evidence.ts'
import { type Known, mapKnown } from '../../model/known.ts'
import { minIsrOf, type PartitionRow, type PartitionTable, type TopicInfo } from '../../model/partitions.ts'
import { plural } from '../../units.ts'
import { fewOf } from '../diagnosis/evidence.ts'
import { type Answer, type Check, type Facts, fail, pass, SEE_DOCTOR, unseen } from './check.ts'

/** kdr's own topics come and go with its probes. */
const OWN = '__kdr_'
/** Topics in which the services beside Kafka keep their state, as their images and charts name them. */
const OF_SERVICES = /^_schemas$|connect[-_.](?:cluster[-_.])?(?:configs?|offsets?|status(?:es)?)$/i
/** More partitions make a command that nobody can read or paste. */
const MOST = 50

const isInternal = ({ name, internal }: TopicInfo): boolean => internal || OF_SERVICES.test(name)

const tableOf = (facts: Facts, ask: (table: PartitionTable) => Answer): Answer => {
  const { partitions } = facts.survey
  return partitions.known ? ask(partitions.value) : unseen(partitions.why, SEE_DOCTOR)
}

const topicsOf = (table: PartitionTable): readonly TopicInfo[] => table.topics.filter(({ name }) => !name.startsWith(OWN))

/** A cluster of two brokers cannot have three replicas. */
export const wantedReplicas = ({ survey, limits }: Facts): number =>
  Math.max(2, Math.min(limits.replicas, survey.brokers.known ? survey.brokers.value.length : 0))

/** The replicas that a partition should have: its own, then brokers of other racks, those with the fewest replicas first. */
const withMore = ({ survey }: Facts, table: PartitionTable, wanted: number): ((row: PartitionRow) => readonly number[]) => {
  const brokers = survey.brokers.known ? survey.brokers.value : []
  const racks = new Map(brokers.map(({ id, rack }) => [id, rack]))
  const load = new Map(brokers.map(({ id }) => [id, 0]))
  for (const { replicas } of table.rows()) for (const id of replicas) load.set(id, (load.get(id) ?? 0) + 1)
  return ({ replicas }) => {
    const all = [...replicas]
    while (all.length < wanted) {
      const taken = new Set(all.flatMap((id) => racks.get(id) ?? []))
      const near = (id: number): number => (taken.has(racks.get(id) ?? '') ? 1 : 0)
      const [next] = [...racks.keys()].filter((id) => !all.includes(id)).sort((a, b) => near(a) - near(b) || (load.get(a) ?? 0) - (load.get(b) ?? 0) || a - b)
      if (next === undefined) break
      all.push(next)
      load.set(next, (load.get(next) ?? 0) + 1)
    }
    return all
  }
}

const replicasOf = (facts: Facts, table: PartitionTable, which: (topic: TopicInfo) => boolean): Answer => {
  const wanted = wantedReplicas(facts)
  const topics = new Set(topicsOf(table).flatMap((topic) => (which(topic) ? [topic.name] : [])))
  const short = Array.from(table.rows()).filter(({ topic, replicas }) => topics.has(topic) && replicas.length < wanted)
  const named = (rows: readonly PartitionRow[]) => [...new Set(rows.map(({ topic }) => topic))]
  if (short.length === 0) return pass(examined(topics.size, 'topic'), `${plural(topics.size, 'topic')} with ${wanted} replicas`)
  const single = short.filter(({ replicas }) => replicas.length < 2)
  const words = (rows: readonly PartitionRow[]) => fewOf(named(rows), String)
  const evidence =
    single.length > 0
      ? `${plural(single.length, 'partition')} with a single replica, of ${words(single)}: if that disk is lost, the records are lost`
      : `${plural(short.length, 'partition')} with fewer than ${wanted} replicas, of ${words(short)}: during a restart, only one is left`
  const servers = facts.survey.brokers.known ? facts.survey.brokers.value.length : 0
  if (servers < 2) return fail(evidence, 'add brokers, then replicas: this cluster has only one broker')
  const more = withMore(facts, table, wanted)
  const partitions = short.slice(0, MOST).map((row) => ({ topic: row.topic, partition: row.partition, replicas: more(row) }))
  const command = facts.commands.kafka('kafka-reassign-partitions', ['--execute', '--reassignment-json-file', '/dev/stdin'], { version: 1, partitions })
  const rest = short.length > MOST ? `; the command has the first ${MOST} partitions` : ''
  return fail(evidence, `give each partition ${wanted} replicas${rest}`, [command], single.length > 0 ? 'critical' : 'medium')
}

/** `own`: the topic has this problem; unknown if it cannot be told; null: the check is not about this topic. */
const settingOf = (
  facts: Facts,
  {
    own,
    evidence,
    good,
    key,
    value,
  }: { own: (topic: TopicInfo, table: PartitionTable) => Known<boolean> | null; evidence: string; good: string; key: string; value: string },
): Answer =>
  tableOf(facts, (table) => {
    const asked = topicsOf(table).flatMap((topic) => {
      const bad = own(topic, table)
      return bad === null ? [] : [{ name: topic.name, bad }]
    })
    const bad = asked.flatMap(({ name, bad: is }) => (is.known && is.value ? [name] : []))
    const alter = (topic: string) =>
      facts.commands.kafka('kafka-configs', ['--alter', '--entity-type', 'topics', '--entity-name', topic, '--add-config', `${key}=${value}`])
    const rest = bad.length > MOST ? `, and of ${bad.length - MOST} more topics` : ''
    if (bad.length > 0) return fail(`${fewOf(bad, String)}: ${evidence}`, `set ${key}=${value} of each topic${rest}`, bad.slice(0, MOST).map(alter))
    const blind = asked.find(({ bad: is }) => !is.known)
    if (blind?.bad.known === false) return unseen(`${key} of ${blind.name}: ${blind.bad.why}`, SEE_DOCTOR)
    return pass(examined(asked.length, 'topic'), `${plural(asked.length, 'topic')}${good}`)
  })

const firstRow = (table: PartitionTable, { name }: TopicInfo): PartitionRow | undefined => table.rowsOf(name).next().value ?? undefined

/** Only topics with three replicas or more can both survive the loss of a broker and confirm each record by two. */
const minIsrIs = (wrong: (minIsr: number, replicas: number) => boolean) => (topic: TopicInfo, table: PartitionTable) => {
  const row = firstRow(table, topic)
  if (row === undefined || row.replicas.length < 3) return null
  return mapKnown(minIsrOf(table, row), (minIsr) => wrong(minIsr, row.replicas.length))
}

const compacted = (facts: Facts, table: PartitionTable): Answer => {
  const services = topicsOf(table).filter(({ name }) => OF_SERVICES.test(name))
  const losing = services.filter(({ cleanupPolicy }) => cleanupPolicy.known && !cleanupPolicy.value.includes('compact')).map(({ name }) => name)
  if (losing.length === 0) return null
  const alter = (topic: string) =>
    facts.commands.kafka('kafka-configs', ['--alter', '--entity-type', 'topics', '--entity-name', topic, '--add-config', 'cleanup.policy=compact'])
  return fail(
    `${fewOf(losing, String)} not compacted: Kafka deletes schemas or connector settings after the retention time`,
    'set cleanup.policy=compact',
    losing.map(alter),
    'critical',
  )
}

export const TOPIC_CHECKS: readonly Check[] = [
  {
    id: 'replication-factor',
    title: 'Replicas of topics',
    severity: 'critical',
    ask: (facts) => tableOf(facts, (table) => replicasOf(facts, table, (topic) => !isInternal(topic))),
  },
  {
    id: 'internal-topics',
    title: 'Internal topics',
    severity: 'critical',
    ask: (facts) => tableOf(facts, (table) => compacted(facts, table) ?? replicasOf(facts, table, isInternal)),
  },
  {
    id: 'min-isr',
    title: 'Copies of acknowledged records',
    severity: 'high',
    ask: (facts) =>
      settingOf(facts, {
        own: minIsrIs((minIsr) => minIsr < 2),
        evidence: 'a record counts as written when one broker has it. If that disk is lost, acknowledged records are lost',
        good: ' with three replicas or more: acknowledged records are on two brokers or more',
        key: 'min.insync.replicas',
        value: '2',
      }),
  },
  {
    id: 'min-isr-blocks',
    title: 'Writes while a broker is down',
    severity: 'high',
    ask: (facts) =>
      settingOf(facts, {
        own: minIsrIs((minIsr, replicas) => minIsr >= replicas),
        evidence: 'it needs every replica, so that writes stop when one broker restarts',
        good: ' with three replicas or more: writes go on while one broker is down',
        key: 'min.insync.replicas',
        value: '2',
      }),
  },
  {
    id: 'unclean-election',
    title: 'Unclean leader election',
    severity: 'critical',
    ask: (facts) =>
      settingOf(facts, {
        own: ({ uncleanElection }) => uncleanElection,
        evidence: 'after a failure, a stale replica may become leader. Kafka then deletes the newer records without a word',
        good: ': off for each',
        key: 'unclean.leader.election.enable',
        value: 'false',
      }),
  },
]
