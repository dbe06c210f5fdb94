// The store has the backups of a lost cluster, and of the new one that a restore has filled.
import { readdirSync } from 'node:fs'
import { expect, it } from 'vitest'
import { useCommandLine } from '../command-line.ts'
import { produce } from '../lost-data-setup.ts'

const open = useCommandLine()

it('rehearses a complete loss with the own backup of the live cluster', async () => {
  const { store, deploy, kdr } = open()
  const succeed = async (line: string) => {
    const { code, text } = await kdr(line)
    expect(code, text).toBe(0)
    return text
  }
  const lost = deploy({ topics: [{ name: 'orders', partitions: 1, replicationFactor: 3, configs: {} }] })
  await produce(lost, ['orders'], 'a', 'b')
  await succeed('backup create')
  expect(deploy({ seed: 2, topics: [] }).state.clusterId).not.toBe(lost.state.clusterId)
  await succeed('backup restore latest all --allow change --restore-retention')
  await succeed('backup create')

  const names = readdirSync(store).flatMap((file) => /^(.*)\.manifest\.json$/.exec(file)?.[1] ?? [])
  expect(await succeed('recover complete-loss --dry-run --assume-failure')).toContain(`restore ${names.sort()[1]}`)
})
