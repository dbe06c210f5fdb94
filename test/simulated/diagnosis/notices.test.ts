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

it('quotes the warning that brokers repeat most, once for all of them, and with its root cause first', async () => {
  const simulation = await openCluster()
  logRepeatedly(simulation, 'kafka1', 2, 'WARN The plugin is slow')
  logRepeatedly(simulation, 'kafka1', 3, ...LOST_SESSION)
  logRepeatedly(simulation, 'kafka2', 3, ...LOST_SESSION.map((line) => line.replace('0x1000', '0x20af')))
  expect(await readNotices(simulation)).toEqual([
    expect.stringMatching(
      /^brokers 1.*2 keep logging "IOException: Packet len 4640116 is out of range!" with "Session/,
    ),
  ])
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
  expect(lines.at(-1)).toMatch(/^Next: /)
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
