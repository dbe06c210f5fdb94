// A restore of some topics, or of a copy under another name, gives no client access that it does not have now.
import { describe, expect, it } from 'vitest'
import type { RestoreOptions } from '../../../src/backup/restore/options.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { type AclBinding, ALLOW_EVERYONE_KEY, describeAcl, toAclKey } from '../../../src/model/contents.ts'
import { toFenceMarker } from '../../../src/model/fence-acls.ts'
import { unknown } from '../../../src/model/known.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { authorizeByAcls } from '../authorizer.ts'
import { openSimulation } from '../harness.ts'
import { backUpSimulation, composeRestore, findRestoreReport, openSourceCluster } from '../restore-setup.ts'
import type { Simulation } from '../simulation.ts'

/** Builds an ACL from `ALLOW shop READ orders`. A name such as `ord*` is a prefix. */
const toAcl = (text: string): AclBinding => {
  const [permission = '', user = '', operation = '', name = ''] = text.split(' ')
  const isPrefixed = name !== '*' && name.endsWith('*')
  return {
    resourceType: 'TOPIC',
    resourceName: isPrefixed ? name.slice(0, -1) : name,
    patternType: isPrefixed ? 'PREFIXED' : 'LITERAL',
    principal: user.includes(':') ? user : `User:${user}`,
    host: '*',
    operation,
    permission,
  }
}

const toKeys = (acls: readonly string[]) => acls.map(toAcl).map(toAclKey).sort()

const setAcls = ({ state }: Simulation, acls: readonly AclBinding[]): void => {
  state.security.acls = new Map(acls.map((acl) => [toAclKey(acl), acl]))
}

interface Story {
  readonly backedUp: readonly string[]
  /** The ACLs at the time of the restore. By default, they are those of the backup. */
  readonly now?: readonly string[]
  readonly allowsEveryone?: true
  readonly isDeleted?: true
  /** The name under which kdr logs in, as no super user. By default, it is an anonymous super user. */
  readonly login?: string
}

const stage = async ({ backedUp, now = backedUp, allowsEveryone, isDeleted, login }: Story) => {
  const [store, cluster] = [createMemoryStore(), await openSourceCluster({ rights: { acls: backedUp.map(toAcl) } })]
  const name = await backUpSimulation(cluster, store)
  setAcls(cluster, now.map(toAcl))
  if (allowsEveryone) cluster.state.hooks.files = { [ALLOW_EVERYONE_KEY]: 'true' }
  if (isDeleted) await cluster.write.restore.deleteTopics(['orders'], NO_ABORT)
  if (login !== undefined) {
    const may = authorizeByAcls(cluster, `User:${login}`, allowsEveryone)
    cluster.state.security.may = (type, ...rest) => type !== 'TOPIC' || may(type, ...rest)
    Object.assign(cluster.ports.backup, { principal: async () => `User:${login}` })
  }

  const restore = async (options: Partial<RestoreOptions>, target = cluster, force: string[] = []) => {
    const before = new Set(target.state.security.acls?.keys())
    const earlierEffects = target.world.effects.length
    const { deps, events } = composeRestore(target, store, { name, topics: ['orders'], groups: false, ...options })
    const result = await executeRun({ ...deps, force })
    return {
      ...result,
      events: JSON.stringify(events, (_, value) => (typeof value === 'bigint' ? `${value}` : value)),
      report: findRestoreReport(events),
      added: [...(target.state.security.acls?.keys() ?? [])].filter((key) => !before.has(key)).sort(),
      changes: events.flatMap((event) => (event.type === 'step.intent' ? [event.step] : [])),
      effects: target.world.effects.slice(earlierEffects),
    }
  }
  return { cluster, restore }
}

const close = (topic: string) => `DENY KdrClosed:nobody ALL ${topic}`

describe('a copy under another name', () => {
  const COPY = { topicPrefix: 'trial.' }

  it.each<[string, Story, readonly string[]]>([
    [
      'the DENY ACLs of the original, also those for a prefix or from after the backup',
      {
        backedUp: ['ALLOW * READ *', 'DENY vendor READ orders'],
        now: ['ALLOW * READ *', 'DENY vendor READ orders', 'DENY intern ALL ord*', 'DENY guest READ *'],
      },
      ['DENY vendor READ trial.orders', 'DENY intern ALL trial.orders'],
    ],
    [
      'the DENY ACLs that were deleted with the original',
      { backedUp: ['ALLOW * READ *', 'DENY vendor READ orders'], now: ['ALLOW * READ *'], isDeleted: true },
      ['DENY vendor READ trial.orders'],
    ],
    ['no ALLOW ACL if the brokers refuse clients without one', { backedUp: ['ALLOW shop READ orders'] }, []],
    [
      'an ACL that closes it, and no ALLOW ACL, if it would be open to all',
      {
        backedUp: ['ALLOW shop READ ord*', 'ALLOW vendor READ orders'],
        now: ['ALLOW shop READ ord*'],
        allowsEveryone: true,
      },
      [close('trial.orders')],
    ],
    [
      "an ALLOW ACL for kdr's own login if it would be open to all",
      { backedUp: ['ALLOW shop READ orders', 'ALLOW kdr READ orders'], allowsEveryone: true, login: 'kdr' },
      ['ALLOW kdr ALL trial.orders'],
    ],
    [
      'no ALLOW ACL if another ACL closes it already',
      { backedUp: ['ALLOW shop READ orders', 'ALLOW ops WRITE trial.*'], allowsEveryone: true },
      [],
    ],
    [
      'no revoked ACL of an original that has none left',
      { backedUp: ['ALLOW vendor READ orders'], now: [], allowsEveryone: true },
      [],
    ],
  ])('gets %s', async (_, story, expected) => {
    const { exit, added } = await (await stage(story)).restore(COPY)
    expect([exit, added]).toEqual(['ok', toKeys(expected)])
  })

  it("gets no ACL of a restore's fence", async () => {
    const { cluster, restore } = await stage({ backedUp: [] })
    const fence = toAcl('DENY shop READ orders')
    setAcls(cluster, [fence, toFenceMarker(fence)])
    expect(await restore(COPY)).toMatchObject({ exit: 'ok', added: [] })
  })

  it('gets its ACLs before its first record, except those that would stop the load', async () => {
    const { restore } = await stage({ backedUp: ['DENY vendor READ orders', 'DENY * DELETE orders'] })
    const { added, changes } = await restore(COPY)
    expect(added).toEqual(toKeys(['DENY vendor READ trial.orders', 'DENY * DELETE trial.orders']))
    expect(changes.filter((step) => /acls|load-data/.test(step))).toEqual([
      'restore-acls',
      'load-data',
      'restore-last-acls',
    ])
  })

  it('gets a new DENY ACL when only its data is restored', async () => {
    const { cluster, restore } = await stage({ backedUp: [] })
    expect((await restore({ ...COPY, what: 'metadata' })).exit).toBe('ok')
    setAcls(cluster, [toAcl('DENY vendor READ orders')])
    expect((await restore({ ...COPY, what: 'data' })).added).toEqual(toKeys(['DENY vendor READ trial.orders']))
  })

  it.each([
    [['DENY vendor READ orders'], 'refused'],
    [['ALLOW shop READ orders'], 'ok'],
  ])('of a topic with %s ends as %s if kdr may not create ACLs', async (backedUp, expected) => {
    const { cluster, restore } = await stage({ backedUp })
    cluster.state.security.may = (resource, _, operation) => resource !== 'CLUSTER' || operation !== 'ALTER'
    const { exit, effects } = await restore(COPY)
    expect([exit, effects.length === 0]).toEqual([expected, expected === 'refused'])
  })

  it.each([
    [['DENY vendor READ orders'], 'refused'],
    [['DENY vendor READ *', 'ALLOW shop READ orders'], 'ok'],
  ])(
    'of a topic with %s in the backup ends as %s, if forced, while kdr cannot list the ACLs',
    async (backedUp, expected) => {
      const { cluster, restore } = await stage({ backedUp })
      const acls = async () => unknown<never>('the authorizer lists none', 'DescribeAcls')
      const blind = { ...cluster, ports: { ...cluster.ports, backup: { ...cluster.ports.backup, acls } } }
      expect(await restore(COPY, blind)).toMatchObject({ exit: expect.not.stringMatching(/^ok$/), effects: [] })
      expect((await restore(COPY, blind, ['wider-copy'])).exit).toBe(expected)
    },
  )

  it.each<[string, Story]>([
    ['a DENY for all', { backedUp: ['ALLOW kdr ALL *', 'DENY * ALL orders'], login: 'kdr' }],
    [
      'a DENY of the backup',
      { backedUp: ['DENY kdr READ orders'], now: ['ALLOW kdr ALL *'], isDeleted: true, login: 'kdr' },
    ],
    ['closing it', { backedUp: ['ALLOW * ALL orders'], allowsEveryone: true, login: 'ANONYMOUS' }],
  ])('is refused before it exists if %s would lock out kdr', async (_, story) => {
    const { restore } = await stage(story)
    const { exit, why, added, changes } = await restore(COPY)
    expect([exit, why, added]).toEqual(['refused', expect.stringContaining('would lock out kdr itself'), []])
    expect(changes).not.toContain('create-topics')
  })

  it('says in its question that it is closed', async () => {
    const { restore } = await stage({ backedUp: ['ALLOW shop READ orders'], allowsEveryone: true })
    expect((await restore(COPY)).events).toContain('kdr closes trial.orders, which could be open to all')
  })

  const WIDER = 'ALLOW vendor READ trial.*'
  it.each<[string, Story]>([
    ['the original has other readers', { backedUp: ['ALLOW shop READ orders', WIDER] }],
    ['the original has no ACL', { backedUp: [WIDER] }],
    ['it may only write to the original', { backedUp: ['ALLOW vendor WRITE orders', WIDER] }],
    ['its access was revoked', { backedUp: ['ALLOW vendor READ orders'], now: [WIDER] }],
    [
      'the backup of a deleted original kept it out',
      { backedUp: ['ALLOW shop READ orders'], now: [WIDER], isDeleted: true },
    ],
    [
      'its access was revoked before the original was deleted',
      { backedUp: ['ALLOW vendor READ orders'], now: ['ALLOW shop READ orders', WIDER], isDeleted: true },
    ],
  ])('is refused, unless forced, if a client could read it although %s', async (_, story) => {
    const { restore } = await stage(story)
    expect(await restore(COPY)).toMatchObject({
      exit: 'refused',
      why: expect.stringContaining(describeAcl(toAcl(WIDER))),
      effects: [],
    })
    expect((await restore(COPY, undefined, ['wider-copy'])).exit).toBe('ok')
  })

  it.each<[string, Story]>([
    ['may read the original', { backedUp: ['ALLOW vendor ALL ord*', WIDER] }],
    ['is one of all who may read the original', { backedUp: ['ALLOW * READ orders', WIDER] }],
    ['may read all topics without ACLs', { backedUp: [WIDER], allowsEveryone: true }],
    ['is denied both', { backedUp: ['DENY vendor READ orders', WIDER] }],
    ['could read the deleted original', { backedUp: ['ALLOW vendor READ orders'], now: [WIDER], isDeleted: true }],
    ["has kdr's login", { backedUp: ['ALLOW vendor ALL trial.*', 'ALLOW shop READ orders'], login: 'vendor' }],
  ])('is made if the client of its prefix %s', async (_, story) => {
    expect((await (await stage(story)).restore(COPY)).exit).toBe('ok')
  })
})

describe('a restore of some topics under their own names', () => {
  const REVOKED = 'ALLOW vendor READ orders'
  const backedUp = [REVOKED, 'DENY intern READ orders', 'DENY guest READ ord*']
  const DENIED = ['DENY intern READ orders', 'DENY guest READ orders']

  it('brings back lost DENY ACLs, and names lost ALLOW ACLs, which a restore of the metadata brings back', async () => {
    const { restore } = await stage({ backedUp, now: [], isDeleted: true })
    const { exit, added, report, verdict } = await restore({})
    expect([exit, added]).toEqual(['ok', toKeys(DENIED)])
    expect(report?.notRestored).toContainEqual({
      what: `ACL ${describeAcl(toAcl(REVOKED))}`,
      why: 'the access may have been revoked since the backup',
    })
    expect(verdict?.followUps).toContainEqual(
      expect.objectContaining({
        command: expect.stringMatching(
          /kafka-acls.* --add --allow-principal User:vendor --operation Read --topic orders$/,
        ),
      }),
    )
    expect(await restore({ what: 'metadata' })).toMatchObject({ exit: 'ok', added: toKeys([REVOKED]) })
  })

  it.each([[['orders']], [[]]])('brings back lost DENY ACLs before only the data of %j', async (topics) => {
    const { cluster, restore } = await stage({ backedUp: [...backedUp, 'ALLOW * READ *'], isDeleted: true })
    expect((await restore({ what: 'metadata' })).exit).toBe('ok')
    setAcls(cluster, [toAcl('ALLOW * READ *')])
    const { exit, added, changes } = await restore({ what: 'data', topics })
    expect([exit, added]).toEqual(['ok', toKeys(DENIED)])
    expect(changes.filter((step) => /acls|load-data/.test(step))).toEqual(['restore-acls', 'load-data'])
  })

  it.each([{}, { what: 'metadata' } as const])(
    'names each lost prefixed ALLOW ACL with its command, for %j',
    async (options) => {
      const users = ['a', 'b', 'c', 'd', 'e']
      const { restore } = await stage({
        backedUp: users.map((user) => `ALLOW ${user} READ ord*`),
        now: [],
        isDeleted: true,
      })
      const { added, verdict } = await restore(options)
      expect(added).toEqual([])
      expect(verdict?.followUps?.flatMap(({ command }) => command?.match(/--allow-principal.*/)?.[0] ?? [])).toEqual(
        users.map(
          (user) => `--allow-principal User:${user} --operation Read --topic ord --resource-pattern-type prefixed`,
        ),
      )
    },
  )

  it('closes a topic that would be open to all, and says that its clients stay locked out', async () => {
    const { restore } = await stage({ backedUp: [REVOKED], now: [], isDeleted: true, allowsEveryone: true })
    expect(await restore({})).toMatchObject({
      exit: 'ok',
      added: toKeys([close('orders')]),
      events: expect.stringContaining('clients stay locked out'),
    })
  })

  it('brings back no ALLOW ACL if another ACL closes the topic', async () => {
    const now = ['ALLOW shop READ orders']
    const { restore } = await stage({ backedUp: [REVOKED, ...now], now, isDeleted: true, allowsEveryone: true })
    expect(await restore({})).toMatchObject({ exit: 'ok', added: [] })
  })

  it('brings back the ALLOW ACLs in a cluster that has come back empty', async () => {
    const { restore } = await stage({ backedUp })
    const empty = openSimulation({ topics: [], rights: { acls: [] } })
    expect(await restore({}, empty)).toMatchObject({ exit: 'ok', added: toKeys([REVOKED, ...DENIED]) })
  })
})
