// Archives made by the tar program, split as a connection may split them.
import { execFileSync } from 'node:child_process'
import { mkdirSync, rmSync, truncateSync, utimesSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { gzipSync } from 'node:zlib'
import { beforeAll, describe, expect, it } from 'vitest'
import {
  buildOneFileTar,
  createChunkCollector,
  readTarEntries,
  type TarEntry,
  type TarReadOptions,
} from '../../../../src/adapters/system/tar.ts'
import { createSuiteFolder } from '../../../helpers/temp-folder.ts'

const folder = createSuiteFolder('tar')
beforeAll(() => {
  const data = join(folder, 'data')
  mkdirSync(join(data, `${'long-'.repeat(40)}topic-0`), { recursive: true })
  writeFileSync(join(data, 'a-large'), Buffer.alloc(300_000, 7))
  writeFileSync(join(data, 'meta.properties'), 'broker.id=2\n')
})

const archive = (format: string): Buffer =>
  execFileSync('tar', ['-C', folder, `--format=${format}`, '--sort=name', '-c', 'data'])

/** Yields pieces of an odd size; `given` counts them. */
async function* pieces(whole: Buffer, given = { count: 0 }): AsyncGenerator<Buffer> {
  for (let at = 0; at < whole.length; at += 777) {
    given.count += 1
    yield whole.subarray(at, at + 777)
  }
}

const readAll = async (whole: Buffer, options?: TarReadOptions): Promise<readonly TarEntry[]> => {
  const found: TarEntry[] = []
  for await (const entry of readTarEntries(pieces(whole), options)) found.push(entry)
  return found
}

describe('reading a tar stream', () => {
  it.each(['ustar', 'pax', 'gnu'])('reads the %s format', async (format) => {
    const long = format === 'ustar' ? null : `data/${'long-'.repeat(40)}topic-0/`
    if (long === null) rmSync(join(folder, 'data', `${'long-'.repeat(40)}topic-0`), { recursive: true })
    const found: TarEntry[] = []
    for await (const entry of readTarEntries(pieces(archive(format)))) found.push(entry)
    if (long === null) mkdirSync(join(folder, 'data', `${'long-'.repeat(40)}topic-0`))
    expect(found.map(({ name }) => name)).toEqual([
      'data/',
      'data/a-large',
      ...(long === null ? [] : [long]),
      'data/meta.properties',
    ])
    expect(found[0]).toMatchObject({ folder: true, size: 0 })
    expect(found[1]).toMatchObject({ folder: false, size: 300_000 })
    // Too large to be an identity file: kdr skips its content.
    expect(found[1]?.content).toHaveLength(0)
    expect(found.at(-1)?.content.toString()).toBe('broker.id=2\n')
  })

  it('stops reading the input when the caller stops iterating', async () => {
    const given = { count: 0 }
    for await (const { name } of readTarEntries(pieces(archive('pax'), given))) if (name === 'data/') break
    expect(given.count).toBeLessThan(5)
  })

  it('stops at the end of a truncated archive, and rejects data that is not tar', async () => {
    const names: string[] = []
    for await (const { name } of readTarEntries(pieces(archive('pax').subarray(0, 100)))) names.push(name)
    expect(names).toEqual([])
    const rubbish = async () => {
      for await (const _ of readTarEntries(pieces(Buffer.alloc(2000, 65)))) names.push('rubbish')
    }
    await expect(rubbish()).rejects.toThrow('not tar')
    await expect(readAll(gzipSync(archive('pax')))).rejects.toThrow('not tar')
  })

  it('chooses no collector before the caller has taken the previous entry', async () => {
    const chosen: string[] = []
    const chooseCollector = (name: string) => {
      chosen.push(name)
      return null
    }
    for await (const { name } of readTarEntries(Readable.from([archive('pax')]), { chooseCollector }))
      expect(chosen.at(-1)).toBe(name)
    expect(chosen).toHaveLength(4)
  })

  it('misses the end mark only if it is required, but never yields half a file', async () => {
    const whole = await buildOneFileTar('one', Buffer.alloc(600, 1))
    const withoutMark = whole.subarray(0, -1024)
    expect(await readAll(whole, { requireEndMark: true })).toHaveLength(1)
    expect(await readAll(withoutMark)).toHaveLength(1)
    await expect(readAll(withoutMark, { requireEndMark: true })).rejects.toThrow('cut off')
    await expect(readAll(whole.subarray(0, 1024))).rejects.toThrow('cut off')
  })

  it('rounds a time down to its second', async () => {
    utimesSync(join(folder, 'data', 'meta.properties'), 1_700_000_000.75, 1_700_000_000.75)
    expect((await readAll(archive('pax'))).at(-1)?.modifiedAt).toBe(1_700_000_000_000)
  })

  it('reads the records of a sparse file, as ZooKeeper leaves its log', async () => {
    writeFileSync(join(folder, 'log.1'), 'records')
    truncateSync(join(folder, 'log.1'), 1 << 20)
    const sparse = execFileSync('tar', ['-C', folder, '--format=gnu', '--sparse', '-c', 'log.1'])
    const [log] = await readAll(sparse, { chooseCollector: createChunkCollector })
    expect([log?.name, log?.content.toString('latin1', 0, 7)]).toEqual(['log.1', 'records'])
  })
})

it('builds an archive of one file that the tar program reads', async () => {
  const input = await buildOneFileTar('input', Buffer.from('text'))
  expect(execFileSync('tar', ['-xO', 'input'], { input }).toString()).toBe('text')
  expect(execFileSync('tar', ['-tv'], { input }).toString()).toMatch(/^-rw-r--r-- /)
})
