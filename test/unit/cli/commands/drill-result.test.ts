// The table at the end of a drill.
import { expect, it } from 'vitest'
import { formatDrillResult } from '../../../../src/cli/commands/drill/cluster.ts'
import { loadTextStyle } from '../../../../src/cli/output/text.ts'

it('the result of a drill shows the duration of each phase that took a second or more, one phase on each line', async () => {
  const phases = [
    { name: 'write a ledger of acknowledged records', seconds: 3 },
    { name: 'diagnose', seconds: 0.02 },
    { name: 'recover: restore', seconds: 11.9 },
  ]
  const style = await loadTextStyle({ colour: false, unicode: true })
  const report = { result: 'FAIL', scenario: 'single-broker', phases, problems: ['3 records are lost'] } as const

  expect(formatDrillResult(report, [['Recovery', 'recovered']], style, { columns: 80 })).toEqual([
    '',
    '✘ DRILL FAILED: single-broker',
    'Recovery  recovered',
    'Phases    3 s     write test records',
    '          11.9 s  recover: restore',
    '✘ 3 records are lost',
  ])
})
