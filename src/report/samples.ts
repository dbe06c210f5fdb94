// The numbers of partitions and consumers over the run, as text. What the run did not look at is named, never shown as zero.
import { plural } from '../units.ts'
import { offset } from './lines.ts'
import type { Sample } from './types.ts'

type Measure = 'partitions' | 'underReplicated' | 'leaderless' | 'consumerLag'

/** The highest value of a number; null: it was never seen. */
export const highest = (samples: readonly Sample[], measure: Measure): Sample | null =>
  samples.reduce<Sample | null>((most, sample) => (sample[measure] !== null && sample[measure] > (most?.[measure] ?? -1) ? sample : most), null)

export const isBlind = ({ underReplicated }: Sample): boolean => underReplicated === null

/** The first time in which the run saw no partition. In a total outage that is the outage. */
const blindWords = (samples: readonly Sample[]): readonly string[] => {
  const first = samples.findIndex(isBlind)
  const from = samples[first]
  if (from === undefined) return []
  const until = samples.slice(first).find((sample) => !isBlind(sample))
  const end = until === undefined ? 'its end' : `${offset(until.seconds)} after the start`
  return [`The run saw no partition from ${first === 0 ? 'its start' : offset(from.seconds)} until ${end}: they may all have been offline.`]
}

const replicaWords = (samples: readonly Sample[], most: Sample): string => {
  if (most.underReplicated === 0) {
    const seen = highest(samples, 'partitions')?.partitions ?? null
    if (seen === null) return 'The run saw no partition that lacked replicas; its journal does not say how many partitions it saw.'
    return `Of the ${plural(seen, 'partition')} that the run saw${samples.some(isBlind) ? ' at other times' : ''}, none lacked replicas.`
  }
  const last = samples.at(-1)?.underReplicated ?? null
  const ended = last === null ? 'At the end they could not be seen.' : `At the end ${last === 0 ? 'none' : `${last} still`} did.`
  return `Up to ${plural(most.underReplicated ?? 0, 'partition')} lacked replicas, ${offset(most.seconds)} after the start. ${ended}`
}

const shortWords = (samples: readonly Sample[]): string => {
  const most = highest(samples, 'underReplicated')
  if (most === null) return 'The run could not see the partitions.'
  const leaderless = highest(samples, 'leaderless')?.leaderless ?? 0
  return [...blindWords(samples), replicaWords(samples, most), ...(leaderless === 0 ? [] : [`Up to ${plural(leaderless, 'partition')} had no leader.`])].join(
    ' ',
  )
}

const lagWords = (samples: readonly Sample[]): string => {
  const most = highest(samples, 'consumerLag')
  return most === null ? 'This run did not look at consumer lag.' : `Consumer groups were up to ${plural(most.consumerLag ?? 0, 'record')} behind.`
}

/** One or two sentences for people who do not see the picture. */
export const peakOf = (samples: readonly Sample[]): string =>
  samples.length === 0 ? 'This journal has no numbers about partitions and consumer lag.' : `${shortWords(samples)} ${lagWords(samples)}`

const ROWS = 12

/** At most this many rows: the highest value, the last one, and others at equal distances. */
const chosen = (samples: readonly Sample[]): readonly Sample[] => {
  if (samples.length <= ROWS) return samples
  const step = (samples.length - 1) / (ROWS - 2)
  const peak = highest(samples, 'underReplicated')
  return samples.filter((sample, at) => sample === peak || Math.floor(at / step) !== Math.floor((at - 1) / step))
}

const cell = (value: number | null): string => (value === null ? 'not seen' : `${value}`)

export const rowsOf = (samples: readonly Sample[]): readonly (readonly string[])[] =>
  chosen(samples).map(({ seconds, underReplicated, leaderless, consumerLag }) => [offset(seconds), cell(underReplicated), cell(leaderless), cell(consumerLag)])
