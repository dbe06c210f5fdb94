// A disk that was only formatted is empty, however a platform reads it. The files are those that `kafka-storage format`
// of Kafka 4.3.1 and 4.4.0 has written.
import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { describe, expect, it } from 'vitest'
import { findVolumeData } from '../../../src/adapters/docker/volume-contents.ts'
import { buildDiskCommand, parseDiskScriptOutput } from '../../../src/adapters/kubernetes/disks/contents.ts'
import { buildPodVolumes } from '../../../src/adapters/kubernetes/disks/volumes.ts'
import { classifyDataFolders, type DirectoryReader, readDataFolder } from '../../../src/adapters/nodes/data-folders.ts'
import { parseNodeEnvironment } from '../../../src/adapters/nodes/environment.ts'
import { readKafkaDir } from '../../../src/adapters/process/volumes.ts'
import { classifyKafkaDirs, type DataDirStatus } from '../../../src/model/disks.ts'
import { known, unknown } from '../../../src/model/known.ts'
import type { NodeRole } from '../../../src/model/node.ts'
import { makePod, makeSnapshot } from '../../helpers/kubernetes-objects.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { createTestFolder } from '../../helpers/temp-folder.ts'

const SNAPSHOT = '__cluster_metadata-0/00000000000000000000-0000000000.checkpoint'
const SEGMENT = '__cluster_metadata-0/00000000000000000000.log'

const writeDisk = (files: readonly string[], version = 1): string => {
  const root = createTestFolder('formatted with spaces')
  for (const file of ['meta.properties', ...files]) {
    mkdirSync(dirname(join(root, file)), { recursive: true })
    writeFileSync(join(root, file), `version=${version}\nnode.id=1\ncluster.id=abc\n`)
  }
  return root
}

type DiskReader = (
  path: string,
  roles: NodeRole[],
) => Promise<Partial<Pick<DataDirStatus, 'state' | 'metadata' | 'zooKeeperFormat'>> | undefined>

/** Stops at the first name that is enough, as the archive of a container does. */
const earlyStoppingReader: DirectoryReader = {
  listsAllNames: false,
  text: async (path) => (existsSync(path) ? readFileSync(path, 'utf8') : null),
  names: async (path, stopAt) => {
    const all = existsSync(path) ? readdirSync(path).sort() : null
    return all?.slice(0, all.findIndex(stopAt) + 1 || all.length) ?? null
  },
  space: async () => ({ usable: unknown('not asked', 'test'), total: unknown('not asked', 'test') }),
}

const READERS: Readonly<Record<string, DiskReader>> = {
  processes: async (path, roles) =>
    classifyKafkaDirs({ roles, metadataDir: null }, [await readKafkaDir(path, true)], 'test')[0],
  'containers and hosts': async (path, roles) => {
    const node = { name: 'kafka-1', roles, env: parseNodeEnvironment([]) }
    return classifyDataFolders(node, [
      await readDataFolder(Promise.resolve(earlyStoppingReader), node, { path, own: true }, NO_ABORT),
    ])[0]
  },
  pods: async (path, roles) => {
    const [command = '', ...args] = buildDiskCommand([path])
    const disks = parseDiskScriptOutput({ stdout: execFileSync(command, args) })
    const container = { name: 'kafka', volumeMounts: [{ name: 'data', mountPath: path }] }
    const entry = {
      name: 'kafka-2',
      roles,
      pod: makePod(),
      container,
      statefulSet: null,
      deployment: null,
      absent: null,
    }
    return buildPodVolumes(entry, known(disks, 'disks'), makeSnapshot(), 'kafka')[0]
  },
}

describe.each(Object.entries(READERS))('detecting freshly formatted KRaft disks on %s', (_, read) => {
  describe.each<NodeRole[]>([['controller'], ['broker', 'controller']])('the disk of a %s node', (...roles) => {
    it.each([
      ['for a static quorum up to 4.3', ['bootstrap.checkpoint']],
      ['for the first voters of a dynamic quorum up to 4.3', ['bootstrap.checkpoint', SNAPSHOT]],
      ['for any quorum since 4.4', [SNAPSHOT]],
    ])('counts the disk as empty if it was only formatted %s', async (_, files) =>
      expect(await read(writeDisk(files), roles)).toMatchObject({ state: { value: 'blank' }, metadata: false }),
    )

    it.each([
      ['a segment beside the first snapshot', [SNAPSHOT, SEGMENT]],
      ['only a later snapshot', ['__cluster_metadata-0/00000000000000000042-0000000003.checkpoint']],
    ])('counts the disk as holding data if it has %s', async (_, files) =>
      expect(await read(writeDisk(files), roles)).toMatchObject({ state: { value: 'intact' }, metadata: true }),
    )
  })

  it('counts the disk of a combined node as intact if it has partitions but a reformatted metadata log', async () =>
    expect(await read(writeDisk([SNAPSHOT, 'orders-0/0.log']), ['broker', 'controller'])).toMatchObject({
      state: { value: 'intact' },
      metadata: false,
    }))

  it('counts the freshly formatted disk of a broker as empty', async () =>
    expect(await read(writeDisk([]), ['broker'])).toMatchObject({ state: { value: 'blank' } }))

  it('counts the disk of a broker as empty if rm has left only the hidden files', async () => {
    const hidden = ['.lock', '.kafka_cleanshutdown']
    expect(await read(writeDisk(hidden), ['broker'])).toMatchObject({ state: { value: 'blank' } })
    expect(await read(writeDisk([...hidden, 'orders-0/0.log']), ['broker'])).toMatchObject({
      state: { value: 'intact' },
    })
  })
})

it.each([
  [[SNAPSHOT], false],
  [[SNAPSHOT, SEGMENT], true],
])('detects whether an unmounted Docker volume has been used, given the files %s', async (files, isUsed) => {
  const root = writeDisk(files)
  const reader: DirectoryReader = {
    ...earlyStoppingReader,
    text: (path) => earlyStoppingReader.text(join(root, path)),
    names: (path, stopAt) => earlyStoppingReader.names(join(root, path), stopAt),
  }
  expect(await findVolumeData(reader)).toMatchObject([{ isUsed }])
})

it('finds the data on a Docker volume behind any number of other folders', async () => {
  const top = [...Array.from({ length: 500 }, (_, at) => `a${at}`), 'kafka']
  const reader: DirectoryReader = {
    ...earlyStoppingReader,
    text: async () => 'broker.id=2\n',
    names: async (path) => ({ '/': top, '/kafka': ['meta.properties', 'orders-0'] })[path] ?? [],
  }
  expect(await findVolumeData(reader)).toMatchObject([{ folder: 'kafka', id: 2, isUsed: true }])
})

it.each(Object.entries(READERS))(
  'the reader of %s tells the disk of a ZooKeeper broker from others',
  async (_, read) => {
    const findFormat = async (version: number, ...files: string[]) =>
      (await read(writeDisk(['orders-0/00000000000000000000.log', ...files], version), ['broker', 'controller']))
        ?.zooKeeperFormat
    expect(await findFormat(0)).toEqual({ mayHaveMetadataLog: false })
    expect(await findFormat(0, SEGMENT)).toEqual({ mayHaveMetadataLog: true })
    expect(await findFormat(1)).toBeUndefined()
  },
)
