// What every part of a survey uses: the ports, the wanted aspects, the previous survey, and the time limits.
import { type Known, unknown } from '../model/known.ts'
import type { Aspect, Survey } from '../model/survey.ts'
import type { Clock } from '../ports/clock.ts'
import type { ReadPorts } from '../ports/world.ts'
import type { Millis } from '../units.ts'
import type { Stage } from './reading.ts'
import type { RegistrySettings } from './registry.ts'

export interface ObserverSettings {
  /** Known client endpoints, `host:port`. */
  readonly endpoints: readonly string[]
  /** ZooKeeper servers, `host:port`; empty: those of the platform's ZooKeeper nodes. */
  readonly zookeeper: readonly string[]
  /** Connect workers as `http://host:port`; omitted: those of the platform's Connect nodes. */
  readonly connect?: readonly string[]
  readonly registry?: RegistrySettings
  /** For the whole survey, without schemas, if the cluster is small. */
  readonly deadline: Millis
  /** For the first survey, if it is shorter. */
  readonly firstDeadline?: Millis
  /** The operator chose the deadline: it does not grow with the cluster. */
  readonly fixed?: boolean
}

export const NOT_ASKED = 'not asked'

/** Shares of the deadline after which each group of requests must have ended. */
const WAVES = { first: 0.55, second: 0.8, last: 0.97 } as const
export type Wave = keyof typeof WAVES

/** For each partition. Brokers and kdr need time for every one of them. */
const GROWTH: Millis = 0.5

export interface Limits {
  /** The time until a group of requests must end. */
  readonly left: (wave: Wave) => Millis
  /** Metadata has arrived with this number of partitions. If it was late, all later groups get that time back. */
  readonly learn: (partitions: number) => void
  /** For a request that began before `learn`: the time that its group has gained since. */
  readonly gained: (wave: Wave) => () => Promise<Millis>
}

/** `partitions`: the largest number that earlier surveys saw. */
export const limitsOf = (clock: Clock, { deadline, fixed = false }: Pick<ObserverSettings, 'deadline' | 'fixed'>, partitions: number): Limits => {
  const start = clock.monotonic()
  let whole = deadline + (fixed ? 0 : partitions * GROWTH)
  let late = 0
  const left = (wave: Wave) => whole * WAVES[wave] + late - (clock.monotonic() - start)
  return {
    left,
    gained: (wave) => async () => Math.max(0, Math.floor(left(wave))),
    learn: (now) => {
      if (fixed) return
      late += Math.max(0, -left('first'))
      whole = Math.max(whole, deadline + now * GROWTH)
    },
  }
}

export interface Looking extends Stage, Limits {
  readonly ports: ReadPorts
  readonly settings: ObserverSettings
  readonly asked: (...aspects: readonly Aspect[]) => boolean
  /** Metadata is read only for brokers and for topics that lack a leader or a replica. The rest is copied from `base`. */
  readonly quick: boolean
  readonly base: Survey | null
  /** The topics whose contents are read; omitted or null: all. */
  readonly topics?: readonly string[] | null
}

export const notAsked = (by: string): Known<never> => unknown(NOT_ASKED, by)
