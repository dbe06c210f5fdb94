// Automation deletes eight of twelve topics while Java and librdkafka clients run, and producers recreate five of them.
// The operator runs kdr diagnose, stops the clients, and runs the command that kdr has printed.
import { expect, it } from 'vitest'
import { toAclKey } from '../../src/model/contents.ts'
import { valueOr } from '../helpers/facts.ts'
import { expectExit, flattenOutput, grantRecovery } from '../real/kdr-run.ts'
import { createApplications, LIBRARIES } from '../real/live-clients/applications.ts'
import { AUTHORIZER, startLosableNode } from '../real/live-clients/losable-node.ts'
import { APPLICATION_ACLS } from '../real/live-clients/outage.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'
import { parseAcl } from '../simulated/authorizer.ts'

const READ = LIBRARIES.flatMap((library) => [`${library}-orders`, `${library}-payments`])
const WRITTEN = [...READ, 'java-audit']
const IDLE = ['archive1', 'archive2', 'archive3']
const DELETED = [...WRITTEN, ...IDLE].sort()
const SPARED = ['spared1', 'spared2', 'spared3', 'spared4']
const FILLED = Array.from({ length: 50 }, (_, at) => at)

const toLibrary = (topic: string) => (topic.startsWith('java') ? 'java' : 'rdkafka')
const ascending = (numbers: readonly number[]) => numbers.toSorted((a, b) => a - b)

it('one run brings back eight deleted topics with every record once, and no group skips one', async () => {
  const node = await startLosableNode([AUTHORIZER])
  const { kafka } = node
  const topics = [...DELETED, ...SPARED].map((name) => ({ name, partitions: 1, replicationFactor: 1, configs: {} }))
  expect(await kafka.createTopics(topics, newDeadline())).toEqual(new Map())
  await kafka.createAcls(APPLICATION_ACLS.map(parseAcl), newDeadline())
  for (const topic of [...IDLE, ...SPARED]) await node.fill(topic, `seq 0 ${FILLED.length - 1}`)
  // Each group has the name of its topic, and begins at its first record.
  for (const topic of READ)
    await kafka.commitOffsets(
      topic,
      [{ topic, partition: 0, offset: 0n, leaderEpoch: -1, metadata: '' }],
      newDeadline(),
    )

  const apps = createApplications(node)
  const startConsumers = () => {
    for (const topic of READ) apps.consume(toLibrary(topic), topic, topic)
  }
  const countAcked = () => new Map(WRITTEN.map((topic) => [topic, apps.listAcked(topic).length]))
  for (const topic of WRITTEN) apps.produce(toLibrary(topic), topic)
  startConsumers()
  await waitUntil(
    'the consumers have committed',
    async () => {
      const offsets = (await kafka.groupOffsets(READ, newDeadline())).flatMap((group) => group.offsets)
      return offsets.filter(({ offset }) => offset > 20n).length === READ.length
    },
    400_000,
  )
  const atBackup = countAcked()
  expectExit(await node.kdr(['backup', 'create']), 0)

  // The request waits for the names to disappear, which the producers prevent.
  const deleting = new AbortController()
  const readIds = async () => (await kafka.topics(DELETED, newDeadline())).topics.map(({ id }) => id)
  const oldIds = await readIds()
  const deletion = kafka.deleteTopics(DELETED, deleting.signal).catch(() => {})
  await waitUntil('the topics are deleted', async () => (await readIds()).every((id) => !oldIds.includes(id)))
  deleting.abort()
  await deletion
  // The new logs grow past the offsets that the groups had in the old ones.
  const atDeletion = countAcked()
  const hasGrown = (topic: string) => apps.listAcked(topic).length > 2 * atDeletion.get(topic)! + 10
  await apps.waitFor('the producers write to the new topics', WRITTEN, hasGrown)

  const diagnosis = flattenOutput(await node.kdr(['diagnose']))
  const names = /kdr recover topic ((?:\w\S* )+)/.exec(`${diagnosis} `)?.[1]?.trim().split(' ').slice(0, DELETED.length)
  expect(names, diagnosis).toEqual(DELETED)
  const recover = ['recover', 'topic', ...DELETED, ...grantRecovery('prod', 'delete')]
  const refusal = flattenOutput(expectExit(await node.kdr(recover), 5))
  for (const topic of WRITTEN) expect(refusal).toContain(`writes to ${topic}`)

  await apps.stop()
  const inNewTopics = new Map<string, readonly number[]>()
  for (const topic of WRITTEN) inNewTopics.set(topic, await node.readNumbers(topic))
  const ending = flattenOutput(expectExit(await node.kdr(recover), 0))
  expect(ending).toMatch(/Loss: writes from .* until the deletion/)

  for (const topic of [...IDLE, ...SPARED]) expect(await node.readNumbers(topic), topic).toEqual(FILLED)
  const stored = new Map<string, readonly number[]>()
  for (const topic of WRITTEN) {
    const [numbers, later] = [await node.readNumbers(topic), inNewTopics.get(topic)!]
    const old = numbers.slice(0, -later.length)
    expect(numbers.slice(old.length), topic).toEqual(later)
    expect(old, topic).toEqual(old.map((_, at) => at))
    expect(old.length, topic).toBeGreaterThanOrEqual(atBackup.get(topic)!)
    stored.set(topic, numbers)
  }
  const acls = valueOr(await kafka.acls(newDeadline()), null)
  expect(acls?.map(toAclKey).sort(), 'no fence is left').toEqual(APPLICATION_ACLS.map(parseAcl).map(toAclKey).sort())

  const listSkipped = (topic: string) => stored.get(topic)!.filter((one) => !apps.listRead(topic).includes(one))
  const readBefore = new Map(READ.map((topic) => [topic, apps.listRead(topic).length]))
  for (const topic of READ) await node.fill(topic, 'echo 1000000')
  startConsumers()
  const hasReadAll = (topic: string) => apps.listRead(topic).slice(readBefore.get(topic)).includes(1_000_000)
  await apps.waitFor('the consumers reach the end', READ, hasReadAll)
  for (const topic of READ) expect(ascending(listSkipped(topic)), `skipped by ${topic}`).toEqual([])

  const report = flattenOutput(expectExit(await node.kdr(['runs', 'report']), 0))
  for (const topic of DELETED) expect(report).toContain(topic)
})
