// What the comparison with a backup costs in a large cluster, as kdr's processor time.
import path from 'node:path'
import { withBrokers } from './memory.mjs'

const PARTITIONS = 20_000

export const comparison = () => [
  {
    what: 'CPU of the closing comparison of a rebuild, 20,000 partitions',
    unit: 's',
    target: () => 5,
    run: (machine) =>
      withBrokers(machine, PARTITIONS, async (bootstrap) => {
        const store = path.join(machine.home, 'compared')
        await machine.kdr(['backup', 'create', '--bootstrap', bootstrap, '--store', store])
        const script = path.join(import.meta.dirname, '..', 'comparison.mjs')
        return { ours: Number((await machine.run([machine.node, script, bootstrap, store])).out) }
      }),
  },
]
