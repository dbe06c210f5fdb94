// A lab of real Kafka: up, every fault, and down without a trace.
import { spawnSync } from 'node:child_process'
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { openProcess } from '../../src/adapters/process/open-process.ts'
import { readProcessTable } from '../../src/adapters/process/process-table.ts'
import { readProcessState } from '../../src/adapters/process/state-file.ts'
import { openZooKeeper } from '../../src/adapters/zookeeper/open-zookeeper.ts'
import { openLabFaults } from '../../src/lab/faults.ts'
import { findLab, listLabs, readLabStatus } from '../../src/lab/labs.ts'
import { isLabProcess, startLab, takeLabDown } from '../../src/lab/lifecycle.ts'
import { KAFKA_RELEASES } from '../../src/lab/versions.ts'
import type { LabVersion } from '../../src/model/lab.ts'
import type { ClusterNode } from '../../src/model/node.ts'
import { type RealLab, startRealLab } from '../lab/real-lab.ts'
import { waitForValue } from './waiting.ts'

const NO_ABORT = new AbortController().signal

const listLabProcesses = async (folder: string) => (await readProcessTable()).filter((row) => isLabProcess(row, folder))
const isListening = (port: number): Promise<boolean> =>
  new Promise((resolve) => {
    const socket = connect({ host: '127.0.0.1', port })
    socket.once('connect', () => resolve(true)).once('error', () => resolve(false))
    socket.once('connect', () => socket.destroy())
  })

export const expectLabRemoved = async ({ folder, home }: RealLab, ports: readonly number[]) => {
  expect(await listLabProcesses(folder)).toEqual([])
  expect(existsSync(home) ? readdirSync(home) : []).toEqual([])
  // A killed process loses its command line a moment before the kernel closes its sockets.
  for (const port of ports)
    await waitForValue(`port ${port} is closed`, async () => !(await isListening(port)), { timeout: 5000 })
}

const readNode = async (lab: RealLab, name: string): Promise<ClusterNode> => {
  const found = (await openProcess(lab.stateFile).members(NO_ABORT)).find((node) => node.name === name)
  if (found === undefined) throw new Error(`no member ${name}`)
  return found
}
const getUid = (node: ClusterNode): string | null => (node.uid.known ? node.uid.value : null)
const restartNode = async (lab: RealLab, name: string) => {
  await openProcess(lab.stateFile).start({ name, uid: null }, NO_ABORT)
  return readNode(lab, name)
}
/** A command typed with & returns before its node runs, and so before its new log begins. */
const waitForRunning = (lab: RealLab, name: string, before: string | null) =>
  waitForValue(`${name} runs`, async () => {
    const node = await readNode(lab, name)
    return node.state.known && node.state.value === 'running' && getUid(node) !== before && node
  })
const waitForLogLine = (lab: RealLab, name: string, text: string) =>
  waitForValue(`${name} logs ${text}`, () => readFileSync(join(lab.folder, name, 'out.log'), 'utf8').includes(text))
/**
 * ZooKeeper: the dead broker's session has to expire first, or the next start exits with NODEEXISTS. KRaft's brokers
 * wait by themselves.
 */
const waitForSessionExpiry = async (lab: RealLab, id: number) => {
  const servers = findLab(lab.name, lab.home)?.zookeeper ?? []
  if (servers.length === 0) return
  const zk = openZooKeeper({ servers, timeout: 3000, dial: (host, port) => connect({ host, port }) })
  await waitForValue(
    `broker ${id} is no longer registered`,
    async () => (await zk.get(`/brokers/ids/${id}`, NO_ABORT)) === null,
  )
  await zk.close()
}
const STARTED_LOG_LINES = { zookeeper: '] started (kafka.server.KafkaServer)', kraft: 'Kafka Server started' }

/** Local addresses of every listening socket on `ports`, as /proc/net/tcp and tcp6 have them. */
const listListenAddresses = (ports: readonly number[]): readonly string[] =>
  ['/proc/net/tcp', '/proc/net/tcp6'].flatMap((file) =>
    readFileSync(file, 'utf8')
      .split('\n')
      .slice(1)
      .map((line) => line.trim().split(/\s+/))
      .filter((fields) => fields[3] === '0A' && ports.includes(Number.parseInt(fields[1]?.split(':')[1] ?? '', 16)))
      .map((fields) => fields[1]?.split(':')[0] ?? ''),
  )

export const describeProcessLab = (kafka: LabVersion) =>
  describe(`a lab (a local test cluster) of Kafka ${kafka}`, () => {
    let lab: RealLab
    const { mode, version } = KAFKA_RELEASES[kafka]
    const quorum = mode === 'zookeeper' ? (['zk', 'zookeeper', 1] as const) : (['ctl', 'controller', 101] as const)

    beforeAll(async () => {
      lab = await startRealLab(kafka)
    })
    afterAll(() => lab.down())

    it('runs three brokers and three quorum nodes', async () => {
      const status = await readLabStatus(lab.name, lab.home)
      expect(status).toMatchObject({
        schema: 'kdr/lab/1',
        name: lab.name,
        platform: 'process',
        kafka: version,
        complete: true,
      })
      const ports = readProcessState(lab.stateFile).ports
      const expected = [1, 2, 3].flatMap((at) => [
        { name: `${quorum[0]}${at}`, role: quorum[1], id: quorum[2] + at - 1, state: 'running' },
        { name: `kafka${at}`, role: 'broker', id: at, state: 'running' },
      ])
      expect(status.members.map(({ name, role, id, state }) => ({ name, role, id, state }))).toEqual(
        expect.arrayContaining(expected),
      )
      expect(status.members).toHaveLength(6)
      for (const { pid, address } of status.members) {
        expect(pid).toBeGreaterThan(0)
        expect(ports).toContain(Number(address.split(':')[1]))
      }
      expect(listLabs(lab.home)).toEqual([lab.name])
      expect(findLab(lab.name, lab.home)?.zookeeper).toHaveLength(mode === 'zookeeper' ? 3 : 0)
    })

    it('listens on loopback only', () => {
      const found = listListenAddresses(readProcessState(lab.stateFile).ports)
      expect(found.length).toBeGreaterThanOrEqual(6)
      // 127.0.0.1 in the kernel's byte order, plain and as an IPv6 address.
      for (const address of found) expect(['0100007F', '0000000000000000FFFF00000100007F']).toContain(address)
    })

    it('reads the id, the disk state and the cluster id of a broker', async () => {
      const node = await readNode(lab, 'kafka2')
      expect(node.id).toMatchObject({ known: true, value: 2, by: expect.stringContaining('meta.properties') })
      expect(node.volumes).toMatchObject([{ state: { value: 'intact' }, usableBytes: { known: true } }])
      const other = await readNode(lab, 'kafka1')
      expect(other.volumes[0]?.clusterId).toMatchObject({
        known: true,
        value: node.volumes[0]?.clusterId.known ? node.volumes[0].clusterId.value : '',
      })
    })

    it('is reused by a second kdr lab up with the same options, but not for another Kafka version', async () => {
      const before = await readLabStatus(lab.name, lab.home)
      expect(await startLab(lab.options)).toEqual(before)
      const other = kafka === '4' ? '3.5' : '4'
      await expect(startLab({ ...lab.options, kafka: other })).rejects.toMatchObject({
        code: 'lab-exists',
        exit: 'usage',
      })
      expect(await readLabStatus(lab.name, lab.home)).toEqual(before)
    })

    it('has only the topics that the user creates, and runs the printed Kafka tool commands', () => {
      const { commands } = openProcess(lab.stateFile)
      const sh = (command: string) => spawnSync('sh', ['-c', command], { encoding: 'utf8' })
      expect(sh(commands.kafka('kafka-topics', ['--create', '--topic', 'orders', '--partitions', '2']))).toMatchObject({
        status: 0,
      })
      expect(sh(commands.kafka('kafka-topics', ['--list'])).stdout.trim()).toBe('orders')
      expect(
        sh(commands.kafka('kafka-configs', ['--entity-type', 'topics', '--entity-name', 'orders', '--describe'])),
      ).toMatchObject({ status: 0 })
      const command =
        mode === 'kraft'
          ? commands.kafka('kafka-metadata-quorum', ['describe', '--status'])
          : commands.kafka('zookeeper-shell', ['get', '/brokers/ids/1'])
      expect(sh(command).stdout).toMatch(mode === 'kraft' ? /LeaderId:\s+10\d/ : /"port":\d+/)
      expect(sh(commands.list()).stdout.match(/node\.properties/g)).toHaveLength(6)
    })

    it('kills the running broker with the highest id if the fault kill-broker is injected without --broker', async () => {
      const before = getUid(await readNode(lab, 'kafka3'))
      expect(await openLabFaults(lab.stateFile).inject('kill-broker', {}, NO_ABORT)).toEqual(['kafka3'])
      const dead = await readNode(lab, 'kafka3')
      expect(dead).toMatchObject({
        state: { value: 'stopped' },
        uid: { value: null },
        lastExit: { value: { code: 137, signal: 'SIGKILL' } },
        id: { value: 3 },
      })
      const platform = openProcess(lab.stateFile)
      await expect(platform.start({ name: 'kafka3', uid: before }, NO_ABORT)).rejects.toMatchObject({
        code: 'member-changed',
      })
      await waitForSessionExpiry(lab, 3)
      const again = await restartNode(lab, 'kafka3')
      expect(getUid(again)).not.toBe(before)
      await waitForLogLine(lab, 'kafka3', STARTED_LOG_LINES[mode])
      expect((await platform.logs('kafka3', { tail: 50, previous: true }, NO_ABORT)).join('\n')).not.toBe('')
      await expect(platform.start({ name: 'kafka3', uid: null }, NO_ABORT)).rejects.toMatchObject({
        code: 'member-changed',
      })
    })

    it('freezes a broker for the fault hang-broker, and stops the frozen process without waiting for it', async () => {
      expect(await openLabFaults(lab.stateFile).inject('hang-broker', { broker: 2 }, NO_ABORT)).toEqual(['kafka2'])
      await sleep(100)
      const hung = await readNode(lab, 'kafka2')
      expect(hung.state).toMatchObject({ value: 'paused' })
      await expect(openLabFaults(lab.stateFile).inject('hang-broker', { broker: 2 }, NO_ABORT)).rejects.toMatchObject({
        code: 'nothing-to-break',
        exit: 'usage',
      })
      const before = performance.now()
      await openProcess(lab.stateFile).stop({ name: 'kafka2', uid: getUid(hung) }, { grace: 60_000 }, NO_ABORT)
      expect(performance.now() - before).toBeLessThan(10_000)
      expect((await readNode(lab, 'kafka2')).state).toMatchObject({ value: 'stopped' })
    })

    it("empties a broker's disk for the fault wipe-broker, reads its id from its configuration, and starts it again", async () => {
      expect(await openLabFaults(lab.stateFile).inject('wipe-broker', { broker: 2 }, NO_ABORT)).toEqual(['kafka2'])
      const blank = await readNode(lab, 'kafka2')
      expect(blank.volumes).toMatchObject([{ state: { value: 'blank' }, clusterId: { value: null } }])
      expect(blank.id).toMatchObject({ value: 2, by: expect.stringContaining('as no meta.properties was found') })
      await waitForSessionExpiry(lab, 2)
      await restartNode(lab, 'kafka2')
      await waitForLogLine(lab, 'kafka2', STARTED_LOG_LINES[mode])
      const [own, other] = [await readNode(lab, 'kafka2'), await readNode(lab, 'kafka1')]
      expect(own.volumes[0]?.state).toMatchObject({ value: 'intact' })
      expect(own.volumes[0]?.clusterId.known && own.volumes[0].clusterId.value).toBe(
        other.volumes[0]?.clusterId.known && other.volumes[0].clusterId.value,
      )
    })

    it('shuts a broker down cleanly for the fault stop-broker', async () => {
      expect(await openLabFaults(lab.stateFile).inject('stop-broker', { broker: 3 }, NO_ABORT)).toEqual(['kafka3'])
      const stopped = await readNode(lab, 'kafka3')
      expect(stopped.lastExit).toMatchObject({ value: { code: 143, signal: 'SIGTERM' } })
      expect(readFileSync(join(lab.folder, 'kafka3', 'out.log'), 'utf8')).toMatch(
        /shut down completed|App info kafka.server for 3 unregistered/,
      )
    })

    it('starts, stops and restarts a broker with the printed shell commands', async () => {
      const { commands } = openProcess(lab.stateFile)
      expect(spawnSync('sh', ['-c', commands.start('kafka3')])).toMatchObject({ status: 0 })
      const first = await waitForRunning(lab, 'kafka3', null)
      await waitForLogLine(lab, 'kafka3', STARTED_LOG_LINES[mode])
      spawnSync('sh', ['-c', commands.stop('kafka3', 60_000)])
      expect((await readNode(lab, 'kafka3')).lastExit).toMatchObject({ value: { signal: 'SIGTERM' } })
      spawnSync('sh', ['-c', commands.restart('kafka3', 60_000)])
      await waitForRunning(lab, 'kafka3', getUid(first))
      await waitForLogLine(lab, 'kafka3', STARTED_LOG_LINES[mode])
    })

    it('kills the named broker and, of the others, the one with the highest id when the fault kill-two is injected', async () => {
      expect(await openLabFaults(lab.stateFile).inject('kill-two', { broker: 1 }, NO_ABORT)).toEqual([
        'kafka1',
        'kafka3',
      ])
      for (const name of ['kafka1', 'kafka3'])
        expect((await readNode(lab, name)).state).toMatchObject({ value: 'stopped' })
      await expect(openLabFaults(lab.stateFile).inject('kill-two', {}, NO_ABORT)).rejects.toMatchObject({
        code: 'nothing-to-break',
        exit: 'usage',
      })
      await expect(openLabFaults(lab.stateFile).inject('kill-broker', { broker: 9 }, NO_ABORT)).rejects.toMatchObject({
        code: 'no-such-broker',
        exit: 'usage',
      })
      const up = await startLab(lab.options)
      expect(up.members.filter((node) => node.state === 'stopped').map(({ name, pid }) => [name, pid])).toEqual([
        ['kafka1', null],
        ['kafka3', null],
      ])
    })

    it('stops all ZooKeeper servers or controllers on request, and refuses a fault that is meant for the other kind of quorum', async () => {
      const [right, wrong] =
        mode === 'zookeeper'
          ? (['stop-zookeeper', 'stop-controllers'] as const)
          : (['stop-controllers', 'stop-zookeeper'] as const)
      await expect(openLabFaults(lab.stateFile).inject(wrong, {}, NO_ABORT)).rejects.toMatchObject({
        code: 'no-such-role',
        exit: 'usage',
      })
      expect(await openLabFaults(lab.stateFile).inject(right, {}, NO_ABORT)).toEqual(
        [1, 2, 3].map((at) => `${quorum[0]}${at}`),
      )
      const nodes = (await readLabStatus(lab.name, lab.home)).members.filter((node) => node.role === quorum[1])
      expect(nodes.map((node) => node.state)).toEqual(['stopped', 'stopped', 'stopped'])
    })

    it('is removed completely even after faults have damaged it', async () => {
      const { ports } = readProcessState(lab.stateFile)
      await openLabFaults(lab.stateFile).inject('hang-broker', { broker: 2 }, NO_ABORT)
      if (mode === 'kraft') writeFileSync(lab.stateFile, '{"half":')
      expect(await listLabProcesses(lab.folder)).not.toEqual([])
      await takeLabDown(lab.name, lab.home)
      await expectLabRemoved(lab, ports)
      await expect(takeLabDown(lab.name, lab.home)).rejects.toMatchObject({ code: 'lab-not-found', exit: 'usage' })
      await expect(readLabStatus(lab.name, lab.home)).rejects.toMatchObject({ code: 'lab-not-found' })
    })
  })
