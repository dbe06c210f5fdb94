// A ZooKeeper whose transaction log was cut off exits at every start: its own log says so, and the others have
// everything.
import { describe, expect, it } from 'vitest'
import { executeRun } from '../../../src/engine/runner.ts'
import { STANDARD_ASPECTS } from '../../../src/model/survey.ts'
import { diagnoseCluster } from '../../../src/scenarios/shared/diagnose.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { quorumRunbook } from '../../helpers/runbooks.ts'
import { getDisasters } from '../disasters.ts'
import { composeRun, listViolations, makeGrantApprover, openSimulation } from '../harness.ts'

const scenario = { scenario: quorumRunbook }

describe('a ZooKeeper server with a torn transaction log', () => {
  it.each([
    ['while the other servers have quorum', []],
    ['after a power cut that stopped all servers', ['zk1', 'zk2']],
  ])('has its data set aside and syncs from the leader again, %s', async (_, cut) => {
    const simulation = openSimulation()
    getDisasters(simulation).ail('zk3', 'torn-log')
    getDisasters(simulation).cutPower(cut)
    const { deps, events } = composeRun(simulation, scenario)
    expect(await executeRun(deps)).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
    const aside = events.find((event) => event.type === 'step.settled' && event.step === 'set-data-aside')
    expect(aside).toMatchObject({ target: { member: 'zk3', line: expect.stringContaining('load database') } })
    expect(diagnoseCluster(await deps.observe(STANDARD_ASPECTS, null, NO_ABORT))).toMatchObject({ verdict: 'healthy' })
    expect(listViolations(simulation)).toEqual([])
  })

  it('keeps its data if the operator has not approved setting it aside, or if the other servers have no quorum', async () => {
    const simulation = openSimulation()
    getDisasters(simulation).ail('zk3', 'torn-log')
    const result = await executeRun(
      composeRun(simulation, { ...scenario, approver: makeGrantApprover('simulated', 'restart') }).deps,
    )
    expect(result).toMatchObject({ exit: 'stopped' })
    getDisasters(simulation).ail('zk2', 'torn-log')
    const lost = await executeRun(composeRun(simulation, scenario).deps)
    expect(lost).toMatchObject({
      why: expect.stringMatching(/zk\d cannot read its data .*load database.* its data may be needed/),
    })
    expect(simulation.world.effects.filter(({ what }) => what === 'place')).toEqual([])
  })
})
