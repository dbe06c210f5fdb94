// Runs in which one task gets no answer for one fact, and the state that each of them must still reach.
import type { RunDeps } from '../../src/engine/interaction.ts'
import { executeRun } from '../../src/engine/runner.ts'
import { getPairRecord } from '../../src/judgement/pair.ts'
import { mapKnown, unknownBecause } from '../../src/model/known.ts'
import type { Survey } from '../../src/model/survey.ts'
import { PAIR_ASPECTS } from '../../src/steps/pair/context.ts'
import { seconds } from '../../src/units.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { parseAcl } from './authorizer.ts'
import { composeRebuild, openLostCluster } from './complete-loss-setup.ts'
import { failOver, openPair } from './failover-setup.ts'
import type { SimPair } from './pair.ts'
import { REPLAY_FILTER } from './pair-mirror.ts'
import { dumpAllPartitions } from './restore-setup.ts'
import type { Simulation } from './simulation.ts'

export const NO_ANSWER = unknownBecause('timeout', 'no answer', 'test')

type Hider = (now: Survey) => Survey

const hideSettings: Hider = (now) => ({
  ...now,
  contents: mapKnown(now.contents, (all) => ({
    ...all,
    topics: new Map(Array.from(all.topics, ([name, topic]) => [name, { ...topic, overrides: NO_ANSWER }])),
  })),
})
export const hide =
  (fact: keyof Survey): Hider =>
  (now) => ({ ...now, [fact]: NO_ANSWER })
const onSource =
  (hider: Hider): Hider =>
  (now) =>
    now.pair ? { ...now, pair: { ...now.pair, source: hider(now.pair.source) } } : now

export const HIDERS = {
  settings: hideSettings,
  'ACLs and groups': hide('rights'),

  'topics of the source': onSource(hide('contents')),
  'settings of the source': onSource(hideSettings),
} satisfies Record<string, Hider>

/** Applies `hider` to the surveys of these tasks, at most `times` times. */
export const missAnswers = <Options>(
  deps: RunDeps<Options>,
  tasks: readonly string[],
  hider: Hider,
  times = Number.POSITIVE_INFINITY,
) => {
  let current = ''
  const counter = { missed: 0 }
  const disturbed: RunDeps<Options> = {
    ...deps,
    events: (event) => {
      if (event.type === 'step.started') current = event.step
      deps.events(event)
    },
    observe: async (...given) => {
      const now = await deps.observe(...given)
      if (!tasks.includes(current) || counter.missed >= times) return now
      counter.missed += 1
      return hider(now)
    },
  }
  return executeRun(disturbed).then((result) => ({ ...result, ...counter }))
}

interface DisturbableRun {
  readonly deps: RunDeps<unknown>

  readonly readEnd: () => Promise<unknown>
}

const readSettings = ({ state }: Simulation) => ({
  acls: [...(state.security.acls?.keys() ?? [])].sort(),
  topics: ['orders', 'prices', 'people'].map((name) => Object.fromEntries(state.topics.get(name)?.configs ?? [])),
})

const toMove = (pair: SimPair, kind: Parameters<SimPair['compose']>[0]): DisturbableRun => ({
  deps: pair.compose(kind).deps as RunDeps<unknown>,

  readEnd: async () => {
    const { duplicated } = await pair.audit()
    const { sizeLimits, replay } = getPairRecord(await pair.compose(kind).deps.observe(PAIR_ASPECTS, null, NO_ABORT))
    return { sizeLimits, replayed: replay.length, duplicated, sides: [pair.sims.a, pair.sims.b].map(readSettings) }
  },
})

const KEEPS_LIMITS = { 'config.properties.exclude': 'max.message.bytes' }

export const DISTURBABLE_RUNS = {
  rebuild: async () => {
    const loss = await openLostCluster({ mode: 'kraft', rights: { acls: [parseAcl('ALLOW User:app ALL TOPIC *')] } })
    const { deps, events } = composeRebuild(loss, {}, { pace: { poll: seconds(10), heartbeat: seconds(60) } })
    return {
      deps: deps as RunDeps<unknown>,

      readEnd: async () => ({
        ...readSettings(loss.simulation),
        records: Object.values(await dumpAllPartitions(loss.simulation)).map(({ length }) => length),
        changes: [...new Set(events.flatMap((event) => (event.type === 'step.intent' ? [event.step] : [])))].sort(),
      }),
    }
  },
  failback: async () => {
    const { pair } = await failOver()
    await pair.returnPrimary()
    return toMove(pair, 'failback')
  },
  'move with renamed topics': async () => {
    const pair = await openPair({ policy: 'default' })
    pair.b.topics.get('a.orders')?.configs.set('retention.ms', '-1')
    return toMove(pair, 'failover-planned')
  },
  'move with a size limit': async () => {
    const pair = await openPair({
      writeBlock: { kind: 'size' },
      forward: KEEPS_LIMITS,
      reverse: { ...KEEPS_LIMITS, ...REPLAY_FILTER },
    })
    pair.a.topics.get('orders')?.configs.set('max.message.bytes', '5000000')
    return toMove(pair, 'failover-planned')
  },
} satisfies Record<string, () => Promise<DisturbableRun>>
