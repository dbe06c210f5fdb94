// The unusual facts that `kdr diagnose` shows under every verdict, without judging them.
import { expect, it } from 'vitest'
import { getSimNode } from '../../../src/adapters/simulated/cluster.ts'
import { appendLog } from '../../../src/adapters/simulated/lifecycle.ts'
import { getDiagnosisExit, toDiagnosisJson } from '../../../src/cli/commands/diagnose/diagnose.ts'
import { noticeDisks } from '../../../src/judgement/diagnosis/notices.ts'
import { known } from '../../../src/model/known.ts'
import type { Survey } from '../../../src/model/survey.ts'
import { minutes, seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { changeNode } from '../../helpers/survey.ts'
import { formatScreen, readDiagnosisView } from '../diagnose-screen.ts'
import { openSimulation } from '../harness.ts'
import type { Simulation } from '../simulation.ts'

const openCluster = async () => {
  const simulation = openSimulation({ mode: 'zookeeper', registries: 0, topics: [{ name: 'orders', partitions: 3 }] })
  await simulation.clock.sleep(minutes(5))
  return simulation
}

const logRepeatedly = ({ state }: Simulation, node: string, times: number, ...lines: readonly string[]) =>
  appendLog(state, getSimNode(state, node), Array(times).fill(lines).flat())

const readNotices = async (simulation: Simulation) =>
  (await readDiagnosisView(simulation)).clients.noticed.map(({ text }) => text)

const LOST_SESSION = [
  'WARN Session 0x1000 for server localhost/127.0.0.1:2181, Closing socket connection. Attempting reconnect except it ' +
    'is a SessionExpiredException. (org.apache.zookeeper.ClientCnxn)',
  'java.io.IOException: Packet len 4640116 is out of range!',
]
const TOO_MANY = 'WARN Too many connections from /10.0.0.7 - max is 60'

it('shows nothing on a quiet cluster', async () => {
  expect(await readNotices(await openCluster())).toEqual([])
})

it('quotes each warning once for all brokers, the most frequent one first, and begins with its root cause', async () => {
  const simulation = await openCluster()
  logRepeatedly(simulation, 'kafka1', 2, 'WARN The plugin is slow')
  logRepeatedly(simulation, 'kafka1', 3, ...LOST_SESSION)
  logRepeatedly(simulation, 'kafka2', 3, ...LOST_SESSION.map((line) => line.replace('0x1000', '0x20af')))
  expect(await readNotices(simulation)).toEqual([
    expect.stringMatching(
      /^brokers 1.*2 keep logging "IOException: Packet len 4640116 is out of range!" with "Session/,
    ),
    'broker 1 keeps logging "The plugin is slow"',
  ])
})

const formatDenial = (user: string, resource: string, request = 'Metadata') =>
  `INFO Principal = User:${user} is Denied operation = DESCRIBE from host = 10.0.0.7 on resource = ${resource} ` +
  `for request = ${request} with resourceRefCount = 1 based on rule DefaultDeny (kafka.authorizer.logger)`
const FAILED_LOGIN =
  'INFO [SocketServer listenerType=BROKER, nodeId=1] Failed authentication with shop-7d9f.shop.svc.cluster.local/10.0.0.7 ' +
  '(channelId=10.0.0.1:9093-10.0.0.7:51234-2-17) (Authentication failed: Invalid username or password) ' +
  '(org.apache.kafka.common.network.Selector)'

it('shows denied operations and failed logins, which Kafka logs as INFO, and changes no exit code', async () => {
  const simulation = await openCluster()
  logRepeatedly(simulation, 'kafka1', 3, formatDenial('shop', 'Topic:LITERAL:orders'))
  logRepeatedly(simulation, 'kafka2', 2, FAILED_LOGIN)
  logRepeatedly(simulation, 'kafka3', 9, formatDenial('ops', 'Group:LITERAL:__kdr_probe_AAAA', 'OffsetFetch'))
  const view = await readDiagnosisView(simulation)
  expect([view.diagnosis.verdict, getDiagnosisExit(view, true), view.clients.noticed.length]).toEqual([
    'healthy',
    'ok',
    2,
  ])
  const screen = (await formatScreen(view)).join(' ').replace(/ +/g, ' ')
  expect(screen).toMatch(/User:shop is Denied .*Topic:LITERAL:orders".* Invalid username or password/)
})

it('lets no flood of denials hide another line, of the same server or of another', async () => {
  const simulation = await openCluster()
  for (const letter of 'abcdefghijklmnopqrstuvwxyz')
    logRepeatedly(simulation, 'kafka1', 9, formatDenial('shop', `Topic:LITERAL:${letter}`))
  logRepeatedly(simulation, 'kafka1', 2, FAILED_LOGIN)
  logRepeatedly(simulation, 'kafka3', 2, 'WARN The plugin is slow')
  const notices = await readNotices(simulation)
  expect(notices).toHaveLength(5)
  expect(notices.join()).toMatch(/LITERAL:a.*The plugin is slow.*Failed authentication/)
})

it('shows the cause of a failed election beside its more frequent consequences, also from far back', async () => {
  const simulation = await openCluster()
  const cause = 'WARN Cannot open channel to 2 at election address /10.0.0.2:3888'
  logRepeatedly(simulation, 'zk1', 2, cause, 'java.net.SocketTimeoutException: Connect timed out')
  logRepeatedly(simulation, 'zk1', 400, 'WARN Close of session 0x0', 'java.io.IOException: ZooKeeperServer not running')
  logRepeatedly(simulation, 'kafka1', 30, ...LOST_SESSION)
  const screen = (await formatScreen(await readDiagnosisView(simulation))).join(' ').replace(/ +/g, ' ')
  expect(screen).toMatch(/Packet len.*zk1 .*Cannot open channel to 2.*ZooKeeperServer not running/)
})

it('quotes a ZooKeeper server until its warning has stopped, and changes no exit code', async () => {
  const simulation = await openCluster()
  logRepeatedly(simulation, 'zk2', 2, TOO_MANY)
  const view = await readDiagnosisView(simulation)
  expect(getDiagnosisExit(view, true)).toBe('ok')
  expect(toDiagnosisJson(view)).toMatchObject({
    verdict: 'healthy',
    clients: [],
    noticed: [{ kind: 'repeated-log', names: ['zk2'], text: `zk2 keeps logging "${TOO_MANY.slice(5)}"` }],
  })
  await simulation.clock.sleep(seconds(30))
  expect(await readNotices(simulation)).toEqual([])
})

it('quotes a broker that runs but does not serve, although the verdict has another cause', async () => {
  const simulation = await openCluster()
  await simulation.faults.inject('stop-zookeeper', {}, NO_ABORT)
  await simulation.clock.sleep(minutes(1))
  logRepeatedly(simulation, 'kafka2', 3, 'ERROR The key service has refused')
  const view = await readDiagnosisView(simulation)
  expect(view.diagnosis.verdict).toBe('zookeeper')
  expect((await formatScreen(view)).join('\n')).toContain(
    'Noticed: broker 2 keeps logging "The key service has refused"',
  )
})

it.each([
  ['healthy', null],
  ['single-broker', 'kill-broker'],
] as const)('fits many notices on one screen under the verdict %s', async (verdict, fault) => {
  const simulation = await openCluster()
  if (fault !== null) await simulation.faults.inject(fault, {}, NO_ABORT)
  await simulation.clock.sleep(seconds(30))
  for (const node of ['kafka1', 'kafka2', 'kafka3']) logRepeatedly(simulation, node, 9, ...LOST_SESSION)
  for (const node of ['zk1', 'zk2']) logRepeatedly(simulation, node, 2, `WARN ${node} ${'has a long text '.repeat(30)}`)
  const quotas = [...'abcde'].map((name) => ({ entity: [{ type: 'user', name }], values: { producer_byte_rate: 1e5 } }))
  await simulation.write.restore.alterQuotas(quotas, NO_ABORT)

  const view = await readDiagnosisView(simulation)
  const lines = await formatScreen(view)
  expect(view.diagnosis.verdict).toBe(verdict)
  expect(lines.length).toBeLessThanOrEqual(22)
  expect(lines.filter(({ length }) => length > 80)).toEqual([])
  expect(lines.join('\n')).toMatch(/^Noticed: .*Packet len/m)
  expect(lines.slice(-2).join('\n')).toMatch(/(^|\n)Next: .*(\n +kdr recover)?$/)
})

it('names the fullest disk above the threshold, also that of a ZooKeeper server', async () => {
  const fill = (survey: Survey, name: string, percent: number) => {
    const node = survey.members.known ? survey.members.value.find((each) => each.name === name) : undefined
    const sizes = { usableBytes: known(100 - percent, 'test'), totalBytes: known(100, 'test') }
    return changeNode(survey, name, { volumes: (node?.volumes ?? []).map((volume) => ({ ...volume, ...sizes })) })
  }
  const survey = fill(fill((await readDiagnosisView(await openCluster())).survey, 'kafka2', 85), 'zk1', 95)
  expect(noticeDisks(survey, 0.8)?.text).toMatch(/^a disk of zk1 is 95 % full \(.*\); also nearly full: broker 2$/)
  expect(noticeDisks(survey, 0.8, [2])?.names).toEqual(['zk1'])
  expect(noticeDisks(survey, 0.96)).toBeNull()
})
