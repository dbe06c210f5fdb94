import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { claimLabFolder, claimLabPorts, releaseLabPorts } from '../../../src/lab/setup-claims.ts'
import { createTestFolder } from '../../helpers/temp-folder.ts'

let temporary: string
const before = process.env.TMPDIR
beforeEach(() => {
  // Port claims are in the system's temporary folder. The test uses its own folder to avoid claims of other labs.
  temporary = createTestFolder('ports-test')
  process.env.TMPDIR = temporary
})
afterEach(() => {
  if (before === undefined) delete process.env.TMPDIR
  else process.env.TMPDIR = before
})

const lab = (name: string) => {
  mkdirSync(join(temporary, name), { recursive: true })
  return join(temporary, name)
}

it('gives each lab its own block of ports, even concurrently, and reuses a released block', async () => {
  const bases = await Promise.all(['a', 'b', 'c'].map((name) => claimLabPorts(lab(name), [1, 2])))
  expect(new Set(bases).size).toBe(3)
  for (const base of bases) expect((base - 19_000) % 50).toBe(0)
  releaseLabPorts(lab('a'))
  expect(await claimLabPorts(lab('d'), [1, 2])).toBe(bases[0])
  for (const name of ['b', 'c', 'd']) releaseLabPorts(lab(name))
  expect(existsSync(join(temporary, `kdr-ports-${process.getuid?.()}`))).toBe(false)
})

it('gives another block to a lab that cannot see the claims of the first, as that of another user', async () => {
  const first = await claimLabPorts(lab('a'), [1])
  process.env.TMPDIR = lab('other-user')
  expect(await claimLabPorts(lab('b'), [1])).not.toBe(first)
})

it('skips a block of ports in which one port is in use', async () => {
  const first = await claimLabPorts(lab('a'), [3])
  releaseLabPorts(lab('a'))
  const server = createServer()
  await new Promise<void>((resolve) => server.listen(first + 3, '127.0.0.1', resolve))
  try {
    expect(await claimLabPorts(lab('b'), [1, 3])).toBeGreaterThan(first)
  } finally {
    await new Promise((resolve) => server.close(resolve))
  }
})

it('if two kdr processes set up the same lab cluster at once, the second fails and the ports stay reserved for the first', async () => {
  const folder = join(temporary, 'raced')
  const write = (own: string) => writeFileSync(join(own, 'lab.json'), '{}')
  const winner = await claimLabPorts(folder, [1])
  await claimLabPorts(folder, [1])
  claimLabFolder(folder, 'raced', write)
  expect(() => claimLabFolder(folder, 'raced', write)).toThrow('lab raced is being set up by another kdr')
  expect(await claimLabPorts(lab('next'), [1])).not.toBe(winner)
})
