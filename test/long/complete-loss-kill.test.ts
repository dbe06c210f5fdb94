// A recovery from complete loss, killed in each of its phases: resumed, and given up for a new one. Resumed while it
// loads records: complete-loss-resumed.
import { afterAll, beforeAll, describe, it } from 'vitest'
import { type ProcessLab, stopProcessLab } from '../real/harness.ts'
import { KILL_POINTS_BY_PHASE, loseEverything, startLossLab } from '../real/lost-cluster.ts'

describe.each([
  ['3.5', ['infrastructure'], ['data', 'services']],
  ['4', ['services'], ['infrastructure']],
] as const)('kdr killed in a recovery from complete loss, Kafka %s', (kafka, resumed, replaced) => {
  let lab: ProcessLab
  beforeAll(async () => {
    lab = await startLossLab(`lostlong${kafka.replace('.', '')}`, kafka)
  })
  afterAll(() => stopProcessLab(lab))

  it.each([...resumed])('in the phase %s: the resumed run succeeds', async (phase) => {
    const lost = await loseEverything(lab, `${phase}-resumed`)
    await lost.killedAt(KILL_POINTS_BY_PHASE[phase])
    await lost.resume()
    await lost.expectRecovered()
  })

  it.each([...replaced])('in the phase %s: a new run takes over and succeeds', async (phase) => {
    const lost = await loseEverything(lab, `${phase}-anew`)
    await lost.killedAt(KILL_POINTS_BY_PHASE[phase])
    await lost.recoverAgain()
    await lost.expectRecovered()
  })
})
