// Every question about removing pods warns if a node autoscaler could then delete local volumes, or if the new pod
// may have less memory.

import { expect, it } from 'vitest'
import { createDrillApprover } from '../../../src/engine/approval.ts'
import type { RunEvent } from '../../../src/engine/events.ts'
import type { RunDeps } from '../../../src/engine/interaction.ts'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { mapKnown } from '../../../src/model/known.ts'
import { warnOfAutoscaler } from '../../../src/model/local-volumes.ts'
import type { ClusterNode } from '../../../src/model/node.ts'
import type { Survey } from '../../../src/model/survey.ts'
import { GIB, seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { makeReadyFacts } from '../../helpers/readiness.ts'
import { openPair } from '../failover-setup.ts'
import { composeRun, openSimulation } from '../harness.ts'
import type { Simulation } from '../simulation.ts'
import { VANISHING_CAUSES } from '../vanished-causes.ts'

const WARNING = /is on local volumes: a node autoscaler may delete.*annotate --overwrite node vm-/s

const withNodeFacts = (simulation: Simulation, getFacts: (name: string) => Partial<ClusterNode>): Simulation => {
  const { platform } = simulation.ports
  const members: typeof platform.members = async (signal) =>
    (await platform.members(signal)).map((node) => ({ ...node, ...getFacts(node.name) }))
  return { ...simulation, ports: { ...simulation.ports, platform: { ...platform, members } } }
}

const withLocalVolumes = (simulation: Simulation, isProtected = false): Simulation =>
  withNodeFacts(simulation, (name) => ({ localDisks: { machine: `vm-${name}`, isProtected } }))

const listQuestions = (events: readonly RunEvent[], step: string): readonly string[] =>
  events.flatMap((event) => (event.type === 'gate.asked' && event.step === step ? [event.gate.text.join('\n')] : []))

const readQuestions = async <Options>(deps: RunDeps<Options>, step: string): Promise<readonly string[]> => {
  const events: RunEvent[] = []
  await executeRun({ ...deps, approver: createDrillApprover(true), events: (event) => events.push(event) })
  return listQuestions(events, step)
}

it.each(['hold-brokers', 'stop-controllers', 'stop-sets', 'stop-broker'])('warns before %s', async (step) => {
  const { simulation, compose } = await VANISHING_CAUSES.find(({ steps }) => steps.includes(step))!.open()
  const [question] = await readQuestions(compose(withLocalVolumes(simulation)), step)
  expect(question).toMatch(WARNING)
})

it('warns about the brokers of the primary before a failover holds them down', async () => {
  const pair = await openPair()
  await pair.sims.a.faults.inject('hang-broker', { broker: 1 }, NO_ABORT)
  await pair.wait(seconds(30))
  pair.sims.a = withLocalVolumes(pair.sims.a)
  const { events, why } = await pair.run('failover')
  expect(listQuestions(events, 'hold-primary'), why).toEqual([expect.stringMatching(WARNING)])
})

it.each([false, true])('tells a dry run before a crashed pod is replaced (protected: %s)', async (isProtected) => {
  const simulation = openSimulation({ mode: 'kraft' })
  await simulation.faults.inject('kill-broker', { broker: 2 }, NO_ABORT)
  const { deps } = composeRun(withLocalVolumes(simulation, isProtected))
  const [start] = (await rehearse({ ...deps, isDryRun: true })).changes
  expect(WARNING.test(start!.gate.text.join('\n'))).toBe(!isProtected)
  expect(start!.gate.routine).toBe(isProtected || undefined)
})

it('warns before it replaces a pod that was resized in place', async () => {
  const simulation = openSimulation({ mode: 'kraft' })
  await simulation.faults.inject('kill-broker', { broker: 2 }, NO_ABORT)
  const raisedMemoryLimit = { podBytes: 4 * GIB, templateBytes: GIB }
  const { deps } = composeRun(withNodeFacts(simulation, () => ({ raisedMemoryLimit })))
  const [start] = (await rehearse({ ...deps, isDryRun: true })).changes
  expect(start!.gate.text.filter((line) => line.includes('memory limit'))).toEqual([
    expect.stringContaining('pod kafka2 is 4 GiB, but its template has only 1 GiB'),
  ])
  expect(start!.gate.routine).toBeUndefined()
})

it('says that it cannot see whether volumes are local, but only if several pods go', () => {
  const { survey } = makeReadyFacts()
  const hideVolumes = (node: ClusterNode): ClusterNode => ({
    ...node,
    volumes: node.volumes.map((each) => ({ ...each, backing: { ...each.backing!, reclaim: null } })),
  })
  const now: Survey = { ...survey, members: mapKnown(survey.members, (nodes) => nodes.map(hideVolumes)) }
  expect(warnOfAutoscaler(now, ['kafka1', 'kafka2'])).toEqual([expect.stringContaining('kdr cannot see whether')])
  expect([warnOfAutoscaler(now, ['kafka1']), warnOfAutoscaler(survey, ['kafka1', 'kafka2'])]).toEqual([[], []])
})
