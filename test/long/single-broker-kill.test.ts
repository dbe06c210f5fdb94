// kill -9 of kdr around each effect of a real recovery; with KDR_KILLS=all at every line of its journal.
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { type ProcessLab, startProcessLab, stopProcessLab } from '../real/harness.ts'
import { killAndResume, runWithoutKill } from '../real/kill-and-resume.ts'

const KILLS_AT_EVERY_LINE = process.env['KDR_KILLS'] === 'all'
const ACTION_EVENTS: ReadonlySet<string> = new Set(['step.intent', 'step.acted'])

describe('kdr killed in a recovery, Kafka 4', () => {
  let lab: ProcessLab
  beforeAll(async () => {
    lab = await startProcessLab('long4', '4')
  })
  afterAll(() => stopProcessLab(lab))

  it('recovers after a kill before and after each effect', async () => {
    const lines = await runWithoutKill(lab)
    const types = lines.map(({ type }) => type)
    expect(types.filter((type) => type === 'step.intent').length).toBeGreaterThan(1)
    for (const [at, { type, step }] of lines.entries()) {
      if (KILLS_AT_EVERY_LINE) await killAndResume(lab, { KDR_KILL_LINE: String(at + 1) })
      else if (ACTION_EVENTS.has(type))
        expect(await killAndResume(lab, { KDR_KILL_TYPE: type, KDR_KILL_STEP: String(step) })).toBe(true)
    }
  })
})
