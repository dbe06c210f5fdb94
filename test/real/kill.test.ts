// kill -9 of kdr itself around an effect of a real recovery: resumed, it reaches the same end and applies nothing
// twice. Every line of the journal: test/long.
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { type ProcessLab, startProcessLab, stopProcessLab } from './harness.ts'
import { parseEvents } from './kdr-run.ts'
import { killAndResume } from './kill-and-resume.ts'

describe('kdr killed around an effect, Kafka 3.5', () => {
  let lab: ProcessLab
  beforeAll(async () => {
    lab = await startProcessLab('killed', '3.5')
  })
  afterAll(() => stopProcessLab(lab))

  it('step.intent', async () => {
    expect(await killAndResume(lab, { KDR_KILL_TYPE: 'step.intent' })).toBe(true)
  })

  it('step.acted, and the run names the time of --timeout', async () => {
    expect(await killAndResume(lab, { KDR_KILL_TYPE: 'step.acted' }, ['--timeout', '40s'])).toBe(true)
    const events = parseEvents(await lab.sandbox.kdr(['runs', 'show', '--output', 'ndjson']))
    expect(events).toContainEqual(
      expect.objectContaining({ type: 'note', text: expect.stringContaining('this may take 40 s') }),
    )
  })
})
