// Losses that keep the topic ids: what the commands say, what the prune keeps, and that ordinary life is no such loss.
import { existsSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, it, vi } from 'vitest'
import { appendToLeader } from '../../../src/adapters/simulated/controller.ts'
import { known, unknown } from '../../../src/model/known.ts'
import { days } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { sampleOrAll } from '../../helpers/repetitions.ts'
import { useCommandLine } from '../command-line.ts'
import {
  ACL,
  createTopics,
  produce,
  readValues,
  silenceLeaders,
  stageCluster,
  TOPICS,
  truncate,
} from '../lost-data-setup.ts'

const openCommandLine = useCommandLine()
const GRANTS = '--allow restart,change,stop,delete,lose-data --confirm prod --accept-loss all'

const stage = async (flags = '') => {
  const staged = await stageCluster(openCommandLine(), { begins: Date.now() - days(1) })
  return { ...staged, backup: await staged.backUp(flags) }
}

describe('most topics have shrunk', () => {
  it.each(['', ' --incremental'])('is a reset for every command, also after kdr backup create%s', async (flags) => {
    const { run, cluster, backup, backUp, prune, isStored, store } = await stage()
    expect((await run(0, 'readiness --format prometheus')).out).toContain('\nkdr_reset_open{cluster="prod"} 0\n')
    truncate(cluster, ['orders', 'people'], 0)
    expect((await run(0, `backup create${flags}`)).text).toContain('may have lost its data')
    await produce(cluster, TOPICS, ...'wxyz')
    await backUp()
    await backUp()
    for (const command of ['diagnose', 'recover', 'verify system'])
      expect((await run(7, command, 'other')).text).toContain(backup)
    expect((await run(0, 'readiness --format prometheus')).out).toContain('kdr_reset_open{cluster="prod"} 1')
    expect((await run(20, 'backup restore latest all --topic-prefix trial. --allow change')).text).toContain(
      `name ${backup} in place`,
    )

    const { text } = await prune()
    expect(text).toContain('a reset that is still open')
    expect(text).not.toContain('--forget')
    expect(isStored(backup)).toBe(true)
    const { run: id } = JSON.parse((await prune(` --forget-chain ${backup} -o json`)).out)
    const journal = readFileSync(join(store, '..', 'laptop', 'kdr', 'runs', id, 'journal.ndjson'), 'utf8')
    expect(journal).toMatch(/gate.asked.*a reset is still open/)
    expect(isStored(backup)).toBe(false)
  })

  it.each([[[]], [['new']]])('is a reset again if the restored records are lost (written: %j)', async (written) => {
    const { run, cluster, backup, backUp, prune, isStored } = await stage()
    for (let round = 0; round < 2; round += 1) {
      truncate(cluster, TOPICS, 0)
      await produce(cluster, TOPICS, ...written)
      await run(0, 'assess --save')
      await run(7, 'diagnose')
      await run(0, `backup restore ${backup} all --existing recreate ${GRANTS}`)
      await run(0, 'diagnose')
    }
    await backUp()
    await prune(' --forget-topic *')
    expect(isStored(backup)).toBe(false)
  })

  it('is settled by the restore of an older backup, whose logs are shorter too', async () => {
    const { run, cluster, backup, backUp } = await stage()
    await produce(cluster, TOPICS, 'd')
    await backUp()
    truncate(cluster, TOPICS, 0)
    await run(0, `backup restore ${backup} all ${GRANTS}`)
    await backUp()
    await run(0, 'diagnose', 'other')
  })

  it('keeps the chain even if no note could be written', async () => {
    const { cluster, backup, backUp, prune, isStored, store } = await stage()
    truncate(cluster, TOPICS, 0)
    await backUp()
    rmSync(join(store, 'resets'), { recursive: true })
    await produce(cluster, TOPICS, ...'wxyz')
    for (let day = 0; day < 2; day += 1) await backUp().then(() => prune())
    expect(isStored(backup)).toBe(true)
  })
})

describe('every topic has lost its tail', () => {
  const restoreLatest = (prefix: string, topic = 'orders') =>
    `backup restore latest all --topic ${topic} --topic-prefix ${prefix}. --allow change`

  it('is no reset, and stays visible for days until it is accepted', async () => {
    const { run, kdr, cluster, backUp, prune, isStored } = await stageCluster(openCommandLine(), {
      begins: Date.now() - days(5),
    })
    const backup = await backUp()
    truncate(cluster, TOPICS, 2)
    await createTopics(cluster, ['later'])
    await produce(cluster, [...TOPICS, 'later'], 'x', 'y')
    expect((await run(0, 'backup create')).text).toContain('has lost up to 3 backed-up records')
    await cluster.ports.clock.sleep(days(3))
    await backUp()
    await prune()

    const { text } = await run(1, 'diagnose --check', 'other')
    expect(text).toMatch(/Lost: up to 3 .*3 lost records.*6 newer records.*--topic-prefix.*--accept-reset/)
    expect(text).not.toContain('recreate')
    expect((await run(0, 'readiness --format prometheus')).out).toContain('kdr_lost_records{cluster="prod"} 3')
    expect((await kdr('readiness -v')).text).toContain('lost: up to 3 backed-up records')
    expect((await run(20, restoreLatest('open'))).text).toContain(backup)
    expect(readValues(cluster, 'open.orders')).toEqual([...'abxy'])
    await run(0, restoreLatest('open', 'later'))
    await run(0, `${/kdr (backup restore .*? restored\.)/.exec(text)?.[1]} --allow change`)
    expect(readValues(cluster, 'restored.orders')).toEqual([...'abc'])

    await run(0, 'assess --accept-reset')
    for (const command of ['diagnose --check', 'verify system', restoreLatest('accepted')]) await run(0, command)
    await prune()
    expect(isStored(backup)).toBe(false)
  })

  it.each([true, false])('is accepted after a backup that found no leader (noted: %s)', async (isNoted) => {
    const { run, cluster, backup, backUp, prune, isStored, store } = await stage()
    const answerAgain = silenceLeaders(cluster, ['orders'])
    await run(20, 'backup create --incremental')
    answerAgain()
    truncate(cluster, ['orders'], 2)
    await backUp(' --incremental')
    if (!isNoted) rmSync(join(store, 'resets'), { recursive: true })
    await run(1, 'diagnose --check')
    await run(20, restoreLatest('open'))

    await run(0, 'assess --accept-reset')
    await run(0, restoreLatest('accepted'))
    await backUp()
    await prune()
    expect(isStored(backup)).toBe(false)
  })

  it('is judged by itself each time, and hides no later reset', async () => {
    const { run, cluster, backup, backUp } = await stage()
    truncate(cluster, TOPICS, 2)
    await backUp()
    truncate(cluster, TOPICS, 1)
    const last = await backUp()
    expect((await run(0, 'diagnose')).text).toMatch(new RegExp(`Lost: up to 6 .*${backup}`))

    truncate(cluster, TOPICS, 0)
    await produce(cluster, TOPICS, ...'xyz')
    const advice = `3 lost records.*9 newer records.*recover topic TOPIC --backup ${last}.*recreate`
    expect((await run(7, 'diagnose')).text).toMatch(new RegExp(`Lost: up to 6 .*${advice}`))
  })

  it('is not excused by a recovery that has counted a later loss', async () => {
    const { run, kdr, cluster, backup, backUp } = await stage()
    truncate(cluster, TOPICS, 2)
    await backUp()
    for (const broker of [1, 2, 3]) await cluster.faults.inject('kill-broker', { broker }, NO_ABORT)
    await cluster.ports.clock.sleep(60_000)
    truncate(cluster, TOPICS, 1)
    expect((await kdr(`recover ${GRANTS}`)).text).toMatch(/Loss: at least 3 records/)
    expect((await run(1, 'diagnose --check')).text).toMatch(new RegExp(`Lost: up to 3 .*${backup}`))
  })

  it('is a reset if retention had left little more than that tail', async () => {
    const { run, cluster, backUp } = await stage()
    await cluster.write.restore.deleteRecords(
      TOPICS.map((topic) => ({ topic, partition: 0, before: 2n })),
      NO_ABORT,
    )
    await backUp(' --incremental')
    truncate(cluster, TOPICS, 2)
    await run(7, 'diagnose')
  })
})

describe('one topic has shrunk', () => {
  it.each(['assess --accept-reset', `recover topic orders --backup BACKUP ${GRANTS}`])(
    'is a line, and keeps its chain until kdr %s',
    async (wayOut) => {
      const { run, cluster, backup, backUp, prune, isStored } = await stage()
      truncate(cluster, ['orders'], 0)
      await produce(cluster, TOPICS, 'new')
      await backUp()
      for (const command of ['diagnose --check', 'recover', 'verify system'])
        expect((await run(command === 'recover' ? 0 : 1, command)).text).toContain(`kdr assess --against ${backup}`)
      expect((await prune()).text).toContain('it has records of orders that the cluster has lost')

      await run(0, wayOut.replace('BACKUP', backup))
      expect((await run(0, 'diagnose')).text).not.toContain('Lost:')
      await prune()
      if (wayOut.startsWith('recover')) {
        expect((await prune()).text).toContain('no newer complete backup has them yet')
        await backUp()
        await prune()
      }
      expect(isStored(backup)).toBe(false)
    },
  )

  it('counts a loss once that grows before the next backup', async () => {
    const { run, cluster } = await stage()
    truncate(cluster, ['orders'], 2)
    await run(0, 'assess --save')
    truncate(cluster, ['orders'], 1)
    expect((await run(0, 'diagnose')).text).toContain('Lost: up to 2 backed-up records')
  })

  it('does not excuse a larger loss once it is accepted', async () => {
    const { run, cluster } = await stage()
    truncate(cluster, ['orders'], 2)
    await run(0, 'assess --accept-reset')
    truncate(cluster, ['orders', 'people'], 0)
    await run(7, 'diagnose')
  })

  it('is not joined with its backup if it still has some of those records', async () => {
    const { run, cluster, backup } = await stage()
    truncate(cluster, ['orders'], 1)
    expect((await run(5, `recover topic orders --backup ${backup} ${GRANTS}`)).text).toContain('--topic-prefix')
  })
})

describe('a small loss has no note', () => {
  const stageUnnoted = async (flags = '') => {
    const staged = await stageCluster(openCommandLine(), { begins: Date.now() - days(5) })
    const backup = await staged.backUp()
    truncate(staged.cluster, ['orders'], 2)
    await staged.backUp(flags)
    rmSync(join(staged.store, 'resets'), { recursive: true })
    return { ...staged, backup }
  }

  it.each(['', ' --incremental'])('stays visible, and the next kdr backup create%s notes it', async (flags) => {
    const { run, cluster, backup, backUp } = await stageUnnoted(flags)
    for (const wait of [days(1), days(3), 0]) {
      expect((await run(1, 'diagnose --check')).text).toMatch(new RegExp(`Lost: up to 1 .*${backup}`))
      await cluster.ports.clock.sleep(wait)
      await backUp(flags)
    }
    await run(0, 'assess --accept-reset')
    await run(0, 'diagnose --check')
  })

  it('raises no alarm once it is old, but keeps its chain even after a later loss', async () => {
    const { run, cluster, backup, backUp, prune, isStored } = await stageUnnoted()
    await cluster.ports.clock.sleep(days(3))
    await backUp()
    await run(0, 'diagnose --check')
    truncate(cluster, ['orders'], 1)
    await backUp()
    await prune()
    expect(isStored(backup)).toBe(true)
  })

  it.each(['', ' --incremental'])('keeps its chain after an accepted loss beside a silent log%s', async (flags) => {
    const { run, cluster, backUp, prune, isStored, store } = await stage()
    const backUpWithoutLeader = async (more: string): Promise<string> =>
      JSON.parse((await run(20, `backup create -o json${more}`)).out).name
    await cluster.write.restore.createTopics(
      [{ name: 'wide', partitions: 2, replicationFactor: 3, configs: {} }],
      NO_ABORT,
    )
    await cluster.write.kafka.append(
      { topic: 'wide', partition: 1 },
      [{ key: null, value: Buffer.from('a') }],
      NO_ABORT,
    )
    await produce(cluster, ['wide'], ...'abcd')
    await backUp()

    const answerAgain = silenceLeaders(cluster, ['wide'], 1)
    await backUpWithoutLeader(' --incremental')
    truncate(cluster, ['wide'], 3)
    await backUpWithoutLeader(flags)
    await run(0, 'assess --accept-reset')
    await produce(cluster, ['wide'], 'e')
    const backup = await backUpWithoutLeader(' --incremental')

    const notes = join(store, 'resets')
    const earlier = readdirSync(notes)
    truncate(cluster, ['wide'], 3)
    await backUpWithoutLeader(flags)
    answerAgain()
    await backUp()
    for (const file of readdirSync(notes)) if (!earlier.includes(file)) rmSync(join(notes, file))
    await prune()
    expect(isStored(backup)).toBe(true)
  })
})

it('raises no alarm for a loss that a recovery has counted, but keeps its chain', async () => {
  const { run, kdr, cluster, backup, backUp, prune, isStored } = await stage()
  for (const broker of [1, 2, 3]) await cluster.faults.inject('kill-broker', { broker }, NO_ABORT)
  await cluster.ports.clock.sleep(60_000)
  truncate(cluster, TOPICS, 1)
  expect((await kdr(`recover ${GRANTS}`)).text).toMatch(/Loss: at least 6 records/)
  await run(0, 'diagnose')
  await backUp()
  expect((await run(0, 'diagnose', 'other')).text).not.toContain('Lost:')
  await prune()
  expect(isStored(backup)).toBe(true)
})

it('takes neither one low answer for a loss, nor a missing answer for good news', async () => {
  const { run, cluster } = await stage()
  const { kafka } = cluster.ports
  const epochEnds = vi.spyOn(kafka, 'endOfEpoch')
  vi.spyOn(kafka, 'offsets').mockImplementation(async (_, rows) =>
    rows.map((row) => ({ ...row, offset: unknown('no answer', 'test'), leaderEpoch: null })),
  )
  epochEnds.mockImplementationOnce(async (rows) => rows.map((row) => ({ ...row, endOffset: known(0n, 'test') })))
  expect(JSON.parse((await run(0, 'diagnose -o json')).out).storedData).toBeNull()
  epochEnds.mockImplementation(async (rows) => rows.map((row) => ({ ...row, endOffset: unknown('no answer', 'test') })))
  expect(JSON.parse((await run(7, 'diagnose -o json')).out).storedData).toBe('unread')
})

it('tells a deleted topic from a reset if the backups have only that topic', async () => {
  const { run, cluster, deploy } = await stage(' --topic orders')
  await cluster.write.restore.deleteTopics(['orders'], NO_ABORT)
  await run(0, 'diagnose')
  const empty = deploy({ seed: 2 })
  empty.state.clusterId = cluster.state.clusterId
  await createTopics(empty, ['people'])
  await run(7, 'diagnose')
})

it('raises no alarm in weeks of ordinary life, and prunes by the rule alone', async () => {
  const { run, cluster, prune, isStored, store } = await stageCluster(openCommandLine(), {
    begins: Date.now() - days(40),
  })
  const { write, state, ports, faults } = cluster
  const transact = (marker?: 'commit') => {
    const partition = state.partition('payments', 0)
    const transaction = { producerId: 7n, ...(marker && { marker }) }
    if (partition) appendToLeader(state, partition, [{ key: null, value: Buffer.from('t'), transaction }])
  }
  const expire = (topic: string, kept: number) =>
    write.restore.deleteRecords(
      [{ topic, partition: 0, before: BigInt(readValues(cluster, topic).length - kept) }],
      NO_ABORT,
    )
  const restart = async (fault: 'kill-broker' | 'stop-broker', day: number) => {
    await faults.inject(fault, { broker: 1 + (day % 3) }, NO_ABORT)
    await ports.clock.sleep(30_000)
    await run(0, 'recover --allow restart,change')
  }
  const events: readonly ((day: number) => Promise<unknown>)[] = [
    () =>
      write.restore
        .deleteTopics(['people', 'orders'], NO_ABORT)
        .then(() => createTopics(cluster, ['people', 'orders'])),
    () => expire('orders', 1),
    (day) => createTopics(cluster, [`tmp-${day}`]).then(() => produce(cluster, [`tmp-${day}`], 'x')),
    (day) => restart(day % 2 === 0 ? 'kill-broker' : 'stop-broker', day),
    () => Promise.all(TOPICS.map((topic) => expire(topic, 0))),
    (day) => write.restore.deleteTopics([`tmp-${day - 3}`], NO_ABORT),
    (day) => write.restore[day % 2 === 0 ? 'deleteAcls' : 'createAcls']([ACL], NO_ABORT),
  ]
  await createTopics(cluster, ['table'], { 'cleanup.policy': 'compact' })

  const fulls: string[] = []
  // In 16 days, each event happens on an even and on an odd day.
  for (let day = 0; day < sampleOrAll(16, 30); day += 1) {
    await produce(cluster, [...TOPICS, 'table'], 'key', 'key')
    transact()
    const made = await run(0, `backup create -o json${day % 3 === 0 ? '' : ' --incremental'}`)
    transact('commit')
    const { name, type } = JSON.parse(made.out)
    if (type === 'full') fulls.push(name)
    expect(made.text).not.toContain('warning')
    await events[day % events.length]?.(day)
    expect(JSON.parse((await run(0, 'diagnose -o json', 'other')).out)).toMatchObject({
      storedData: null,
      lostRecords: null,
    })
    expect((await run(0, 'assess --save')).text).not.toContain('warning')
    if (day % 3 === 0 && day > 0) {
      const { text } = await prune()
      expect(text).not.toMatch(/a reset|has lost|were lost/)
    }
    await ports.clock.sleep(days(1))
  }
  await prune(' --forget-topic *@former --forget-topic tmp-*')
  expect(fulls.filter(isStored)).toEqual(fulls.slice(-1))
  expect(existsSync(join(store, 'resets'))).toBe(false)
}, 120_000)
