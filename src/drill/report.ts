// The result of a drill: the fault, the diagnosis, the outcome of the recovery, and the losses in the ledger.
import type { RunDeps, RunResult } from '../engine/interaction.ts'
import { EVERY_PARTITION, lossesOf } from '../engine/loss.ts'
import type { Diagnosis } from '../model/diagnosis.ts'
import { claim, examined, type GoodNews } from '../model/evidence.ts'
import type { Survey, Verdict } from '../model/survey.ts'
import type { Fault } from '../ports/faults.ts'
import type { LedgerScore } from './read-ledger.ts'

export interface DrillReport {
  readonly schema: 'kdr/drill/1'
  readonly scenario: string
  readonly platform: string
  readonly kafka: string
  readonly fault: Fault
  readonly broken: readonly string[]
  readonly diagnosis: { readonly expected: string; readonly first: string; readonly got: string; readonly right: boolean }
  readonly ledger: LedgerScore
  /** The losses in the ledger since the survey before the fault, as `kdr assess` counts them; null if unknown. */
  readonly assessment: { readonly lost: number | null }
  readonly phases: readonly { readonly name: string; readonly seconds: number }[]
  readonly outcome: RunResult['outcome']
  /** The expected outcome: `refused` if kdr cannot repair the fault and the run must say so. */
  readonly expectedOutcome: 'recovered' | 'refused'
  /** The partitions whose losses were accepted at a gate. */
  readonly lossAccepted: readonly string[]
  readonly run: string
  readonly rtoSeconds: number | null
  /** A pass rests on the acknowledged records that the drill has looked for. */
  readonly result: GoodNews<'PASS'> | 'FAIL'
  /** Why the drill failed; empty if it passed. */
  readonly problems: readonly string[]
}

export interface Told {
  readonly first: Diagnosis
  readonly got: Diagnosis
}

/** The request for a drill. */
export interface Drilled<Options> {
  readonly deps: RunDeps<Options>
  readonly fault: Fault
  readonly kafka: string
  /** The expected verdict and outcome, if the fault does not lead to the scenario's own verdict and a verified recovery. */
  readonly expects?: { readonly verdict?: Verdict; readonly outcome?: 'refused' }
}

/** The results that a drill has collected. */
export interface Parts {
  readonly healthy: Survey
  readonly broken: readonly string[]
  readonly told: Told
  readonly run: RunResult
  readonly score: LedgerScore
  readonly lost: number | null
  readonly phases: DrillReport['phases']
}

/**
 * The accepted losses: each partition with the number of records that was typed at its gate, or null without a number. `all`
 * means every partition.
 */
const acceptedIn = ({ gates }: RunResult): ReadonlyMap<string, number | null> =>
  new Map(
    gates.flatMap((gate) =>
      lossesOf(gate).map((name): [string, number | null] => [name, name !== EVERY_PARTITION && /^\d+$/.test(gate.challenge) ? Number(gate.challenge) : null]),
    ),
  )

/**
 * The losses that fail a drill: in partitions without an accepted loss, beyond the accepted number, and in unreadable partitions.
 */
const lossProblems = ({ acknowledged, lost, lostSaved = 0, lostIn, unread }: LedgerScore, accepted: ReadonlyMap<string, number | null>): readonly string[] => {
  const names = Object.keys(lostIn)
  const beyond = accepted.has(EVERY_PARTITION) ? [] : names.filter((name) => !accepted.has(name))
  const more = names.filter((name) => (lostIn[name] ?? 0) > (accepted.get(name) ?? Number.POSITIVE_INFINITY))
  const blind = Object.entries(unread).map(([name, why]) => `${name} (${why})`)
  return [
    ...(beyond.length === 0
      ? []
      : [
          `${lost} of ${acknowledged} acknowledged records were lost${accepted.size === 0 ? '' : `, also in partitions without an accepted loss: ${beyond.join(', ')}`}`,
        ]),
    ...(lostSaved === 0 ? [] : [`${lostSaved} lost records are in a backup`]),
    ...more.map((name) => `${lostIn[name]} records of ${name} were lost, but only ${accepted.get(name)} were accepted`),
    ...(blind.length === 0 ? [] : [`kdr could not read the whole ledger: ${blind.join('; ')}`]),
  ]
}

export const reportOf = <Options>(
  { deps, fault, kafka, expects }: Drilled<Options>,
  { healthy, broken, told: { first, got }, run, score, lost, phases }: Parts,
): DrillReport => {
  const expected = expects?.verdict ?? deps.scenario.verdict
  const expectedOutcome = expects?.outcome ?? 'recovered'
  const named = membersOf(healthy, got.brokers)
  const right = got.verdict === expected && named.every((member) => broken.includes(member))
  const accepted = acceptedIn(run)
  const records = examined(score.acknowledged, 'acknowledged record')
  const problems = [
    ...(right ? [] : [`diagnosed ${got.verdict} of ${named.join(', ') || 'nothing'} instead of ${expected} of ${broken.join(', ')}: ${got.because}`]),
    ...(run.outcome === expectedOutcome ? [] : [`the outcome is ${run.outcome} instead of ${expectedOutcome}: ${run.why}`]),
    ...lossProblems(score, accepted),
    ...(records === null ? ['no record was acknowledged: the ledger proves nothing'] : []),
  ]
  return {
    schema: 'kdr/drill/1',
    scenario: deps.scenario.id,
    platform: deps.ports.platform.kind,
    kafka,
    fault,
    broken,
    diagnosis: { expected, first: first.verdict, got: got.verdict, right },
    ledger: score,
    assessment: { lost },
    phases,
    outcome: run.outcome,
    expectedOutcome,
    lossAccepted: [...accepted.keys()],
    run: run.run,
    rtoSeconds: run.rtoSeconds,
    result: records === null || problems.length > 0 ? 'FAIL' : claim('PASS', records),
    problems,
  }
}

const membersOf = ({ brokers }: Survey, ids: readonly number[]): readonly string[] =>
  ids
    .map((id) => (brokers.known ? brokers.value.find((broker) => broker.id === id)?.member : undefined))
    .flatMap((member) => (member?.known === true ? [member.value] : []))
