// Draws the traits of a compose deployment from a seed. Each trait has its own stream of random numbers, so a new trait
// changes no other one.
import { createSeededRandom } from '../../../src/adapters/simulated/clock.ts'

/** A value that is listed twice is drawn twice as often. */
const TRAIT_VALUES = {
  /** `combined`: one node. `two brokers`: a combined node and a broker. The others: one broker and that quorum. */
  shape: ['combined', 'combined', 'combined', 'controller', 'zookeeper', 'two brokers'],
  /** `variables` have random names, and a script in the image reads them. */
  settings: ['variables', 'file', 'override', 'script'],
  names: ['usual', 'random', 'misleading'],
  /** The listeners that this machine reaches. */
  reach: ['network', 'published', 'both'],
  /** A listener that it does not reach: on the container's loopback, or behind a proxy that is not there. */
  decoy: ['none', 'loopback', 'closed port'],
  volume: ['named', 'external', 'bind', 'anonymous', 'image', 'none'],
  image: ['tag', 'tag', 'build'],
  /** All run Kafka's image. `exporter` shares the broker's network, and `log reader` mounts its volumes. */
  sidecar: ['none', 'client', 'exporter', 'log reader'],
  /** Another project with the same node id and kind of volume. It publishes the port of the decoy. */
  neighbour: [false, false, false, true],
} as const

export type Traits = { readonly [Name in keyof typeof TRAIT_VALUES]: (typeof TRAIT_VALUES)[Name][number] }

export const createDraw = (seed: number) => {
  const number = (name: string, low: number, high: number) => createSeededRandom(seed, name).between(low, high)
  const pick = <T>(name: string, all: readonly T[]): T => all[number(name, 0, all.length - 1)] as T
  return {
    number,
    pick,
    word: (name: string): string =>
      [0, 1, 2]
        .map((at) => pick(`${name} ${at}`, [...'bdfgklmnprstvz']) + pick(`${at} ${name}`, [...'aeiou']))
        .join(''),
    shuffle: <T>(name: string, all: readonly T[]): readonly T[] =>
      all
        .map((value, at) => ({ value, rank: number(`${name} ${at}`, 0, 1e9) }))
        .sort((a, b) => a.rank - b.rank)
        .map(({ value }) => value),
  }
}

export const drawTraits = (seed: number): Traits =>
  Object.fromEntries(
    Object.entries(TRAIT_VALUES).map(([name, values]) => [name, createDraw(seed).pick<unknown>(name, values)]),
  ) as Traits
