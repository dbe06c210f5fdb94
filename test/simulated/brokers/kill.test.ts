// kill -9 of kdr around every effect of a single broker's recovery, then resume.
import type { Fault } from '../../../src/ports/faults.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { openSimulation } from '../harness.ts'
import { describeKills } from '../kill-and-resume.ts'

const CASES: readonly (readonly [mode: 'zookeeper' | 'kraft', fault: Fault])[] = [
  ['zookeeper', 'kill-broker'],
  ['zookeeper', 'hang-broker'],
  ['kraft', 'kill-broker'],
  ['kraft', 'wipe-broker'],
  ['kraft', 'damage-broker-files'],
]

describeKills(
  CASES.map(([mode, fault]) => ({
    name: `single-broker in ${mode} after ${fault}`,
    broken: async () => {
      const simulation = openSimulation({ mode })
      await simulation.faults.inject(fault, { broker: 2 }, NO_ABORT)
      return simulation
    },
  })),
)
