// The platform port on services as packages and administrators write them, with the real systemd, ssh and sudo. A
// script stands for Java: the port knows a node by its command line, its settings and its disk.
import { once } from 'node:events'
import { afterAll, afterEach, beforeAll, expect, it } from 'vitest'
import { openHosts } from '../../src/adapters/hosts/open-hosts.ts'
import { checkPlatformAccess } from '../../src/cli/commands/doctor/platform.ts'
import { spellCommands } from '../../src/model/advice.ts'
import { valueOr } from '../helpers/facts.ts'
import { renderWriteFileScript, runOnHost } from '../hosts/kafka-hosts.ts'
import { waitUntil } from '../real/waiting.ts'

const HOST = 'kafka-1'
const signal = AbortSignal.timeout(3_600_000)
const GRACE = { grace: 120_000 }
const onHost = async (...lines: readonly string[]) => (await runOnHost(HOST, lines.join('\n'))).trim()

const FILES = {
  '/opt/pk/java': '#!/bin/sh\nsleep 1000 & wait\n',
  '/opt/pk/bin/kafka-server-start.sh': '#!/bin/sh\nexec /opt/pk/java kafka.Kafka "$@"\n',
  '/opt/pk/bin/kafka-server-stop.sh': '#!/bin/sh\ntouch /opt/pk/stopped-all\n',
  '/opt/pk/bin/zkServer.sh':
    '#!/bin/sh\n/opt/pk/java org.apache.zookeeper.server.quorum.QuorumPeerMain /opt/pk/bin/../conf/zoo.cfg &\n',
  '/opt/pk/wrapper': '#!/bin/sh\n. /opt/pk/env\nexec $KAFKA_HOME/bin/kafka-server-start.sh "$CONFIG"\n',
  '/opt/pk/opaque': '#!/bin/sh\nexec /opt/pk/bin/kafka-server-start.sh $(echo /opt/pk/conf/broker.properties)\n',
  '/opt/pk/env': 'KAFKA_HOME=/opt/pk\nCONFIG=$KAFKA_HOME/conf/broker.properties\n',
  '/opt/pk/conf/zoo.cfg': 'dataDir=/opt/pk/zk\nclientPort=2181\n',
  '/opt/pk/conf/broker.properties': 'broker.id=1\nzookeeper.connect=kafka-1:2181\nlog.dirs=/opt/pk/data\n',
  '/opt/pk/conf/second.properties': 'broker.id=2\nzookeeper.connect=kafka-1:2181\nlog.dirs=/opt/pk/data2\n',
  '/opt/pk/data/meta.properties': 'broker.id=1\ncluster.id=abc\n',
  '/opt/pk/zk/myid': '1\n',
}
const ZOOKEEPER = '[Service]\nType=forking\nExecStart=/opt/pk/bin/zkServer.sh start\n'
const BROKER = '[Service]\nExecStart=/opt/pk/wrapper\n'

const open = (login = HOST, settings = {}) => openHosts({ cluster: 'prod', ssh: [login], units: [], settings })
type Platform = ReturnType<typeof open>

const readNode = async (platform: Platform, unit: string) => {
  const node = (await platform.members(signal)).find(({ name }) => name.endsWith(`/${unit}`))
  if (node === undefined) throw new Error(`${unit} is no node`)
  return { ...node, ref: { name: node.name, uid: valueOr(node.uid, null) } }
}
const stop = async (platform: Platform, unit: string) =>
  platform.stop((await readNode(platform, unit)).ref, GRACE, signal)
const start = async (platform: Platform, unit: string) => platform.start((await readNode(platform, unit)).ref, signal)
const readStates = (...units: readonly string[]) => onHost(`systemctl is-active ${units.join(' ')} | xargs`)

/** Where packages have their units, so that they can be masked. */
const startUnits = async (units: Readonly<Record<string, string>>): Promise<void> => {
  await onHost(
    ...Object.entries(units).map(([name, text]) =>
      renderWriteFileScript(`/lib/systemd/system/${name}.service`, `${text}[Install]\nWantedBy=multi-user.target\n`),
    ),
    `systemctl daemon-reload && systemctl start ${Object.keys(units).join(' ')}`,
  )
  await waitUntil('they run', async () =>
    (await open().members(signal)).every(({ state }) => valueOr(state, null) === 'running'),
  )
}

const allowWithSudo = (commands: string) => onHost(`echo 'ops ALL=(root) NOPASSWD: ${commands}' > /etc/sudoers.d/ops`)
const readDoctor = async (platform: Platform) =>
  Object.fromEntries((await checkPlatformAccess(platform, signal)).map((finding) => [finding.id, finding]))

beforeAll(async () => {
  await onHost(
    ...Object.entries(FILES).map(([name, text]) => renderWriteFileScript(name, text, '755')),
    "useradd -m -p '*' ops; cp -r /root/.ssh /home/ops/ && chown -R ops /home/ops; rm -f /run/nologin",
  )
})
afterEach(async () => {
  await onHost(
    'for u in kafka kafka-second zookeeper; do systemctl unmask $u; systemctl stop $u; rm -f /lib/systemd/system/$u.service; done 2> /dev/null',
    'rm -f /etc/sudoers.d/ops; systemctl daemon-reload; systemctl reset-failed',
  )
})
afterAll(() => onHost('rm -rf /opt/pk'))

it('stops and starts the systemd units of ZooKeeper and Kafka separately, although one requires the other', async () => {
  await startUnits({ zookeeper: ZOOKEEPER, kafka: `[Unit]\nRequires=zookeeper.service\n${BROKER}` })
  expect(Object.values(await readDoctor(open())).map(({ result }) => result)).toEqual(Array(6).fill('PASS'))
  await stop(open(), 'zookeeper')
  expect(await readStates('zookeeper', 'kafka')).toBe('inactive active')
  await stop(open(), 'kafka')
  expect(await open().members(signal)).toMatchObject([
    { roles: ['broker'], id: { value: 1 }, state: { value: 'stopped' } },
    { roles: ['zookeeper'], id: { value: 1 }, state: { value: 'stopped' } },
  ])
  await start(open(), 'kafka')
  expect(await readStates('zookeeper', 'kafka')).toBe('inactive active')
  await start(open(), 'zookeeper')
  expect(await readStates('zookeeper', 'kafka')).toBe('active active')
})

it('does not let the kafka-server-stop script end another Kafka process on the same host', async () => {
  await startUnits({
    kafka: `${BROKER}ExecStop=/opt/pk/bin/kafka-server-stop.sh\n`,
    'kafka-second': '[Service]\nExecStart=/opt/pk/bin/kafka-server-start.sh /opt/pk/conf/second.properties\n',
  })
  await stop(open(), 'kafka')
  expect(await readStates('kafka', 'kafka-second')).toBe('inactive active')
  expect(await onHost('ls /opt/pk')).not.toContain('stopped-all')
})

it('recognises a masked systemd unit, and neither stops nor starts it', async () => {
  await startUnits({ kafka: BROKER })
  await onHost('systemctl mask kafka 2> /dev/null')
  await expect(stop(open(), 'kafka')).rejects.toMatchObject({ code: 'unit-masked', exit: 'refused' })
  await onHost('systemctl stop kafka')
  expect(await readNode(open(), 'kafka')).toMatchObject({ id: { value: 1 }, waiting: { value: { reason: 'Masked' } } })
  await expect(start(open(), 'kafka')).rejects.toMatchObject({ hint: expect.stringContaining('unmask kafka.service') })
})

it("refuses to stop a systemd unit if kdr could no longer find the node's settings after the stop", async () => {
  await startUnits({ kafka: '[Service]\nExecStart=/opt/pk/opaque\n' })
  expect((await readDoctor(open()))['host-settings']).toMatchObject({ result: 'FAIL', required: true })
  await expect(stop(open(), 'kafka')).rejects.toMatchObject({ code: 'settings-unknown' })
  const named = open(HOST, { kafka: '/opt/pk/conf/broker.properties' })
  await stop(named, 'kafka')
  await start(named, 'kafka')
  expect(await readStates('kafka')).toBe('active')
})

it('kdr works with the sudo rule that kdr doctor prints, and does not stop a broker if sudo would not allow starting it again', async () => {
  await startUnits({ kafka: BROKER })
  const limited = open(`ops@${HOST}`)
  await expect(stop(limited, 'kafka')).rejects.toMatchObject({ code: 'permission-missing' })
  await allowWithSudo('/usr/bin/systemctl stop kafka, /usr/bin/true')
  await expect(stop(limited, 'kafka')).rejects.toThrow('ops may not start it again')
  expect(await readStates('kafka')).toBe('active')
  const before = await readDoctor(limited)
  expect(before).toMatchObject({
    'host-control': { required: true, detail: expect.stringContaining('sudo does not let ops start it') },
    'host-write': { result: 'FAIL', required: false },
    'host-logs': { result: 'FAIL' },
  })
  await allowWithSudo(spellCommands(before['host-control']?.fix)?.split('NOPASSWD: ')[1] ?? '')
  expect((await readDoctor(limited))['host-control']).toMatchObject({ result: 'PASS' })
  await stop(limited, 'kafka')
  expect(await readStates('kafka')).toBe('inactive')
  await start(limited, 'kafka')
  expect(await readStates('kafka')).toBe('active')
  await allowWithSudo('ALL')
  expect((await readDoctor(limited))['host-write']).toMatchObject({ result: 'PASS' })
})

it('kdr doctor does not accept a sudo rule that needs a password, and prints a rule with which kdr can stop ZooKeeper while the dependent broker keeps running', async () => {
  await startUnits({ zookeeper: ZOOKEEPER, kafka: `[Unit]\nRequires=zookeeper.service\n${BROKER}` })
  const limited = open(`ops@${HOST}`)
  const rules = 'ops ALL=(ALL:ALL) ALL\nops ALL=(root) NOPASSWD: /usr/bin/systemctl status kafka\n'
  await onHost(renderWriteFileScript('/etc/sudoers.d/ops', rules, '440'))
  const { result, fix } = (await readDoctor(limited))['host-control'] ?? {}
  expect(result).not.toBe('PASS')
  const printed = spellCommands(fix)?.split('\n').slice(1).join('\n')
  await onHost(renderWriteFileScript('/etc/sudoers.d/ops', `${rules}${printed}\n`, '440'))
  expect((await readDoctor(limited))['host-control']).toMatchObject({ result: 'PASS' })
  await stop(limited, 'zookeeper')
  expect(await readStates('zookeeper', 'kafka')).toBe('inactive active')
})

it('reports ECONNREFUSED for a closed port over a shared SSH connection', async () => {
  await startUnits({ kafka: BROKER })
  const platform = open()
  await platform.members(signal)
  const stream = platform.dial('localhost', 9092).resume()
  stream.write('hello')
  await expect(once(stream, 'end')).rejects.toMatchObject({ code: 'ECONNREFUSED' })
})
