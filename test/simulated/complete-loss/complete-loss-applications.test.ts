// Applications in a complete loss that kdr must not stop, or cannot start.
import { assert, expect, it } from 'vitest'
import { executeRun } from '../../../src/engine/runner.ts'
import { known, mapKnown } from '../../../src/model/known.ts'
import type { Survey } from '../../../src/model/survey.ts'
import type { RebuildOptions } from '../../../src/scenarios/shared/scenario.ts'
import { APPLICATIONS, composeRebuild, openLostCluster } from '../complete-loss-setup.ts'
import { onceAt, openLiveLoss } from '../live-clients-setup.ts'

const composeAmended = async (amend: (now: Survey) => Partial<Survey>, rebuild: Partial<RebuildOptions> = {}) => {
  const loss = await openLostCluster()
  const { deps, events } = composeRebuild(loss, rebuild)
  const observe: typeof deps.observe = (...args) => deps.observe(...args).then((now) => ({ ...now, ...amend(now) }))
  return { deps: { ...deps, observe }, events, world: loss.simulation.world }
}

it('a complete-loss recovery refuses before it stops any application if stopping one of them would delete its volume claims', async () => {
  const { deps, world } = await composeAmended(({ applications }) => ({
    applications: mapKnown(applications, (all) =>
      all.map((each) => (each.name === 'billing' ? { ...each, retainCommand: 'kubectl patch' } : each)),
    ),
  }))
  expect(await executeRun(deps)).toMatchObject({
    why: expect.stringContaining('billing deletes its volume claims'),
    hint: expect.stringContaining('kubectl patch'),
  })
  expect(world.effects.filter(({ what }) => what === 'hold' || what === 'deploy')).toEqual([])
})

it("reports the platform's error for an application that cannot start, and lists the services that are still down", async () => {
  const { deps, events } = await composeAmended(({ deployment }) => ({
    deployment: mapKnown(deployment, (plan) => ({
      ...plan,
      stoppedServices: { names: ['proxy'], advice: 'start it' },
    })),
  }))
  const { platform } = deps.write
  assert(platform.builder !== null)
  const prepare = async (name: string) => {
    if (name === 'billing') throw new Error('no such image')
  }
  const write = { ...deps.write, platform: { ...platform, builder: { ...platform.builder, prepare } } }
  const { why } = await executeRun({ ...deps, write })
  expect(why).toContain('not back: billing: it is still stopped: no such image; STILL DOWN: proxy; start it')
  expect(JSON.stringify(events.filter((event) => event.type === 'step.settled' && event.warning))).toContain(
    'NOT BACK: billing: no such image',
  )
})

it('starts all applications that match one pattern together, because one may depend on another', async () => {
  const selectedBy = { pattern: 'shop/*', leftOut: ['kdr-protect (kdr itself)'] }
  const { deps, events } = await composeAmended(
    ({ applications }) => ({
      applications: mapKnown(applications, (all) => {
        const ready = all.some(({ replicas }) => replicas === 0) && { ready: known(0, 'test') }
        return all.map((each) => (each.role === 'application' ? { ...each, selectedBy, ...ready } : each))
      }),
    }),
    { applications: [{ name: 'shop/*', health: [] }] },
  )
  const about = { applications: [], deployment: [] }
  const observe: typeof deps.observe = (aspects, base, signal) => deps.observe(aspects, base, signal, about)
  expect(await executeRun({ ...deps, observe })).toMatchObject({ exit: 'ok' })
  expect(JSON.stringify(events)).toContain('shop/* leaves out kdr-protect (kdr itself)')
  expect(JSON.stringify(events)).not.toContain('NOT BACK')
})

/** As the self-heal of Argo CD does. This application writes nothing. */
const runWithScaleUpAt = async (step: string) => {
  const loss = await openLostCluster()
  const { deps } = composeRebuild(loss)
  const billing = loss.simulation.state.applications.find(({ name }) => name === 'billing')
  const events: typeof deps.events = (event) => {
    if (event.type === 'step.started' && event.step === step)
      Object.assign(billing ?? {}, { replicas: 1, ready: true, wrote: true })
  }
  return { loss, ...(await executeRun({ ...deps, events })) }
}

it('restores no record while an application that kdr had stopped is running again, and stops that application on resume', async () => {
  const { loss, run, why } = await runWithScaleUpAt('load-data')
  expect(why).toContain('still-stopped refuses: kdr had stopped billing')
  const resumed = await executeRun(composeRebuild(loss).deps, run)
  expect(resumed.exit, resumed.why).toBe('ok')
})

it('reports an application that was started again while the restore was running', async () => {
  const { verdict } = await runWithScaleUpAt('commit-groups')
  expect(verdict.followUps?.map(({ text }) => text)).toContainEqual(expect.stringContaining('kdr had stopped billing'))
})

it.each(['written-replace-topics', 'written-load-data'])(
  'refuses the step %s while an application that kdr had stopped is running again, and loses no record',
  async (step) => {
    const loss = await openLiveLoss({ applications: APPLICATIONS.filter(({ name }) => name === 'billing') })
    const { run } = await loss.run({ client: onceAt('check-target', () => loss.write('people')) })
    const [billing = {}] = loss.simulation.state.applications
    const client = onceAt(step, () => Object.assign(billing, { replicas: 1, ready: true, wrote: true }))
    const { why, lines } = await loss.run({ resume: run, client })
    expect(why).toContain('still-stopped refuses: kdr had stopped billing')
    expect(lines.filter((line) => line.type === 'step.intent' && line.step === step)).toEqual([])
    Object.assign(billing, { replicas: 0, ready: false })
    const resumed = await loss.run({ resume: run })
    expect(resumed.exit, resumed.why).toBe('ok')
    await loss.expectAllRecords()
  },
)

it.each([
  [['billing', 'shop'], 'yes', /^keep shop .*billing from starting/],
  [['billing'], 'type', /^stop shop/],
])("asks for the cluster's name only if an application exists (absent: %s)", async (absent, ask, sentence) => {
  const { deps, events } = await composeAmended(({ applications }) => ({
    applications: mapKnown(applications, (all) =>
      all.map((each) => (absent.includes(each.name) ? { ...each, isAbsent: true as const } : each)),
    ),
  }))
  expect(await executeRun(deps)).toMatchObject({ exit: 'ok' })
  expect(events.find((event) => event.type === 'gate.asked' && event.step === 'hold-applications')).toMatchObject({
    gate: { ask, effect: 'stop', text: expect.arrayContaining([expect.stringMatching(sentence)]) },
  })
})
