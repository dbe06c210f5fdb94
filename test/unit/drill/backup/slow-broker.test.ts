// Which failures of its restore a drill waits out.
import { expect, it } from 'vitest'
import { createSlowBrokerHandler } from '../../../../src/drill/backup/slow-broker.ts'
import type { RunEvent } from '../../../../src/engine/events.ts'
import { minutes } from '../../../../src/units.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'

const KEY = 'load-data'

/** How long the handler waits for a step that keeps failing after these events. */
const measureWait = async (...events: readonly object[]): Promise<number> => {
  let now = 0
  const sleep = async (length: number) => {
    now += length
  }
  const handler = createSlowBrokerHandler({ monotonic: () => now, sleep })
  for (const event of events) handler.sink({ key: KEY, ...event } as RunEvent)

  const prompt = { key: KEY, title: '', why: '', hint: null, choices: [] }
  while ((await handler.choose(prompt, NO_ABORT)).choice === 'look');
  return now
}

it('waits up to 15 min in a backup drill for offsets that the broker does not report yet', async () => {
  expect(await measureWait({ type: 'step.failed', kind: 'unknown' })).toBe(minutes(15))
})

it('a backup drill does not wait for a slow broker if its restore was refused, or failed after it had begun a change', async () => {
  expect(await measureWait({ type: 'step.failed', kind: 'refused' })).toBe(0)
  expect(await measureWait({ type: 'step.intent' }, { type: 'step.failed', kind: 'unknown' })).toBe(0)
})
