// The store after a week of kdr protect: how many objects it has, and how fast it restores. ../week.mjs says how the
// week is simulated.
import path from 'node:path'
import { NAME } from '../lab.mjs'
import { inTurn } from '../measure.mjs'

let simulating = null

/** The rows share one week. */
const simulate = ({ home, node, run }) => {
  const stores = { week: path.join(home, 'week'), full: path.join(home, 'week-full') }
  simulating ??= run([node, path.join(import.meta.dirname, '..', 'week.mjs'), stores.week, stores.full]).then(
    ({ out }) => ({ ...stores, ...JSON.parse(out) }),
  )
  return simulating
}

const countRow = (what, key) => ({
  what,
  target: () => 1000,
  run: async (machine) => ({ ours: (await simulate(machine))[key], unit: 'objects' }),
})

const restoreRow = {
  what: '`kdr backup restore` after a week of `protect` ÷ of one full backup of the same records',
  lab: 'once',
  target: () => 1.5,
  run: async (machine, lab) => {
    const stores = await simulate(machine)
    const restore = (store) => (round) => {
      const prefix = `${store}-${round}-`
      const from = ['backup', 'restore', 'latest', 'all', '--cluster', NAME, '--store', stores[store]]
      return machine
        .kdr([...from, '--topic-prefix', prefix, '--non-interactive', '--allow', 'change'])
        .finally(() => lab.remove(prefix))
    }
    return inTurn(3, { ours: restore('week'), theirs: restore('full') }, { warm: 0 })
  },
}

export const week = [
  countRow('objects in the store after a week of `protect`', 'objects'),
  countRow('the most objects during that week', 'mostObjects'),
  restoreRow,
]
