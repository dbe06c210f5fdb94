// A rebuild stops an application of another namespace only if the operator approves it by name, and names the others.
import { expect, it } from 'vitest'
import { createDrillApprover, createGrantApprover } from '../../../src/engine/approval.ts'
import type { RunEvent } from '../../../src/engine/events.ts'
import type { Approver } from '../../../src/engine/interaction.ts'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { formatFollowUp } from '../../../src/model/verdict.ts'
import { APPLICATIONS, type CompleteLossSetup, composeRebuild, openLostCluster } from '../complete-loss-setup.ts'

const [CART, MAIL] = ['shop/deployment/cart', 'shop/deployment/mail']

const openLoss = (names: readonly string[] = [CART, MAIL]) =>
  openLostCluster({
    applications: [
      ...APPLICATIONS,
      ...names.map((name) => ({ name, topic: 'elsewhere', replicas: 2, isElsewhere: true as const })),
    ],
  })

/** An operator who approves everything, but of the questions by name only those about `approved`. */
const createOperator = (...approved: readonly string[]): Approver => ({
  ask: async ({ challenge, flags, text }) => ({
    approved: flags.length > 0 || approved.some((name) => text[0]?.includes(name)),
    by: 'operator',
    answer: challenge,
  }),
})

const listScaled = ({ simulation }: CompleteLossSetup) =>
  simulation.world.effects
    .filter(({ what, target }) => (what === 'hold' || what === 'release') && target.includes('/'))
    .map(({ what, target }) => `${what} ${target}`)

const listNeeds = (events: readonly RunEvent[]) =>
  events.flatMap((event) => (event.type === 'todo.foreseen' ? event.followUps.map((each) => formatFollowUp(each)) : []))

it('stops and starts the application that the operator approves by name, and goes on beside the other', async () => {
  const loss = await openLoss()
  const { deps } = composeRebuild(loss, {}, { approver: createOperator(CART) })
  const result = await executeRun(deps)

  expect(result.exit, result.why).toBe('ok')
  expect(result.gates.filter(({ flags }) => flags.length === 0)).toMatchObject([
    { ask: 'type', challenge: 'cart' },
    { ask: 'type', challenge: 'mail' },
  ])
  expect(listScaled(loss)).toEqual([`hold ${CART}`, `release ${CART}`])
  expect(result.verdict.followUps?.filter(({ text }) => text.includes('shop/'))).toEqual([
    {
      text: expect.stringContaining(`check ${MAIL}, which kdr did not stop`),
      command: `(simulated) scale ${MAIL} to 2`,
    },
  ])
})

it.each(['grants', 'a drill'])('%s cannot approve the stop, and the rebuild still runs', async (by) => {
  const loss = await openLoss()
  const cluster = loss.simulation.state.name
  const allow = ['restart', 'change', 'stop', 'delete', 'lose-data'] as const
  const grants = createGrantApprover({ allow, confirm: cluster, acceptLoss: ['all'] }, cluster)
  const { deps, events } = composeRebuild(loss, {}, { approver: by === 'grants' ? grants : createDrillApprover(true) })
  const result = await executeRun(deps)

  expect(result.exit, result.why).toBe('ok')
  expect(listScaled(loss)).toEqual([])
  expect(
    events.find((event) => event.type === 'step.settled' && event.step === 'find-other-applications'),
  ).toMatchObject({
    followUps: [{ command: `(simulated) scale ${CART} to 0` }, { command: `(simulated) scale ${MAIL} to 0` }],
  })
})

it('stops one that the configuration names without a further question', async () => {
  const loss = await openLoss([CART])
  const applications = ['billing', 'shop', CART].map((name) => ({ name, health: [] }))
  const result = await executeRun(composeRebuild(loss, { applications }).deps)
  expect(result.exit, result.why).toBe('ok')
  expect(result.gates.filter(({ flags }) => flags.length === 0)).toEqual([])
  expect(listScaled(loss)).toEqual([`hold ${CART}`, `release ${CART}`])
})

it('the plan names each of many workloads with its command, and asks about none', async () => {
  const names = Array.from({ length: 30 }, (_, at) => `shop/deployment/app-${at}`)
  const { deps, events } = composeRebuild(await openLoss(names))
  const result = await rehearse(deps)
  expect(result.exit, result.why).toBe('ok')
  expect(result.gates.filter(({ flags }) => flags.length === 0)).toEqual([])
  for (const name of names) expect(listNeeds(events)).toContainEqual(expect.stringContaining(`scale ${name} to 0`))
})

it.each([
  ['step.intent', 'hold-other-application'],
  ['step.acted', 'hold-other-application'],
  ['step.intent', 'load-data'],
  ['step.intent', 'start-applications'],
  ['step.settled', 'report-other-applications'],
])('a run that is killed at %s of %s stops the application once, and starts it once', async (type, step) => {
  const loss = await openLoss([CART])
  const approver = createOperator(CART)
  const events = (event: RunEvent) => {
    if (event.type === type && 'step' in event && event.step === step) loss.simulation.kill()
  }
  await expect(executeRun(composeRebuild(loss, {}, { approver, events }).deps)).rejects.toThrow()

  const simulation = loss.simulation.reboot()
  const [run = ''] = simulation.store.list()
  const result = await executeRun(composeRebuild({ ...loss, simulation }, {}, { approver, takeOver: run }).deps, run)
  expect(result.exit, result.why).toBe('ok')
  expect(listScaled(loss)).toEqual([`hold ${CART}`, `release ${CART}`])
  expect(result.verdict.followUps?.filter(({ text }) => text.includes(CART)) ?? []).toEqual([])
})

it('resumes beside an application that keeps running, if kdr was killed right after the deployment', async () => {
  const loss = await openLoss([MAIL])
  const kill = (event: RunEvent) => {
    if (event.type === 'step.acted' && event.step === 'apply-deployment') loss.simulation.kill()
  }
  await expect(
    executeRun(composeRebuild(loss, {}, { approver: createOperator(), events: kill }).deps),
  ).rejects.toThrow()
  const simulation = loss.simulation.reboot()
  const [run = ''] = simulation.store.list()
  const { deps } = composeRebuild({ ...loss, simulation }, {}, { approver: createOperator(), takeOver: run })
  const result = await executeRun(deps, run)
  expect(result.exit, result.why).toBe('ok')
})
