// A restore or rebuild leaves out the records that Kafka had deleted: what it asks, how it ends, and what later commands
// conclude from the shorter topics.
import { describe, expect, it } from 'vitest'
import { formatInstant, hours } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { useCommandLine } from '../command-line.ts'
import { type Cluster, createTopics, produce, readValues, stageCluster, TOPICS } from '../lost-data-setup.ts'

const openCommandLine = useCommandLine()
const RESTORE = 'backup restore latest all --allow change'

const purge = ({ write }: Cluster, topic: string, before: bigint) =>
  write.restore.deleteRecords([{ topic, partition: 0, before }], NO_ABORT)

/** Each topic had a, b and c at the full backup. Before the next one, `orders` has lost its first records. */
const stagePurge = async (before: bigint) => {
  const stage = await stageCluster(openCommandLine())
  const { cluster, backUp } = stage
  const commit = (group: string, offset: bigint) =>
    cluster.write.restore.commitOffsets(
      group,
      [{ topic: 'orders', partition: 0, offset, leaderEpoch: -1, metadata: '' }],
      NO_ABORT,
    )
  await commit('slow', 1n)
  await commit('quick', before)
  await backUp()
  await purge(cluster, 'orders', before)
  await backUp(' --incremental')
  return stage
}

describe('a restore', () => {
  it('leaves them out, counts them in its question and its ending, and prints the command that brings them back', async () => {
    const { run, deploy } = await stagePurge(2n)
    const target = deploy()
    const { gates } = JSON.parse((await run(0, 'backup restore latest all --dry-run -o json')).out)
    expect(gates[0].text.join('\n')).toMatch(
      /2 records of orders were deleted early.*--restore-purged.*group slow had not read/s,
    )

    const { leftOut, verdict } = JSON.parse((await run(20, `${RESTORE} -o json`)).out)
    expect(readValues(target, 'orders').slice(-2)).not.toContain('b')
    expect(leftOut).toMatchObject({ records: 2, topics: ['orders'], emptied: [], unreadBy: ['slow'] })
    expect(leftOut.early).toEqual([{ topic: 'orders', records: 2 }])
    const [{ text, command }] = verdict.followUps
    expect(text).toMatch(/2 records of orders were deleted early.* group slow had not read/)
    await run(0, `${command.replace(/^kdr /, '')} --allow change,delete --confirm prod`)
    expect(readValues(target, 'orders')).toEqual([...'abc'])
  })

  it('exits 20 for a topic that comes back empty before its retention, unless --retained-only accepts that', async () => {
    const { run, deploy, cluster, backUp } = await stagePurge(3n)
    // The purge is then too old to count as an early deletion.
    await cluster.ports.clock.sleep(hours(37))
    await backUp(' --incremental')
    deploy()
    expect((await run(20, RESTORE)).text).toMatch(/orders is empty, because/)
    expect((await run(0, `${RESTORE} --retained-only`)).text).toContain('orders comes back empty')
  })

  it.each([
    ['past their retention', 'clicks', '1000'],
    ['of a repartition topic', 'app-join-repartition', '-1'],
    ['of a foreign-key join', 'app-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE-0000000014-topic', '-1'],
  ])('names a topic that comes back empty, and exits 0, if its records were %s', async (_, topic, retention) => {
    const { run, deploy, cluster, backUp } = await stageCluster(openCommandLine())
    await createTopics(cluster, [topic], { 'retention.ms': retention })
    await produce(cluster, [topic], 'a')
    await backUp()
    await cluster.ports.clock.sleep(hours(1))
    await purge(cluster, topic, 1n)
    await backUp(' --incremental')
    deploy()
    expect((await run(0, RESTORE)).text).toContain(`${topic} comes back empty`)
  })

  it('goes by the last backup before --to-time, and loads the whole chain with --restore-purged', async () => {
    const { run, cluster, backUp } = await stagePurge(2n)
    await produce(cluster, ['orders'], 'd')
    const time = formatInstant(cluster.ports.clock.now())
    await produce(cluster, ['orders'], 'e')
    await backUp(' --incremental')
    await purge(cluster, 'orders', 5n)
    await backUp(' --incremental')
    const copy = async (flags: string) =>
      JSON.parse((await run(0, `${RESTORE} --topic orders --no-groups --to-time ${time} ${flags} -o json`)).out).records
    expect(await copy('--topic-prefix a. --retained-only')).toBe(2)
    expect(await copy('--topic-prefix b. --restore-purged')).toBe(4)
    expect(await copy('--topic-prefix c. --from-time 2020-01-01T00:00:00Z')).toBe(4)
  })

  it.each(['backup restore latest all', 'recover complete-loss'])('refuses both flags in %s', async (command) => {
    const { run } = await stageCluster(openCommandLine())
    expect((await run(2, `${command} --restore-purged --retained-only`)).text).toContain('contradict each other')
  })
})

describe('after a restore that has left records out', () => {
  it.each([
    [2n, ' --offsets mapped'],
    [3n, ' --offsets mapped'],
  ])('a reset is over (deleted before offset %d%s)', async (before, flags) => {
    const { run, deploy, backUp } = await stagePurge(before)
    deploy({ seed: 2 })
    await run(0, 'backup restore latest metadata --allow change')
    for (const topic of TOPICS) await run(0, `${RESTORE} --retained-only --topic ${topic}${flags}`)
    expect(JSON.parse((await run(0, 'diagnose -o json')).out).verdict).toBe('healthy')
    await backUp()
  })

  it.each([false, true])('the topic can be recovered again before the next backup (--to-time: %s)', async (isCut) => {
    const { run, cluster, backUp } = await stagePurge(1n)
    await produce(cluster, ['orders'], 'd')
    const flags = isCut ? ` --to-time ${formatInstant(cluster.ports.clock.now())}` : ''
    await produce(cluster, ['orders'], 'e')
    await backUp(' --incremental')
    await cluster.write.restore.deleteTopics(['orders'], NO_ABORT)
    await run(0, `${RESTORE} --retained-only --topic orders${flags}`)
    await cluster.write.restore.deleteTopics(['orders'], NO_ABORT)
    const { out } = await run(0, 'recover topic orders --allow change,delete --confirm prod -o json')
    expect(JSON.parse(out).recovery.restored).toBe(isCut ? 3 : 4)
  })
})
