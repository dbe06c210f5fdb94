// A log directory that failed before, on a broker that stays up: only its own restart brings that back, so no other
// recovery waits for it.
import { describe, expect, it } from 'vitest'
import { executeRun } from '../../../src/engine/runner.ts'
import { multiBrokerRunbook, quorumRunbook } from '../../helpers/runbooks.ts'
import { getDisasters } from '../disasters.ts'
import { composeRun, listViolations, openSimulation } from '../harness.ts'

const DEAD = { kraft: ['ctl1', 'ctl2', 'ctl3'], zookeeper: ['zk1', 'zk2', 'zk3'] } as const

describe.each(['zookeeper', 'kraft'] as const)(
  'a failed log directory of a broker that stays up, in a %s cluster',
  (mode) => {
    it.each([
      ['two other brokers', multiBrokerRunbook, ['kafka1', 'kafka2']],
      ['the quorum', quorumRunbook, DEAD[mode]],
      ['the quorum and another broker', quorumRunbook, [...DEAD[mode], 'kafka1']],
    ] as const)(
      'is reported as an earlier problem, and does not make the recovery of %s fail',
      async (_, scenario, names) => {
        const simulation = openSimulation({ mode, brokers: 5, logDirs: 2 })
        getDisasters(simulation).failDirectory('kafka3', true)
        await simulation.clock.sleep(5000)
        getDisasters(simulation).cutPower(names)
        await simulation.clock.sleep(30_000)
        const { deps, events } = composeRun(simulation, { scenario })
        const result = await executeRun(deps)
        expect(result, result.why).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
        expect(
          events.some(
            (event) =>
              event.type === 'step.settled' &&
              event.step === 'verify-recovery' &&
              event.detail.includes('problems from before the run'),
          ),
        ).toBe(true)
        expect(listViolations(simulation)).toEqual([])
      },
    )
  },
)
