// What the comparison with the backup store costs `kdr diagnose` in a large cluster, beside an earlier build.
import path from 'node:path'
import { inTurn } from '../measure.mjs'
import { withBrokers } from './memory.mjs'

const PARTITIONS = 20_000

const measureStore = (machine, baseline) =>
  withBrokers(machine, PARTITIONS, async (bootstrap) => {
    const { home, node, program, run } = machine
    const flags = ['--bootstrap', bootstrap, '--store', path.join(home, 'compared'), '--timeout', '2m']
    // The oldest backup shows the ids, and the newest one the log end offsets.
    for (const type of [[], ['--incremental']]) await run([...program, 'backup', 'create', ...type, ...flags])
    const diagnose = (kdr) => () => run([...kdr, 'diagnose', '--output', 'json', ...flags])

    // A diagnosis that gives up is fast, too.
    const { verdict, storedData } = JSON.parse((await diagnose(program)()).out)
    if (verdict !== 'healthy' || storedData !== null) throw new Error(`the diagnosis is ${verdict}, ${storedData}`)
    return inTurn(5, { ours: diagnose(program), theirs: diagnose([node, baseline]) })
  })

export const diagnoseStore = ({ baseline }) => {
  const what = '`kdr diagnose` with a store ÷ the baseline: 20,000 partitions'
  return baseline ? [{ what, target: () => 1.2, run: (machine) => measureStore(machine, baseline) }] : []
}
