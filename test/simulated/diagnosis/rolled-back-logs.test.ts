// Losses of unknown size: what the commands print, what they advise, and which backups stay.
import { expect, it, vi } from 'vitest'
import { appendToLeader, deleteSimTopic } from '../../../src/adapters/simulated/controller.ts'
import { EXIT_CODES, KdrError } from '../../../src/errors.ts'
import { days } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { useCommandLine } from '../command-line.ts'
import { type Cluster, createTopics, produce, readValues, stageCluster, TOPICS, truncate } from '../lost-data-setup.ts'

const openCommandLine = useCommandLine()
const GRANTS = '--allow restart,change,stop,delete,lose-data --confirm prod --accept-loss all'

const stage = () => stageCluster(openCommandLine(), { begins: Date.now() - days(1) })

/** Cuts the logs as a start from a disk snapshot does: the leader epochs stay. */
const rollBack = (cluster: Cluster, topics: readonly string[], end: number): void => {
  truncate(cluster, topics, end)
  for (const topic of topics) for (const one of cluster.state.topics.get(topic)?.partitions ?? []) one.epoch -= 1
}

const listRecords = ({ state }: Cluster, topic: string) =>
  (state.topics.get(topic)?.partitions ?? []).flatMap((one) => one.replicas.map((id) => state.getLog(id, one).records))

it.each(['', ' --incremental'])('covers all that a rollback took, also after kdr backup create%s', async (flags) => {
  const { run, cluster, backUp, prune, isStored } = await stage()
  await createTopics(cluster, ['young'])
  await produce(cluster, [...TOPICS, 'young'], 'd')
  const backup = await backUp()
  rollBack(cluster, TOPICS, 3)
  deleteSimTopic(cluster.state, 'young')
  await produce(cluster, ['orders'], 'x', 'y')
  expect((await run(0, `backup create${flags}`)).text).toContain('has lost at least 3 backed-up records')
  await backUp()
  await prune(' --forget-topic young')
  expect(isStored(backup)).toBe(true)

  const { text } = await run(1, 'diagnose --check', 'other')
  expect(text).toContain('of orders, payments, people, and perhaps those of young; the exact number is unknown')
  expect(text).not.toMatch(/up to|about \d/)
  await run(0, `${/kdr (backup restore .*? restored\.)/.exec(text)?.[1]} --allow change`)
  for (const topic of [...TOPICS, 'young']) expect(readValues(cluster, `restored.${topic}`)).toContain('d')
  await run(0, 'assess --accept-reset')
  await run(0, 'diagnose --check')
})

it('is an alarm but no reset if every log has regrown, also for a login that may only describe', async () => {
  const { run, cluster, backUp } = await stage()
  await backUp()
  await produce(cluster, TOPICS, 'd')
  await backUp(' --incremental')
  const denied = new KdrError('TOPIC_AUTHORIZATION_FAILED', { code: 'kafka-topic-authorization-failed' })
  const fetch = vi.spyOn(cluster.ports.backup, 'fetchRaw').mockRejectedValue(denied)
  expect(JSON.parse((await run(0, 'diagnose --check -o json')).out).storedData).toBeNull()
  expect(fetch).not.toHaveBeenCalled()

  rollBack(cluster, TOPICS, 1)
  await produce(cluster, TOPICS, ...'wxyz')
  expect((await run(1, 'diagnose --check')).text).toContain('Lost: at least 9 backed-up records')
  const { out } = await run(0, 'readiness --format prometheus')
  expect(out).toContain('kdr_reset_open{cluster="prod"} 0')
  expect(out).toContain('kdr_lost_records{cluster="prod"} 9')
})

it.each(['backup', 'saved state'])('kdr assess counts a rollback of a regrown log against a %s', async (baseline) => {
  const { run, cluster, backUp } = await stage()
  const backup = await backUp()
  const assess = `assess --against ${baseline === 'backup' ? backup : (await run(0, 'assess --save')).out.trim()}`
  await produce(cluster, ['payments'], 'd')
  expect((await run(0, assess)).text).not.toContain('other records')

  rollBack(cluster, ['orders'], 1)
  await produce(cluster, ['orders'], ...'wxyz')
  expect((await run(1, 'diagnose --check')).text).toContain('Lost: at least 2 backed-up records')
  const { text } = await run(EXIT_CODES.lost.code, assess)
  expect(text).toMatch(/2 records lost.*other records than full_backup_\S+ from offset 1 on/)
})

it.each(['', ' --incremental'])('notices new records with old timestamps at kdr backup create%s', async (flags) => {
  const { run, cluster, backUp } = await stage()
  await backUp()
  rollBack(cluster, ['orders'], 2)
  await produce(cluster, ['orders'], 'x', 'y')
  for (const records of listRecords(cluster, 'orders'))
    for (const record of records.slice(2)) Object.assign(record, { timestamp: 1000 })
  await backUp(flags)
  expect((await run(1, 'diagnose --check')).text).toContain('Lost: at least 1 backed-up record of orders')
})

it.each([
  [0, 'up to 2'],
  [1, 'at least 1'],
])('proves no limit if the new leader has %i records of its own in an old epoch', async (own, figure) => {
  const { run, cluster, backUp } = await stage()
  const partition = cluster.state.partition('orders', 0)!
  partition.epoch += 1
  await produce(cluster, ['orders'], 'd', 'e')
  await backUp()
  truncate(cluster, ['orders'], 3 + own)
  for (const records of listRecords(cluster, 'orders'))
    for (const record of records.slice(3)) Object.assign(record, { epoch: records[0]?.epoch })
  expect((await run(1, 'diagnose --check')).text).toContain(`Lost: ${figure} backed-up record`)
})

it('reports a rollback that has left the record with the highest timestamp', async () => {
  const { run, cluster, backUp } = await stage()
  for (const records of listRecords(cluster, 'orders'))
    for (const record of records.slice(1)) Object.assign(record, { timestamp: 1000 })
  await backUp()
  rollBack(cluster, ['orders'], 1)
  await produce(cluster, ['orders'], 'x', 'y', 'z')
  await backUp()
  expect((await run(1, 'diagnose --check')).text).toMatch(/Lost: at least \d backed-up records? of orders/)
})

it('keeps the backup with the purged records after their recovery, and after a cut of them', async () => {
  const { run, cluster, backUp, prune, isStored } = await stage()
  const backup = await backUp()
  await cluster.write.restore.deleteRecords([{ topic: 'orders', partition: 0, before: 3n }], NO_ABORT)
  await produce(cluster, ['orders'], 'd')
  await backUp()
  await run(0, `recover topic orders --restore-purged ${GRANTS}`)
  await prune()
  expect(isStored(backup)).toBe(true)

  truncate(cluster, ['orders'], 0)
  await backUp()
  await prune()
  expect(isStored(backup)).toBe(true)
})

it.each([
  ['a small loss', []],
  ['a reset', ['payments', 'people']],
])('advises every source of a recovered topic after %s', async (_, deleted) => {
  const { run, cluster, backUp } = await stage()
  await cluster.write.restore.deleteTopics(deleted, NO_ABORT)
  await backUp()
  await cluster.write.restore.deleteRecords([{ topic: 'orders', partition: 0, before: 3n }], NO_ABORT)
  await produce(cluster, ['orders'], 'd')
  await backUp()
  await run(0, `recover topic orders --restore-purged ${GRANTS}`)
  truncate(cluster, ['orders'], 1)

  const { text } = await run(deleted.length === 0 ? 1 : 7, 'diagnose --check')
  const values = []
  for (const [, command, prefix] of text.matchAll(/kdr (backup restore \S+ all [^.:]*? (restored\d*\.))/g)) {
    await run(0, `${command} --allow change`)
    values.push(...readValues(cluster, `${prefix}orders`))
  }
  // Filler records have no value.
  expect(values.filter((value) => value !== 'null').sort()).toEqual([...'abcd'])
})

const NO_LEADER = new KdrError('no leader', { code: 'no-leader' })

it('proves no limit for a cut whose last record was not fetched', async () => {
  const { run, cluster, backUp } = await stage()
  await backUp()
  truncate(cluster, ['orders'], 2)
  const { backup } = cluster.ports
  const fetchRaw = backup.fetchRaw.bind(backup)
  vi.spyOn(backup, 'fetchRaw').mockImplementation((at, ...rest) =>
    at.topic === 'orders' ? Promise.reject(NO_LEADER) : fetchRaw(at, ...rest),
  )
  const { text } = await run(1, 'diagnose --check')
  expect(text).toContain('Lost: at least 1 backed-up record of orders')
})

it('sees a rollback behind a record with a future date', async () => {
  const { run, cluster, backUp } = await stage()
  for (const records of listRecords(cluster, 'orders'))
    Object.assign(records[1] ?? {}, { timestamp: cluster.ports.clock.now() + days(9) })
  await backUp()
  await produce(cluster, ['orders'], 'd')
  await backUp(' --incremental')
  await run(0, 'diagnose --check')
  rollBack(cluster, ['orders'], 3)
  await produce(cluster, ['orders'], 'x', 'y')
  expect((await run(1, 'diagnose --check')).text).toContain('Lost: at least 1 backed-up record of orders')
})

it.each(['forgotten', 'restored'])('keeps the backup of a suspected topic if only the other is %s', async (how) => {
  const { run, kdr, cluster, backUp, prune, isStored } = await stage()
  const backup = await backUp()
  rollBack(cluster, ['orders', 'payments'], 0)
  await produce(cluster, ['payments'], ...'xyz')
  // Without a fetch, new records with old timestamps hide the loss.
  for (const records of listRecords(cluster, 'payments'))
    for (const record of records) Object.assign(record, { timestamp: 1000 })
  const denied = new KdrError('TOPIC_AUTHORIZATION_FAILED', { code: 'kafka-topic-authorization-failed' })
  const fetch = vi.spyOn(cluster.ports.backup, 'fetchRaw').mockRejectedValue(denied)
  await kdr('assess --save')
  fetch.mockRestore()
  if (how === 'restored') await run(0, `recover topic orders --backup ${backup} ${GRANTS}`)
  await backUp()
  await prune(' --forget-topic orders')
  expect(isStored(backup)).toBe(true)
  await prune(' --forget-topic orders --forget-topic payments --forget-topic people')
  expect(isStored(backup)).toBe(false)
})

it('counts a partition that the rollback has taken from its topic', async () => {
  const { run, cluster, backUp } = await stage()
  await cluster.write.restore.createPartitions(new Map([['orders', 2]]), NO_ABORT)
  appendToLeader(cluster.state, cluster.state.partition('orders', 1)!, [{ key: null, value: Buffer.from('a') }])
  await backUp()
  cluster.state.topics.get('orders')?.partitions.pop()
  expect((await run(1, 'diagnose --check')).text).toContain('Lost: at least 1 backed-up record of orders')
})

it('raises no alarm for producers whose clocks are ahead', async () => {
  const { run, cluster } = await stage()
  // Not the first record: unlike Kafka, the simulator answers a probe with a part of the batch that the backup has.
  for (const [at, topic] of TOPICS.entries())
    for (const records of listRecords(cluster, topic))
      Object.assign(records[Math.max(1, at)] ?? {}, { timestamp: cluster.ports.clock.now() + 60_000 * 10 ** at })
  for (const flags of ['', ' --incremental', '']) {
    expect((await run(0, `backup create${flags}`)).text).not.toMatch(/warning|truncated/)
    await run(0, 'diagnose --check')
  }
})

it.each(['backup restore BACKUP all', 'recover topic orders --backup BACKUP'])(
  'keeps the backup after kdr %s, and sees a cut of the restored records',
  async (command) => {
    const { run, cluster, backUp, prune, isStored } = await stage()
    const backup = await backUp()
    await cluster.write.restore.deleteTopics(command.startsWith('backup') ? TOPICS : ['orders'], NO_ABORT)
    await run(0, `${command.replace('BACKUP', backup)} ${GRANTS}`)
    await run(0, 'diagnose --check', 'other')

    truncate(cluster, ['orders'], 0)
    await produce(cluster, ['orders'], ...'wxyz')
    await backUp()
    await prune(' --forget-topic *@former')
    expect(isStored(backup)).toBe(true)
    expect((await run(1, 'diagnose --check', 'other')).text).toContain('Lost: up to 3 backed-up records of orders')
  },
)

it('releases a restored loss only after a backup that has all its topics', async () => {
  const { run, cluster, backUp, prune, isStored } = await stage()
  const backup = await backUp()
  truncate(cluster, ['payments'], 1)
  await backUp()
  await run(0, `backup restore ${backup} all --existing recreate ${GRANTS}`)
  for (const flags of [' --topic orders', ' --exclude-topic payments']) {
    await backUp(flags)
    expect((await prune(' --forget-topic *@former')).text).toContain('no newer complete backup has them yet')
  }
  await backUp()
  await prune(' --forget-topic *@former')
  expect(isStored(backup)).toBe(false)
})
