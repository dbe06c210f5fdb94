// A platform for which npm has installed no binary of a codec.
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { build } from 'esbuild'
import { expect, it } from 'vitest'
import { createTestFolder } from '../../helpers/temp-folder.ts'

it('preloads the codecs without their libraries, and fails only at the use of one', async () => {
  // Node finds no package from this folder.
  const outfile = join(createTestFolder('missing-codec'), 'main.mjs')
  const contents = `
    import { compressRecords, loadAllCodecs } from '../../../src/model/batches/compression.ts'
    loadAllCodecs()
    console.log('preloaded')
    compressRecords(4, Buffer.from('record'))`
  const stdin = { contents, resolveDir: import.meta.dirname }
  await build({ stdin, outfile, bundle: true, format: 'esm', platform: 'node' })
  await expect(promisify(execFile)(process.execPath, [outfile], { env: {} })).rejects.toMatchObject({
    stdout: 'preloaded\n',
    stderr: expect.stringMatching(/Cannot find module .*zstd/),
  })
})
