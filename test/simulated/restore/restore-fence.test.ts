// The fence of a restore, without the restore: whom it stops and spares, when it counts, and what it leaves behind.
import { describe, expect, it } from 'vitest'
import { openBackupChain } from '../../../src/backup/read/chain.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { inspect } from '../../../src/engine/task.ts'
import { type FenceState, planFenceAcls } from '../../../src/judgement/client-fence.ts'
import { ALLOW_EVERYONE_KEY } from '../../../src/model/contents.ts'
import { createClientFence } from '../../../src/steps/restore/fence.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { authorizeByAcls, parseAcl } from '../authorizer.ts'
import { openSimulation } from '../harness.ts'
import { backUpSimulation, composeRestore, openSourceCluster, produceSampleRecords } from '../restore-setup.ts'
import type { Simulation } from '../simulation.ts'

const NAMES = { topics: ['orders', 'orders-eu'], groups: ['billing'] }
const APP = ['ALLOW User:app ALL TOPIC ord*', 'ALLOW User:app READ GROUP *', 'ALLOW User:app CREATE CLUSTER']
const KDR = ['ALLOW User:CN=kdr ALL TOPIC *', 'ALLOW User:CN=kdr ALL GROUP *', 'ALLOW User:CN=kdr ALTER CLUSTER']

const openCluster = (acls: readonly string[], { isSuperUser = true, allowsEveryone = false } = {}) => {
  const topics = [{ name: 'orders', partitions: 1, configs: {} }]
  const cluster = openSimulation({ topics, groups: [], rights: { acls: acls.map(parseAcl) } })
  if (!isSuperUser) cluster.state.security.may = authorizeByAcls(cluster, 'User:CN=kdr', allowsEveryone)
  if (allowsEveryone) Object.assign(cluster.state.hooks, { files: { [ALLOW_EVERYONE_KEY]: 'true' } })
  return cluster
}

const listAcls = ({ state }: Simulation) => [...(state.security.acls?.values() ?? [])]
const write = (cluster: Simulation) => produceSampleRecords(cluster, 'orders', 0, 0, 3, 3)

const backUp = async (cluster: Simulation) => {
  const store = createMemoryStore()
  return openBackupChain(store, await backUpSimulation(cluster, store), null, NO_ABORT)
}

interface FenceRun {
  readonly lifts?: typeof NAMES
  readonly archives?: Awaited<ReturnType<typeof backUp>>
  readonly whileFenced?: () => Promise<void>
  readonly resumes?: string | undefined
}

/** Returns what the fence says of `orders` before anything is lifted. */
const runFence = async (cluster: Simulation, { lifts, archives = [], whileFenced, resumes }: FenceRun = {}) => {
  const { deps } = composeRestore(cluster, createMemoryStore(), {})
  const states: FenceState[] = []
  const steps = () => {
    const open = async () => ({ archives, lossy: null })
    const fence = createClientFence({ options: deps.options, open, names: async () => NAMES })
    const describeOrders = inspect({
      id: 'describe',
      title: 'Describe the fence',
      why: '',
      budget: { expected: 1000, deadline: 60_000 },
      resolve: async (world) => {
        await whileFenced?.()
        return { target: states.push(fence.describe(await world.survey(['contents', 'rights']), 'orders')) }
      },
      summary: String,
    })
    return [...fence.steps, describeOrders, ...(lifts ? [fence.lift('open', () => lifts)] : [])]
  }
  await executeRun({ ...deps, scenario: { ...deps.scenario, steps }, takeOver: resumes ?? null }, resumes)
  return states.at(-1)
}

describe.each([true, false])(
  'the DENY ACLs that keep clients out during a restore (kdr is a super user: %s)',
  (isSuperUser) => {
    const acls = [...APP, ...(isSuperUser ? [] : KDR)]

    it('block a client, but not kdr', async () => {
      const cluster = openCluster(acls, { isSuperUser })
      await write(cluster)
      expect(await runFence(cluster)).toMatchObject({ isFenced: true, principals: ['User:app'] })
      const app = authorizeByAcls(cluster, 'User:app')
      for (const operation of ['WRITE', 'READ', 'CREATE', 'DESCRIBE'])
        for (const topic of NAMES.topics) {
          expect(app('TOPIC', topic, operation)).toBe(false)
          expect(cluster.state.security.may('TOPIC', topic, operation)).toBe(true)
        }
      expect([app('GROUP', 'billing', 'READ'), app('GROUP', 'other', 'READ')]).toEqual([false, true])
    })

    it.each(NAMES.topics)(
      'can be removed for the topic %s alone, and a later run removes those of the other topics',
      async (topic) => {
        const cluster = openCluster(acls, { isSuperUser })
        await runFence(cluster, { lifts: { topics: [topic], groups: [] } })
        const app = authorizeByAcls(cluster, 'User:app')
        expect(NAMES.topics.filter((name) => app('TOPIC', name, 'WRITE'))).toEqual([topic])
        await runFence(cluster, { lifts: NAMES })
        expect(listAcls(cluster)).toEqual(acls.map(parseAcl))
      },
    )

    it('are all removed after a kill at any journal line and a resume', async () => {
      const whole = openCluster(acls, { isSuperUser })
      await runFence(whole, { lifts: NAMES })
      const { lines } = whole.store.find(whole.store.list()[0] ?? '').read()
      for (let line = 1; line < lines.length; line += 1) {
        const killed = openCluster(acls, { isSuperUser })
        killed.crashAfterLine(line)
        await runFence(killed, { lifts: NAMES }).catch(() => {})
        const [second, effects] = [killed.reboot(), killed.world.effects.length]
        await runFence(second, { lifts: NAMES, resumes: second.store.list()[0] })
        expect(listAcls(second), `line ${line}`).toEqual(acls.map(parseAcl))
        if (lines.slice(0, line).join().includes('record-fence'))
          expect(second.world.effects.slice(effects)).toEqual([])
      }
    })
  },
)

describe('the DENY ACLs that keep clients out during a restore', () => {
  it('are removed although each broker lists the ACLs in another order', async () => {
    const cluster = openCluster(APP)
    const { backup } = cluster.ports
    const [read, { security }] = [backup.acls, cluster.state]
    const acls: typeof read = (limit) => {
      security.acls = new Map([...(security.acls ?? [])].reverse())
      return read(limit)
    }
    Object.assign(backup, { acls })
    expect(await runFence(cluster, { lifts: NAMES })).toMatchObject({ isFenced: true })
    expect(new Set(listAcls(cluster))).toEqual(new Set(APP.map(parseAcl)))
  })

  it("are removed without removing an identical DENY ACL that belongs to the user's cluster or to the backup", async () => {
    const [own, saved] = ['DENY User:* ALL TOPIC orders', 'DENY User:* READ GROUP billing']
    const cluster = openCluster([own])
    await runFence(cluster, { lifts: NAMES, archives: await backUp(openCluster([saved])) })
    expect(listAcls(cluster)).toEqual([own, saved].map(parseAcl))
  })

  it("also deny the principals that the backup's ACLs name, before those ACLs are restored", async () => {
    const cluster = openCluster(KDR, { isSuperUser: false })
    await runFence(cluster, { archives: await backUp(openCluster(APP)) })
    expect(listAcls(cluster)).toContainEqual(parseAcl('DENY User:app ALL TOPIC orders'))
  })

  it('are removed by a later kdr backup restore, but only for the topics and groups that it restores', async () => {
    const store = createMemoryStore()
    const name = await backUpSimulation(await openSourceCluster(), store)
    const cluster = openSimulation({ topics: [], rights: { acls: APP.map(parseAcl) } })
    await runFence(cluster)
    expect((await executeRun(composeRestore(cluster, store, { name }).deps)).exit).toBe('ok')
    const app = authorizeByAcls(cluster, 'User:app')
    expect(NAMES.topics.filter((topic) => app('TOPIC', topic, 'WRITE'))).toEqual(['orders'])
    expect(app('GROUP', 'billing', 'READ')).toBe(true)
  })

  it.each([[APP], [[]]])(
    'are removed in two stages for a recreated topic, so that clients can see its new partitions before they may write: %j',
    async (acls) => {
      const cluster = openCluster(acls, { allowsEveryone: true })
      const [app, { restore }] = [authorizeByAcls(cluster, 'User:app', true), cluster.write]
      const { deleteAcls } = restore
      const stages = new Set<string>()
      restore.deleteAcls = async (...args) => {
        await deleteAcls(...args)
        stages.add(['DESCRIBE', 'WRITE'].filter((operation) => app('TOPIC', 'orders', operation)).join())
      }
      const whileFenced = async () => {
        await restore.deleteTopics(['orders'], NO_ABORT)
        await restore.createTopics([{ name: 'orders', partitions: 2, replicationFactor: 1, configs: {} }], NO_ABORT)
        stages.clear()
      }
      await runFence(cluster, { whileFenced, lifts: NAMES })
      expect([...stages].filter(Boolean)).toEqual(['DESCRIBE', 'DESCRIBE,WRITE'])
      expect(listAcls(cluster)).toEqual(acls.map(parseAcl))
    },
  )

  it('are left out of backups that are taken during the restore', async () => {
    const cluster = openCluster(APP)
    expect(await runFence(cluster)).toMatchObject({ isFenced: true })
    expect((await (await backUp(cluster))[0]?.metadata(NO_ABORT))?.acls).toEqual(APP.map(parseAcl))
  })

  it('still let a broker that is not a super user describe the topics', async () => {
    const cluster = openCluster([...APP, 'ALLOW User:b CLUSTER_ACTION CLUSTER', 'ALLOW User:b DESCRIBE TOPIC *'])
    expect(await runFence(cluster)).toMatchObject({ isFenced: true })
    expect(authorizeByAcls(cluster, 'User:b')('TOPIC', 'orders', 'DESCRIBE')).toBe(true)
  })

  it('also block clients of a cluster that allows everyone without ACLs, if kdr is a super user', async () => {
    const cluster = openCluster([], { allowsEveryone: true })
    await write(cluster)
    expect(await runFence(cluster)).toMatchObject({ isFenced: true })
    expect(authorizeByAcls(cluster, 'User:app', true)('TOPIC', 'orders', 'WRITE')).toBe(false)
  })

  it('are not created if kdr has access only because the cluster allows everyone while no ACL exists', async () => {
    const cluster = openCluster([], { isSuperUser: false, allowsEveryone: true })
    expect(await runFence(cluster, { archives: await backUp(openCluster(APP)) })).toMatchObject({ isFenced: false })
    expect(listAcls(cluster)).toEqual([])
  })

  it.each([
    ['no DENY stops User:*', [...KDR, ...APP, 'ALLOW User:* WRITE TOPIC orders'], false],
    ['every DENY would also stop kdr', KDR, false],
    ['it lacks Alter on the cluster', [...APP, ...KDR.slice(0, 2)], false],
    ['its records may be from a super user', [], true],
  ])('are not trusted to keep clients out if %s', async (why, acls, isSuperUser) => {
    const cluster = openCluster(acls, { isSuperUser })
    await write(cluster)
    expect(await runFence(cluster)).toMatchObject({ isFenced: false, why: expect.stringContaining(why) })
  })

  it('are not trusted if the topic grows despite them, not even in the next run', async () => {
    const cluster = openCluster(APP)
    expect((await runFence(cluster, { whileFenced: () => write(cluster) }))?.why).toContain('in spite of the DENY')
    expect(await runFence(cluster)).toMatchObject({ isFenced: false })
  })

  it('are removed again if they turn out to block kdr', async () => {
    const cluster = openCluster(KDR)
    const may = authorizeByAcls(cluster, 'User:CN=kdr')
    cluster.state.security.may = (type, name, operation) => name.startsWith('__kdr') || may(type, name, operation)
    expect((await runFence(cluster))?.why).toContain('also stopped kdr')
    expect(listAcls(cluster)).toEqual(KDR.map(parseAcl))
  })

  it('are not created if a Kubernetes operator would remove them', async () => {
    const cluster = openCluster(APP)
    const forecastAccess = async ({ acls }: { acls: unknown }) => ({ operator: 'the User Operator', removed: acls })
    Object.assign(cluster.ports.platform, { declarations: { forecastAccess } })
    expect((await runFence(cluster))?.why).toBe('the User Operator would remove the fence')
    expect(listAcls(cluster)).toEqual(APP.map(parseAcl))
  })

  it('need only two ACL entries for each of 10,000 topics', () => {
    const topics = Array.from({ length: 10_000 }, (_, at) => `topic-${at}`)
    const restored = topics.map((topic) => parseAcl(`ALLOW User:${topic} WRITE TOPIC ${topic}`))
    const deniable = restored.map(({ principal }) => principal)
    const input = { topics, groups: [], live: KDR.map(parseAcl), restored, deniable, knownTopics: [] }
    expect(planFenceAcls(input)).toHaveLength(20_000)
  })
})
