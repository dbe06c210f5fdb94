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

describe('the data folder of a broker', () => {
  it.each([
    ['holds records', true, { '/d/meta.properties': META, '/d/orders-0/0.log': '' }, 'intact'],
    ['is only formatted, on a volume', true, { '/d/meta.properties': META }, 'blank'],
    ['is empty, on a volume', true, { '/d': '' }, 'blank'],
    ['is empty, in a host folder', false, { '/d': '' }, '/d is empty: is its disk not mounted?'],
    ['is missing, in a host folder', false, {}, '/d is missing: is its disk not mounted?'],
    ['is missing, on a volume', true, {}, 'gone'],
  ] as const)('%s', async (_, own, files, state) => {
    expect(await statesOf(['broker'], own, ['/d'], files)).toEqual([state])
  })
})

describe('the data folder of a ZooKeeper', () => {
  const unmounted = '/d is empty: is its disk not mounted?'
  it.each([
    ['holds transactions', false, { '/d/myid': '1', '/d/version-2/log.100000001': '' }, 'intact'],
    ['has only the myid of its image, on a volume', true, { '/d/myid': '1' }, 'blank'],
    ['has only that myid, in a host folder', false, { '/d/myid': '1' }, unmounted],
    ['has only that myid, on a new file system', false, { '/d/myid': '1', '/d/lost+found/x': '' }, 'blank'],
    ['is empty, in a host folder', false, { '/d': '' }, unmounted],
    ['is missing, on a volume', true, {}, 'gone'],
    ['holds something else', true, { '/d/other': '' }, 'it has other but no version-2'],
  ] as const)('%s', async (_, own, files, state) => {
    expect(await statesOf(['zookeeper'], own, ['/d'], files)).toEqual([state])
  })
})

describe('the data folders of a node that lost one of its volumes', () => {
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
  it('still have a state', async () => {
    const files = { '/a/meta.properties': META, '/a/orders-0/0.log': '' }
    expect(await statesBeside(['broker'], lost, files)).toEqual(['intact', 'gone'])
    expect(await statesBeside(['broker'], unseen, files)).toEqual(['intact', 'no container has it mounted'])
  })
})

describe('the data folders of a controller', () => {
  const files = { '/d/meta.properties': META, '/m/meta.properties': META, '/m/__cluster_metadata-0/0.log': '' }
  it('are intact if metadata.log.dir has its log', async () => {
    expect(await statesOf(['controller'], true, ['/d', '/m'], files, ['KAFKA_METADATA_LOG_DIR=/m'])).toEqual([
      'intact',
      'intact',
    ])
  })
  it('are blank if the first of log.dirs has no log', async () => {
    expect(
      await statesOf(['controller'], true, ['/d', '/m'], { '/d/meta.properties': META, '/m/meta.properties': META }),
    ).toEqual(['blank', 'blank'])
  })
})
