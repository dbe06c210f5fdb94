// What fills a log directory, as a shell in a container tells it: here, this machine's own shell.
import { execFileSync } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { beforeAll, expect, it } from 'vitest'
import { measureDiskUsageByShell, parseDiskUsage } from '../../../../src/adapters/log-dir/disk-usage-by-shell.ts'
import type { DiskShell } from '../../../../src/adapters/log-dir/shell.ts'
import { createSuiteFolder } from '../../../helpers/temp-folder.ts'

const KIB = 1024
const root = createSuiteFolder('inside')
beforeAll(() => {
  const files = {
    'data/meta.properties': 1,
    'data/orders-0/0.log': 64,
    'data/orders-0/1.log.deleted': 16,
    'data/old-3.3b1f-delete/0.log': 16,
    'data/my-topic-12/0.log': 32,
    'data/__cluster_metadata-0/0.log': 8,
    'lost+found/x': 4,
  }
  for (const [name, kib] of Object.entries(files)) {
    mkdirSync(path.join(root, path.dirname(name)), { recursive: true })
    writeFileSync(path.join(root, name), Buffer.alloc(kib * KIB, 1))
  }
})

const here: DiskShell = async ([program = '', ...args]) => ({
  code: 0,
  stdout: execFileSync(program, args),
  stderr: '',
})

it.each([
  ['the mount itself', 'data'],
  ['a folder of the mount', ''],
])('measures the size of each partition when the log directory is %s', async (_, folder) => {
  const mount = path.join(root, folder)
  const use = await measureDiskUsageByShell(here, [mount])
  expect(use.partitions.map(({ path: at, topic, partition }) => [at, topic, partition]).sort()).toEqual([
    [mount, 'my-topic', 12],
    [mount, 'orders', 0],
  ])
  expect(use.partitions.every(({ bytes }) => bytes >= 32 * KIB && bytes <= 96 * KIB)).toBe(true)
  expect(use.leftovers).toEqual([{ path: mount, count: 2, bytes: expect.any(Number) }])
})

it('lists large files and folders that do not belong to Kafka', () => {
  const gib = 1 << 20
  const text = `@/mnt\n/mnt/data\n${gib}\t/mnt/data/orders-0\n${gib}\t/mnt/data/dumps/old\n${2 * gib}\t/mnt/data/dumps\n${9 * gib}\t/mnt/data\n${3 * gib}\t/mnt/backup\n8\t/mnt/lost+found\nend\n`
  expect(parseDiskUsage(text)).toMatchObject({
    partitions: [{ path: '/mnt', topic: 'orders', partition: 0 }],
    others: [
      { path: '/mnt/backup', bytes: 3 * 1024 ** 3 },
      { path: '/mnt/data/dumps', bytes: 2 * 1024 ** 3 },
    ],
  })
})

it('fails if the output of the disk usage script is truncated', async () => {
  const cut: DiskShell = async (argv) => ({ ...(await here(argv)), stdout: Buffer.from('@/mnt\n8\t/mnt/data') })
  await expect(measureDiskUsageByShell(cut, [root])).rejects.toMatchObject({ code: 'data-unreachable' })
})

it('kdr detects truncated output of the disk usage script even if the last path happens to end in "end", the script\'s end marker', () => {
  const text = '@/mnt\n/mnt/data\n8\t/mnt/backend\n'
  expect(parseDiskUsage(text)).toBeNull()
  expect(parseDiskUsage(`${text}end\n`)).not.toBeNull()
})
