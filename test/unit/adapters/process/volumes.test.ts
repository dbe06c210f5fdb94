import { appendFileSync, mkdirSync, rmSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { readFileTail } from '../../../../src/adapters/process/start-script.ts'
import type { ProcessNode } from '../../../../src/adapters/process/state-file.ts'
import { readProcessNodeId, readProcessVolumes } from '../../../../src/adapters/process/volumes.ts'
import { parseServerProperties } from '../../../../src/model/formats/java-properties.ts'
import { createProcessFixture, type ProcessFixture } from '../../../helpers/process-fixture.ts'

let one: ProcessFixture
let data: string
beforeEach(() => {
  one = createProcessFixture()
  data = one.node.dataDirs[0] ?? ''
})
afterEach(() => one.remove())

const put = (name: string, text = '') => writeFileSync(join(data, name), text)
const volume = async (node: ProcessNode = one.node) => (await readProcessVolumes(node))[0]
const zooKeeper = (): ProcessNode => ({ ...one.node, roles: ['zookeeper'] })

const CHECKPOINT = 'recovery-point-offset-checkpoint'

describe('reading the data directory of a broker process', () => {
  it('reports it as intact if it has meta.properties and a checkpoint file', async () => {
    put('meta.properties', '#\n#Sun Nov 22\nbroker.id=3\nversion=0\ncluster.id=a\\=b\n')
    put(CHECKPOINT)
    expect(await volume()).toMatchObject({ state: { value: 'intact' }, clusterId: { value: 'a=b' } })
    expect(await readProcessNodeId(one.node, await readProcessVolumes(one.node))).toMatchObject({
      value: 3,
      by: join(data, 'meta.properties'),
    })
  })

  it.each([[[]], [['bootstrap.checkpoint', 'meta.properties.tmp']]])(
    'reports a directory with only %j as blank in a disposable lab cluster, and as a possibly unmounted disk in any other cluster',
    async (names) => {
      for (const name of names) put(name)
      expect((await readProcessVolumes(one.node, true))[0]).toMatchObject({
        state: { value: 'blank' },
        clusterId: { value: null },
      })
      expect(await volume()).toMatchObject({
        state: { known: false, why: `${data} is empty: is its disk not mounted?` },
      })
      expect(await readProcessNodeId(one.node, await readProcessVolumes(one.node))).toMatchObject({
        value: 7,
        by: expect.stringContaining('no meta.properties'),
      })
    },
  )

  it('reports a missing directory as gone in a disposable lab cluster, and as a possibly unmounted disk in any other cluster', async () => {
    rmSync(data, { recursive: true })
    expect((await readProcessVolumes(one.node, true))[0]).toMatchObject({
      state: { value: 'gone' },
      usableBytes: { known: false },
    })
    expect(await volume()).toMatchObject({
      state: { known: false, why: `${data} is missing: is its disk not mounted?` },
    })
  })

  it('reports it as unknown if it has data but no meta.properties, and uses the configured broker id', async () => {
    mkdirSync(join(data, 'orders-0'))
    expect(await volume()).toMatchObject({
      state: { known: false, why: expect.stringContaining('orders-0') },
      clusterId: { known: false },
    })
    expect(await readProcessNodeId(one.node, await readProcessVolumes(one.node))).toMatchObject({ value: 7 })
  })

  it('names the subfolder that has the data, unless the directory has partitions of its own', async () => {
    mkdirSync(join(data, 'data'))
    put('data/meta.properties', 'node.id=7\n')
    const why = 'it has no meta.properties, but its subfolder "data" has one'
    expect(await volume()).toMatchObject({ state: { code: 'data-in-subfolder', why } })
    mkdirSync(join(data, 'orders-0'))
    expect(await volume()).toMatchObject({ state: { code: 'no-identity' } })
  })

  it('reads a generated broker id from meta.properties, and reports it as unknown without that file', async () => {
    writeFileSync(one.node.file, 'broker.id=-1\nzookeeper.connect=localhost:2181\n')
    expect(await readProcessNodeId(one.node, await readProcessVolumes(one.node))).toMatchObject({
      known: false,
      why: expect.stringContaining('generated'),
    })
    put('meta.properties', 'broker.id=1003\n')
    expect(await readProcessNodeId(one.node, await readProcessVolumes(one.node))).toMatchObject({ value: 1003 })
  })

  it("includes every directory of log.dirs and metadata.log.dir, even those that kdr's own description of the node lacks", async () => {
    const [second, third] = [join(one.folder, 'second'), join(one.folder, 'third')]
    for (const path of [second, third]) mkdirSync(path)
    put('meta.properties', 'node.id=7\n')
    put(CHECKPOINT)
    writeFileSync(join(second, 'meta.properties'), 'node.id=8\n')
    writeFileSync(one.node.file, `node.id=7\nlog.dirs=${data}, ${second}\nmetadata.log.dir=${third}\n`)
    const volumes = await readProcessVolumes(one.node)
    expect(volumes.map(({ path }) => path)).toEqual([data, second, third])
    expect(await readProcessNodeId(one.node, volumes)).toMatchObject({
      known: false,
      why: 'its directories belong to broker 7 and broker 8',
    })
  })

  it('reports the broker id as unknown if meta.properties has none', async () => {
    put('meta.properties', 'version=1\n')
    expect(await readProcessNodeId(one.node, await readProcessVolumes(one.node))).toMatchObject({ known: false })
    expect((await volume())?.clusterId).toMatchObject({ known: false })
  })

  it('reports free and total disk space', async () => {
    const found = await volume()
    const bytes = found?.usableBytes.known ? found.usableBytes.value : -1
    expect(bytes).toBeGreaterThan(0)
    expect(found?.totalBytes.known && found.totalBytes.value >= bytes).toBe(true)
  })
})

describe('reading the data directory of a ZooKeeper process', () => {
  it('reports it as intact if it has transactions, and as blank if it has only the files of a first start', async () => {
    put('myid', '2\n')
    mkdirSync(join(data, 'version-2'))
    put('version-2/snapshot.0', '')
    put('version-2/currentEpoch', '0')
    expect(await volume(zooKeeper())).toMatchObject({ state: { value: 'blank' }, clusterId: { value: null } })
    put('version-2/log.100000001', '')
    expect(await volume(zooKeeper())).toMatchObject({ state: { value: 'intact' }, clusterId: { value: null } })
    expect(await readProcessNodeId(zooKeeper(), [])).toMatchObject({ value: 2, by: join(data, 'myid') })
  })

  it('reports a directory with only myid as blank in a disposable lab cluster, and as a possibly unmounted disk in any other cluster', async () => {
    put('myid', '2\n')
    expect((await readProcessVolumes(zooKeeper(), true))[0]).toMatchObject({
      state: { value: 'blank' },
      clusterId: { value: null },
    })
    expect(await volume(zooKeeper())).toMatchObject({
      state: { known: false, why: `${data} is empty: is its disk not mounted?` },
    })
  })

  it('reports the server id as unknown without myid', async () => {
    expect(await readProcessNodeId(zooKeeper(), [])).toMatchObject({ known: false })
  })
})

describe('parsing a properties file', () => {
  it('reads keys, values, comments and escapes', () => {
    const read = parseServerProperties('# no\n! no\na=1\n b : two words \nc\nurl=PLAINTEXT\\://x\\:1\n')
    expect([...read]).toEqual([
      ['a', '1'],
      ['b', 'two words'],
      ['url', 'PLAINTEXT://x:1'],
    ])
  })
})

describe('the tail of a log', () => {
  it('returns the last lines, oldest first, across read boundaries', async () => {
    const path = join(one.folder, 'long.log')
    const lines = Array.from({ length: 5000 }, (_, at) => `${at} ${'é'.repeat(20)}`)
    writeFileSync(path, `${lines.join('\n')}\n`)
    expect(await readFileTail(path, 3000)).toEqual(lines.slice(-3000))
    expect(await readFileTail(path, 9000)).toEqual(lines)
    expect(await readFileTail(path, 0)).toEqual([])
    // Truncated while the process writes: the file then starts with a hole.
    truncateSync(path, 0)
    truncateSync(path, 3e9)
    expect(await readFileTail(path, 9000)).toEqual([])
    appendFileSync(path, 'a\nb\n')
    expect(await readFileTail(path, 9000)).toEqual(['a', 'b'])
    expect(await readFileTail(join(one.folder, 'none.log'), 5)).toEqual([])
  })

  it('keeps a last line that has no trailing newline', async () => {
    const path = join(one.folder, 'torn.log')
    writeFileSync(path, 'a\nb')
    expect(await readFileTail(path, 1)).toEqual(['b'])
  })
})
