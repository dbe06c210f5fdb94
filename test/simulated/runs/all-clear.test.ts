// The people whom one run has called learn of the incident's end from the run that ends it.
import { expect, it } from 'vitest'
import { executeRun } from '../../../src/engine/runner.ts'
import type { PageMessage } from '../../../src/model/escalation.ts'
import type { Notifier } from '../../../src/ports/services.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { composeRealRun, openSimulation } from '../harness.ts'

/** Kills a broker, and lets a run call the first of two levels before its start fails. */
const failAfterCall = async () => {
  const simulation = openSimulation()
  await simulation.faults.inject('kill-broker', {}, NO_ABORT)
  const pages: (PageMessage & { readonly level: number })[] = []
  const notifier: Notifier = {
    levels: ([50, 100] as const).map((at) => ({ role: `level ${at}`, contacts: [], at, channels: ['pager'] })),
    answerTimeout: 1000,
    keepsAlerts: () => true,
    send: async (level, _, page) => void pages.push({ ...page, level }),
  }
  const deps = { ...composeRealRun(simulation), notifier, mode: 'interactive' as const }
  const start = () => Promise.reject(new Error('it is broken'))
  const broken = { ...deps, write: { ...deps.write, platform: { ...deps.write.platform, start } } }
  const ask: typeof deps.approver.ask = (...asked) =>
    simulation.clock.sleep(2000).then(() => deps.approver.ask(...asked))
  expect(await executeRun({ ...broken, approver: { ask } })).toMatchObject({ outcome: 'failed' })
  const alerts = pages.splice(0).map(({ alert }) => alert)
  expect(alerts).toHaveLength(2)
  return { simulation, deps, broken, pages, alerts }
}

const expectAllClear = (pages: readonly PageMessage[], alerts: readonly (string | null)[]) =>
  expect(pages).toMatchObject(
    alerts.map((key) => ({ level: 0, cause: 'over', resolves: [key], text: expect.stringMatching(/is over$/) })),
  )

it('gives the all-clear after a new run has recovered the cluster, and not after one that has failed', async () => {
  const { deps, broken, pages, alerts } = await failAfterCall()
  await executeRun(broken)
  expect(pages).toEqual([])
  expect(await executeRun(deps)).toMatchObject({ outcome: 'recovered' })
  expectAllClear(pages.splice(0), alerts)
  await executeRun(deps)
  expect(pages).toEqual([])
})

it('gives the all-clear if a new run finds the cluster repaired by hand', async () => {
  const { deps, pages, alerts } = await failAfterCall()
  // This machine does not learn of a run on another one.
  await executeRun({ ...deps, store: openSimulation().store, notifier: null })
  expect((await executeRun(deps)).verdict).toMatchObject({ cause: 'nothing-to-recover', incident: { over: true } })
  expectAllClear(pages, alerts)
})

it('gives no all-clear after a verified run that leaves the incident open', async () => {
  const { deps, pages } = await failAfterCall()
  const diagnose: typeof deps.diagnose = (now) => ({ ...deps.diagnose(now), storedData: 'missing' })
  expect(await executeRun({ ...deps, diagnose })).toMatchObject({
    outcome: 'recovered',
    verdict: { incident: { over: false } },
  })
  expect(pages).toEqual([])
})
