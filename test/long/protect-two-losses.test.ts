// One kdr protect runs through several complete losses of a real broker.
import { expect, it, onTestFinished } from 'vitest'
import { expectExit, flattenOutput } from '../real/kdr-run.ts'
import { startLosableNode } from '../real/live-clients/losable-node.ts'
import { RECOVER } from '../real/live-clients/outage.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'

it('a second loss brings back what was written after a rebuild with --to-time', { timeout: 900_000 }, async () => {
  const node = await startLosableNode([])
  const writeAndWait = async (command: string) => {
    await node.fill('orders', command)
    const writtenAt = Date.now()
    await waitUntil('a backup has the records', async () => {
      // An idle cluster gets no backup, and the last one may have begun a moment too early.
      await node.fill('ticks', 'echo 0')
      const { backups } = JSON.parse((await node.kdr(['backup', 'list', '--output', 'json'])).out)
      return backups.some(({ date }: { readonly date: string }) => Date.parse(date) > writtenAt)
    })
  }
  const topics = ['orders', 'ticks'].map((name) => ({ name, partitions: 1, replicationFactor: 1, configs: {} }))
  await node.kafka.createTopics(topics, newDeadline())
  await node.fill('orders', 'seq 3')
  const toTime = new Date().toISOString()
  const protect = node.kdr(['protect', '--every', '3s'], {
    started: (child) =>
      onTestFinished(async () => {
        child.kill()
        await protect
      }),
  })
  await writeAndWait('seq 1000 2000')

  await node.lose()
  const first = expectExit(await node.kdr([...RECOVER, '--to-time', toTime]), 0)
  expect(flattenOutput(first)).toContain('Backups: kdr protect is running again')
  await writeAndWait('seq 4 6')

  await node.lose()
  expectExit(await node.kdr(RECOVER), 0)
  expect(await node.readNumbers('orders')).toEqual([1, 2, 3, 4, 5, 6])
})
