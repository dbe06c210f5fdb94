// kill -9 of kdr around each effect of a real recovery; with KDR_KILLS=all at every line of its journal.

import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { KILLS_ALL } from '../helpers/repetitions.ts'
import { type ProcessLab, startProcessLab, stopProcessLab } from '../real/harness.ts'
import { parseEvents } from '../real/kdr-run.ts'
import { killAndResume, runWithoutKill } from '../real/kill-and-resume.ts'

const TIMEOUT = ['--timeout', '40s']
const ACTION_EVENTS: ReadonlySet<string> = new Set(['step.intent', 'step.acted'])

describe('a recovery in which kdr is killed, on Kafka 3.5', () => {
  let lab: ProcessLab
  beforeAll(async () => {
    lab = await startProcessLab('killed', '3.5')
  })
  afterAll(() => stopProcessLab(lab))

  it('recovers the broker when kdr is killed just before or just after any change, and then resumed', async () => {
    const lines = await runWithoutKill(lab)
    const types = lines.map(({ type }) => type)
    expect(types.filter((type) => type === 'step.intent').length).toBeGreaterThan(1)
    for (const [at, { type, step }] of lines.entries()) {
      if (KILLS_ALL) await killAndResume(lab, { KDR_KILL_LINE: String(at + 1) }, TIMEOUT)
      else if (ACTION_EVENTS.has(type))
        expect(await killAndResume(lab, { KDR_KILL_TYPE: type, KDR_KILL_STEP: String(step) }, TIMEOUT)).toBe(true)
    }
  })

  it('tells the operator how long a wait may take, according to --timeout', async () => {
    const events = parseEvents(await lab.sandbox.kdr(['runs', 'show', '--output', 'ndjson']))
    expect(events).toContainEqual(
      expect.objectContaining({ type: 'note', text: expect.stringContaining('this may take 40 s') }),
    )
  })
})
