// Kills kdr in each of the three moves, and resumes. One run is killed around every effect in turn. With KDR_KILLS=all,
// a new pair is also killed at each single line of the journal.

import { describe, expect, it } from 'vitest'
import { PAIR_RUN_KINDS, type PairRunKind } from '../../../src/model/pair/pair.ts'
import { KILLS_ALL } from '../../helpers/repetitions.ts'
import { SimPair } from '../pair.ts'

const PREPARE: Readonly<Record<PairRunKind, (pair: SimPair) => Promise<unknown>>> = {
  failover: (pair) => pair.losePrimary(),
  'failover-planned': async () => {},
  failback: async (pair) => {
    await (await pair.losePrimary()).run('failover')
    await pair.returnPrimary()
  },
}

const prepare = async (kind: PairRunKind) => {
  const pair = await new SimPair().warmUp()
  await PREPARE[kind](pair)
  return pair
}

/** Everything but the number of records, which depends on how long the run has taken. */
const describeEnd = async (pair: SimPair, kind: PairRunKind) => {
  const { lost, duplicated, skipped, reread } = await pair.audit()
  const isMirrored =
    pair.listValues('a', 'orders').toSorted().join() === pair.listValues('b', 'orders').toSorted().join()
  return {
    writes: await pair.judgeWrites(kind),
    mirrors: [pair.forward, pair.reverse].map(({ service }) => service?.replicas),
    acls: [pair.a, pair.b].map(({ security }) => [...(security.acls?.keys() ?? [])].sort()),
    leftovers: [pair.a, pair.b].flatMap(({ topics }) => [...topics.keys()].filter((name) => name.includes('canary'))),
    records: { lost, duplicated, skipped, isMirrored, idleReread: reread.audit },
  }
}

/** A failback has every step of a planned move. */
const KINDS: readonly PairRunKind[] = KILLS_ALL ? PAIR_RUN_KINDS : ['failover', 'failback']

describe.each(KINDS)('a killed %s', (kind) => {
  const runUnkilled = async () => {
    const pair = await prepare(kind)
    const { run, outcome, why, events } = await pair.run(kind)
    expect(outcome, why).toBe('recovered')
    return { end: await describeEnd(pair, kind), lines: pair.sims.b.store.find(run).read().lines.length, events }
  }

  it('ends in the same state as without a kill if it is killed and resumed before and after each change', async () => {
    const { end, events } = await runUnkilled()
    const pair = await prepare(kind)
    const killed = new Set<string>()
    const onEvent = (event: (typeof events)[number]) => {
      if ((event.type !== 'step.intent' && event.type !== 'step.acted') || killed.has(`${event.type} ${event.step}`))
        return
      killed.add(`${event.type} ${event.step}`)
      pair.kill()
    }
    let result = await pair.run(kind, { onEvent }).catch(() => undefined)
    for (let lives = 1; result === undefined && lives <= killed.size; lives += 1)
      result = (await pair.resume(kind, { onEvent }).catch(() => undefined)) ?? undefined
    expect(result?.outcome, result?.why).toBe('recovered')
    const intents = events.flatMap((event) => (event.type === 'step.intent' ? [`step.intent ${event.step}`] : []))
    expect([...killed]).toEqual(expect.arrayContaining(intents))
    expect(await describeEnd(pair, kind)).toEqual(end)
  })

  it.runIf(KILLS_ALL)(
    'ends in the same state as without a kill if it is killed at any journal line and resumed',
    async () => {
      const { end, lines } = await runUnkilled()
      for (let line = 1; line < lines; line += 1) {
        const pair = await prepare(kind)
        pair.sims.b = pair.sims.b.reboot()
        if (line % 2 === 0) pair.sims.b.crashAfterLine(line)
        else pair.sims.b.crashBeforeLine(line)
        await pair.run(kind).catch(() => {})
        const result = await pair.resume(kind)
        expect(result?.outcome ?? 'recovered', `line ${line}: ${result?.why}`).toBe('recovered')
        expect(await describeEnd(pair, kind), `line ${line}`).toEqual(end)
      }
    },
    3_600_000,
  )
})
