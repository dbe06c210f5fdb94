// The uses of --from-time that kdr refuses before it reads the store or the cluster.
import { afterAll, expect, it } from 'vitest'
import { createKdrRunner } from '../../../../helpers/kdr.ts'

const kdr = createKdrRunner()
afterAll(() => kdr.remove())

it.each([
  ['all', 'only into a copy'],
  ['all --topic-prefix=', 'only into a copy'],
  ['all --topic-prefix copy. --existing recreate', 'never replaces a topic'],
  ['metadata --topic-prefix copy.', 'metadata has none'],
  ['all --topic-prefix copy. --to-time 2026-11-23T01:00:00Z', 'is later than --to-time'],
])('refuses --from-time in a restore of %s', async (words, says) => {
  const command = `backup restore latest ${words} --from-time 2026-11-23T02:00:00Z --store ${kdr.home}`
  expect(await kdr(command.split(' '))).toMatchObject({ code: 2, err: expect.stringContaining(says) })
})
