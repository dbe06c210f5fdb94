// What file names in ZooKeeper's version-2 say: whether there is data, and how far it reaches at least.
import { describe, expect, it } from 'vitest'
import { classifyKafkaDirs, classifyZooKeeperFiles, findLastZxid, mayBeUnmounted } from '../../../src/model/disks.ts'

describe('the version-2 folder of ZooKeeper', () => {
  it('gives the highest zxid in its file names, whatever their order and length', () => {
    expect(findLastZxid(['log.fffffffff', 'snapshot.1000000000', 'log.200', 'acceptedEpoch'])).toBe(0x1000000000n)
    expect(findLastZxid(['snapshot.0'])).toBe(0n)
    expect(findLastZxid(['snapshot.1a.gz', 'log.2'])).toBe(0x1an)
    expect(findLastZxid(['acceptedEpoch', 'currentEpoch', 'log.xyz', 'log.'])).toBeNull()
    expect(findLastZxid([])).toBeNull()
  })

  it('counts as data only if it has more than the initial empty snapshot', () => {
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
    ['is missing', null, false, 'not mounted?'],
    ['is missing on a dedicated volume', null, true, 'gone'],
    ['is empty', [], false, 'not mounted?'],
    ['has only leftovers of the formatter', ['bootstrap.checkpoint', 'meta.properties.tmp'], false, 'not mounted?'],
    ['is empty on a dedicated volume', [], true, 'blank'],
    ['has only lost+found', ['lost+found'], false, 'blank'],
    ['has partitions but no meta.properties', ['orders-0'], true, 'unknown'],
    ['is formatted, perhaps in place of an unmounted disk', [META, 'bootstrap.checkpoint'], false, 'unknown'],
    ['is only formatted, on a dedicated volume', [META], true, 'blank'],
    ['is in use', [META, 'recovery-point-offset-checkpoint'], false, 'intact'],
  ])('are classified correctly if the directory of a broker %s', (_, names, own, state) => {
    expect(judged(['broker'], [dir('/a', names, own)])).toEqual([[state]])
  })

  it('count as intact on a controller only if the metadata log is in metadata.log.dir or, without that setting, in the first directory', () => {
    const two = [dir('/a', [META, LOG], true), dir('/b', [META], true)]
    expect(judged(['controller'], two)).toEqual([['intact', true], ['intact']])
    expect(judged(['controller'], two, '/b')).toEqual([['blank'], ['blank', false]])
    expect(judged(['controller'], [dir('/a', [META], true), dir('/b', [META, LOG], true)], '/b')).toEqual([
      ['intact'],
      ['intact', true],
    ])
  })

  it('count the metadata log of a controller as lost only if that is proven', () => {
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

  it('are judged by both the metadata log and the partitions on a combined node', () => {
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
