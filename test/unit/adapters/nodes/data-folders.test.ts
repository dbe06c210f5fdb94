// The state of a container's data folders. A host folder that is missing or empty may be a disk that is not mounted.
import { describe, expect, it } from 'vitest'
import {
  classifyDataFolders,
  type DataFolder,
  type DirectoryReader,
  readDataFolder,
} from '../../../../src/adapters/nodes/data-folders.ts'
import { parseNodeEnvironment } from '../../../../src/adapters/nodes/environment.ts'
import { known, unknown } from '../../../../src/model/known.ts'
import type { NodeRole } from '../../../../src/model/node.ts'

const META = 'version=1\ncluster.id=abc\nnode.id=7\n'

/** Files by path. */
const shelf = (files: Readonly<Record<string, string>>): DirectoryReader => ({
  listsAllNames: true,
  text: async (path) => files[path] ?? null,
  names: async (path) => {
    const inside = Object.keys(files).filter((file) => file.startsWith(`${path}/`))
    return inside.length === 0 && files[path] === undefined
      ? null
      : [...new Set(inside.map((file) => file.slice(path.length + 1).split('/')[0] ?? ''))]
  },
  space: async () => ({ usable: unknown('not asked', 'test'), total: unknown('not asked', 'test') }),
})

const statesOf = async (
  roles: readonly NodeRole[],
  own: boolean,
  paths: readonly string[],
  files: Readonly<Record<string, string>>,
  env: readonly string[] = [],
) => {
  const of = { name: 'kafka-1', roles, env: parseNodeEnvironment(env) }
  const read = await Promise.all(
    paths.map((path) => readDataFolder(Promise.resolve(shelf(files)), of, { path, own }, AbortSignal.timeout(1000))),
  )
  return classifyDataFolders(of, read).map(({ state }) => (state.known ? state.value : state.why))
}

describe('classifying the data directory of a broker', () => {
  it.each([
    [
      'reports a directory with records as intact',
      true,
      { '/d/meta.properties': META, '/d/orders-0/0.log': '' },
      'intact',
    ],
    ['reports a volume that is only formatted as blank', true, { '/d/meta.properties': META }, 'blank'],
    ['reports an empty volume as blank', true, { '/d': '' }, 'blank'],
    [
      'suspects an unmounted disk if a host directory is empty',
      false,
      { '/d': '' },
      '/d is empty: is its disk not mounted?',
    ],
    ['suspects an unmounted disk if a host directory is missing', false, {}, '/d is missing: is its disk not mounted?'],
    ['reports a missing directory on a volume as gone', true, {}, 'gone'],
  ] as const)('%s', async (_, own, files, state) => {
    expect(await statesOf(['broker'], own, ['/d'], files)).toEqual([state])
  })
})

describe('classifying the data directory of a ZooKeeper server', () => {
  const unmounted = '/d is empty: is its disk not mounted?'
  it.each([
    [
      'reports a directory with transaction logs as intact',
      false,
      { '/d/myid': '1', '/d/version-2/log.100000001': '' },
      'intact',
    ],
    ['reports a volume with only a myid file as blank', true, { '/d/myid': '1' }, 'blank'],
    ['suspects an unmounted disk if a host directory has only a myid file', false, { '/d/myid': '1' }, unmounted],
    [
      'reports a new file system with only a myid file as blank',
      false,
      { '/d/myid': '1', '/d/lost+found/x': '' },
      'blank',
    ],
    ['suspects an unmounted disk if a host directory is empty', false, { '/d': '' }, unmounted],
    ['reports a missing directory on a volume as gone', true, {}, 'gone'],
    [
      'reports an unknown state if the directory has other files but no version-2',
      true,
      { '/d/other': '' },
      'it has "other", but no version-2',
    ],
  ] as const)('%s', async (_, own, files, state) => {
    expect(await statesOf(['zookeeper'], own, ['/d'], files)).toEqual([state])
  })
})

describe('classifying the data directories of a node that lost one of its volumes', () => {
  const lost: DataFolder = {
    path: '/b',
    state: known('gone', 'docker volume inspect'),
    clusterId: known(null, 'docker volume inspect'),
    id: null,
  }
  const unseen: DataFolder = { ...lost, state: unknown('no container has it mounted', 'docker volume inspect') }
  const statesBeside = async (
    roles: readonly NodeRole[],
    other: DataFolder,
    files: Readonly<Record<string, string>>,
  ) => {
    const of = { name: 'kafka-1', roles, env: parseNodeEnvironment([]) }
    const read = await readDataFolder(
      Promise.resolve(shelf(files)),
      of,
      { path: '/a', own: true },
      AbortSignal.timeout(1000),
    )
    return classifyDataFolders(of, [read, other]).map(({ state }) => (state.known ? state.value : state.why))
  }
  it('still reports the state of each directory', async () => {
    const files = { '/a/meta.properties': META, '/a/orders-0/0.log': '' }
    expect(await statesBeside(['broker'], lost, files)).toEqual(['intact', 'gone'])
    expect(await statesBeside(['broker'], unseen, files)).toEqual(['intact', 'no container has it mounted'])
  })
})

describe('classifying the data directories of a KRaft controller', () => {
  const files = { '/d/meta.properties': META, '/m/meta.properties': META, '/m/__cluster_metadata-0/0.log': '' }
  it('reports them as intact if metadata.log.dir has the metadata log', async () => {
    expect(await statesOf(['controller'], true, ['/d', '/m'], files, ['KAFKA_METADATA_LOG_DIR=/m'])).toEqual([
      'intact',
      'intact',
    ])
  })
  it('reports them as blank if they are formatted but have no metadata log', async () => {
    expect(
      await statesOf(['controller'], true, ['/d', '/m'], { '/d/meta.properties': META, '/m/meta.properties': META }),
    ).toEqual(['blank', 'blank'])
  })
})
