// kdr rebuilds a lost cluster of processes under one new cluster id, never over data, and continues after a crash.
import { existsSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterEach, describe, expect, it } from 'vitest'
import { killNodeProcess, readNodeProcess, startNodeProcess } from '../../../../src/adapters/process/control.ts'
import { openProcess } from '../../../../src/adapters/process/open-process.ts'
import { readProcessState } from '../../../../src/adapters/process/state-file.ts'
import { shellQuote } from '../../../../src/model/escaping.ts'
import { parseServerProperties } from '../../../../src/model/formats/java-properties.ts'
import type { DeployRequest } from '../../../../src/ports/platform.ts'
import { type ClusterFixture, createClusterFixture } from '../../../helpers/cluster-fixture.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'

let one: ClusterFixture
afterEach(() => one.remove())

const open = () => {
  const { rebuild, builder } = openProcess(one.stateFile)
  if (rebuild === null || builder === null) throw new Error('a cluster of processes can be built again')
  const deploy = async (told: Partial<DeployRequest> = {}) =>
    builder.deploy([], { ...(await rebuild.plan([], NO_ABORT)), ...told }, NO_ABORT)
  return { rebuild, builder, deploy }
}
const clusterId = (name: string) =>
  parseServerProperties(readFileSync(join(one.data(name), 'meta.properties'), 'utf8')).get('cluster.id')
const running = async (...names: readonly string[]) =>
  Promise.all(names.map(async (name) => (await readNodeProcess(one.node(name))) !== null))
const put = (name: string, files: Readonly<Record<string, string>>) => {
  for (const [file, text] of Object.entries(files)) {
    mkdirSync(join(one.data(name), file, '..'), { recursive: true })
    writeFileSync(join(one.data(name), file), text)
  }
}

describe('rebuilding a KRaft cluster of local processes', () => {
  const NODES = ['ctl1', 'ctl2', 'kafka1', 'kafka2'] as const

  it('shows the planned changes first, then formats and starts every node with one new cluster id', async () => {
    one = createClusterFixture('kraft')
    const { rebuild, deploy } = open()
    const plan = await rebuild.plan([], NO_ABORT)
    expect(plan.changes.map(({ what, change }) => `${change} ${what}`)).toEqual([
      ...NODES.map((name) => `create directory ${one.data(name)}, formatted for a new cluster`),
      ...NODES.map((name) => `create node ${name}`),
    ])
    expect(one.formatted()).toEqual([])
    await deploy()
    const [id, ...others] = new Set(NODES.map(clusterId))
    expect(others).toEqual([])
    expect(id).toMatch(/^[\w-]{22}$/)
    expect(one.formatted()).toHaveLength(4)
    expect(await running(...NODES, 'app1')).toEqual([true, true, true, true, false])
    expect(await rebuild.plan([], NO_ABORT)).toEqual({ ...plan, changes: [] })
    const { rebuilding, nodes } = readProcessState(one.stateFile)
    expect(rebuilding).toBeUndefined()
    // If this broker loses its disk later, its format command must name the new cluster.
    expect(nodes.find(({ name }) => name === 'kafka1')?.format).toContain(id)
  })

  it('resumes after kdr was killed, without reformatting disks or restarting running nodes', async () => {
    one = createClusterFixture('kraft')
    one.write({ rebuilding: 'half' })
    put('ctl1', { 'meta.properties': 'cluster.id=half\n' })
    await startNodeProcess(one.node('ctl1'), { name: 'ctl1', uid: null }, NO_ABORT, null)
    const before = await readNodeProcess(one.node('ctl1'))
    put('ctl2', { 'meta.properties': 'cluster.id=half\n' })
    const { rebuild, deploy } = open()
    expect(await rebuild.plan([], NO_ABORT)).toMatchObject({ begun: true })
    await deploy()
    expect(await rebuild.plan([], NO_ABORT)).not.toHaveProperty('begun')
    expect(NODES.map(clusterId)).toEqual(['half', 'half', 'half', 'half'])
    expect(one.formatted()).toHaveLength(2)
    expect((await readNodeProcess(one.node('ctl1')))?.uid).toBe(before?.uid)
    expect(await running(...NODES)).toEqual([true, true, true, true])
  })

  it('reformats a disk that has only the old cluster id and no data', async () => {
    one = createClusterFixture('kraft')
    put('kafka2', { 'meta.properties': 'cluster.id=old\n' })
    await open().deploy()
    expect(new Set(NODES.map(clusterId)).size).toBe(1)
    expect(clusterId('kafka2')).not.toBe('old')
  })

  it.each([
    ['data of the old cluster', {}],
    ['data of a cluster other than the half-built one', { rebuilding: 'half' }],
    ['records written after the rebuild began', { rebuilding: 'old' }],
  ])('refuses if one disk has %s, and changes nothing', async (_, change) => {
    one = createClusterFixture('kraft')
    one.write(change)
    put('kafka2', { 'meta.properties': 'cluster.id=old\n', 'orders-0/00000000000000000000.log': 'x' })
    await expect(open().deploy()).rejects.toMatchObject({
      code: 'old-data',
      exit: 'refused',
      message: expect.stringContaining(one.data('kafka2')),
    })
    expect(one.formatted()).toEqual([])
    expect(await running(...NODES)).toEqual([false, false, false, false])
  })

  it('refuses if a disk may not be mounted', async () => {
    one = createClusterFixture('kraft')
    const { disks: _, ...state } = readProcessState(one.stateFile)
    writeFileSync(one.stateFile, JSON.stringify({ ...state, tools: '/opt/kafka/bin' }))
    await expect(open().deploy()).rejects.toMatchObject({
      code: 'old-data',
      message: expect.stringContaining('is its disk not mounted?'),
    })
  })

  it('formats a directory whose disk may be unmounted once the user declares it lost, but never a directory that has data', async () => {
    one = createClusterFixture('kraft')
    // The tools are in another folder than the data, so this is not a lab: its folders do not count as disks.
    const tools = join(one.folder, 'opt', 'bin')
    mkdirSync(join(tools, '..'))
    symlinkSync(join(one.folder, 'bin'), tools)
    const { disks: _, ...state } = readProcessState(one.stateFile)
    writeFileSync(one.stateFile, JSON.stringify({ ...state, tools }))
    const lost = (await open().rebuild.unusedVolumes(NO_ABORT)).map(({ name }) => name)
    expect(lost).toEqual(NODES.map(one.data))
    await expect(open().deploy({ lost: lost.slice(1) })).rejects.toMatchObject({
      code: 'old-data',
      hint: expect.stringContaining(
        `kdr recover complete-loss --gone ${shellQuote([...lost.slice(1), lost[0]].join())}`,
      ),
    })
    put('kafka2', { 'orders-0/00000000000000000000.log': 'x' })
    await expect(open().deploy({ lost })).rejects.toMatchObject({
      code: 'old-data',
      message: expect.stringContaining(one.data('kafka2')),
    })
    expect(one.formatted()).toEqual([])
    rmSync(one.data('kafka2'), { recursive: true })
    await open().deploy({ lost })
    expect(new Set(NODES.map(clusterId)).size).toBe(1)
    expect(await running(...NODES)).toEqual([true, true, true, true])
    expect(readProcessState(one.stateFile)).not.toHaveProperty('lost')
  })

  it('refuses to rebuild while a node of the old cluster is still running, although its data directory is gone', async () => {
    one = createClusterFixture('kraft')
    put('kafka1', { 'meta.properties': 'cluster.id=old\n' })
    await startNodeProcess(one.node('kafka1'), { name: 'kafka1', uid: null }, NO_ABORT, null)
    for (
      let tries = 0;
      !existsSync(join(one.data('kafka1'), '__cluster_metadata-0', 'quorum-state')) && tries < 200;
      tries += 1
    )
      await sleep(50)
    rmSync(one.data('kafka1'), { recursive: true })
    await expect(open().deploy()).rejects.toMatchObject({
      code: 'still-running',
      exit: 'refused',
      hint: expect.stringContaining('pkill -TERM'),
    })
    await killNodeProcess(one.node('kafka1'), NO_ABORT)
    await open().deploy()
  })

  it('starts the nodes without formatting if every disk still has its data', async () => {
    one = createClusterFixture('kraft')
    for (const name of NODES)
      put(name, { 'meta.properties': 'cluster.id=old\n', '__cluster_metadata-0/quorum-state': '{"leaderId":1}' })
    await open().deploy()
    expect(one.formatted()).toEqual([])
    expect(NODES.map(clusterId)).toEqual(['old', 'old', 'old', 'old'])
    expect(await running(...NODES)).toEqual([true, true, true, true])
  })

  it('gives all voters of a dynamic quorum the same list of initial controllers', async () => {
    one = createClusterFixture('kraft')
    for (const [at, name] of ['ctl1', 'ctl2'].entries()) {
      const lines = `role=controller\nlog.dirs=${one.data(name)}\nnode.id=${at}\nprocess.roles=controller\n`
      writeFileSync(one.node(name).file, `${lines}controller.listener.names=CTL\nlisteners=CTL://:${at + 1}\n`)
    }
    await open().deploy()
    const voters = one.formatted().flatMap((line) => / --initial-controllers (\S+)$/.exec(line)?.[1] ?? [])
    expect(voters).toHaveLength(2)
    expect(new Set(voters).size).toBe(1)
    expect(voters[0]).toMatch(/^0@localhost:1:[\w-]{22},1@localhost:2:[\w-]{22}$/)
  })
})

describe('rebuilding a ZooKeeper-based cluster of local processes', () => {
  it('rewrites the lost myid of every server, and formats nothing', async () => {
    one = createClusterFixture('zookeeper')
    await open().deploy()
    expect(['zk1', 'zk2'].map((name) => readFileSync(join(one.data(name), 'myid'), 'utf8'))).toEqual(['1\n', '2\n'])
    expect(one.formatted()).toEqual([])
    expect(await running('zk1', 'zk2', 'kafka1', 'app1')).toEqual([true, true, true, false])
  })

  it('refuses to rebuild over existing ZooKeeper data, unless an interrupted rebuild of kdr wrote that data', async () => {
    one = createClusterFixture('zookeeper')
    put('zk1', { myid: '1', 'version-2/log.100000001': '', 'version-2/currentEpoch': '1' })
    await expect(open().deploy()).rejects.toMatchObject({ code: 'old-data' })
    one.write({ rebuilding: 'half' })
    await open().deploy()
    expect(await running('zk1', 'zk2', 'kafka1')).toEqual([true, true, true])
  })
})

describe('rebuilding a cluster of local processes', () => {
  it("fails with the last log lines of a broker that exits at its first start, and continues once the broker's settings are repaired", async () => {
    one = createClusterFixture('zookeeper')
    const { file } = one.node('kafka1')
    const properties = readFileSync(file, 'utf8')
    writeFileSync(file, `${properties}fails=yes\n`)
    const registered = async () => existsSync(join(one.data('kafka1'), 'meta.properties'))
    await expect(open().deploy({ registered })).rejects.toMatchObject({
      code: 'start-failed',
      message: expect.stringContaining('Address already in use'),
    })
    expect(readProcessState(one.stateFile).rebuilding).toBeDefined()
    writeFileSync(file, properties)
    expect(await open().rebuild.plan([], NO_ABORT)).toMatchObject({ begun: true })
    await open().deploy({ registered })
    expect(await running('zk1', 'zk2', 'kafka1')).toEqual([true, true, true])
    expect(readProcessState(one.stateFile).rebuilding).toBeUndefined()
  })

  it('finishes only when every broker is registered, not merely running', async () => {
    one = createClusterFixture('kraft')
    const stopped = async () => Promise.reject(new Error('stopped'))
    await expect(open().deploy({ registered: stopped })).rejects.toThrow('stopped')
    expect(await running('kafka1', 'kafka2')).toEqual([true, true])
    expect((await open().rebuild.plan([], NO_ABORT)).changes).toMatchObject([
      { what: expect.stringContaining('every broker is registered') },
    ])
    await open().deploy({ registered: async () => true })
    expect((await open().rebuild.plan([], NO_ABORT)).changes).toEqual([])
  })
})

describe('planning the rebuild of a cluster of local processes', () => {
  it("accepts as --deployment only the file that describes the cluster's nodes, or its folder, and fails if a node's properties file is missing", async () => {
    one = createClusterFixture('kraft')
    const { rebuild } = open()
    const plan = await rebuild.plan([], NO_ABORT)
    expect(await rebuild.plan([one.stateFile], NO_ABORT)).toEqual(plan)
    expect(await rebuild.plan([one.folder], NO_ABORT)).toEqual(plan)
    await expect(rebuild.plan([one.node('kafka1').file], NO_ABORT)).rejects.toMatchObject({
      code: 'bad-deployment',
      exit: 'usage',
    })
    await expect(rebuild.plan([join(one.folder, 'none.yaml')], NO_ABORT)).rejects.toMatchObject({
      code: 'bad-deployment',
    })
    rmSync(one.node('kafka2').file)
    await expect(rebuild.plan([], NO_ABORT)).rejects.toMatchObject({
      code: 'no-deployment',
      exit: 'usage',
      message: expect.stringContaining('kafka2'),
    })
  })

  it("refuses to rebuild if the nodes' files have changed since kdr showed the plan", async () => {
    one = createClusterFixture('kraft')
    const { rebuild, builder } = open()
    const plan = await rebuild.plan([], NO_ABORT)
    writeFileSync(one.node('kafka1').file, `${readFileSync(one.node('kafka1').file, 'utf8')}num.io.threads=1\n`)
    await expect(builder.deploy([], plan, NO_ABORT)).rejects.toMatchObject({
      code: 'deployment-changed',
      exit: 'refused',
    })
    expect(one.formatted()).toEqual([])
  })
})
