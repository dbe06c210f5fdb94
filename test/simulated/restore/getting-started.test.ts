// What the steps of docs/getting-started.md say before an incident holds in it: the permissions that kdr doctor
// confirms, and a rebuild after the trial restore.
import { describe, expect, it } from 'vitest'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { listRunnableBlocks } from '../../manual/pages.ts'
import { useCommandLine } from '../command-line.ts'
import { truncate } from '../lost-data-setup.ts'

const openCommandLine = useCommandLine()
const GRANTS = '--allow restart,change,stop,delete,lose-data --confirm prod --accept-loss all'
const [, TRIAL_RESTORE = ''] =
  /^kdr (backup restore .*)$/m.exec(listRunnableBlocks('docs/getting-started.md').join('')) ?? []

/** Stages a cluster with a consumer group and a backup. */
const stage = async () => {
  const { kdr, deploy } = openCommandLine()
  const cluster = deploy({
    topics: ['__consumer_offsets', 'orders', 'payments'].map((name) => ({ name, partitions: 1 })),
  })
  const { kafka, restore } = cluster.write
  const run = async (code: number, line: string, machine?: string) => {
    const result = await kdr(line, machine)
    expect(result.code, `kdr ${line}: ${result.text}`).toBe(code)
    return result.text
  }
  const produce = (topic: string) =>
    kafka.append({ topic, partition: 0 }, [{ key: null, value: Buffer.from('x') }], NO_ABORT)
  for (const topic of ['orders', 'orders', 'payments']) await produce(topic)
  await restore.deleteRecords([{ topic: 'orders', partition: 0, before: 1n }], NO_ABORT)
  const offset = { topic: 'orders', partition: 0, offset: 2n, leaderEpoch: -1, metadata: null }
  await restore.commitOffsets('billing', [offset], NO_ABORT)
  await run(0, 'backup create')
  return { ...cluster, kdr, run, produce, remove: (topic: string) => restore.deleteTopics([topic], NO_ABORT) }
}

describe('kdr doctor', () => {
  it.each([
    ['CREATE', 'orders', 'Create on topic orders'],
    ['WRITE', 'orders', 'Write on topic orders'],
    ['DELETE', 'orders', 'Delete on topic orders'],
    ['READ', 'billing', 'Read on group billing'],
  ])('warns that %s on %s is missing, for which kdr recover topic is refused', async (denied, on, words) => {
    const { state, run, remove } = await stage()
    state.security.may = (resource, name, operation) => operation !== denied || (name !== on && resource !== 'CLUSTER')
    const report = await run(0, 'doctor')
    expect(report).toContain(`a restore and kdr recover topic would lack ${words}`)
    expect(report).toContain('a restore may be refused')

    const { may } = state.security
    state.security.may = () => true
    await remove('orders')
    state.security.may = may
    expect(await run(5, `recover topic orders ${GRANTS}`)).toContain(`this restore needs: ${words}`)
  })

  it('warns if kdr may not restore the topic of the Schema Registry', async () => {
    const { state, run, write } = await stage()
    await write.restore.createTopics([{ name: '_schemas', partitions: 1, replicationFactor: 3, configs: {} }], NO_ABORT)
    state.security.may = (_, name, operation) => operation !== 'DELETE' || name !== '_schemas'
    expect(await run(0, 'doctor')).toContain('would lack Delete on topic _schemas')
  })

  it('passes a login that has every permission', async () => {
    const report = await (await stage()).run(0, 'doctor')
    expect(report).toMatch(
      /PASS Permissions for a restore: kdr may restore the cluster's 2 topics and \d consumer group/,
    )
    expect(report).not.toContain('may be refused')
  })
})

describe('a rebuild from another machine, after the trial restore', () => {
  type Cluster = Awaited<ReturnType<typeof stage>>
  const rebuildAfter = async (code: number, change: (cluster: Cluster) => Promise<unknown>, deleted: string) => {
    const cluster = await stage()
    await cluster.run(0, TRIAL_RESTORE)
    await change(cluster)
    await cluster.run(0, 'backup create --incremental')
    await cluster.remove(deleted)
    await cluster.run(0, 'backup create --incremental')
    await cluster.faults.inject('lose-everything', {}, NO_ABORT)
    return cluster.run(code, `recover complete-loss ${GRANTS}`, 'other')
  }

  it('exits 0 if the trial topic was deleted, and names it', async () => {
    expect(await rebuildAfter(0, async () => {}, 'trial.orders')).toContain(
      '1 deleted copy from a restore (trial.orders)',
    )
  })

  it('exits 20 if a client had written to the deleted trial topic', async () => {
    const write = ({ produce }: Cluster) => produce('trial.orders')
    expect(await rebuildAfter(20, write, 'trial.orders')).toContain('trial.orders was deleted after')
  })

  it('exits 20 if the deleted topic only had the name of the trial topic', async () => {
    const recreate = async ({ remove, write, produce }: Cluster) => {
      await remove('trial.orders')
      const topic = { name: 'trial.orders', partitions: 1, replicationFactor: 3, configs: {} }
      await write.restore.createTopics([topic], NO_ABORT)
      await produce('trial.orders')
    }
    expect(await rebuildAfter(20, recreate, 'trial.orders')).toContain('trial.orders was deleted after')
  })

  it('exits 20 for a deleted copy that had the truncated records of its original', async () => {
    const giveUpRecords = async (cluster: Cluster) => {
      truncate(cluster, ['orders'], 0)
      await cluster.run(0, 'assess --accept-reset')
      await cluster.run(0, 'backup create')
    }
    expect(await rebuildAfter(20, giveUpRecords, 'trial.orders')).toContain('trial.orders was deleted after')
  })

  it('exits 20 for the deleted original, and for its copy, which had the last of its records', async () => {
    const text = await rebuildAfter(20, ({ remove }) => remove('orders'), 'trial.orders')
    for (const topic of ['orders', 'trial.orders']) expect(text).toContain(` ${topic} was deleted after`)
  })
})
