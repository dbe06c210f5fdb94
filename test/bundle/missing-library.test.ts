// A copy of the built kdr for whose platform npm has installed no binary of a library.
import { spawnSync } from 'node:child_process'
import { cpSync, existsSync, mkdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { openDirectoryStore } from '../../src/adapters/directory/open-directory.ts'
import { CODEC_LZ4 } from '../../src/model/batches/compression.ts'
import { makeNoise, makeRawBatch, type SampleArchiveOptions, writeSampleArchive } from '../helpers/sample-archive.ts'
import { createTestFolder } from '../helpers/temp-folder.ts'

const ROOT = join(import.meta.dirname, '..', '..')

/** Copies kdr with its packages, except the binaries whose names have `missing` in them. */
const copyKdrWithout = (missing: string) => {
  const home = createTestFolder('missing-library')
  const locked: Record<string, { dev?: true; os?: unknown }> = JSON.parse(
    readFileSync(join(ROOT, 'package-lock.json'), 'utf8'),
  ).packages
  const packages = Object.entries(locked).flatMap(([folder, { dev, os }]) =>
    folder === '' || dev || (os && folder.includes(missing)) || !existsSync(join(ROOT, folder)) ? [] : folder,
  )
  for (const each of ['bin', 'dist', 'package.json', ...packages])
    cpSync(join(ROOT, each), join(home, 'kdr', each), { recursive: true, filter: (file) => !file.endsWith('.map') })

  const env = { HOME: home, PATH: '', DOCKER_HOST: `unix://${join(home, 'no-docker.sock')}` }
  const run = (line: string) => {
    const args = ['kdr/bin/kdr.js', ...line.split(' ')]
    const { status, stdout, stderr } = spawnSync(process.execPath, args, { cwd: home, env, encoding: 'utf8' })
    return { code: status, text: (stdout + stderr).replaceAll(/\s+/g, ' ') }
  }
  const writeBackup = async (options: Omit<SampleArchiveOptions, 'store'>) => {
    mkdirSync(join(home, 'store'))
    await writeSampleArchive({ store: openDirectoryStore({ path: join(home, 'store') }), ...options })
  }
  return { run, writeBackup }
}

const lz4Batch = (base: bigint, count: number) => makeRawBatch(base, count, makeNoise('lz4', 100), CODEC_LZ4)

it.each<[string, string, Omit<SampleArchiveOptions, 'store'>]>([
  ['zstd', '@toondepauw/node-zstd', { compression: 'zstd' }],
  ['lz4', 'lz4-napi', { batch: lz4Batch }],
  ['crc32', '@node-rs/crc32', {}],
])('fails kdr doctor without the binary of %s, and calls no backup corrupt for it', async (missing, name, backup) => {
  const { run, writeBackup } = copyKdrWithout(missing)
  await writeBackup(backup)
  for (const line of ['doctor', 'backup verify latest --store store --level record']) {
    const { code, text } = run(line)
    expect(code, text).toBe(1)
    expect(text).toContain(`the npm package ${name} has no binary for this machine`)
    expect(text).toContain('without --omit=optional')
    expect(text).not.toMatch(/bug in kdr|corrupt/i)
  }
})

it('recovers a broker without the binary of a codec', () => {
  const { code, text } = copyKdrWithout('zstd').run('drill single-broker --simulated')
  expect(code, text).toBe(0)
})
