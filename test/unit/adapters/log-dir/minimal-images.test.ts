// Runs the disk scripts with only the programs that minimal images have.
import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { appendFileSync, mkdirSync, readFileSync, truncateSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { describe, expect, it } from 'vitest'
import { buildDiskCommand, parseDiskScriptOutput } from '../../../../src/adapters/kubernetes/disks/contents.ts'
import { archiveFolderByShell } from '../../../../src/adapters/log-dir/archive-by-shell.ts'
import { copyReplicasByShell } from '../../../../src/adapters/log-dir/copy-replicas.ts'
import { moveAsideByShell, readDataFilesByShell } from '../../../../src/adapters/log-dir/data-files.ts'
import {
  deleteLeftoversByShell,
  measureDiskUsageByShell,
} from '../../../../src/adapters/log-dir/disk-usage-by-shell.ts'
import { createShellInstaller, installZkData } from '../../../../src/adapters/log-dir/install-files.ts'
import { listMetadataDirByShell } from '../../../../src/adapters/log-dir/metadata-log.ts'
import { readReplicasByShell } from '../../../../src/adapters/log-dir/replicas-by-shell.ts'
import type { DiskShell } from '../../../../src/adapters/log-dir/shell.ts'
import { readFileSystemId } from '../../../../src/adapters/system/file-system-id.ts'
import { MIB } from '../../../../src/units.ts'
import { updateBatchCrc } from '../../../helpers/batches.ts'
import { IMAGE_KINDS, openImageShell } from '../../../helpers/image-shell.ts'
import { createTestFolder } from '../../../helpers/temp-folder.ts'

const SEGMENT = `orders-0/${'0'.repeat(20)}.log`

/** Returns a batch with one record at offset 0. */
const buildBatch = (): Buffer => {
  const batch = Buffer.concat([Buffer.alloc(61), randomBytes(40_000)])
  batch.writeInt32BE(batch.length - 12, 8)
  return updateBatchCrc(batch.fill(2, 16, 17))
}

const createLogDir = (files: Readonly<Record<string, string | Buffer>>): string => {
  const root = createTestFolder('disk')
  for (const [name, content] of Object.entries({ 'meta.properties': 'broker.id=1\n', ...files })) {
    mkdirSync(dirname(join(root, name)), { recursive: true })
    writeFileSync(join(root, name), content)
  }
  return root
}

describe.for(IMAGE_KINDS)('the disk scripts with the programs of %s', (kind) => {
  it('read only the end of a long segment', async (context) => {
    const shell = openImageShell(kind, context)
    const index = Buffer.alloc(10 * MIB)
    index.writeUInt32BE(1, 0)
    index.writeUInt32BE(256 * MIB + 5, 4)
    const root = createLogDir({ [SEGMENT]: '', [SEGMENT.replace(/log$/, 'index')]: index })
    truncateSync(join(root, SEGMENT), 256 * MIB + 5)
    appendFileSync(join(root, SEGMENT), buildBatch())

    // Linux adds the bytes that a program has read to the count of its parent.
    let bytesRead = 0
    const run: DiskShell = async (argv) => {
      const result = await shell(['sh', '-c', '"$@" && cat /proc/$$/io >&2', 'test', ...argv])
      bytesRead += Number(/rchar: (\d+)/.exec(result.stderr)?.[1] ?? context.skip('needs /proc/PID/io'))
      return result
    }
    expect(await readReplicasByShell(run, [root])).toMatchObject([{ end: 1 }])
    expect(await readDataFilesByShell(run, [root])).toMatchObject([
      { folders: [{ files: [{ bytes: 256 * MIB + 40_066 }] }] },
    ])
    expect(bytesRead).toBeGreaterThan(40_000)
    expect(bytesRead).toBeLessThan(4 * MIB)
  })

  it('copy a replica, but not one that was changed on the way', async (context) => {
    const run = openImageShell(kind, context)
    const from = createLogDir({ [SEGMENT]: buildBatch(), 'orders-0/leader-epoch-checkpoint': '0\n1\n0 0\n' })
    const to = createLogDir({ [SEGMENT]: '' })
    const copy = (write: DiskShell) =>
      copyReplicasByShell(
        { run, paths: [from] },
        { run: write, paths: [to], requireStopped: async () => {} },
        { folders: [{ name: 'orders-0', end: 1, modifiedAt: null, replaces: null }], onProgress: () => {} },
      )
    await expect(copy((argv, input) => run(argv, input?.fill(7, 0, 1)))).rejects.toThrow('differs from the bytes')
    expect(await copy(run)).toMatchObject({ failures: [] })
    execFileSync('diff', ['-r', join(from, 'orders-0'), join(to, 'orders-0')])
  })

  it('archive a folder so that tar unpacks the same files', async (context) => {
    const run = openImageShell(kind, context)
    const root = createLogDir({
      'version-2/log.1': Buffer.alloc(16 * MIB + 3, 'abcdefg'),
      '.lock': '',
      [`a b/${'x'.repeat(150)}`]: 'long',
    })
    const unpacked = createTestFolder('unpacked')
    execFileSync('tar', ['-xzf', '-', '-C', unpacked], { input: await buffer(archiveFolderByShell(run, root)) })
    execFileSync('diff', ['-r', root, unpacked])
    await expect(buffer(archiveFolderByShell(run, `${root}/nowhere`))).rejects.toMatchObject({
      code: 'data-unreachable',
    })
  })

  it('describe, measure, clear, move and install files', async (context) => {
    const run = openImageShell(kind, context)
    const root = createLogDir({
      [SEGMENT]: 'a',
      [`${SEGMENT}.deleted`]: 'b',
      '__cluster_metadata-0/quorum-state': '{}',
    })
    expect(parseDiskScriptOutput(await run(buildDiskCommand([root])))).toMatchObject([
      { entries: ['orders-0'], ...(await readFileSystemId(root)) },
    ])
    expect(await listMetadataDirByShell(run, root)).toMatchObject({ files: [{ name: 'quorum-state', size: 2 }] })
    expect(await measureDiskUsageByShell(run, [root])).toMatchObject({ leftovers: [{ count: 1 }] })
    expect((await deleteLeftoversByShell(run, [root])).bytes).toBeGreaterThan(0)
    const [kept] = await moveAsideByShell(run, [{ dir: root, names: [SEGMENT] }])
    expect(readFileSync(`${kept}/${SEGMENT}`, 'utf8')).toBe('a')
    await installZkData(createShellInstaller(run), { data: root, log: root }, [
      { name: 'log.1', content: Buffer.from('c') },
    ])
    expect(readFileSync(`${root}/version-2/log.1`, 'utf8')).toBe('c')
  })
})

it('reports no disk as empty in an image without grep and sed', async (context) => {
  const run = openImageShell('ubi-micro', context, ['grep', 'sed'])
  const root = createLogDir({ [SEGMENT]: buildBatch(), '__cluster_metadata-0/quorum-state': '{}' })
  const described = await run(buildDiskCommand([root]))
  expect(parseDiskScriptOutput(described)).toEqual([])
  expect(described).toMatchObject({ code: 1, stderr: 'the program grep is missing\n' })
  await expect(listMetadataDirByShell(run, root)).rejects.toThrow('sed')
  expect(await readReplicasByShell(run, [root])).toMatchObject([{ end: 1 }])
})
