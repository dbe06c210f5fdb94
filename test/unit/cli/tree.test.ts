// What the command tree makes of arguments before a command runs.
import { expect, it } from 'vitest'
import { buildCommandTree } from '../../../src/cli/tree.ts'

it('takes the longest time that kdr itself waits for shard 1', async () => {
  const given: unknown[] = []
  const program = buildCommandTree('0', async (_, command) => void given.push(command.opts()['shardTimeout']))
  await program.parseAsync(['backup', 'restore', 'latest', 'all', '--shard', '2/4', '--shard-timeout', '24h'], { from: 'user' })
  expect(given).toEqual([24 * 60 * 60 * 1000])
})
