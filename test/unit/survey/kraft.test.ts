// DescribeQuorum over time: right after an election no voter has fetched yet, and a disconnected voter never does.
import { describe, expect, it } from 'vitest'
import { KdrError } from '../../../src/errors.ts'
import { known, unknown } from '../../../src/model/known.ts'
import { isVoterActive, type KraftView, type QuorumVoter } from '../../../src/model/quorum.ts'
import type { Survey } from '../../../src/model/survey.ts'
import type { QuorumState } from '../../../src/ports/kafka.ts'
import { dropEarlierFetches, readKraft } from '../../../src/survey/kraft.ts'
import type { SurveyContext } from '../../../src/survey/requests.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { changeNode, makeHealthySurvey, SURVEY_TIME } from '../../helpers/survey.ts'
import { createSimulation, type Simulation } from '../../simulated/simulation.ts'

interface Staged {
  readonly sim: Simulation
  readonly look: (quorum: () => Promise<QuorumState | null>, base?: Survey) => Promise<KraftView>
}

const stage = (): Staged => {
  const sim = createSimulation({ seed: 3, mode: 'kraft' })
  const look: Staged['look'] = async (quorum, base) => {
    const { clock } = sim.ports
    const start = clock.monotonic()
    const looking: SurveyContext = {
      clock,
      surveySignal: NO_ABORT,
      ports: { ...sim.ports, kafka: { ...sim.ports.kafka, quorum } },
      settings: { endpoints: sim.endpoints, zookeeper: [], deadline: 10_000 },
      wants: () => true,
      quick: false,
      unfinishedChecks: [],
      extension: () => async () => 0,
      base: base ?? null,
      setPartitionCount: () => {},
      timeLeft: () => 6000 - (clock.monotonic() - start),
    }
    const seen = await readKraft(
      looking,
      sim.ports.platform.members(NO_ABORT).then((members) => known(members, 'simulated')),
      Promise.resolve(unknown('not asked', 'Metadata')),
      async () => false,
    )
    if (!seen.known) throw new Error(seen.why)
    return seen.value
  }
  return { sim, look }
}

const voter = (id: number, lastFetchAgo: number | null): QuorumVoter => ({
  id,
  logEndOffset: 9n,
  lastFetchAgo,
  lastCaughtUpAgo: lastFetchAgo,
})
const state = (leaderEpoch: number, ...fetches: readonly (number | null)[]): QuorumState => ({
  leaderId: 101,
  leaderEpoch,
  observers: [],
  highWatermark: 9n,
  voters: fetches.map((ago, at) => voter(101 + at, ago)),
})
const lives = (view: KraftView): readonly (boolean | null)[] =>
  view.voters.known ? view.voters.value.map((each) => isVoterActive(view, each)) : []

describe('a KRaft voter that has not fetched from the current leader', () => {
  it('is checked again right after an election, and counts as active once it fetches', async () => {
    const { sim, look } = stage()
    const start = sim.clock.monotonic()
    const view = await look(async () =>
      sim.clock.monotonic() - start < 600 ? state(7, 0, null, null) : state(7, 0, 20, 30),
    )
    expect(lives(view)).toEqual([true, true, true])
    expect(view.quorum).toMatchObject({ value: true })
  })

  it('counts as inactive once it has had time to fetch', async () => {
    const { sim, look } = stage()
    const start = sim.clock.monotonic()
    expect(lives(await look(async () => state(7, 0, 20, null)))).toEqual([true, true, false])
    expect(sim.clock.monotonic() - start).toBeGreaterThanOrEqual(2000)
  })

  it('counts as inactive at once if the quorum had the same leader epoch at the previous reading', async () => {
    const { sim, look } = stage()
    const before: Survey = {
      ...makeHealthySurvey('kraft'),
      takenAt: sim.clock.now() - 5000,
      coordination: known({ ...(await look(async () => state(7, 0, 20, 20))) }, 'test'),
    }
    const start = sim.clock.monotonic()
    expect(lives(await look(async () => state(7, 0, 20, null), before))).toEqual([true, true, false])
    expect(sim.clock.monotonic() - start).toBeLessThan(500)
  })

  it('stays unknown while elections continue, and does not count towards the quorum', async () => {
    const { look } = stage()
    let epoch = 7
    const electing = async () => {
      epoch += 1
      return state(epoch, 0, 20, null)
    }
    expect(lives(await look(electing))).toEqual([true, true, null])
    expect((await look(async () => state(7, 0, null, null))).quorum).toMatchObject({ known: false })
  })
})

it('does not wait for DescribeQuorum if the platform shows that no majority of controllers runs', async () => {
  const { sim, look } = stage()
  await sim.faults.inject('stop-controllers', {}, NO_ABORT)
  const start = sim.clock.monotonic()
  const view = await look(() => new Promise(() => undefined))
  expect(view.quorum).toMatchObject({ value: false })
  expect(sim.clock.monotonic() - start).toBeLessThan(1500)
  expect(
    (await look(() => Promise.reject(new KdrError('no leader', { code: 'no-quorum-leader' })))).quorum,
  ).toMatchObject({ value: false })
})

describe('a controller that has just started', () => {
  it.each([
    ['inactive if its last fetch was before its start', 400, 6000, false],
    ['active if it has fetched since its start', 8000, 6000, true],
    ['active if it fetched a moment ago, even if the clock of its platform is ahead', -60_000, 300, true],
  ])('counts as %s', (_, uptime, lastFetchAgo, active) => {
    const now = changeNode(makeHealthySurvey('kraft'), 'ctl2', { startedAt: known(SURVEY_TIME - uptime, 'test') })
    const voters = [{ id: 102, logEndOffset: 9n, lastFetchAgo, lastCaughtUpAgo: lastFetchAgo }]
    const state = { leaderId: 101, leaderEpoch: 1, highWatermark: 9n, voters, observers: [] }
    const judged = dropEarlierFetches(state, now.members, SURVEY_TIME).voters
    expect(judged.map((voter) => isVoterActive({ leaderId: known(101, 'test') }, voter))).toEqual([active])
  })
})
