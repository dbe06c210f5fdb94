// Writes a copy into the directories of a ZooKeeper server, and reads it back as the copy that an operator names.
import { execFileSync } from 'node:child_process'
import { chownSync, existsSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { beforeEach, describe, expect, it } from 'vitest'
import { createLocalInstaller, installZkData } from '../../../../src/adapters/log-dir/install-files.ts'
import { createFileReader } from '../../../../src/adapters/system/file-reader.ts'
import { createTestFolder } from '../../../helpers/temp-folder.ts'

let root: string
const folder = (name: string) => path.join(root, name)
beforeEach(() => {
  root = createTestFolder('place')
})

const file = (name: string, content: string) => ({ name, content: Buffer.from(content) })
const FILES = [
  file('acceptedEpoch', '3'),
  file('currentEpoch', '3'),
  file('log.300000001', 'logged'),
  file('snapshot.200000009', 'snapped'),
]

describe("installing a copy of ZooKeeper's data on a server", () => {
  it('installs every file, and keeps the old files and myid', async () => {
    mkdirSync(path.join(folder('data'), 'version-2'), { recursive: true })
    writeFileSync(path.join(folder('data'), 'version-2', 'snapshot.0'), 'begun')
    writeFileSync(path.join(folder('data'), 'myid'), '1')
    // Left by an interrupted attempt.
    mkdirSync(path.join(folder('data'), 'version-2.kdr-new'))
    const kept = await installZkData(createLocalInstaller(), { data: folder('data'), log: folder('data') }, FILES)
    expect(kept).toBe(path.join(folder('data'), 'version-2.kept-1'))
    expect(readdirSync(folder('data')).sort()).toEqual(['myid', 'version-2', 'version-2.kept-1'])
    expect(readFileSync(path.join(folder('data'), 'version-2.kept-1', 'snapshot.0'), 'utf8')).toBe('begun')
    expect(readdirSync(path.join(folder('data'), 'version-2')).sort()).toEqual(FILES.map(({ name }) => name))
    expect(await installZkData(createLocalInstaller(), { data: folder('data'), log: folder('data') }, FILES)).toBe(
      path.join(folder('data'), 'version-2.kept-2'),
    )
  })

  it('puts transaction logs into the separate log directory if the server has one', async () => {
    expect(await installZkData(createLocalInstaller(), { data: folder('data'), log: folder('log') }, FILES)).toBeNull()
    expect(readdirSync(path.join(folder('log'), 'version-2'))).toEqual(['log.300000001'])
    expect(existsSync(path.join(folder('data'), 'version-2', 'log.300000001'))).toBe(false)
  })

  it("makes the owner of the myid file the owner of the installed files, because a container's volume may belong to root", async () => {
    const id = process.getuid?.() === 0 ? 1000 : (process.getuid?.() ?? 0)
    for (const name of ['data', 'log']) mkdirSync(folder(name), { mode: 0o777 })
    writeFileSync(path.join(folder('data'), 'myid'), '1')
    chownSync(path.join(folder('data'), 'myid'), id, process.getgid?.() ?? 0)
    await installZkData(createLocalInstaller(), { data: folder('data'), log: folder('log') }, FILES)
    const placed = ['data', 'log'].flatMap((name) =>
      ['', ...readdirSync(path.join(folder(name), 'version-2'))].map((file) =>
        path.join(folder(name), 'version-2', file),
      ),
    )
    expect(placed).toHaveLength(6)
    expect(placed.map((file) => statSync(file).uid)).toEqual(placed.map(() => id))
  })
})

describe("reading a copy of ZooKeeper's data that the user supplies", () => {
  const { readZooKeeperFiles } = createFileReader()

  it('reads the same files from a data directory, its version-2 folder, a tar archive, or separate directories', async () => {
    await installZkData(createLocalInstaller(), { data: folder('data'), log: folder('data') }, FILES)
    writeFileSync(
      path.join(folder('data'), 'version-2', 'log.300000001'),
      Buffer.concat([Buffer.from('logged'), Buffer.alloc(1 << 20)]),
    )
    writeFileSync(path.join(folder('data'), 'version-2', '.snapshot.ignore'), '')
    execFileSync('tar', ['-czf', folder('zk.tar.gz'), '-C', root, 'data'])
    const whole = await readZooKeeperFiles([folder('data')])
    expect(whole.files).toEqual(FILES)
    expect(await readZooKeeperFiles([path.join(folder('data'), 'version-2')])).toEqual(whole)
    expect(await readZooKeeperFiles([folder('zk.tar.gz')])).toEqual(whole)
    await installZkData(createLocalInstaller(), { data: folder('two'), log: folder('logs') }, FILES)
    expect(await readZooKeeperFiles([folder('two'), folder('logs')])).toEqual(whole)
  })

  it('rejects a copy that mixes two servers, cannot be read, or is not a tar archive', async () => {
    await installZkData(createLocalInstaller(), { data: folder('data'), log: folder('data') }, FILES)
    await expect(readZooKeeperFiles([folder('data'), path.join(folder('data'), 'version-2')])).rejects.toMatchObject({
      code: 'bad-snapshot',
    })
    await expect(readZooKeeperFiles([folder('nowhere')])).rejects.toMatchObject({ code: 'file-unreadable' })
    writeFileSync(folder('plain.tar.gz'), 'not gzip')
    await expect(readZooKeeperFiles([folder('plain.tar.gz')])).rejects.toMatchObject({ code: 'file-unreadable' })
  })
})
