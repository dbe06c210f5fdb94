// A read that hangs on a broker's disk reaches the verdict, although the broker answers everything else.
import { expect, it } from 'vitest'
import { spellCommands } from '../../../src/model/advice.ts'
import { mapKnown, unknown } from '../../../src/model/known.ts'
import type { OwedAnswer } from '../../../src/model/owed-answers.ts'
import { diagnose } from '../../../src/operations/diagnose/diagnose.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { getDisasters } from '../disasters.ts'
import { composeRun, openSimulation } from '../harness.ts'
import { openPorts } from '../operations.ts'

const WAITING: OwedAnswer = {
  broker: 1,
  needs: 'disk',
  request: 'ListOffsets',
  partitions: ['orders-1'],
  sentAt: 0,
  isWaiting: true,
  isAtLimit: false,
  nextTry: 'The next backup asks again',
}
const REMEMBERED = { ...WAITING, isWaiting: false }

const diagnoseOwing = async (owed: readonly OwedAnswer[], disaster?: 'cutPower') => {
  const simulation = openSimulation({ mode: 'kraft' })
  if (disaster !== undefined) getDisasters(simulation)[disaster]()
  await simulation.clock.sleep(30_000)
  const ports = openPorts(composeRun(simulation).deps)
  const opened = await ports.openWorld('read')
  const kafka = { ...opened.ports.kafka, owedAnswers: async () => owed }
  const observe: typeof opened.observe = async (...args) => {
    const survey = await opened.observe(...args)
    if (!owed.some(({ request }) => request === 'DescribeLogDirs')) return survey
    const logDirs = unknown<never>('it has not answered', 'DescribeLogDirs')
    return { ...survey, brokers: mapKnown(survey.brokers, (all) => all.map((each) => ({ ...each, logDirs }))) }
  }
  const world = { ...opened, observe, ports: { ...opened.ports, kafka } }
  return (await diagnose({ world, signal: NO_ABORT, skipsClients: true }, ports)).diagnosis
}

it('calls a cluster at risk while a log keeps a read waiting', async () => {
  expect(await diagnoseOwing([REMEMBERED, WAITING])).toMatchObject({
    verdict: 'at-risk',
    brokers: [1],
    because: expect.stringContaining("orders-1 on broker 1 keeps kdr's ListOffsets waiting"),
    recovery: null,
  })
})

it('does not know the state of a cluster whose log has not answered an earlier command', async () => {
  expect(await diagnoseOwing([REMEMBERED])).toMatchObject({
    verdict: 'unknown',
    instead: 'check the disks of broker 1. The next backup asks again',
  })
})

it.each([
  [WAITING, 'at-risk'],
  [REMEMBERED, 'unknown'],
])('leads to the disks if the unanswered read is that of the log directories: %#', async (owed, verdict) => {
  const diagnosis = await diagnoseOwing([{ ...owed, request: 'DescribeLogDirs', partitions: [] }])
  expect(spellCommands(diagnosis)).toMatchObject({ verdict, instead: expect.stringMatching(/^check the disks/) })
  expect(diagnosis.doNot.length > 0).toBe(verdict === 'unknown')
})

it('takes a read that has waited for ZooKeeper for no stalled disk', async () => {
  expect((await diagnoseOwing([{ ...REMEMBERED, needs: 'zookeeper' }])).verdict).toBe('healthy')
})

it.each([WAITING, REMEMBERED])('keeps the recovery of another failure (waiting: $isWaiting)', async (owed) => {
  const { verdict, recovery } = await diagnoseOwing([], 'cutPower')
  expect(recovery).not.toBeNull()
  expect(await diagnoseOwing([owed], 'cutPower')).toMatchObject({ verdict, recovery })
})
