// kill -9 of kdr around each effect of a real recovery, and at the first journal line of each kind; with KDR_KILLS=all
// at every line.
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { type ProcessLab, startProcessLab, stopProcessLab } from '../real/harness.ts'
import { killAndResume, runWithoutKill } from '../real/kill-and-resume.ts'

const KILLS_AT_EVERY_LINE = process.env['KDR_KILLS'] === 'all'
const ACTION_EVENTS: ReadonlySet<string> = new Set(['step.intent', 'step.acted'])

describe.each(['3.5', '4'])('kdr killed in a recovery, Kafka %s', (kafka) => {
  let lab: ProcessLab
  beforeAll(async () => {
    lab = await startProcessLab(`long${kafka.replace('.', '')}`, kafka)
  })
  afterAll(() => stopProcessLab(lab))

  it('recovers after a kill at each journal line', async () => {
    const lines = await runWithoutKill(lab)
    const types = lines.map(({ type }) => type)
    expect(types.filter((type) => type === 'step.intent').length).toBeGreaterThan(1)
    for (const [at, { type, step }] of lines.entries()) {
      if (KILLS_AT_EVERY_LINE) await killAndResume(lab, { KDR_KILL_LINE: String(at + 1) })
      else if (ACTION_EVENTS.has(type))
        expect(await killAndResume(lab, { KDR_KILL_TYPE: type, KDR_KILL_STEP: String(step) })).toBe(true)
      else if (types.indexOf(type) === at)
        expect(await killAndResume(lab, { KDR_KILL_TYPE: type })).toBe(type !== 'run.finished')
    }
  })
})
