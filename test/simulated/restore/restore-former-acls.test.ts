// A topic that was deleted together with its ACLs comes back closed, also from a moment or a window of time.
import { expect, it, onTestFinished, vi } from 'vitest'
import { ALLOW_EVERYONE_KEY, parseAclKey, toAclKey } from '../../../src/model/contents.ts'
import { formatInstant } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { parseAcl } from '../authorizer.ts'
import { useCommandLine } from '../command-line.ts'
import { createTopics, produce, readValues, stageCluster } from '../lost-data-setup.ts'

const openCommandLine = useCommandLine()
const OWNER = parseAcl('ALLOW User:shop READ TOPIC orders')
const VENDOR = parseAcl('ALLOW User:vendor READ TOPIC sandbox.orders')

const stage = async (isRecreated: boolean) => {
  const { kdr, cluster, backUp } = await stageCluster(openCommandLine())
  const { clock } = cluster.ports
  cluster.state.hooks.files = { [ALLOW_EVERYONE_KEY]: 'true' }
  const acls = () => cluster.state.security.acls ?? new Map()
  await cluster.write.restore.createAcls([OWNER, VENDOR], NO_ABORT)
  await backUp()
  await clock.sleep(2000)
  const time = formatInstant(clock.now())
  await clock.sleep(2000)
  await cluster.write.restore.deleteTopics(['orders'], NO_ABORT)
  acls().delete(toAclKey(OWNER))
  if (isRecreated) {
    await createTopics(cluster, ['orders'])
    await cluster.write.restore.createAcls([{ ...VENDOR, resourceName: 'orders' }], NO_ABORT)
    await produce(cluster, ['orders'], 'd')
  }
  await backUp(' --incremental')
  vi.setSystemTime(clock.now())
  onTestFinished(() => void vi.useRealTimers())
  const restore = (flags: string) =>
    kdr(`backup restore latest all --topic orders --no-groups --allow change ${flags.replace('TIME', time)}`)
  const listAcls = (topic: string) => [...acls().keys()].map(parseAclKey).filter((acl) => acl.resourceName === topic)
  return { cluster, backUp, restore, listAcls }
}

const SOURCES = ['--to-time TIME', '--from-time 2020-01-01T00:00:00Z']

it.each(SOURCES)('closes a copy of a deleted topic (%s)', async (source) => {
  const { cluster, restore, listAcls } = await stage(false)
  await restore(`${source} --topic-prefix copy.`)
  expect(readValues(cluster, 'copy.orders')).toEqual([...'abc'])
  expect(listAcls('copy.orders').map(({ principal }) => principal)).toEqual(['KdrClosed:nobody'])
})

it('closes a deleted topic that comes back under its own name', async () => {
  const { cluster, restore, listAcls } = await stage(false)
  expect((await restore('--to-time TIME')).text).toMatch(/kafka-acls .*User:shop --operation Read --topic orders/)
  expect(readValues(cluster, 'orders')).toEqual([...'abc'])
  expect(listAcls('orders').map(({ principal }) => principal)).toEqual(['KdrClosed:nobody'])
})

it.each(SOURCES)('refuses a copy for a client that may read only the later topic of that name (%s)', async (source) => {
  const { cluster, restore } = await stage(true)
  expect(await restore(`${source} --topic-prefix sandbox.`)).toMatchObject({
    code: 5,
    text: expect.stringContaining('wider-copy'),
  })
  expect(readValues(cluster, 'sandbox.orders')).toEqual([])
})

it('refuses to give a deleted topic to the readers of a later one under its own name', async () => {
  const { cluster, restore } = await stage(true)
  const flags = '--to-time TIME --existing recreate --allow change,delete,lose-data --confirm prod --accept-loss all'
  expect(await restore(flags)).toMatchObject({ code: 5, text: expect.stringMatching(/wider-copy.*User:vendor/) })
  expect(readValues(cluster, 'orders')).toEqual(['d'])
  await restore(`${flags} --force wider-copy`)
  expect(readValues(cluster, 'orders')).toEqual([...'abc'])
})

it('says that a window with --retained-only has no deleted topic', async () => {
  const { text } = await (await stage(false)).restore(`${SOURCES[1]} --retained-only --topic-prefix copy.`)
  expect(text).toContain('with --retained-only, a window has no deleted topic')
})

it('gives a window with --retained-only no record of a deleted topic', async () => {
  const { cluster, restore } = await stage(true)
  expect((await restore('--from-time 2020-01-01T00:00:00Z --retained-only --topic-prefix copy.')).code).toBe(0)
  expect(readValues(cluster, 'copy.orders')).toEqual(['d'])
})

it('refuses a window of two deleted topics for a client that could read only one', async () => {
  const { cluster, backUp, restore } = await stage(true)
  await cluster.write.restore.deleteTopics(['orders'], NO_ABORT)
  await backUp(' --incremental')
  expect((await restore('--from-time 2020-01-01T00:00:00Z --topic-prefix sandbox.')).text).toMatch(
    /wider-copy.*of a deleted topic, its last ACLs/,
  )
  expect(readValues(cluster, 'sandbox.orders')).toEqual([])
})
