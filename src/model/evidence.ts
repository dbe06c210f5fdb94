// The types that make sure that good news is measured, never inferred. A reassuring word, such as PASS, has a type that
// only `claimGoodNews` can make, and that needs evidence: what kdr examined, and how many. An empty set gives no
// evidence, so the caller has to say "not checked" or "unknown" instead.
import { plural } from '../units.ts'

declare const MEASURED: unique symbol

/** What kdr examined. Only `toEvidence` makes it. */
export interface Evidence {
  /** A noun in the singular: `partition`, `consumer group`. */
  readonly what: string
  /** At least 1. */
  readonly count: number
  readonly [MEASURED]: true
}

/** The words with which kdr reports that something is fine. */
type GoodWord =
  'PASS' | 'healthy' | 'complete' | 'intact' | 'no impact' | 'nothing lost' | 'finished' | 'recovered' | 'delivered'

/** A reassuring word that rests on evidence. At run time and in JSON it is the plain word. */
export type GoodNews<Word extends GoodWord> = Word & { readonly [MEASURED]: true }

/** Turns `GoodNews` types back into plain strings, for the keys of a table and for values from a stored file. */
export type PlainWord<Words> = Words extends GoodNews<infer Word> ? Word : Words

/** Makes evidence from the number of things that were read and judged, not just asked for. Returns null for none. */
export const toEvidence = (count: number, what: string): Evidence | null =>
  count > 0 ? ({ what, count } as Evidence) : null

/** The only way to make `GoodNews`. */
export const claimGoodNews = <Word extends GoodWord>(word: Word, _evidence: Evidence): GoodNews<Word> =>
  word as GoodNews<Word>

/** Describes evidence, for example as `24 partitions`. */
export const describeEvidence = ({ count, what }: Evidence): string => plural(count, what)

/** The word alone, to look it up in a table. */
export const toPlainWord = <Words extends string>(word: Words): PlainWord<Words> => word as PlainWord<Words>
