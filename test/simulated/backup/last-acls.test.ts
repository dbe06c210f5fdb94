// The search for the ACLs of a deleted topic reads few backups of a large store.
import { expect, it } from 'vitest'
import { findLastAcls } from '../../../src/backup/history/last-acls.ts'
import { toAclKey } from '../../../src/model/contents.ts'
import { minutes } from '../../../src/units.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { parseAcl } from '../authorizer.ts'
import { openSimulation } from '../harness.ts'
import { backUpSimulation } from '../restore-setup.ts'

const SHOP = parseAcl('ALLOW User:shop READ TOPIC orders')
const BACKUPS = 160

it('finds an ACL that has come and gone, and reads less than a quarter of the backups', async () => {
  const cluster = openSimulation({ mode: 'kraft', topics: [{ name: 'orders', partitions: 1, configs: {} }] })
  const store = createMemoryStore()
  const seenAt = cluster.clock.now() + minutes(1.5)
  for (let at = 0; at < BACKUPS; at += 1) {
    cluster.state.security.acls = new Map(at >= 100 && at < 120 ? [[toAclKey(SHOP), SHOP]] : [])
    await cluster.clock.sleep(minutes(1))
    await backUpSimulation(cluster, store, at % 20 === 0 ? 'full' : 'incremental')
  }

  const opened = new Set<string>()
  const read: typeof store.read = (name, ...rest) => {
    if (name.includes('.tar')) opened.add(name)
    return store.read(name, ...rest)
  }
  const life = { name: 'orders', id: cluster.state.topics.get('orders')?.id ?? null, seenAt }
  const { clusterId } = await cluster.ports.backup.topics(null, NO_ABORT)
  const search = { clusterId, lives: [life], omitOwn: <T>(acls: T) => acls }
  const { found } = await findLastAcls({ store: { ...store, read }, keyring: null }, search, NO_ABORT)
  expect(found.get(life)).toEqual({ deciding: [SHOP], all: [SHOP], areEarlier: true })
  expect(opened.size).toSatisfy((count: number) => count > 0 && count < BACKUPS / 4)
})
