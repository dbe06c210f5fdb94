// A kdr protect waits as a standby only behind one that protects the same cluster.
import { expect, it } from 'vitest'
import { storeLockedError } from '../../../../src/adapters/stores/objects.ts'
import { createProtectTasks, runProtector } from '../../../../src/backup/protect/protector.ts'
import { createStandbyCheck, formatProtectHolder } from '../../../../src/backup/protect/standby.ts'
import { FakeCluster, makeBatch, makeFakePartition } from '../../../helpers/fake-cluster.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { ProtectProcess } from '../../../helpers/protect-process.ts'
import { appendBatch } from '../../../helpers/protected-store.ts'

/** Starts the kdr protect of prod, and prepares a second one with this name. */
const start = async (name: string, holder = formatProtectHolder('prod')) => {
  const active = new ProtectProcess({ keepFull: 1 })
  const orders = makeFakePartition(makeBatch(0, 10))
  active.cluster.topic('orders', orders)
  await active.round()

  const refusal = storeLockedError('the store', { holder, user: 'ann', host: 'h', pid: 1, since: 0 }, '')
  const cluster = Object.assign(new FakeCluster(), { clusterId: active.cluster.clusterId })
  const { setup: first, status } = active.tasks
  const store = { ...active.store, lease: () => Promise.reject(refusal) }
  const setup = {
    ...first,
    cluster: name,
    options: { ...first.options, holder: formatProtectHolder(name) },
    ports: { ...first.ports, backup: cluster.backup, store },
  }
  const { view, rounds } = createProtectTasks(setup, status)
  const check = createStandbyCheck(setup, view)
  return {
    cluster,
    setup,
    run: () => runProtector(setup, status, NO_ABORT),
    look: () => rounds.observeStore(NO_ABORT).then(() => check(refusal, NO_ABORT)),
    backUp: () => {
      appendBatch(orders, 10)
      return active.round()
    },
  }
}

it('exits at once behind the kdr protect of another cluster', async () => {
  const { cluster, run } = await start('staging')
  cluster.clusterId = 'other'
  await expect(run()).rejects.toMatchObject({
    exit: 'locked',
    message: expect.stringMatching(/would never back up staging: the store is locked by kdr protect of prod/),
    hint: expect.stringContaining('give staging a store of its own'),
  })
})

it.each([formatProtectHolder('prod'), 'kdr protect'])(
  'exits after the next backup of another cluster if the holder is "%s"',
  async (holder) => {
    const { cluster, look, backUp } = await start('prod', holder)
    cluster.clusterId = 'other'
    await look()
    await look()
    await backUp()
    await expect(look()).rejects.toMatchObject({ exit: 'locked' })
  },
)

it('waits behind the same cluster under another name', async () => {
  const { look, backUp } = await start('localhost:9092')
  await look()
  await backUp()
  await expect(look()).resolves.toBeUndefined()
})

it('keeps waiting under another name while its cluster does not answer', async () => {
  const { setup, look } = await start('localhost:9092')
  setup.ports.backup = { ...setup.ports.backup, topics: () => Promise.reject(new Error('no broker answers')) }
  await expect(look()).resolves.toBeUndefined()
})

it.each(['prod', 'localhost:9092'])('keeps waiting as %s while its cluster is rebuilt', async (name) => {
  const { cluster, look, backUp } = await start(name)
  await look()
  await backUp()
  cluster.clusterId = 'rebuilt'
  await look()
  await expect(look()).resolves.toBeUndefined()
})
