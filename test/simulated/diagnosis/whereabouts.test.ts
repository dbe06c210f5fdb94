// In the wrong Docker engine, a healthy cluster looks lost.
import { expect, it } from 'vitest'
import { computeClientImpact } from '../../../src/judgement/diagnosis/impact.ts'
import { formatWhereabouts } from '../../../src/judgement/diagnosis/whereabouts.ts'
import type { PlatformLocation } from '../../../src/model/location.ts'
import { diagnose } from '../../../src/operations/diagnose/diagnose.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { getDisasters } from '../disasters.ts'
import { composeRun, openSimulation } from '../harness.ts'
import { openPorts } from '../operations.ts'

const HERE = { context: null, engine: 'unix:///laptop.sock', project: 'kafka' }
const THERE = { ...HERE, engine: 'ssh://kafka-host' }

const diagnoseAfter = async (disaster: 'loseEverything' | 'cutPower' | null, lastSeen?: PlatformLocation) => {
  const simulation = openSimulation({ mode: 'kraft' })
  if (disaster !== null) getDisasters(simulation)[disaster]()
  await simulation.clock.sleep(30_000)
  const ports = { ...openPorts(composeRun(simulation).deps), findLastLocation: async () => lastSeen }
  const world = { ...(await ports.openWorld('read')), location: HERE }
  const { diagnosis } = await diagnose({ world, signal: NO_ABORT, skipsClients: true }, ports)
  return { ...diagnosis, place: diagnosis.where && formatWhereabouts(diagnosis.where) }
}

it.each([
  [HERE, 'kdr last saw the cluster there'],
  [undefined, 'kdr on this machine has not seen the cluster run'],
])('says where it has looked when it calls a cluster lost (last seen: %j)', async (lastSeen, text) => {
  expect(await diagnoseAfter('loseEverything', lastSeen)).toMatchObject({
    verdict: 'complete-loss',
    recovery: { scenario: 'complete-loss' },
    place: `Docker engine unix:///laptop.sock, project kafka. ${text}`,
  })
})

it('does not call a cluster lost that it last saw somewhere else, but names the rebuild', async () => {
  expect(await diagnoseAfter('loseEverything', THERE)).toMatchObject({
    verdict: 'unknown',
    recovery: null,
    instead: expect.stringContaining('recover complete-loss'),
    place: expect.stringMatching(/laptop.sock.*last saw the cluster in Docker engine ssh:..kafka-host/),
  })
})

it('keeps the verdict of stopped nodes that have their data, and names the other place', async () => {
  expect(await diagnoseAfter('cutPower', THERE)).toMatchObject({ verdict: 'zookeeper', where: { lastSeen: THERE } })
})

it('does not say that no broker runs here if the engine does not answer, but Kafka does', async () => {
  const simulation = openSimulation({ mode: 'kraft' })
  Object.assign(simulation.ports.platform, { members: () => Promise.reject(new Error('no engine')) })
  const ports = { ...openPorts(composeRun(simulation).deps), findLastLocation: async () => THERE }
  const world = { ...(await ports.openWorld('read')), location: HERE }
  const { survey, diagnosis } = await diagnose({ world, signal: NO_ABORT, skipsClients: true }, ports)
  expect([survey.members.known, diagnosis.where?.lastSeen]).toEqual([false, THERE])
  expect(JSON.stringify(computeClientImpact(survey, diagnosis))).not.toContain('no broker runs here')
})

it('names no place on an ordinary day, or after a power cut in the usual place', async () => {
  expect(await diagnoseAfter(null, THERE)).toMatchObject({ verdict: 'healthy', place: undefined })
  expect((await diagnoseAfter('cutPower', HERE)).place).toBeUndefined()
})
