// Which of the topics that have had one name a recovery brings back, and whether the other readers agree.
import { readdirSync, renameSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { toAclKey } from '../../../src/model/contents.ts'
import { formatInstant } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { parseAcl } from '../authorizer.ts'
import { useCommandLine } from '../command-line.ts'
import { ACL, createTopics, produce, readValues, stageCluster } from '../lost-data-setup.ts'

const openCommandLine = useCommandLine()
const GRANTS = '--allow change,delete --confirm prod'

const stage = async () => {
  const staged = await stageCluster(openCommandLine())
  const { cluster, run } = staged
  const { clock } = cluster.ports
  const pause = () => clock.sleep(2000)
  const backUp = async (flags = ' --incremental') => {
    await pause()
    return staged.backUp(flags).finally(pause)
  }
  const drop = (topic = 'orders') => cluster.write.restore.deleteTopics([topic], NO_ABORT)
  const create = async (values: string, topic = 'orders') => {
    await createTopics(cluster, [topic])
    await produce(cluster, [topic], ...values)
  }
  const recover = async (words: string, code = 0) =>
    (await run(code, `recover topic ${words} ${GRANTS}`)).text.replaceAll(/\s+/g, ' ')
  const read = (topic = 'orders') => readValues(cluster, topic).join('')
  const first = await backUp('')
  /** The command line refuses a time in the future, so the machine's clock follows the simulated one. */
  const now = () => {
    vi.setSystemTime(clock.now())
    onTestFinished(() => void vi.useRealTimers())
    return formatInstant(clock.now())
  }
  const append = (value: string) => produce(cluster, ['orders'], value)
  return { run, store: staged.store, append, first, pause, backUp, drop, create, recover, read, now }
}

it('finds a topic that came and went while the number of topics stayed the same', async () => {
  const { run, backUp, drop, create, recover, read } = await stage()
  await drop()
  await create('de', 'orders-v2')
  await backUp()
  await backUp()
  await drop('orders-v2')
  await create('x')
  await backUp()
  expect((await run(0, 'diagnose')).text).toContain('orders-v2')
  await recover('orders-v2')
  expect(read('orders-v2')).toBe('de')
})

it('shows each deleted topic of a name with its records and its end, and joins them', async () => {
  const { backUp, drop, create, recover, read } = await stage()
  await drop()
  await create('de')
  await backUp()
  await drop()
  const screen = await recover('orders')
  expect(screen).toMatch(/orders with about 3 records was deleted between .* UTC and .* UTC: kdr restores it/)
  expect(screen).toMatch(/orders with about 2 records was deleted between .* UTC and .* UTC: kdr appends it/)
  expect(read()).toBe('abcde')
})

describe('--deleted-since', () => {
  it.each(['', 'orders '])('leaves out a topic that a backup shows gone before that time (%s)', async (names) => {
    const { first, backUp, drop, create, recover, read, now, pause } = await stage()
    await drop()
    await create('de')
    await backUp()
    const since = now()
    await pause()
    await drop()
    expect(await recover(`${names}--deleted-since ${since}`)).toContain(
      `gone before --deleted-since (to begin with it, add --backup ${first})`,
    )
    expect(read()).toBe('de')
  })

  const recoverSince = async () => {
    const staged = await stage()
    const { backUp, drop, create, recover, read, now } = staged
    await drop()
    await create('de')
    await backUp()
    const since = now()
    await drop()
    await create('f')
    const third = await backUp()
    await drop()
    await create('g')
    await recover(`--deleted-since ${since}`)
    expect(read()).toBe('defg')
    return { ...staged, third }
  }

  it('leaves the diagnosis nothing to advise', async () => {
    expect((await (await recoverSince()).run(0, 'diagnose')).text).not.toContain('recover topic')
  })

  it('lets --backup add the topic that it has left out, and no record twice', async () => {
    const { first, third, recover, read } = await recoverSince()
    await recover(`orders --backup ${first}`)
    expect(read()).toBe('abcdefg')
    expect(await recover(`orders --backup ${third}`, 5)).toContain('kdr would restore them twice')
  })

  it('leaves out a topic that only a saved state shows gone', async () => {
    const { run, backUp, drop, create, recover, read, now, pause } = await stage()
    await drop()
    await create('de')
    await run(0, 'assess --save')
    await pause()
    const since = now()
    await backUp()
    await drop()
    await recover(`--deleted-since ${since}`)
    expect(read()).toBe('de')
  })

  it('brings back a topic of which nothing shows that it was gone by then', async () => {
    const { backUp, drop, create, recover, read, now } = await stage()
    const since = now()
    await backUp(' --topic people')
    await drop()
    await create('de')
    await backUp()
    await drop()
    await recover(`--deleted-since ${since}`)
    expect(read()).toBe('abcde')
  })
})

describe('a topic whose loss was accepted', () => {
  const accept = async () => {
    const staged = await stage()
    await staged.drop()
    await staged.run(0, 'assess --accept-reset')
    await staged.pause()
    return staged
  }

  it('comes back if it is the last of its name', async () => {
    const { recover, read } = await accept()
    await recover('orders')
    expect(read()).toBe('abc')
  })

  it('is not joined to a later deleted one', async () => {
    const { backUp, drop, create, recover, read } = await accept()
    await create('de')
    await backUp()
    await drop()
    expect(await recover('orders')).toContain('kdr leaves it out, because its loss was accepted')
    expect(read()).toBe('de')
  })

  it('is joined to the present one only with --backup', async () => {
    const { first, create, recover, read } = await accept()
    await create('de')
    expect(await recover('orders', 5)).toContain(`kdr recover topic orders --backup ${first}`)
    expect(read()).toBe('de')
    await recover(`orders --backup ${first}`)
    expect(read()).toBe('abcde')
  })

  it('is reported if it is named beside another topic', async () => {
    const { create, drop, recover } = await accept()
    await create('de')
    await drop('people')
    expect(await recover('orders people', 20)).toContain('because its loss was accepted')
  })

  it('comes back with a time before its deletion', async () => {
    const { run, create, recover, read, drop, now, pause } = await stage()
    const time = now()
    await pause()
    await drop()
    await run(0, 'assess --accept-reset')
    await create('de')
    await recover(`orders --to-time ${time} --allow lose-data`)
    expect(read()).toBe('abc')
  })

  it('leaves a restore of latest complete', async () => {
    const { run, backUp } = await accept()
    await backUp()
    const { text } = await run(0, 'backup restore latest all --topic-prefix trial. --allow change')
    expect(text.replaceAll(/\s+/g, ' ')).toContain('the deleted orders, whose loss was accepted')
  })
})

it('finds the topics that were deleted in the cluster which a restore has replaced', async () => {
  const { run, cluster, backUp, deploy } = await stageCluster(openCommandLine())
  const first = await backUp()
  await cluster.write.restore.deleteTopics(['orders', 'people'], NO_ABORT)
  await createTopics(cluster, ['people'])
  await produce(cluster, ['people'], 'd')
  await backUp(' --incremental')
  const rebuilt = deploy({ seed: 3 })
  const { text } = await run(20, `backup restore latest all ${GRANTS}`)
  expect(text).toContain(`kdr recover topic people --backup ${first}`)
  await run(0, `recover topic people --backup ${first} ${GRANTS}`)
  await run(0, `recover topic --deleted-since 2020-01-01T00:00:00Z ${GRANTS}`)
  expect([readValues(rebuilt, 'orders'), readValues(rebuilt, 'people')]).toEqual([[...'abc'], [...'abcd']])
})

it('names the backup of another cluster id that has the topic', async () => {
  const { run, backUp, deploy } = await stageCluster(openCommandLine())
  const backup = await backUp()
  deploy({ seed: 3 })
  expect((await run(5, `recover topic orders ${GRANTS}`)).text).toContain(`kdr recover topic orders --backup ${backup}`)
})

it('names a backup that was away during the recovery', async () => {
  const { store, append, backUp, drop, recover, read } = await stage()
  await append('d')
  const last = await backUp()
  await drop()
  const files = readdirSync(store).filter((name) => name.startsWith(last))
  for (const name of files) renameSync(join(store, name), join(store, '..', name))
  await recover('orders')
  expect(read()).toBe('abc')
  for (const name of files) renameSync(join(store, '..', name), join(store, name))
  expect(await recover('orders', 5)).toContain(`kdr backup restore ${last} all --topic orders --topic-prefix earlier.`)
})

it('takes two restores of some topics for no reset, and revives no revoked ACL', async () => {
  const { run, cluster, backUp } = await stageCluster(openCommandLine())
  await cluster.write.restore.createAcls([parseAcl('ALLOW User:billing READ GROUP billing')], NO_ABORT)
  const backup = await backUp()
  cluster.state.security.acls?.delete(toAclKey(ACL))
  await cluster.write.restore.deleteTopics(['orders', 'payments'], NO_ABORT)
  await run(0, `backup restore ${backup} all --topic orders --topic payments ${GRANTS}`)
  await cluster.write.restore.deleteTopics(['people'], NO_ABORT)
  const { text } = await run(0, `backup restore ${backup} all --topic people ${GRANTS}`)
  expect(text).not.toContain('reset')
  expect(cluster.state.security.acls?.has(toAclKey(ACL))).toBe(false)
})

it.each(['recover topic orders payments', 'backup restore latest all --topic orders --topic payments'])(
  'revives no revoked ACL after %s, although the cluster has no other ACL',
  async (first) => {
    const { run, cluster, backUp } = await stageCluster(openCommandLine())
    const revoked = parseAcl('ALLOW User:vendor READ TOPIC people')
    await cluster.write.restore.createAcls([revoked], NO_ABORT)
    const backup = await backUp()
    cluster.state.security.acls?.clear()
    await cluster.write.restore.deleteTopics(['orders', 'payments'], NO_ABORT)
    await run(0, `${first} ${GRANTS}`)
    await cluster.write.restore.deleteTopics(['people'], NO_ABORT)
    await run(0, `backup restore ${backup} all --topic people ${GRANTS}`)
    expect(cluster.state.security.acls?.has(toAclKey(revoked))).toBe(false)
  },
)

it('brings back the ALLOW ACLs of each topic that is restored by itself after a reset', async () => {
  const { run, cluster, backUp, deploy } = await stageCluster(openCommandLine())
  const acls = ['orders', 'people'].map((topic) => parseAcl(`ALLOW User:vendor READ TOPIC ${topic}`))
  await cluster.write.restore.createAcls(acls, NO_ABORT)
  const backup = await backUp()
  const { state } = deploy({ seed: 2 })
  for (const { resourceName } of acls) await run(0, `backup restore ${backup} all --topic ${resourceName} ${GRANTS}`)
  expect(acls.map((acl) => state.security.acls?.has(toAclKey(acl)))).toEqual([true, true])
})
