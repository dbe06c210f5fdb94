// The shell in a container or on a host, and kdr on its own machine, give a folder the same id.
import { execFileSync } from 'node:child_process'
import { expect, it } from 'vitest'
import {
  FILE_SYSTEM_ID_FUNCTION,
  parseFileSystemId,
  readFileSystemId,
} from '../../../../src/adapters/system/file-system-id.ts'

const readByShell = (path: string) =>
  parseFileSystemId(execFileSync('sh', ['-c', `${FILE_SYSTEM_ID_FUNCTION}file_system_id "$1"`, 'kdr', path]).toString())

it.runIf(process.platform === 'linux')('gives folders the same id exactly if they are on one file system', async () => {
  const [proc, self, dev] = ['/proc', '/proc/self', '/dev'].map(readByShell)
  expect(proc).toEqual({ fileSystem: expect.any(String) })
  expect(self).toEqual(proc)
  expect(dev).not.toEqual(proc)
  expect(await readFileSystemId('/proc')).toEqual(proc)
  expect(readByShell('/no/such/folder')).toEqual({})
})
