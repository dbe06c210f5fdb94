// A sample of test/long/abandon-simulated.test.ts, and what `kdr runs abandon` must leave alone.
import { describe, expect, it } from 'vitest'
import type { RunEvent } from '../../../src/engine/events.ts'
import type { RunDeps } from '../../../src/engine/interaction.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { days } from '../../../src/units.ts'
import { type AbandonIncident, checkAbandonCase, composeAbandon } from '../abandon-and-recover.ts'
import { findAbandonCase } from '../abandon-cases.ts'

it.each([
  ['hang-broker in zookeeper', 'stop-remains', true],
  ['scaled to nothing in zookeeper', 'start-broker[3]', false],
  ['complete loss', 'load-data', false],
  ['failover-planned', 'fence-source', false],
])('ends as after one undisturbed run: %s, abandoned after %s', (name, task, isKilled) =>
  checkAbandonCase(findAbandonCase(name), {
    stops: ({ key, when }) => key === task && when === 'after',
    kills: (line) => isKilled && line % 7 === 0,
  }),
)

/** Kills the run at the first such event of the task, and returns its id. */
const killAt = async ({ boot }: AbandonIncident, type: RunEvent['type'], task: string): Promise<string> => {
  const { deps, kill } = boot()
  const events = (event: RunEvent) => event.type === type && 'step' in event && event.step === task && kill()
  await expect(executeRun({ ...deps, events, pace: { poll: 2000, heartbeat: 60_000 } })).rejects.toThrow('killed')
  return boot().deps.store.list()[0] ?? ''
}

const abandon = async (incident: AbandonIncident, run: string, given: Partial<RunDeps<never>> = {}) => {
  const made: string[] = []
  const events = (event: RunEvent) => event.type === 'step.intent' && made.push(event.step)
  const deps = await composeAbandon(incident.boot().deps, run, incident)
  const { outcome, why, verdict } = await executeRun({ ...deps, approver: given.approver ?? deps.approver, events })
  expect(outcome, why).toBe('abandoned')
  return { made: made.slice(0, -1), left: verdict.left?.map(({ kind }) => kind), verdict }
}

describe('a temporary change', () => {
  it.each([
    ['hang-broker in kraft', 'step.acted', 'stop-remains', ['abandon-start-node'], []],
    ['lose-zookeeper in zookeeper', 'step.settled', 'stop-broker', [], ['stopped-nodes']],
    ['a stuck operator', 'step.settled', 'pause-operator', ['unpause-operator'], []],
    ['a stuck operator', 'step.settled', 'stop-controllers', [], ['stopped-nodes', 'paused-operator']],
    ['one given up in kraft', 'step.acted', 'lay-throttle', ['lift-throttle'], []],
    ['the best put first in kraft', 'step.settled', 'elect-unclean', ['abandon-restore-replicas'], []],
    ['lose-schemas, imported', 'step.settled', 'enter-import', [], ['import-mode']],
    ['lose-schemas, imported', 'step.settled', 'import-schemas', ['leave-import'], []],
    ['complete loss', 'step.acted', 'hold-applications', [], ['stopped-applications']],
    ['complete loss', 'step.intent', 'start-applications', [], ['stopped-applications']],
  ] as const)('is undone only if that is safe: %s, killed at %s %s', async (name, type, task, made, left) => {
    const incident = await findAbandonCase(name).open()
    expect(await abandon(incident, await killAt(incident, type, task))).toMatchObject({ made, left })
  })

  it('stays if the operator declines, until the command is repeated', async () => {
    const incident = await findAbandonCase('hang-broker in kraft').open()
    const run = await killAt(incident, 'step.settled', 'stop-remains')
    const declined = await abandon(incident, run, {
      approver: { ask: async ({ effect }) => ({ approved: effect !== 'restart', by: 'operator', answer: '' }) },
    })
    expect(declined).toMatchObject({ made: [], left: ['stopped-nodes'] })
    expect(await abandon(incident, run)).toMatchObject({ made: ['abandon-start-node'], left: [] })
  })
})

it('advises finishing a failback that was abandoned with its reverse mirror running', async () => {
  const incident = await findAbandonCase('failback').open()
  const run = await killAt(incident, 'step.started', 'fence-source')
  const details: string[] = []
  const events = (event: RunEvent) => event.type === 'step.settled' && details.push(event.detail)
  const { hint } = await executeRun({ ...(await composeAbandon(incident.boot().deps, run, incident)), events })
  expect(hint).toContain('To finish the move: kdr failback')
  expect(details.join()).toContain('both clusters may take writes')
})

it('passes the loss of a run on to the next recovery, also after days', async () => {
  const incident = await findAbandonCase('the last ISR lost in kraft').open()
  const run = await killAt(incident, 'step.settled', 'elect-unclean')
  await incident.boot().deps.ports.clock.sleep(days(2))
  await abandon(incident, run)
  const { verdict } = await executeRun(incident.boot().deps)
  expect(verdict.incident?.earlierRuns).toContain(run)
  expect(verdict.loss?.why).toContain(run)
})
