// What kdr does with the backups of a lost cluster once a restore has filled a new one, without kdr protect.
import { readdirSync } from 'node:fs'
import { expect, it } from 'vitest'
import { useCommandLine } from '../command-line.ts'
import { produce } from '../lost-data-setup.ts'

const open = useCommandLine()

/** The lost cluster has two full backups, and the new one has one. */
const rebuild = async () => {
  const { store, deploy, kdr } = open()
  const succeed = async (line: string) => {
    const { code, out, text } = await kdr(line)
    expect(code, text).toBe(0)
    return out
  }
  const lost = deploy({ topics: [{ name: 'orders', partitions: 1, replicationFactor: 3, configs: {} }] })
  await produce(lost, ['orders'], 'a', 'b')
  await succeed('backup create')
  await succeed('backup create')
  const cluster = deploy({ seed: 2, topics: [] })
  expect(cluster.state.clusterId).not.toBe(lost.state.clusterId)
  await succeed('backup restore latest all --allow change --restore-retention')
  await succeed('backup create')
  const names = readdirSync(store).flatMap((file) => /^(.*)\.manifest\.json$/.exec(file)?.[1] ?? [])
  return { cluster, kdr, succeed, names: names.sort() }
}

it('rehearses a complete loss with the own backup of the live cluster, also after its brokers have restarted', async () => {
  const { cluster, kdr, names } = await rebuild()
  for (const broker of cluster.state.brokers) broker.startedAt = cluster.ports.clock.now()
  const { code, text } = await kdr('recover complete-loss --dry-run --assume-failure')
  expect(code, text).toBe(0)
  expect(text).toContain(names[2])
  expect(text).not.toContain(names[1])
})
