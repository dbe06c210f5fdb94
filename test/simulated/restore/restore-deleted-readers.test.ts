// A deleted topic returns only to those who could read it, also if a backup has recorded the loss of its ACLs.
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { ALLOW_EVERYONE_KEY, toAclKey } from '../../../src/model/contents.ts'
import { unknown } from '../../../src/model/known.ts'
import { formatInstant, hours, minutes } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { isAllowedByAcls, parseAcl } from '../authorizer.ts'
import { useCommandLine } from '../command-line.ts'
import { createTopics, produce, readValues, stageCluster } from '../lost-data-setup.ts'

const openCommandLine = useCommandLine()
const GRANTS = '--allow change,delete,lose-data --confirm prod --accept-loss all'
const SHOP = 'ALLOW User:shop READ TOPIC orders'
const VENDOR = 'ALLOW User:vendor READ TOPIC orders'
const DENIAL = 'DENY User:vendor READ TOPIC orders'
const EVERYBODY = 'ALLOW User:* READ TOPIC *'
const RECORDS = [...'abc']

/** `history` has the ACLs of the cluster at each backup. */
const stage = async (history: readonly (readonly string[])[], allowsEveryone = true) => {
  const staged = await stageCluster(openCommandLine())
  const { cluster } = staged
  const { security } = cluster.state
  // kdr resumes no run of a simulated cluster.
  const identity = async () => ({ platform: 'process', cluster: 'prod', identity: 'readers' })
  Object.assign(cluster.ports.platform, { identity })
  cluster.state.hooks.files = { [ALLOW_EVERYONE_KEY]: String(allowsEveryone) }
  onTestFinished(() => void vi.useRealTimers())
  const wait = async (duration: number) => {
    await cluster.ports.clock.sleep(duration)
    vi.setSystemTime(cluster.ports.clock.now())
  }
  const setAcls = (...acls: readonly string[]) => {
    security.acls = new Map(acls.map(parseAcl).map((acl) => [toAclKey(acl), acl]))
  }
  const backups: string[] = []
  const backUp = async (type = backups.length === 0 ? 'full' : 'incremental') => {
    await wait(minutes(1))
    backups.push(await staged.backUp(` --${type}`))
  }
  for (const acls of history) {
    setAcls(...acls)
    await backUp()
  }
  const drop = (...topics: readonly string[]) => cluster.write.restore.deleteTopics(topics, NO_ABORT)
  return {
    cluster,
    backups,
    wait,
    setAcls,
    backUp,
    drop,
    reuse: async (...acls: readonly string[]) => {
      await drop('orders')
      await createTopics(cluster, ['orders'])
      setAcls(...acls)
      await produce(cluster, ['orders'], 'new')
    },
    kdr: (line: string, interruptAt?: RegExp) =>
      staged.kdr(`${line.replace('LAST', backups.at(-1) ?? '')} ${GRANTS}`, undefined, interruptAt),
    listReaders: (topic: string) =>
      ['shop', 'vendor', 'guest'].filter((user) =>
        isAllowedByAcls([...(security.acls?.values() ?? [])], `User:${user}`, allowsEveryone)('TOPIC', topic, 'READ'),
      ),
  }
}

const findCopyCommand = (text: string): string =>
  /kdr (backup restore \S+ all --topic orders --topic-prefix .*?--cluster prod)/.exec(text)?.[1] ?? `nothing in ${text}`

const RECOVER = 'recover topic orders'
const RESTORE = 'backup restore LAST all --topic orders --existing recreate'
const COPY = 'backup restore LAST all --topic orders --topic-prefix copy.'

describe.each([
  [RECOVER, 'orders'],
  [RESTORE, 'orders'],
  [COPY, 'copy.orders'],
])('%s', (line, target) => {
  it('closes a topic whose last ACL went before its last backup, and names that ACL', async () => {
    const { cluster, drop, kdr, listReaders } = await stage([[], [SHOP], [], []])
    await drop('orders')
    const { code, text } = await kdr(line)
    expect([code, readValues(cluster, target), listReaders(target)], text).toEqual([0, RECORDS, []])
    expect(text).toContain(target === 'orders' ? 'User:shop --operation Read --topic orders' : 'kdr closes copy.orders')
  })

  it('brings back a DENY that went in an older chain', async () => {
    const { backUp, drop, kdr, listReaders, setAcls } = await stage([[EVERYBODY, DENIAL]])
    setAcls(EVERYBODY)
    await backUp()
    await backUp('full')
    await drop('orders')
    expect([(await kdr(line)).code, listReaders(target)]).toEqual([0, ['shop', 'guest']])
  })
})

describe.each([RECOVER, RESTORE])('%s', (line) => {
  it('refuses a reused name, and prints a copy that the new owner cannot read', async () => {
    const { cluster, kdr, listReaders, reuse } = await stage([[SHOP]])
    await reuse(VENDOR)
    const { code, text } = await kdr(line)
    expect([code, readValues(cluster, 'orders')], text).toEqual([5, ['new']])
    expect(text).toMatch(/wider-copy.*User:vendor/)
    const copy = await kdr(findCopyCommand(text))
    expect(copy).toMatchObject({ code: 0, text: expect.not.stringContaining('--allow-principal') })
    expect([readValues(cluster, 'restored.orders'), listReaders('restored.orders')]).toEqual([RECORDS, []])
    expect(listReaders('orders')).toEqual(['vendor'])
  })

  it.each([
    ['leaves out only the refused topic', '', 20, ['new']],
    ['leaves out no topic with --force', ' --force wider-copy', 0, line === RECOVER ? [...RECORDS, 'new'] : RECORDS],
  ])('%s', async (_, flag, expected, records) => {
    const { cluster, drop, kdr, reuse } = await stage([[SHOP]])
    await reuse(VENDOR)
    await drop('payments')
    const both = line.replace('orders', line === RECOVER ? 'orders payments' : 'orders --topic payments')
    const dryRun = await kdr(`${both}${flag} --dry-run`)
    expect(dryRun.text.includes('orders: wider-copy refuses'), dryRun.text).toBe(flag === '')
    const { code, text } = await kdr(both + flag)
    expect([code, readValues(cluster, 'orders'), readValues(cluster, 'payments')], text).toEqual([
      expected,
      records,
      RECORDS,
    ])
    if (flag === '') expect((await kdr(findCopyCommand(text))).code).toBe(0)
  })

  it('still leaves the refused topic out after a resume', async () => {
    const { cluster, drop, kdr, reuse } = await stage([[SHOP]])
    await reuse(VENDOR)
    await drop('payments')
    const both = line.replace('orders', line === RECOVER ? 'orders payments' : 'orders --topic payments')
    const first = await kdr(both, /1 topic created/)
    const { code, text } = await kdr(/kdr (runs resume \S+)/.exec(first.text)?.[1] ?? first.text)
    expect([code, readValues(cluster, 'orders'), readValues(cluster, 'payments')], text).toEqual([20, ['new'], RECORDS])
    expect((await kdr(findCopyCommand(text))).code).toBe(0)
  })

  it('refuses a reused name in a cluster that has lost all its other topics and ACLs', async () => {
    const { cluster, drop, kdr, reuse } = await stage([[SHOP]])
    await drop('payments', 'people')
    await reuse(VENDOR)
    expect([(await kdr(line)).code, readValues(cluster, 'orders')]).toEqual([5, ['new']])
  })

  it('only warns if kdr may not read the ACLs', async () => {
    const { cluster, drop, kdr } = await stage([[SHOP]])
    await drop('orders')
    Object.assign(cluster.ports.backup, { acls: async () => unknown<never>('not authorized', 'DescribeAcls') })
    const { code, text } = await kdr(line)
    expect([code, readValues(cluster, 'orders')], text).toEqual([0, RECORDS])
    expect(text).toContain('check who can read the restored topics')
  })
})

it.each<[string, readonly (readonly string[])[], readonly string[], readonly string[]]>([
  ['a new grant', [[SHOP], [SHOP, VENDOR]], [SHOP, VENDOR], ['shop', 'vendor']],
  ['a revoked grant', [[SHOP, VENDOR], [SHOP]], [SHOP], ['shop']],
  ['a first grant on an open topic', [[]], [VENDOR], ['vendor']],
  ['a teardown whose ACL is back', [[SHOP], []], [SHOP], ['shop']],
  ['a grant that has become a prefix', [[SHOP]], ['ALLOW User:shop READ TOPIC ord*'], ['shop']],
])('refuses nothing after %s', async (_, history, now, readers) => {
  const { drop, kdr, listReaders, setAcls } = await stage(history)
  await drop('orders')
  setAcls(...now)
  const { code, text } = await kdr(RECOVER)
  expect([code, listReaders('orders')], text).toEqual([0, readers])
  expect(text).not.toContain('--allow-principal User:vendor')
})

it('goes by the last backup of the topic, also if an older one is restored', async () => {
  const { backups, drop, kdr, listReaders } = await stage([[SHOP], [SHOP, VENDOR]])
  await drop('orders')
  expect((await kdr(`backup restore ${backups[0]} all --topic orders`)).code).toBe(0)
  expect(listReaders('orders')).toEqual(['shop', 'vendor'])
})

it('leaves a topic open that has been open for more than 36 h', async () => {
  const { backUp, drop, kdr, listReaders, wait } = await stage([[SHOP], []])
  await wait(hours(37))
  await backUp()
  await drop('orders')
  expect([(await kdr(RECOVER)).code, listReaders('orders')]).toEqual([0, ['shop', 'vendor', 'guest']])
})

it('closes a recovered topic again that was torn down before its first backup', async () => {
  const { drop, kdr, listReaders, setAcls, wait } = await stage([[SHOP], []])
  for (const _ of [1, 2]) {
    setAcls()
    await drop('orders')
    await wait(minutes(5))
    expect([(await kdr(RECOVER)).code, listReaders('orders')]).toEqual([0, []])
  }
})

it('closes the topics of a cluster that has lost all ACLs, and then all topics', async () => {
  const { drop, kdr, listReaders } = await stage([['ALLOW User:shop READ TOPIC ord*'], []])
  await drop('orders', 'payments', 'people')
  expect([(await kdr(RESTORE)).code, listReaders('orders')]).toEqual([0, []])
})

it.each([`${RECOVER} --to-time TIME`, `${RESTORE} --to-time TIME`, `${COPY} --from-time 2020-01-01T00:00:00Z`])(
  'closes the topic after a teardown with %s',
  async (line) => {
    const { backUp, cluster, drop, kdr, listReaders, wait } = await stage([[SHOP], [], []])
    const time = formatInstant(cluster.ports.clock.now())
    await wait(minutes(1))
    await drop('orders')
    await backUp()
    const { text } = await kdr(line.replace('TIME', time))
    const target = line.includes('copy.') ? 'copy.orders' : 'orders'
    expect([readValues(cluster, target), listReaders(target)], text).toEqual([RECORDS, []])
  },
)

it('leaves the copy of an existing topic open, as its original is', async () => {
  const { kdr, listReaders } = await stage([[SHOP], []])
  expect([(await kdr(COPY)).code, listReaders('copy.orders')]).toEqual([0, ['shop', 'vendor', 'guest']])
})

it('prints a DENY for the copy if the new reader has a wildcard', async () => {
  const { drop, kdr, listReaders, setAcls } = await stage([[SHOP]], false)
  await drop('orders')
  const wildcard = 'ALLOW User:vendor READ TOPIC *'
  setAcls(wildcard)
  const { code, text } = await kdr(RECOVER)
  expect([code, text]).toEqual([
    5,
    expect.stringContaining('--add --deny-principal User:vendor --operation Read --topic restored.orders'),
  ])
  setAcls(wildcard, 'DENY User:vendor READ TOPIC restored.orders')
  expect([(await kdr(findCopyCommand(text))).code, listReaders('restored.orders')]).toEqual([0, []])
})

it('offers to read the store if all clients could read any copy', async () => {
  const { drop, kdr, setAcls } = await stage([[SHOP]])
  await drop('orders')
  setAcls(EVERYBODY)
  expect(await kdr(RECOVER)).toMatchObject({
    code: 5,
    text: expect.stringMatching(/kdr backup read \S+ --topic orders/),
  })
})
