// A complete loss removes every disk and stops every node of the cluster. Its applications keep running.
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { killNodeProcess, readNodeProcess, startNodeProcess } from '../../../src/adapters/process/control.ts'
import { listProcessNodes } from '../../../src/adapters/process/nodes.ts'
import { type ProcessNode, type ProcessState, writeProcessState } from '../../../src/adapters/process/state-file.ts'
import { canMountTmpfs, mountLabDisks } from '../../../src/lab/disk-faults.ts'
import { openLabFaults } from '../../../src/lab/faults.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { createProcessFixture, type ProcessFixture } from '../../helpers/process-fixture.ts'

describe('the lab fault lose-everything', () => {
  let one: ProcessFixture
  let nodes: readonly ProcessNode[] = []
  const open = (more: Partial<ProcessState>) => {
    writeProcessState(one.stateFile, { ...one.state, ...more, nodes: [...nodes] })
    return openLabFaults(one.stateFile)
  }
  const nodeNamed = (name: string, roles: ProcessNode['roles']): ProcessNode => {
    const home = join(one.folder, name)
    const [file, data] = [join(home, 'node.properties'), join(home, 'data')]
    mkdirSync(data, { recursive: true })
    writeFileSync(file, '')
    for (const each of ['myid', 'orders-0']) writeFileSync(join(data, each), '1')
    return {
      ...one.node,
      name,
      roles,
      home,
      file,
      dataDirs: roles.includes('service') ? [] : [data],
      argv: [...one.node.argv.slice(0, -1), file],
    }
  }
  beforeEach(async () => {
    one = createProcessFixture()
    nodes = [nodeNamed('zk1', ['zookeeper']), nodeNamed('kafka1', ['broker']), nodeNamed('app1', ['service'])]
    await Promise.all(nodes.map((node) => startNodeProcess(node, { name: node.name, uid: null }, NO_ABORT)))
  })
  afterEach(async () => {
    await Promise.all(nodes.map((node) => killNodeProcess(node, NO_ABORT)))
    one.remove()
  })

  it('kills every Kafka and ZooKeeper node and removes its disk, and leaves the application running', async () => {
    expect(await open({ disks: 'folders' }).inject('lose-everything', {}, NO_ABORT)).toEqual(['zk1', 'kafka1'])
    const running = await Promise.all(nodes.map(async (node) => (await readNodeProcess(node)) !== null))
    expect(running).toEqual([false, false, true])
    expect(nodes.map(({ home }) => existsSync(join(home, 'data')))).toEqual([false, false, true])
    const members = await listProcessNodes({ ...one.state, disks: 'folders', nodes: [...nodes] })
    expect(members.map(({ volumes }) => volumes.map(({ state }) => state.known && state.value))).toEqual([
      ['gone'],
      ['gone'],
      [],
    ])
  })

  it.skipIf(!canMountTmpfs())(
    'also unmounts and removes a small disk that an earlier disk-full fault has mounted',
    async () => {
      const [, broker] = nodes
      if (broker === undefined) throw new Error('the fixture has no broker')
      await killNodeProcess(broker, NO_ABORT)
      await mountLabDisks(broker.name, broker.dataDirs)
      await open({ disks: 'folders' }).inject('lose-everything', {}, NO_ABORT)
      expect(broker.dataDirs.map((path) => existsSync(path))).toEqual([false])
      expect(readFileSync('/proc/self/mounts', 'utf8')).not.toContain(one.folder)
    },
  )

  it('empties a mount point, but does not remove it', async () => {
    await open({ tools: '/opt/kafka/bin' }).inject('lose-everything', {}, NO_ABORT)
    expect(nodes.slice(0, 2).map(({ home }) => readdirSync(join(home, 'data')))).toEqual([[], []])
  })
})
