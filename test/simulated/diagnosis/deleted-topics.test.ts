// Deleted topics: the diagnosis names them, and reports a loss only if running consumers show one.
import { renameSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, it } from 'vitest'
import { days, hours, minutes } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { useCommandLine } from '../command-line.ts'
import { createTopics, produce, readValues, stageCluster, TOPICS } from '../lost-data-setup.ts'

const openCommandLine = useCommandLine()
const GRANTS = '--allow change,delete --confirm prod'

const stage = async (more: readonly string[] = []) => {
  const staged = await stageCluster(openCommandLine(), { begins: Date.now() - days(3) })
  const { cluster, run } = staged
  await createTopics(cluster, more)
  await produce(cluster, more, 'a', 'b', 'c')
  await staged.backUp()
  await cluster.ports.clock.sleep(minutes(1))
  const drop = (...topics: readonly string[]) => cluster.write.restore.deleteTopics(topics, NO_ABORT)
  return {
    ...staged,
    drop,
    recreate: async (...topics: readonly string[]) => {
      await drop(...topics)
      await createTopics(cluster, topics)
      await produce(cluster, topics, 'new')
    },
    /** Starts a consumer of this topic, which commits this offset. */
    consume: async (group: string, topic: string, offset: bigint, state = 'Stable') => {
      const position = { topic, partition: 0, offset, leaderEpoch: -1, metadata: null }
      await cluster.write.restore.commitOffsets(group, [position], NO_ABORT)
      Object.assign(cluster.state.groups.get(group) ?? {}, { state, topics: [topic] })
    },
    listDeleted: async () =>
      JSON.parse((await run(0, 'diagnose --check -o json')).out).deletedTopics.map(
        ({ name }: { name: string }) => name,
      ),
  }
}

describe('a deleted topic that no consumer misses', () => {
  it('is named with its time and command for a day, although later backups lack it', async () => {
    const { run, cluster, drop, recreate, backUp, listDeleted } = await stage()
    const { clock } = cluster.ports
    await clock.sleep(hours(2))
    await run(0, 'assess --save')
    const at = new Date(clock.now()).toISOString().slice(0, 15).replace('T', ' ')
    await drop('people')
    await recreate('payments')
    await run(0, 'assess --save')
    for (const flags of [' --incremental', '', ' --incremental']) await clock.sleep(hours(1)).then(() => backUp(flags))

    const { text } = await run(0, 'diagnose --check')
    expect(text).toMatch(`Deleted: 2 topics were deleted at about ${at}`)
    expect(text).toMatch(
      /Verdict: healthy.*clients recreated 1.* kdr recover topic payments people .*Next: see Noticed above/,
    )
    expect((await run(0, 'readiness --format prometheus')).out).toContain('kdr_lost_records{cluster="prod"} 0')
    await clock.sleep(hours(22))
    expect(await listDeleted()).toEqual([])
  })

  it.each(['drop', 'recreate'] as const)('is found if only a backup in the middle has it (%s)', async (how) => {
    const { cluster, backUp, listDeleted, [how]: remove } = await stage()
    await createTopics(cluster, ['brief'])
    for (let count = 0; count < 6; count += 1) {
      await backUp(' --incremental')
      if (count === 0) await remove('brief')
    }
    expect(await listDeleted()).toEqual(['brief'])
  })

  it('is found in a full backup that began while the last incremental one was missing', async () => {
    const { run, cluster, store, drop, backUp } = await stage()
    const hidden = await backUp(' --incremental')
    const files = ['manifest.json', 'tar.gz'].map((end) => `${hidden}.${end}`)
    for (const file of files) renameSync(join(store, file), join(store, '..', file))
    await createTopics(cluster, ['brief'])
    await produce(cluster, ['brief'], 'a')
    const full = await backUp()
    for (const file of files) renameSync(join(store, '..', file), join(store, file))
    expect(JSON.parse((await run(0, 'backup show latest -o json')).out).name).toBe(full)
    const since = new Date(cluster.ports.clock.now()).toISOString()
    await drop('brief')
    await run(0, `recover topic --deleted-since ${since} ${GRANTS}`)
    expect(readValues(cluster, 'brief')).toEqual(['a'])
  })

  it('is no longer named once it is back, and again if it goes before the next backup', async () => {
    const { kdr, drop, recreate, backUp, listDeleted } = await stage()
    await recreate('payments')
    await backUp(' --incremental')
    await kdr(`recover topic payments ${GRANTS}`)
    expect(await listDeleted()).toEqual([])
    await drop('payments')
    expect(await listDeleted()).toEqual(['payments'])
  })

  it('is left out of the command if it is a trial copy, or belongs to Kafka Streams', async () => {
    const internal = ['a', 'b', 'c', 'd'].map((store) => `app-${store}-changelog`)
    const { run, drop, recreate, backUp, consume } = await stage(internal)
    await run(0, 'backup restore latest all --topic orders --topic-prefix trial. --no-groups --allow change')
    await backUp(' --incremental')
    await drop('trial.orders', 'people')
    await recreate(...internal)
    await consume('app', 'app-a-changelog', 1n)
    const { text } = await run(0, 'diagnose --check')
    expect(text).toMatch(/left out: 4 internal topics of Kafka Streams .* and 1 trial copy \(trial.orders\)/)
    expect(text).toMatch(/kdr recover topic people (--|Next:)/)
  })

  it('is offered back before any reset of an idle group', async () => {
    const { run, kdr, cluster, recreate, consume } = await stage()
    await run(0, 'assess --save')
    const at = new Date(cluster.ports.clock.now()).toISOString()
    await recreate('payments')
    await consume('billing', 'payments', 3n, 'Empty')
    expect((await kdr(`assess --against ${at}`)).text).toMatch(/kdr recover topic payments .*--reset-offsets/)
    const { text } = await run(0, 'diagnose --check')
    expect(text).toContain('1 group holds old offsets: billing')
    expect(text).not.toContain('--reset-offsets')
  })

  it('is no loss if its consumer has begun again', async () => {
    const { recreate, consume, listDeleted } = await stage()
    await recreate('payments')
    await consume('billing', 'payments', 1n)
    expect(await listDeleted()).toEqual(['payments'])
  })

  it('is named by a refused restore, which names no intact topic', async () => {
    const { kdr, cluster, drop, recreate, backUp } = await stage()
    await drop('people')
    await recreate('payments')
    await backUp(' --incremental')
    await produce(cluster, ['orders', 'payments'], 'later')
    const { text } = await kdr('backup restore latest all --dry-run')
    expect(text).toMatch(/Next: kdr recover topic payments people\b/)
    expect(text).toContain('some topics of the backup already exist')
    expect(text).not.toContain('orders')
  })
})

it('names the running group that subscribes to a deleted topic, and no other', async () => {
  const { run, drop, consume } = await stage()
  await consume('crm', 'people', 1n)
  await consume('billing', 'payments', 1n)
  await drop('people')
  expect((await run(0, 'diagnose --check')).text).toMatch(
    /Deleted: people was deleted .*; still subscribed: running group crm\. If .*Next: see Deleted /,
  )
})

describe('deleted topics are a loss', () => {
  it('if a group with members stays beyond the end of the new log, until the operator accepts it', async () => {
    const { run, drop, recreate, consume, backUp } = await stage(['audit', 'visits'])
    await drop('people')
    await recreate('payments')
    await consume('billing', 'payments', 3n)
    const { text } = await run(1, 'diagnose --check')
    expect(text).toMatch(/2 topics were deleted at about .*; clients recreated 1. 1 group holds old offsets: billing/)
    expect(text).toMatch(/Lost: up to 6 backed-up records of payments, people.*Next: kdr recover topic payments people/)
    expect(text).not.toContain('--reset-offsets')
    expect((await run(0, 'backup create')).text).toContain('has lost up to 6 backed-up records')
    await backUp()
    expect((await run(0, 'readiness --format prometheus')).out).toContain('kdr_lost_records{cluster="prod"} 6')

    expect((await run(0, 'assess --accept-reset')).text).toContain('Accepted')
    const accepted = await run(1, 'diagnose --check', 'other')
    expect(accepted.text).toContain('--reset-offsets')
    expect(accepted.text).not.toContain('Lost:')
  })

  it('if most topics went at once, and a group with members subscribes to one', async () => {
    const { run, recreate, consume, listDeleted } = await stage()
    await recreate(...TOPICS.slice(1))
    expect(await listDeleted()).toEqual(['payments', 'people'])
    await consume('billing', 'payments', 1n)
    expect((await run(1, 'diagnose --check')).text).toMatch(
      /healthy.*Lost: up to 6.*Next: kdr recover topic payments people/,
    )
  })

  it('until the printed command has brought them back', async () => {
    const { run, kdr, cluster, drop, recreate, consume, listDeleted } = await stage()
    await drop('people')
    await recreate('payments')
    await consume('billing', 'payments', 3n)
    const [, command] = /Next: kdr (.*)$/.exec((await run(1, 'diagnose --check')).text.trim()) ?? []
    Object.assign(cluster.state.groups.get('billing') ?? {}, { state: 'Empty' })
    await kdr(`${command} ${GRANTS}`)
    expect([readValues(cluster, 'people').join(), readValues(cluster, 'payments').join()]).toEqual([
      'a,b,c',
      'a,b,c,new',
    ])
    expect(await listDeleted()).toEqual([])
  })

  it('not if most topics went one by one', async () => {
    const { cluster, recreate, consume, backUp, listDeleted } = await stage()
    for (const topic of TOPICS.slice(1)) {
      await backUp(' --incremental')
      await recreate(topic)
      await backUp(' --incremental')
      await cluster.ports.clock.sleep(hours(1))
    }
    await consume('billing', 'payments', 1n)
    expect(await listDeleted()).toEqual(['payments', 'people'])
  })
})
