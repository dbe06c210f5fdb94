// What of a lost cluster was in no file: SCRAM users, quotas and settings that were changed on running brokers.

import { expect, it } from 'vitest'
import { RESTORE_REPORT_TASK_ID, type RestoreReport } from '../../../src/backup/restore/options.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { KdrError } from '../../../src/errors.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { composeRebuild } from '../complete-loss-setup.ts'
import { getDisasters } from '../disasters.ts'
import { hide, missAnswers } from '../missed-answers-setup.ts'
import { backUpSimulation, dumpAllPartitions, openSourceCluster } from '../restore-setup.ts'

const mechanisms = [{ mechanism: 'SCRAM-SHA-512', iterations: 8192 }]
const QUOTA = { entity: [{ type: 'user', name: 'alice' }], values: { producer_byte_rate: 1_000_000 } }

const lostWith = async (settings: Readonly<Record<string, Readonly<Record<string, string>>>>) => {
  const users = ['alice', 'bob'].map((user) => ({ user, mechanisms }))
  const simulation = await openSourceCluster({
    mode: 'kraft',
    applications: [{ name: 'billing', topic: 'bills' }],
    rights: { users, quotas: [QUOTA] },
  })
  for (const [name, changes] of Object.entries(settings))
    await simulation.write.kafka.alterConfigs({ type: 'broker', name }, changes, NO_ABORT)
  const store = createMemoryStore()
  const name = await backUpSimulation(simulation, store)
  const before = await dumpAllPartitions(simulation)
  getDisasters(simulation).loseEverything()
  await simulation.clock.sleep(30_000)
  return { simulation, store, name, before }
}

it('recreates the users whose passwords are configured, names the other users, and restores quotas and broker settings', async () => {
  const settings = {
    '': { 'log.cleaner.threads': '2', 'follower.replication.throttled.rate': '1000' },
    '2': { 'num.io.threads': '16' },
  }
  const loss = await lostWith(settings)
  const { deps, events } = composeRebuild(loss, { applications: [{ name: 'billing', health: [] }] })
  const result = await executeRun(deps)
  expect(result.outcome, result.why).toBe('recovered')
  const { backup } = loss.simulation.ports
  expect(await backup.scramUsers(NO_ABORT)).toMatchObject({ known: true, value: [{ user: 'alice', mechanisms }] })
  expect(await backup.quotas(NO_ABORT)).toMatchObject({ known: true, value: [QUOTA] })
  expect(await backup.brokerSettings(NO_ABORT)).toMatchObject({
    known: true,
    // A throttle belongs to a reassignment that is over.
    value: [
      { broker: null, configs: { 'log.cleaner.threads': '2' } },
      { broker: 2, configs: { 'num.io.threads': '16' } },
    ],
  })
  const settled = (step: string) => events.find((event) => event.type === 'step.settled' && event.step === step)
  expect(settled('restore-users')).toMatchObject({
    detail: '1 SCRAM login created; NOT CREATED: bob: no password for bob',
    warning: true,
  })
  const report = settled(RESTORE_REPORT_TASK_ID) as unknown as { readonly target: RestoreReport }
  expect(report.target.notRestored.map(({ what }) => what)).toEqual(['user bob'])
  // Restored before any topic exists.
  const order = events.flatMap((event) => (event.type === 'step.settled' ? [event.step] : []))
  expect(order.indexOf('restore-broker-settings')).toBeLessThan(order.indexOf('create-topics'))
  expect(JSON.stringify(events)).not.toContain('s3cret')
})

it('names a broker setting that Kafka refuses, and restores the other settings', async () => {
  const loss = await lostWith({ '': { 'log.cleaner.threads': '2', 'num.io.threads': '16' } })
  const { deps, events } = composeRebuild(loss, { applications: [{ name: 'billing', health: [] }] })
  const { kafka } = deps.write
  const alterConfigs: typeof kafka.alterConfigs = async (resource, changes, signal) => {
    if ('num.io.threads' in changes) throw new Error('INVALID_CONFIG')
    await kafka.alterConfigs(resource, changes, signal)
  }
  const result = await executeRun({ ...deps, write: { ...deps.write, kafka: { ...kafka, alterConfigs } } })
  expect(result.outcome, result.why).toBe('recovered')
  expect(
    events.find((event) => event.type === 'step.settled' && event.step === 'restore-broker-settings'),
  ).toMatchObject({
    detail: '1 setting restored; NOT SET: num.io.threads of all brokers: INVALID_CONFIG',
    warning: true,
  })
})

it('recreates the users although the first answer about them is missed', async () => {
  const loss = await lostWith({})
  const { deps } = composeRebuild(loss, { applications: [{ name: 'billing', health: [] }] })
  await missAnswers(deps, ['restore-users'], hide('rights'), 1)
  expect(loss.simulation.state.security.users).toEqual([{ user: 'alice', mechanisms }])
})

it('restores a broker setting at the resume if its request got no answer', async () => {
  const loss = await lostWith({ '2': { 'num.io.threads': '16' } })
  const { state } = loss.simulation
  const { deps } = composeRebuild(loss, { applications: [{ name: 'billing', health: [] }] })
  state.hooks.hangs = (call) => {
    if (call === 'kafka.alterConfigs') throw new KdrError('the connection was reset', { code: 'outcome-unknown' })
    return false
  }
  const { run, why } = await executeRun(deps)
  expect(why).toContain('1 of 1 setting not set yet')
  state.hooks.hangs = () => false
  await executeRun(deps, run)
  expect(await loss.simulation.ports.backup.brokerSettings(NO_ABORT)).toMatchObject({
    value: [{ broker: 2, configs: { 'num.io.threads': '16' } }],
  })
})
