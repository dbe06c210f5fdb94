// Every kind of restore, with every failure of nodes, at three moments. The simulated tier has a sample.
import { it } from 'vitest'
import { useCommandLine } from '../simulated/command-line.ts'
import { checkOutage, type OutageCase } from '../simulated/restore-outages.ts'

const openCommandLine = useCommandLine()

const FAULTS = [
  ['kraft', 'kill-broker'],
  ['zookeeper', 'kill-two'],
  ['kraft', 'hang-broker'],
  ['kraft', 'stop-controllers'],
  ['zookeeper', 'stop-zookeeper'],
  ['kraft', 'power-cut'],
  ['zookeeper', 'power-cut'],
] as const

const MOMENTS = ['createTopics', 'producer', 'alterTopics'] as const
const FOLLOWED = ['run', 'diagnose', 'recover', 'resume'] as const

const CASES = (['rebuild', 'backup', 'topic'] as const)
  .flatMap((restore) => FAULTS.flatMap(([mode, fault]) => MOMENTS.map((at) => ({ restore, mode, fault, at }))))
  .map((each, index): OutageCase => ({ ...each, follow: FOLLOWED[index % FOLLOWED.length]! }))

it.each(CASES)('$restore, $mode, $fault at $at, following $follow', (given) => checkOutage(openCommandLine(), given))
