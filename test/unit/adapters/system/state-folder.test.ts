// What kdr reports if it cannot write to the state folder, and which other folder it accepts.
import fs from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { createFileLock } from '../../../../src/adapters/system/file-lock.ts'
import { createFileRunStore } from '../../../../src/adapters/system/run-store.ts'
import { checkStateFolderWritable, isOnMemoryFileSystem } from '../../../../src/adapters/system/state-folder.ts'
import { createTestFolder } from '../../../helpers/temp-folder.ts'

let root = ''
beforeEach(() => {
  root = createTestFolder('room')
})
afterEach(() => {
  vi.restoreAllMocks()
})

const full = async (code: string) => {
  const fail = () => {
    throw Object.assign(new Error(`${code}: write`), { code })
  }
  const handle = await fs.promises.open(root)
  vi.spyOn(Object.getPrototypeOf(handle), 'writeFile').mockImplementation(fail)
  await handle.close()
  vi.spyOn(fs, 'writeSync').mockImplementation(fail)
}
const thrownBy = (act: () => unknown): unknown => {
  try {
    return act()
  } catch (error) {
    return error
  }
}
const target = { platform: 'process' as const, cluster: 'prod', identity: 'here' }

it.each([
  ['ENOSPC', 'is full'],
  ['EROFS', 'is read-only'],
])(
  'kdr names its state folder in the error if a write fails with %s, and leaves no files behind',
  async (code, words) => {
    await full(code)
    const refused = {
      message: expect.stringContaining(`the state folder ${root} ${words}`),
      hint: expect.stringContaining('XDG_STATE_HOME='),
    }
    expect(thrownBy(() => createFileRunStore(root).create('one'))).toMatchObject({
      code: 'run-store-unwritable',
      ...refused,
    })
    expect(checkStateFolderWritable(root)).toMatchObject(refused)
    await expect(createFileLock(root).acquire(target, 'one', null)).rejects.toMatchObject({
      code: 'lock-unwritable',
      ...refused,
    })
    expect(fs.readdirSync(join(root, 'runs'))).toEqual([])
    expect(fs.readdirSync(join(root, 'locks'))).toEqual([])
    expect(fs.readdirSync(root).sort()).toEqual(['locks', 'runs'])
  },
)

it('kdr does not save evidence files, such as logs, if the disk is so full that the journal needs the remaining space', () => {
  const run = createFileRunStore(root).create('one')
  vi.spyOn(fs, 'statfsSync').mockReturnValue({ bavail: 5, bsize: 4096, type: 0 } as never)
  expect(thrownBy(() => run.evidence('survey.json', 'x'))).toMatchObject({ code: 'no-room' })
  expect(fs.existsSync(join(run.path, 'evidence'))).toBe(false)
})

it('distinguishes a folder on an in-memory file system from other folders', {
  skip: !fs.existsSync('/dev/shm'),
}, () => {
  expect(isOnMemoryFileSystem('/dev/shm/not/there/yet')).toBe(true)
  expect(isOnMemoryFileSystem('/proc')).toBe(false)
})
