// Records that were deleted early, in the cases that the random stories do not reach.
import { describe, expect, it } from 'vitest'
import { days, formatInstant, hours } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { useCommandLine } from '../command-line.ts'
import { type Cluster, createTopics, produce, readValues, stageCluster } from '../lost-data-setup.ts'

const openCommandLine = useCommandLine()
const GRANTS = '--allow change,delete,lose-data --confirm prod --accept-loss all'
const RESTORE = `backup restore latest all ${GRANTS}`

const purge = ({ write }: Cluster, topic: string, before: bigint) =>
  write.restore.deleteRecords([{ topic, partition: 0, before }], NO_ABORT)

const setRetention = ({ write }: Cluster, topic: string, ms: number) =>
  write.restore.alterTopics(new Map([[topic, { 'retention.ms': String(ms) }]]), NO_ABORT)

const readRetention = ({ state }: Cluster, topic: string) => state.topics.get(topic)?.configs.get('retention.ms')

/** `audit` had a, b and c. A retention of 1 s has deleted them, and a backup has recorded that. */
const stageMistake = async (configs: object, flags = ' --incremental') => {
  const stage = await stageCluster(openCommandLine())
  const { cluster, backUp } = stage
  await createTopics(cluster, ['audit'], configs)
  await produce(cluster, ['audit'], 'a', 'b', 'c')
  await backUp()
  await setRetention(cluster, 'audit', 1000)
  await cluster.ports.clock.sleep(hours(1))
  await purge(cluster, 'audit', 3n)
  await produce(cluster, ['audit'], 'd')
  await backUp(flags)
  return stage
}

describe('a mistyped retention', () => {
  it('stays off as a left change, which turns the former retention on', async () => {
    const { run, deploy } = await stageMistake({ 'retention.ms': String(days(30)) })
    const target = deploy()
    const { text } = await run(0, `${RESTORE} --restore-purged --restore-retention`)
    expect(text).toMatch(/it was 720 h before, so kdr leaves it off.*the retention of audit is off/)
    expect(text).toMatch(/Next: kdr runs report/)
    expect(readRetention(target, 'audit')).toBe('-1')

    await run(0, `backup restore latest retention ${GRANTS}`)
    expect(readRetention(target, 'audit')).toBe(String(days(30)))
  })

  it('leaves nothing to turn on if the topic had no limit before', async () => {
    const { run, deploy } = await stageMistake({ 'retention.ms': '-1' })
    const target = deploy()
    expect((await run(0, `${RESTORE} --restore-purged`)).text).not.toContain('the retention of audit is off')
    expect(readRetention(target, 'audit')).toBe('-1')
  })

  it('is undone by the printed command while the restored topic still has it', async () => {
    const { run, deploy } = await stageMistake({})
    const target = deploy()
    const { text } = await run(20, `${RESTORE} --restore-retention`)
    expect(text).toMatch(/To do: correct the retention .*: audit had retention.ms=604800000/)
    expect(readRetention(target, 'audit')).toBe('1000')
    await run(0, `recover topic audit --restore-purged --restore-retention ${GRANTS}`, 'another machine')
    expect(readValues(target, 'audit')).toEqual([...'abcd'])
    expect(readRetention(target, 'audit')).toBe('-1')
  })

  it('names the earlier chain in a restore to a time, which cannot load it', async () => {
    const { run, cluster, backUp } = await stageMistake({}, '')
    const time = formatInstant(cluster.ports.clock.now())
    await backUp(' --incremental')
    const copy = `${RESTORE} --topic audit --topic-prefix copy. --no-groups --to-time ${time} --restore-purged -o json`
    const { leftOut, verdict } = JSON.parse((await run(20, copy)).out)
    expect(leftOut.early).toEqual([{ topic: 'audit', records: 3 }])
    const { command } = verdict.followUps.find(({ text }: { text: string }) => text.includes('earlier chain'))
    await run(0, `${command.replace(/^kdr /, '')} ${GRANTS}`)
    expect(readValues(cluster, 'earlier.copy.audit')).toEqual([...'abc'])
  })
})

it('does not count a retention that kdr had suspended, on any machine', async () => {
  const { run, deploy, cluster, backUp } = await stageCluster(openCommandLine())
  await createTopics(cluster, ['clicks'], { 'retention.ms': String(hours(1)) })
  await produce(cluster, ['clicks'], 'a', 'b')
  await backUp()
  await cluster.ports.clock.sleep(hours(3))
  const second = deploy()
  await run(0, 'backup restore latest all --allow change')
  expect(readRetention(second, 'clicks')).toBe('-1')
  await backUp()

  await run(0, `backup restore latest retention ${GRANTS}`)
  await purge(second, 'clicks', 2n)
  await produce(second, ['clicks'], 'c')
  const name = await backUp(' --incremental')
  const copy = `backup restore ${name} all --topic clicks --topic-prefix copy. --no-groups --allow change -o json`
  expect(JSON.parse((await run(0, copy, 'another machine')).out).leftOut).toMatchObject({ records: 2, early: [] })
})

it('counts only the young records of a segment that has both kinds', async () => {
  const { run, deploy, cluster, backUp } = await stageCluster(openCommandLine())
  await createTopics(cluster, ['clicks'], { 'retention.ms': String(hours(5)) })
  await produce(cluster, ['clicks'], 'a', 'b')
  await cluster.ports.clock.sleep(hours(4))
  await produce(cluster, ['clicks'], 'c', 'd')
  await backUp()
  await cluster.ports.clock.sleep(hours(2))
  const findLeftOut = async (before: bigint, code: number) => {
    await purge(cluster, 'clicks', before)
    const name = await backUp(' --incremental')
    const copy = `backup restore ${name} all --topic clicks --topic-prefix ${before}. --no-groups --allow change -o json`
    return JSON.parse((await run(code, copy)).out).leftOut
  }
  expect(await findLeftOut(2n, 0)).toMatchObject({ records: 2, early: [] })
  expect(await findLeftOut(3n, 20)).toMatchObject({ records: 3, early: [{ topic: 'clicks', records: 1 }] })

  deploy()
  const { text } = await run(0, 'backup restore latest all --topic clicks --dry-run')
  expect(text).toMatch(/1 record of clicks was deleted early.*--restore-purged.*also deleted 2 older records/)
})

it.each(['', ' --incremental'])('sees a purge far below the size limit, also of unread records (%s)', async (flags) => {
  const { run, deploy, cluster, backUp } = await stageCluster(openCommandLine())
  await createTopics(cluster, ['sized'], { 'retention.bytes': '100000' })
  const fill = () => produce(cluster, ['sized'], ...Array.from({ length: 200 }, (_, at) => `record-${at}`))
  await fill()
  await backUp()
  await fill()
  await purge(cluster, 'sized', 400n)
  await fill()
  await backUp(flags)
  deploy()
  expect(JSON.parse((await run(20, `${RESTORE} -o json`)).out).leftOut.early).toEqual([
    { topic: 'sized', records: 200 },
  ])
})
