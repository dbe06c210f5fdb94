// Applications beside a cluster of processes: kdr stops them and starts them again, and stores their count in their
// folders.
import { existsSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { killNodeProcess, readNodeProcess, startNodeProcess } from '../../../../src/adapters/process/control.ts'
import { openProcess } from '../../../../src/adapters/process/open-process.ts'
import { readProcessState } from '../../../../src/adapters/process/state-file.ts'
import { formatMountCommand } from '../../../../src/adapters/process/volumes.ts'
import { type ClusterFixture, createClusterFixture } from '../../../helpers/cluster-fixture.ts'
import { listenOnLoopback } from '../../../helpers/local-server.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'

let one: ClusterFixture
beforeEach(() => {
  one = createClusterFixture('kraft')
})
afterEach(() => one.remove())

const open = () => {
  const { rebuild, builder } = openProcess(one.stateFile)
  if (rebuild === null || builder === null) throw new Error('a cluster of processes can be built again')
  const app = async () => {
    const [found] = await rebuild.applications([], NO_ABORT)
    if (found === undefined) throw new Error('app1 was not found')
    return found
  }
  return { rebuild, builder, app }
}
const start = () => startNodeProcess(one.node('app1'), { name: 'app1', uid: null }, NO_ABORT)

it('kdr lists all client applications of a cluster of local processes, or only the named ones, and always includes Schema Registry', async () => {
  const { nodes } = readProcessState(one.stateFile)
  const registry = {
    ...one.node('app1'),
    name: 'schema-registry1',
    roles: ['schema-registry' as const],
    file: join(one.folder, 'registry.properties'),
  }
  one.write({ nodes: [...nodes, { ...registry, argv: ['node', 'main', registry.file] }] })
  const { rebuild } = open()
  const names = async (...named: readonly string[]) =>
    (await rebuild.applications(named, NO_ABORT)).map(({ name, role }) => `${name} ${role}`)
  expect(await names()).toEqual(['app1 application', 'schema-registry1 schema-registry'])
  expect(await names('app1')).toEqual(await names())
  expect(await names('billing', 'kafka1')).toEqual(['schema-registry1 schema-registry'])
})

it('kdr stops a client application, and a later kdr process restarts it from the replica count that was saved', async () => {
  await start()
  const { builder, app } = open()
  const before = await app()
  expect(before).toMatchObject({ replicas: 1, savedReplicas: null, ready: { value: 1 } })
  await builder.hold(before, NO_ABORT)
  expect(await readNodeProcess(one.node('app1'))).toBeNull()
  // A later run of kdr.
  const held = await open().app()
  expect(held).toMatchObject({ replicas: 0, savedReplicas: 1, ready: { value: 0 } })
  await expect(builder.release(before, 1, NO_ABORT)).rejects.toMatchObject({
    code: 'application-changed',
    exit: 'refused',
  })
  await builder.release(held, 1, NO_ABORT)
  expect(await app()).toMatchObject({ replicas: 1, savedReplicas: null })
})

it('kdr can still stop or restart a client application after an earlier kdr process was killed while stopping it', async () => {
  await start()
  writeFileSync(join(one.node('app1').home, 'held'), '')
  const { builder, app } = open()
  expect(await app()).toMatchObject({ replicas: 1, savedReplicas: 1 })
  await builder.release(await app(), 1, NO_ABORT)
  expect(await app()).toMatchObject({ replicas: 1, savedReplicas: null })
  await builder.hold(await app(), NO_ABORT)
  expect(await app()).toMatchObject({ replicas: 0, savedReplicas: 1 })
})

it('restarts a client application that had crashed, but not an application that the user had stopped', async () => {
  const { builder, app } = open()
  expect(await app()).toMatchObject({ replicas: 0, savedReplicas: null })
  await start()
  await killNodeProcess(one.node('app1'), NO_ABORT)
  expect(await app()).toMatchObject({ replicas: 1, savedReplicas: null, ready: { value: 0 } })
  await builder.hold(await app(), NO_ABORT)
  expect(await app()).toMatchObject({ replicas: 0, savedReplicas: 1 })
  await builder.release(await app(), 1, NO_ABORT)
  await builder.release(await app(), 1, NO_ABORT)
  await openProcess(one.stateFile).stop(
    { name: 'app1', uid: (await readNodeProcess(one.node('app1')))?.uid ?? null },
    { grace: 10_000 },
    NO_ABORT,
  )
  await builder.hold(await app(), NO_ABORT)
  expect(existsSync(join(one.node('app1').home, 'held'))).toBe(false)
  expect(await app()).toMatchObject({ replicas: 0, savedReplicas: null })
})

it('reports a client application as ready once its listeners accept connections', async () => {
  const server = createServer()
  const port = await listenOnLoopback(server)
  const state = readProcessState(one.stateFile)
  const listeners = [`127.0.0.1:${port}`]
  one.write({ nodes: state.nodes.map((node) => (node.name === 'app1' ? { ...node, listeners } : node)) })
  expect((await open().app()).ready).toMatchObject({ value: 0 })
  await start()
  expect((await open().app()).ready).toMatchObject({ value: 1, by: listeners[0] })
  server.close()
})

it('lists data directories whose disks may be unmounted, each with a mount command', async () => {
  expect(await open().rebuild.unusedVolumes(NO_ABORT)).toEqual([])
  const { disks: _, ...state } = readProcessState(one.stateFile)
  writeFileSync(one.stateFile, JSON.stringify({ ...state, tools: '/opt/kafka/bin' }))
  const loose = await open().rebuild.unusedVolumes(NO_ABORT)
  expect(loose.map(({ name }) => name)).toEqual(['ctl1', 'ctl2', 'kafka1', 'kafka2'].map(one.data))
  expect(loose[0]).toMatchObject({ state: { known: false }, giveBack: expect.stringContaining('mount /dev/______') })
})

it('suggests the mount point from fstab, or a placeholder device if fstab has no unmounted match', () => {
  const fstab =
    '# /dev/sdz /data/kafka ext4\nUUID=1 / ext4 defaults 0 1\nUUID=2 /data ext4\n/dev/sdb1\t/data/my\\040disk xfs defaults 0 2\n'
  const mounts = '/dev/sda1 / ext4 rw 0 0\n'
  expect(formatMountCommand('/data/my disk/kafka', fstab, mounts)).toBe("mount '/data/my disk'")
  expect(formatMountCommand('/data/kafka', fstab, mounts)).toBe('mount /data')
  expect(formatMountCommand('/data/kafka', fstab, `${mounts}/dev/sdb2 /data ext4 rw 0 0\n`)).toBe(
    'mount /dev/______ /data/kafka',
  )
  expect(formatMountCommand('/database', fstab, mounts)).toBe('mount /dev/______ /database')
})
