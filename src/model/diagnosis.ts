// The diagnosis of a cluster, as `kdr diagnose` shows it and the steps of a recovery use it.
import type { GoodNews } from './evidence.ts'
import type { Source } from './known.ts'
import type { Verdict } from './survey.ts'

/** `for` or `against` names the word that it concerns: a verdict, the status of a broker, a class of failure. */
export type Evidence =
  | { readonly for: string; readonly what: string; readonly source: Source }
  | { readonly against: string; readonly what: string; readonly source: Source }

/** In order of dependency: a layer can work only if the ones before it do. */
export const LAYERS = ['quorum', 'brokers', 'schema-registry', 'connect', 'applications'] as const
export type Layer = (typeof LAYERS)[number]

export interface Advice {
  /** Arguments after `kdr`; empty: there is no command. */
  readonly next: readonly string[]
  /** What to do by hand if kdr has no command; null: it has one. */
  readonly instead: string | null
}

/** One of possibly several problems at the same time. */
export interface Incident extends Advice {
  readonly layer: Layer
  readonly verdict: Problem
  readonly brokers: readonly number[]
  readonly because: string
}

/** A verdict that needs no evidence of health: something is broken, or not known. */
export type Problem = Exclude<Verdict, 'healthy'>

export interface Diagnosis extends Advice {
  readonly verdict: Problem | GoodNews<'healthy'>
  /** The affected brokers, ascending. */
  readonly brokers: readonly number[]
  readonly because: string
  readonly evidence: readonly Evidence[]
  /** Every verdict that holds, in repair order: quorum, brokers, registry, Connect, applications. */
  readonly compound: readonly Verdict[]
  /** The same problems, each with what to do about it. */
  readonly incidents: readonly Incident[]
  /** Other questions that could not be answered. */
  readonly notSeen: readonly string[]
  readonly doNot: readonly string[]
}

/** Whether Kafka itself does not work. Services that depend on it are repaired later. */
export const kafkaFails = ({ verdict, incidents }: Diagnosis): boolean =>
  verdict !== 'at-risk' && incidents.some((each) => each.verdict === verdict && (each.layer === 'quorum' || each.layer === 'brokers'))
