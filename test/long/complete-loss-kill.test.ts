// A recovery from complete loss, killed once in each phase. test/simulated kills it around every effect.
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { type ProcessLab, stopProcessLab } from '../real/harness.ts'
import { KILL_POINTS_BY_PHASE, loseEverything, startLossLab } from '../real/lost-cluster.ts'

const TIMEOUT_MS = 10 * 60_000

interface AssessmentJson {
  readonly window: { readonly seconds: number } | null
  readonly records: { readonly lost: number | null; readonly sure: boolean }
  readonly partitions: readonly { readonly topic: string; readonly lost: number | null }[]
}

describe('kdr killed in a recovery from complete loss, Kafka 4', { timeout: TIMEOUT_MS }, () => {
  let lab: ProcessLab
  beforeAll(async () => {
    lab = await startLossLab('lostkilled', '4')
  }, TIMEOUT_MS)
  afterAll(() => stopProcessLab(lab))

  it('finishes the recovery on resume, and kdr assess then counts the records that were lost because no backup had them', async () => {
    const lost = await loseEverything(lab, 'resumed')
    await lost.killedAt(KILL_POINTS_BY_PHASE.data)
    await lost.resume()
    await lost.expectRecovered()
    const { partitions } = (await lost.assess(24)) as AssessmentJson
    expect(
      partitions.filter(({ topic }) => topic === 'orders').reduce((sum, each) => sum + (each.lost ?? Number.NaN), 0),
    ).toBe(lost.unsaved)
    const alone = (await lost.assess(7, lost.backup)) as AssessmentJson
    expect(alone.records).toEqual({ lost: null, sure: false })
    expect(alone.window?.seconds).toBeGreaterThan(0)
  })
})

describe('kdr killed in a recovery from complete loss, Kafka 3.5', { timeout: TIMEOUT_MS }, () => {
  let lab: ProcessLab
  beforeAll(async () => {
    lab = await startLossLab('lostkilled35', '3.5')
  })
  afterAll(() => stopProcessLab(lab))

  it.each([
    ['infrastructure', 'resume'],
    ['services', 'recoverAgain'],
  ] as const)(
    'recovers the cluster after a kill in the phase %s, when the operator continues with %s',
    async (phase, next) => {
      const lost = await loseEverything(lab, phase)
      await lost.killedAt(KILL_POINTS_BY_PHASE[phase])
      await lost[next]()
      await lost.expectRecovered()
    },
  )
})
