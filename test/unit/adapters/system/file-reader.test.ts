// Files that the operator names: kdr reads them completely, or refuses them before they fill the memory.
import { closeSync, ftruncateSync, openSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeEach, expect, it } from 'vitest'
import { createFileReader } from '../../../../src/adapters/system/file-reader.ts'
import { createTestFolder } from '../../../helpers/temp-folder.ts'

let folder = ''
beforeEach(() => {
  folder = createTestFolder('files')
})

it('reads a file unchanged, as text and as bytes', async () => {
  const path = join(folder, 'schemas.json')
  writeFileSync(path, 'Größe\n')
  expect(await createFileReader().read(path)).toBe('Größe\n')
  expect(await createFileReader().bytes(path)).toEqual(Buffer.from('Größe\n'))
})

it('strips a byte-order mark, and rejects text that is neither UTF-8 nor UTF-16', async () => {
  const path = join(folder, 'schemas.json')
  writeFileSync(path, '\ufeff{}')
  expect(await createFileReader().read(path)).toBe('{}')
  writeFileSync(path, '\ufeff{}', 'utf16le')
  expect(await createFileReader().read(path)).toBe('{}')
  writeFileSync(path, Buffer.from('Größe', 'latin1'))
  await expect(createFileReader().read(path)).rejects.toMatchObject({
    code: 'file-unreadable',
    message: expect.stringContaining('not UTF-8'),
  })
})

it('rejects a 3 GB file without loading it, and rejects a folder', async () => {
  const path = join(folder, 'huge')
  const file = openSync(path, 'w')
  ftruncateSync(file, 3e9)
  closeSync(file)
  const before = process.memoryUsage().arrayBuffers
  await expect(createFileReader().read(path)).rejects.toMatchObject({
    code: 'file-unreadable',
    exit: 'usage',
    message: expect.stringContaining('more than 512 MiB'),
  })
  expect(process.memoryUsage().arrayBuffers - before).toBeLessThan(1 << 20)
  await expect(createFileReader().bytes(folder)).rejects.toMatchObject({ code: 'file-unreadable', exit: 'usage' })
})
