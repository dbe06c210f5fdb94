// Tests beyond the contract: processes that have really exited, races, and damaged files.
import { execFile, spawnSync } from 'node:child_process'
import fs from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { beforeEach, expect, it } from 'vitest'
import { createFileLock } from '../../../../src/adapters/system/file-lock.ts'
import type { TargetIdentity } from '../../../../src/model/node.ts'
import { getSourceUrl } from '../../../helpers/from-source.ts'
import { createTestFolder } from '../../../helpers/temp-folder.ts'

const TARGET: TargetIdentity = { platform: 'process', cluster: 'lab', identity: '/labs/lab#1' }
const TAKE = `import(process.argv[1]).then(async ({ createFileLock }) => {
  try { console.log((await createFileLock(process.argv[2]).acquire(${JSON.stringify(TARGET)}, process.argv[3], null)).holder.fence) }
  catch (error) { console.log(error.code) }
})`

let root = ''
beforeEach(() => {
  root = createTestFolder('lock')
})

const taking = (run: string): readonly string[] => ['-e', TAKE, getSourceUrl('adapters/system/file-lock.ts'), root, run]
/** Takes the lock in a separate process, which exits without releasing it. */
const crashWith = (run: string): string => spawnSync(process.execPath, taking(run), { encoding: 'utf8' }).stdout.trim()

const codeOf = async (work: () => unknown): Promise<string> => {
  try {
    await work()
    return 'none'
  } catch (error) {
    return (error as { code: string }).code
  }
}

it('a file lock shows that its holder has crashed, and can then be acquired again only to resume the same run', async () => {
  expect(crashWith('one')).toBe('1')
  const lock = createFileLock(root)
  expect(await lock.inspect(TARGET)).toMatchObject({ alive: false, holder: { run: 'one', fence: 1 } })
  expect(await codeOf(() => lock.acquire(TARGET, 'two', null))).toBe('locked')
  expect(await codeOf(() => lock.acquire(TARGET, 'two', 'other'))).toBe('locked')
  expect((await lock.acquire(TARGET, 'one', null)).holder.fence).toBe(2)
})

it('a file lock can be taken over explicitly, and its previous holder then loses it', async () => {
  const lock = createFileLock(root)
  const first = await lock.acquire(TARGET, 'one', null)
  expect(await codeOf(() => lock.acquire(TARGET, 'one', null))).toBe('locked')
  const second = await lock.acquire(TARGET, 'two', 'one')
  expect(await codeOf(() => first.check())).toBe('lock-lost')
  await first.release()
  second.check()
  await second.release()
  expect(await lock.inspect(TARGET)).toBeNull()
})

it('a file lock gives each new holder a higher fencing token', async () => {
  const lock = createFileLock(root)
  const tokens: number[] = []
  for (const run of ['one', 'two', 'three']) {
    const held = await lock.acquire(TARGET, run, null)
    await held.release()
    tokens.push(held.holder.fence)
  }
  expect(tokens).toEqual([1, 2, 3])
})

it('keeps a separate lock for each cluster', async () => {
  const lock = createFileLock(root)
  await lock.acquire(TARGET, 'one', null)
  expect((await lock.acquire({ ...TARGET, identity: 'other' }, 'two', null)).holder.fence).toBe(1)
})

it('grants the lock to exactly one of many competing processes', async () => {
  const attempts = Array.from({ length: 6 }, (_, index) =>
    promisify(execFile)(process.execPath, taking(`run-${index}`)),
  )
  const said = (await Promise.all(attempts)).map(({ stdout }) => stdout.trim()).sort()
  expect(said).toEqual(['1', 'locked', 'locked', 'locked', 'locked', 'locked'])
  expect(fs.readdirSync(join(root, 'locks')).filter((name) => !/\.(lock|fence)$/.test(name))).toEqual([])
})

it.each([
  ['is truncated', () => '{'],
  ['has no timestamp', (text: string) => text.replace('"since"', '"until"')],
  ['has an invalid timestamp', (text: string) => text.replace(/"since":\d+/, '"since":1e300')],
])('does not treat the lock as free if its file %s', async (_, damage) => {
  const lock = createFileLock(root)
  await lock.acquire(TARGET, 'one', null)
  const [name = ''] = fs.readdirSync(join(root, 'locks')).filter((each) => each.endsWith('.lock'))
  const path = join(root, 'locks', name)
  fs.writeFileSync(path, damage(fs.readFileSync(path, 'utf8')))
  expect(await codeOf(() => lock.acquire(TARGET, 'two', null))).toBe('lock-unreadable')
})
