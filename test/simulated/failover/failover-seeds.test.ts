// Random ways to lose a primary and to come back, with kdr killed at any moment. Two invariants hold for every seed:
// applications can write to one side only, unless the operator has typed that the old primary is unfenced, and no group
// skips a record. KDR_SEEDS=200 plays more of them, KDR_SEED=17 only that one.
import { expect, it } from 'vitest'
import { createSeededRandom, type SeededRandom } from '../../../src/adapters/simulated/clock.ts'
import type { RunEvent } from '../../../src/engine/events.ts'
import type { PairRunKind } from '../../../src/model/pair/pair.ts'
import { seconds } from '../../../src/units.ts'
import { chooseSeeds } from '../../helpers/repetitions.ts'
import { SimPair } from '../pair.ts'

const SEEDS = chooseSeeds(Number(process.env['KDR_SEEDS'] ?? 3))

const FAULTS: Readonly<Record<string, (pair: SimPair, random: SeededRandom) => Promise<unknown>>> = {
  'a frozen link': (pair, random) => pair.losePrimary(random.between(0, seconds(20))),
  'a mirror that copies twice': async (pair, random) => {
    pair.forward.crash()
    await pair.wait(random.between(0, seconds(6)))
    await pair.losePrimary(random.between(0, seconds(2)))
  },
  'a failed task': async (pair, random) => {
    pair.forward.hasFailedTask = true
    await pair.wait(random.between(0, seconds(20)))
    await pair.losePrimary(0)
    pair.forward.hasFailedTask = false
  },
  'a primary that is cut off': async (pair) => {
    Object.assign(pair, { isCutOff: true, hasStaleProducer: true })
    await pair.wait(seconds(8))
  },
  'a planned move': async () => {},
}

/** Kills kdr some milliseconds into one of its effects, and resumes. A group that holds a failback up reads again. */
const runWithKill = async (pair: SimPair, kind: PairRunKind, random: SeededRandom) => {
  const options = { unfenced: pair.isCutOff, force: ['replay-read'] }
  let effectsLeft = random.between(1, 12)
  let cancel = () => {}
  const onEvent = ({ type }: RunEvent) => {
    effectsLeft -= Number(type === 'step.intent')
    if (type === 'step.intent' && effectsLeft === 0) cancel = pair.time.after(random.between(0, 150), () => pair.kill())
  }
  const first = await pair.run(kind, { ...options, onEvent }).catch(() => null)
  cancel()
  const result = first?.exit === 'ok' ? first : await pair.resume(kind, options)
  expect(result?.outcome ?? 'recovered', `${kind}: ${result?.why}`).toBe('recovered')
}

it.each(SEEDS)(
  'fails over and back without a lost, duplicated or skipped record, with random faults and kills of kdr from seed %i',
  async (seed) => {
    const random = createSeededRandom(seed, 'pair')
    const [fault = '', inject] = Object.entries(FAULTS)[seed % Object.keys(FAULTS).length] ?? []
    const mirror = (['service', 'connect', 'manual'] as const)[random.between(0, 2)] ?? 'service'
    const bookmarks = random.next() < 0.7
    const pair = await new SimPair({ seed, mirror, bookmarks }).warmUp()
    pair.forward.lingers = random.between(0, seconds(30))
    if (random.next() < 0.5) pair.consume('audit', random.between(0, 60))
    await inject?.(pair, random)
    const isUnblocked = pair.isCutOff
    await runWithKill(pair, fault === 'a planned move' ? 'failover-planned' : 'failover', random)
    const story = `${fault}, mirror as ${mirror}, ${bookmarks ? 'with' : 'without'} bookmarks`
    if (!isUnblocked) expect(pair.bothWritable, story).toEqual([])
    else expect(await pair.judgeWrites('failover'), story).toMatchObject({ both: true })
    await pair.wait(random.between(0, seconds(10)))
    if (random.next() < 0.5) pair.consume('audit', random.between(0, 80))
    // Whoever starts the old primary opens it, until the failback fences it.
    pair.hasStaleProducer ||= random.next() < 0.3
    await pair.returnPrimary()
    await runWithKill(pair, 'failback', random)
    expect(
      pair.bothWritable.filter((at) => at > pair.lastBlockedAt),
      story,
    ).toEqual([])
    const { lost, duplicated, skipped } = await pair.audit()
    expect({ lost, duplicated, skipped }, story).toEqual({
      lost: [],
      duplicated: 0,
      skipped: { billing: [], audit: [] },
    })
  },
)
