// A complete loss that the applications run through, and what must hold after its recovery. Each application writes
// rising numbers to a plain and to a compacted topic, and reads the plain one. A second consumer starts in the outage;
// its group has a backlog in the topic `archive`, which has no producer.
import { expect } from 'vitest'
import { toAclKey } from '../../../src/model/contents.ts'
import { valueOr } from '../../helpers/facts.ts'
import { parseAcl } from '../../simulated/authorizer.ts'
import { expectExit, grantRecovery } from '../kdr-run.ts'
import { newDeadline, waitUntil } from '../waiting.ts'
import { createApplications, LIBRARIES } from './applications.ts'
import type { LosableNode } from './losable-node.ts'

const GRANTS = [...grantRecovery('prod', 'delete', 'lose-data'), '--accept-loss', 'all']
export const RECOVER = ['recover', 'complete-loss', ...GRANTS]
export const RESUME = ['runs', 'resume', ...GRANTS]

const WRITTEN_TOPICS = LIBRARIES.flatMap((library) => [`${library}-ledger`, `${library}-state`])
export const BACKLOG_GROUPS = LIBRARIES.map((library) => `${library}-backlog`)
const READER_GROUPS = LIBRARIES.map((library) => `${library}-reader`)
const ARCHIVE = Array.from({ length: 1000 }, (_, at) => at)
const BACKLOG_START = 400
export const BACKLOG = ARCHIVE.slice(BACKLOG_START)

/** With CREATE only on the cluster, which no DENY of CREATE on a topic takes away. */
export const APPLICATION_ACLS = LIBRARIES.flatMap((name) =>
  [`WRITE TOPIC ${name}-*`, 'READ TOPIC *', `READ GROUP ${name}-*`, 'CREATE CLUSTER'].map(
    (grant) => `ALLOW User:${name} ${grant}`,
  ),
)

const prepareCluster = async ({ kafka, fill }: LosableNode, acls: readonly string[]): Promise<void> => {
  const topics = [...WRITTEN_TOPICS, 'archive'].map((name) => ({
    name,
    partitions: name === 'archive' ? 1 : 2,
    replicationFactor: 1,
    configs: { 'cleanup.policy': name.endsWith('-state') ? 'compact' : 'delete' },
  }))
  expect(await kafka.createTopics(topics, newDeadline())).toEqual(new Map())
  await kafka.createAcls(acls.map(parseAcl), newDeadline())
  await fill('archive', `seq 0 ${ARCHIVE.length - 1}`)
  const offset = { topic: 'archive', partition: 0, offset: BigInt(BACKLOG_START), leaderEpoch: -1, metadata: '' }
  for (const group of BACKLOG_GROUPS) await kafka.commitOffsets(group, [offset], newDeadline())
}

export const beginOutage = async (node: LosableNode, acls: readonly string[]) => {
  await prepareCluster(node, acls)
  const apps = createApplications(node)
  const startClients = () => {
    for (const library of LIBRARIES) {
      for (const kind of ['ledger', 'state']) apps.produce(library, `${library}-${kind}`)
      apps.consume(library, `${library}-ledger`, `${library}-reader`)
    }
  }
  const startBacklogConsumers = () => {
    for (const library of LIBRARIES) apps.consume(library, 'archive', `${library}-backlog`)
  }
  const countAcked = () => new Map(WRITTEN_TOPICS.map((topic) => [topic, apps.listAcked(topic).length]))
  const waitForProducers = () => {
    const before = countAcked()
    return apps.waitFor('producers write', WRITTEN_TOPICS, (topic) => apps.listAcked(topic).length > before.get(topic)!)
  }
  /** Both consumers read a record that is written from now on. */
  const waitForTraffic = async () => {
    const before = countAcked()
    await waitForProducers()
    const readsNews = (name: string) => (apps.listRead(`${name}-reader`).at(-1) ?? -1) >= before.get(`${name}-ledger`)!
    await apps.waitFor('consumers read', LIBRARIES, readsNews)
  }
  startClients()
  await waitForTraffic()
  await waitUntil('the consumers have committed', async () => {
    const groups = await node.kafka.groupOffsets(READER_GROUPS, newDeadline())
    return groups.flatMap(({ offsets }) => offsets).length === 2 * READER_GROUPS.length
  })
  const atBackup = countAcked()
  expectExit(await node.kdr(['backup', 'create']), 0)
  await node.lose()
  const atLoss = countAcked()
  startBacklogConsumers()
  return {
    apps,
    waitForProducers,
    /** All clients work, and the groups have skipped nothing: no backlog, and no record of the new cluster. */
    waitForClients: async () => {
      await waitForTraffic()
      const hasRead = (group: string, all: readonly number[]) => all.every((one) => apps.listRead(group).includes(one))
      await apps.waitFor('the backlog is read', BACKLOG_GROUPS, (group) => hasRead(group, BACKLOG))
      for (const library of LIBRARIES) {
        const news = apps.listAcked(`${library}-ledger`).slice(atLoss.get(`${library}-ledger`))
        await apps.waitFor('all new records are read', [`${library}-reader`], (group) => hasRead(group, news))
      }
    },
    restartClients: async () => {
      await apps.stop()
      startClients()
      startBacklogConsumers()
    },
    /** Stops the clients. Only records between the backup and the loss are missing, and no key goes back. */
    expectRestored: async () => {
      // kcat never sees the end of a topic that keeps growing.
      await apps.stop()
      for (const topic of WRITTEN_TOPICS) {
        const owed = apps.listAcked(topic).filter((one) => one < atBackup.get(topic)! || one >= atLoss.get(topic)!)
        const stored = await node.readNumbers(topic)
        const isCompacted = (one: number) =>
          topic.endsWith('-state') && stored.some((later) => later > one && later % 10 === one % 10)
        const lost = owed.filter((one) => !stored.includes(one) && !isCompacted(one))
        expect(lost, `lost in ${topic}`).toEqual([])
        for (const [key, values] of Map.groupBy(stored, (one) => one % 10))
          expect(values, `key-${key} of ${topic}`).toEqual(values.toSorted((a, b) => a - b))
      }
      expect(await node.readNumbers('archive')).toEqual(ARCHIVE)
      const listed = valueOr(await node.kafka.acls(newDeadline()), null)
      expect(listed?.map(toAclKey).sort(), 'no fence is left').toEqual(acls.map(parseAcl).map(toAclKey).sort())
    },
  }
}
