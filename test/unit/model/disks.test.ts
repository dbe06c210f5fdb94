// What file names in ZooKeeper's version-2 say: whether there is data, and how far it reaches at least.
import { describe, expect, it } from 'vitest'
import { classifyKafkaDirs, classifyZooKeeperFiles, findLastZxid, mayBeUnmounted } from '../../../src/model/disks.ts'

describe("ZooKeeper's version-2", () => {
  it('reaches at least the highest transaction in a file name, for any order and length', () => {
    expect(findLastZxid(['log.fffffffff', 'snapshot.1000000000', 'log.200', 'acceptedEpoch'])).toBe(0x1000000000n)
    expect(findLastZxid(['snapshot.0'])).toBe(0n)
    expect(findLastZxid(['snapshot.1a.gz', 'log.2'])).toBe(0x1an)
    expect(findLastZxid(['acceptedEpoch', 'currentEpoch', 'log.xyz', 'log.'])).toBeNull()
    expect(findLastZxid([])).toBeNull()
  })

  it('holds data only where a server took part', () => {
    expect(classifyZooKeeperFiles(null)).toBe('nothing')
    expect(classifyZooKeeperFiles(['acceptedEpoch'])).toBe('nothing')
    expect(classifyZooKeeperFiles(['snapshot.0'])).toBe('begun')
    expect(classifyZooKeeperFiles(['snapshot.0', 'log.100000001'])).toBe('data')
  })
})

describe("a Kafka node's directories", () => {
  const META = 'meta.properties'
  const LOG = '__cluster_metadata-0'
  type Names = readonly string[] | null
  const dir = (path: string, names: Names, own = false) => ({ path, names, own })
  const judged = (
    roles: readonly ('broker' | 'controller')[],
    dirs: ReturnType<typeof dir>[],
    metadataDir: string | null = null,
  ) =>
    classifyKafkaDirs({ roles, metadataDir }, dirs, 'test').map(({ state, metadata }) => {
      const rest = metadata === undefined ? [] : [metadata]
      if (state.known) return [state.value, ...rest]
      return [mayBeUnmounted(state) ? 'not mounted?' : 'unknown', ...rest]
    })

  it.each<[string, Names, boolean, string]>([
    ['missing', null, false, 'not mounted?'],
    ['missing on a disk of its own', null, true, 'gone'],
    ['empty', [], false, 'not mounted?'],
    ['empty but for what a formatter left', ['bootstrap.checkpoint', 'meta.properties.tmp'], false, 'not mounted?'],
    ['an empty disk of its own', [], true, 'blank'],
    ['an empty file system, by what mkfs left', ['lost+found'], false, 'blank'],
    ['data without an identity', ['orders-0'], true, 'unknown'],
    ['formatted, perhaps in place of the real disk', [META, 'bootstrap.checkpoint'], false, 'unknown'],
    ['a formatted disk of its own', [META], true, 'blank'],
    ['in use', [META, 'recovery-point-offset-checkpoint'], false, 'intact'],
  ])("a broker's directory: %s", (_, names, own, state) => {
    expect(judged(['broker'], [dir('/a', names, own)])).toEqual([[state]])
  })

  it('finds the log of a controller in the first directory, else in metadata.log.dir, and misses none beside it', () => {
    const two = [dir('/a', [META, LOG], true), dir('/b', [META], true)]
    expect(judged(['controller'], two)).toEqual([['intact', true], ['intact']])
    expect(judged(['controller'], two, '/b')).toEqual([['blank'], ['blank', false]])
    expect(judged(['controller'], [dir('/a', [META], true), dir('/b', [META, LOG], true)], '/b')).toEqual([
      ['intact'],
      ['intact', true],
    ])
  })

  it('takes the log of a controller for lost only where that is proven', () => {
    expect(judged(['controller'], [dir('/a', null), dir('/b', [META], true)])).toEqual([
      ['not mounted?'],
      ['not mounted?'],
    ])
    expect(judged(['controller'], [dir('/a', [META]), dir('/b', [META])])).toEqual([['unknown'], ['unknown']])
    expect(judged(['controller'], [dir('/a', null, true), dir('/b', [META], true)])).toEqual([
      ['gone', false],
      ['blank'],
    ])
  })

  it('judges a node of both roles by the data of each', () => {
    const both = ['broker', 'controller'] as const
    expect(judged(both, [dir('/a', [META, LOG, 'orders-0'], true), dir('/b', [], true)])).toEqual([
      ['intact', true],
      ['blank'],
    ])
    expect(judged(both, [dir('/a', [META], true), dir('/b', [META, 'orders-0'], true)])).toEqual([
      ['blank', false],
      ['intact'],
    ])
  })
})
