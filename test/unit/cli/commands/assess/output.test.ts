// The output of kdr assess and kdr objectives: text, JSON and CSV.
import { describe, expect, it } from 'vitest'
import {
  formatAssessment,
  formatAssessmentCsv,
  toAssessmentJson,
} from '../../../../../src/cli/commands/assess/output.ts'
import { formatObjectives } from '../../../../../src/cli/commands/objectives.ts'
import { loadTextStyle, measureColumns } from '../../../../../src/cli/output/text.ts'
import { concludeAssessment, type LossAssessment } from '../../../../../src/judgement/loss/assess.ts'
import type { PartitionAssessment } from '../../../../../src/judgement/loss/partition.ts'
import { spellCommands } from '../../../../../src/model/advice.ts'
import type { PlatformCommands } from '../../../../../src/ports/platform.ts'

const NOTHING_MISSING = { backup: null, missing: [], uncompared: [] }

const AT = Date.UTC(2026, 10, 23, 3)
const partition = (number: number, more: Partial<PartitionAssessment> = {}): PartitionAssessment => ({
  topic: 'a-team-with-a-long-name.orders.by-region',
  partition: number,
  state: 'expired',
  offsets: 2000,
  lost: 0,
  sure: true,
  because: 'the log has every offset',
  span: null,
  cut: null,
  ...more,
})
const truncated = {
  state: 'truncated',
  lost: 1000,
  span: { from: AT - 90_000, to: AT },
  because: 'its log ended at "62", and a later leader had it only up to 50',
} as const
const assessment: LossAssessment = concludeAssessment({
  cluster: 'prod',
  against: { kind: 'survey', name: 'survey_20261123_030000123_prod', takenAt: AT },
  alsoAgainst: [],
  changed: 3,
  groupsUnchecked: null,
  doubts: [],
  partitions: [partition(0, truncated), partition(1, truncated), partition(2), partition(3, truncated)],
  groups: [{ group: 'billing', topic: 'orders', partition: 1, offset: 70n, state: 'beyond-end', next: 50n }],
})
const commands = { kafka: (tool: string, args: readonly string[]) => [tool, ...args].join(' ') } as PlatformCommands

describe('the output of kdr assess', () => {
  it('fits 80 columns, except for a command that the user is meant to copy', async () => {
    const lines = spellCommands(
      formatAssessment(assessment, NOTHING_MISSING, {
        because: 'the newest',
        commands,
        style: await loadTextStyle({ colour: false, unicode: true }),
        columns: 80,
      }),
    )
    const text = lines.join('\n').split('\n')
    expect(text[0]).toBe('✘ 3,000 records lost')
    expect(text.join('\n')).toContain('by-region 0-1,3: truncated, 3,000 lost')
    for (const line of text.filter((each) => !each.includes('kafka-consumer-groups')))
      expect(measureColumns(line)).toBeLessThanOrEqual(80)
    expect(text.at(-1)).toContain('--reset-offsets --group billing --topic orders:1 --to-offset 50 --execute')
  })

  it('has the JSON fields that scripts use', () => {
    expect(toAssessmentJson(assessment, NOTHING_MISSING)).toMatchObject({
      schema: 'kdr/assessment/1',
      window: { from: '2026-11-23T02:58:30.000Z', to: '2026-11-23T03:00:00.000Z', seconds: 90 },
      records: { lost: 3000, sure: true },
      groups: [{ group: 'billing', topic: 'orders', partition: 1, offset: '70', state: 'beyond-end' }],
    })
  })

  it('is valid CSV, with quoted text and empty cells for unknown values', () => {
    const rows = formatAssessmentCsv({
      ...assessment,
      partitions: [partition(0, truncated), partition(1, { state: 'offline', lost: null, because: 'no leader' })],
    })
    expect(rows).toEqual([
      'topic,partition,state,lost,because',
      'a-team-with-a-long-name.orders.by-region,0,truncated,1000,"its log ended at ""62"", and a later leader had it only up to 50"',
      'a-team-with-a-long-name.orders.by-region,1,offline,,no leader',
    ])
  })
})

it('fits the table of recovery objectives and their results into 80 columns', () => {
  const figures = { last: 11_000, median: 12_345, worst: 86_000 }
  const incidentSeconds = { ...figures, bounds: ['last', 'median', 'worst'] } as const
  const achieved = {
    runs: 12,
    recovered: 11,
    incidentSeconds,
    rtoSeconds: figures,
    rpoRecords: figures,
    rpoSeconds: figures,
  }
  const none = { runs: 0, recovered: 0, incidentSeconds: null, rtoSeconds: null, rpoRecords: null, rpoSeconds: null }
  const row = { title: '', rtoTargetSeconds: 14_400, runs: achieved, drills: achieved }
  const lines = formatObjectives([
    { ...row, scenario: 'schema-registry', rpoTargetRecords: 0, rpoTargetSeconds: null },
    { ...row, scenario: 'complete-loss', rpoTargetRecords: null, rpoTargetSeconds: 3600, runs: none, drills: none },
  ])
  for (const line of lines) expect(measureColumns(spellCommands(line))).toBeLessThanOrEqual(80)
  expect(lines).toContain('schema-registry  4 h     11 of 12 runs    ≥3 h 3 min  ≥3 h 25 min  ≥23 h 53 min')
  expect(spellCommands(lines).filter((line) => line.startsWith('complete-loss'))).toEqual([
    'complete-loss    4 h     no run yet',
    'complete-loss    1 h     no run yet',
  ])
})
