// The ledger of pods, each of which begins with an empty state folder.
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { type Debt, openMemoryLedger } from '../../../../../src/adapters/kafka/blocking/debts.ts'
import { shareLedger } from '../../../../../src/adapters/kafka/blocking/shared-ledger.ts'
import { seconds } from '../../../../../src/units.ts'

beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

const SENDER = { cluster: 'c', endpoint: 'b:1', brokers: [1], sentAt: 1, waiter: null }
const TURN: Debt = { ...SENDER, id: 'a', kind: 'disk', request: 'Fetch' }
const OVERDUE: Debt = { ...TURN, marks: { metadata: {}, ends: {}, suspects: ['orders-0'] } }

const openSharedPlace = () => {
  const place = { entries: new Map<string, unknown>(), isAway: false }
  const startPod = async () => {
    const ledger = shareLedger(openMemoryLedger(), 'the test', async (changes) => {
      if (place.isAway) throw new Error('no answer')
      for (const [key, value] of Object.entries(changes))
        if (value === null) place.entries.delete(key)
        else place.entries.set(key, value)
      return Object.fromEntries(place.entries)
    })
    await ledger.loaded
    return ledger
  }
  return { place, startPod }
}

it('gives a later pod the overdue debts of an earlier one, until their answer comes', async () => {
  const { startPod } = openSharedPlace()
  const first = await startPod()
  first.write({ ...TURN, id: 'b' })
  first.write(OVERDUE)
  await first.flush?.()
  expect((await startPod()).list()).toEqual([OVERDUE])

  first.remove(TURN)
  await first.flush?.()
  expect((await startPod()).list()).toEqual([])
})

it('keeps a debt while the shared place is away, and forgets one that an operator has deleted there', async () => {
  const { place, startPod } = openSharedPlace()
  const protect = await startPod()
  const listLater = async () => {
    await vi.advanceTimersByTimeAsync(seconds(11))
    protect.list()
    await vi.advanceTimersByTimeAsync(1)
    return protect.list()
  }
  place.isAway = true
  protect.write(OVERDUE)
  expect([await listLater(), place.entries.size]).toEqual([[OVERDUE], 0])
  place.isAway = false
  expect([await listLater(), place.entries.size]).toEqual([[OVERDUE], 1])
  place.entries.clear()
  expect(await listLater()).toEqual([])
})
