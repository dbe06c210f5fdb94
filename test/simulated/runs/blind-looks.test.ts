// The first looks of a recovery do not answer, as when a node is just dying: kdr looks again, and does nothing until it
// can tell.
import { describe, expect, it } from 'vitest'
import type { RunDeps } from '../../../src/engine/interaction.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { unknown } from '../../../src/model/known.ts'
import type { Fault } from '../../../src/ports/faults.ts'
import type { RecoveryOptions } from '../../../src/scenarios/shared/scenario.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { multiBrokerRunbook, registryRunbook, singleBrokerRunbook } from '../../helpers/runbooks.ts'
import { composeRun } from '../harness.ts'
import { openWithSchemas } from '../registry-setup.ts'
import type { Simulation } from '../simulation.ts'

const CASES = [
  { scenario: singleBrokerRunbook, fault: 'kill-broker' },
  { scenario: multiBrokerRunbook, fault: 'kill-two' },
  { scenario: registryRunbook, fault: 'kill-registry' },
] as const satisfies readonly { readonly scenario: RunDeps<RecoveryOptions>['scenario']; readonly fault: Fault }[]

/** The first `looks` see no nodes and no registry. */
const blinded = (
  simulation: Simulation,
  scenario: RunDeps<RecoveryOptions>['scenario'],
  looks: number,
): RunDeps<RecoveryOptions> => {
  const { deps } = composeRun(simulation, { scenario })
  let left = looks
  return {
    ...deps,
    observe: async (...asked) => {
      const now = await deps.observe(...asked)
      left -= 1
      return left < 0
        ? now
        : { ...now, members: unknown('no answer', 'platform'), registry: unknown('no answer', 'registry') }
    },
  }
}

describe.each(CASES)('the fault $fault while kdr cannot read the platform or the registry', ({ scenario, fault }) => {
  const broken = async (): Promise<Simulation> => {
    const simulation = await openWithSchemas({ mode: 'kraft' })
    await simulation.faults.inject(fault, {}, NO_ABORT)
    return simulation
  }

  it('is recovered once kdr can read the platform and the registry again', async () => {
    expect(await executeRun(blinded(await broken(), scenario, 4))).toMatchObject({
      outcome: 'recovered',
      exit: 'ok',
      rpoRecords: 0,
    })
  })

  it('ends the run as unknown, without starting or stopping a node, if the platform or the registry stays unreadable', async () => {
    const simulation = await broken()
    expect(await executeRun(blinded(simulation, scenario, Number.POSITIVE_INFINITY))).toMatchObject({
      outcome: 'unknown',
      why: expect.stringContaining('no answer'),
    })
    expect(
      simulation.world.effects.filter(({ by, what }) => by === 'kdr' && (what === 'start' || what === 'stop')),
    ).toEqual([])
  })
})
