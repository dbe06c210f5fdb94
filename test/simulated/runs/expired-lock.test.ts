// A lock that needs renewals expires while the platform is away, and a colleague may take it over in that time.
import { expect, it } from 'vitest'
import { readJournal } from '../../../src/engine/journal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { type Millis, minutes, seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { composeRebuild, openLostCluster } from '../complete-loss-setup.ts'
import { withExpiringLock } from '../expiring-lock.ts'
import { composeRun, openSimulation } from '../harness.ts'
import { composeBackupRestore } from '../usual-runs.ts'

const recoverWithExpiry = async (at: string, duration: Millis, isTakenOver = false) => {
  const simulation = openSimulation()
  await simulation.faults.inject('kill-broker', {}, NO_ABORT)
  await simulation.clock.sleep(seconds(30))
  const { deps, expire, isExpired } = withExpiringLock(composeRun(simulation).deps, duration, isTakenOver)
  const calls: string[] = []
  simulation.state.hooks.hangs = (call) => {
    calls.push(isExpired() ? `${call} while expired` : call)
    return false
  }
  const result = await executeRun({
    ...deps,
    events: (event) => {
      if (event.type === at && 'step' in event && event.step === 'start-broker') expire()
      if (event.type === 'note' && event.text.includes('has renewed')) calls.push('renewed')
    },
  })
  const starts = calls.filter((call) => call.startsWith('platform.start'))
  return { result, calls, starts, lastLine: readJournal(simulation.store.find(result.run)).lines.at(-1) }
}

const MOMENTS = ['step.started', 'step.preview', 'step.intent']

it.each(MOMENTS)('reads the cluster again and continues after a lock that expired at %s is renewed', async (at) => {
  const { result, calls, starts } = await recoverWithExpiry(at, seconds(45))
  expect(result.exit).toBe('ok')
  expect(starts).toEqual(['platform.start'])
  expect(calls.slice(calls.indexOf('renewed'), calls.indexOf('platform.start'))).toContain('platform.members')
})

it.each(MOMENTS)('changes nothing and journals why if a lock that expired at %s is taken over', async (at) => {
  const { starts, lastLine } = await recoverWithExpiry(at, seconds(45), true)
  expect(starts).toEqual([])
  expect(lastLine).toMatchObject({ type: 'run.finished', why: 'ann took it over' })
})

it('asks for its lock right before a change, and so notices a takeover between two renewals', async () => {
  const simulation = openSimulation()
  await simulation.faults.inject('kill-broker', {}, NO_ABORT)
  await simulation.clock.sleep(seconds(30))
  const { deps, expire } = withExpiringLock(composeRun(simulation).deps, 0, true)
  const acquire: typeof deps.lock.acquire = async (...args) => ({
    ...(await deps.lock.acquire(...args)),
    confirm: async () => expire(),
  })
  expect(await executeRun({ ...deps, lock: { ...deps.lock, acquire } })).toMatchObject({ why: 'ann took it over' })
  expect(simulation.world.effects.filter(({ by }) => by === 'kdr')).toEqual([])
})

/** A recovery whose lock has other functions than usual. */
const composeWithLock = async (functions: { confirm: () => Promise<void>; isExpired?: () => boolean }) => {
  const simulation = openSimulation()
  await simulation.faults.inject('kill-broker', {}, NO_ABORT)
  await simulation.clock.sleep(seconds(30))
  const { deps } = withExpiringLock(composeRun(simulation).deps, 0, false)
  const acquire: typeof deps.lock.acquire = async (...args) => ({ ...(await deps.lock.acquire(...args)), ...functions })
  return { simulation, deps: { ...deps, lock: { ...deps.lock, acquire } } }
}

it('reads the cluster again if the confirmation before a change is itself the late renewal', async () => {
  const calls: string[] = []
  const isExpired = () => calls.includes('expired') && !calls.includes('renewed')
  const confirm = async () => void (isExpired() && calls.push('renewed'))
  const { simulation, deps } = await composeWithLock({ confirm, isExpired })
  simulation.state.hooks.hangs = (call) => {
    calls.push(call)
    return false
  }
  // The lock expires after the last guards, while kdr asks the store.
  const askStore = async (before: string) => void (before === 'change' && calls.push('expired'))
  const sharing = {
    store: 'store',
    lost: NO_ABORT,
    begin: () => {},
    lockClusterIds: () => {},
    confirm: askStore,
    end: async () => {},
  }
  const result = await executeRun({ ...deps, sharing })
  expect(result.exit, result.why).toBe('ok')
  expect(calls.slice(calls.indexOf('renewed'), calls.indexOf('platform.start'))).toContain('platform.members')
})

it('begins no change after a Ctrl-C during the confirmation of its lock', async () => {
  const ctrlC = new AbortController()
  const { simulation, deps } = await composeWithLock({ confirm: async () => ctrlC.abort() })
  const result = await executeRun({ ...deps, interrupt: { signal: ctrlC.signal, cause: () => 'SIGINT' } })
  expect(result.outcome).toBe('stopped')
  expect(simulation.world.effects.filter(({ by }) => by === 'kdr')).toEqual([])
})

it('gives up after five minutes without a renewal', async () => {
  const { result, starts } = await recoverWithExpiry('step.started', minutes(60))
  expect(starts).toEqual([])
  expect(result).toMatchObject({ exit: 'unknown', why: expect.stringMatching(/could not renew its lock .* for 5 min/) })
})

it('pauses a load while the lock is expired, and finishes it afterwards', async () => {
  const { deps, expire, isExpired } = withExpiringLock(await composeBackupRestore(), minutes(3))
  const wasExpired: boolean[] = []
  const notes: string[] = []
  const produceRaw: typeof deps.write.restore.produceRaw = (rows, signal) => {
    wasExpired.push(isExpired())
    expire()
    return deps.write.restore.produceRaw(rows, signal)
  }
  const result = await executeRun({
    ...deps,
    write: { ...deps.write, restore: { ...deps.write.restore, produceRaw } },
    events: (event) => void (event.type === 'note' && notes.push(event.text)),
  })
  expect(result.exit, result.why).toBe('ok')
  expect(notes).toContainEqual(expect.stringContaining('has renewed'))
  expect(wasExpired.length).toBeGreaterThan(1)
  expect(wasExpired).not.toContain(true)
})

it.each([
  ['begins again after a late renewal', false, ['waits', 'waits', 'deploys']],
  ['ends if the lock was taken over', true, ['waits']],
])('a rebuild that waits while the lock expires %s', async (_, isTakenOver, expected) => {
  const { deps, expire } = withExpiringLock(composeRebuild(await openLostCluster()).deps, seconds(45), isTakenOver)
  const { builder } = deps.write.platform
  if (!builder) throw new Error('the simulation cannot rebuild')
  const calls: string[] = []
  const deploy: typeof builder.deploy = async (files, request, signal) => {
    calls.push('waits')
    expire()
    await request.confirmLock?.()
    calls.push('deploys')
    return builder.deploy(files, request, signal)
  }
  const platform = { ...deps.write.platform, builder: { ...builder, deploy } }
  const result = await executeRun({ ...deps, write: { ...deps.write, platform } })
  expect(calls.slice(0, 3)).toEqual(expected)
  expect(result.exit === 'ok', result.why).toBe(!isTakenOver)
})
