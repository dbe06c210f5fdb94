// Builds the diagnosis of a broken cluster from the diagnosis rules that have matched (that "hold"). It says which
// failure explains the others, what to run or to do by hand, and what not to do.
//
// kdr sees a cluster as layers that depend on each other, such as the quorum, the brokers and the schema registry. An
// "incident" here is the failure of one layer. In its advice, `recovery` is what to run, and `instead` says what to do
// by hand.
import { compact, omitUndefined, unique } from '../../collections.ts'
import { advise, asNext, formatKdrCommand, type Message, uniqueMessages } from '../../model/advice.ts'
import { NO_RECOVERY, nameRecovery } from '../../model/recovery.ts'
import {
  DEPENDENCY_LAYERS,
  type Diagnosis,
  type DiagnosisAdvice,
  type DiagnosisClue,
  type Incident,
  nameNextCommand,
  type Survey,
} from '../../model/survey.ts'
import { sortIds } from '../findings.ts'
import { adviseOnForeignKraft, adviseOnLostZooKeeper, formatQuorumCommand, usesKraft } from '../quorum/identity.ts'
import type { DiagnosisFacts, DiagnosisTableRule, RuleResult } from './rules.ts'
import type { DiagnosisTable } from './table.ts'
import { listUnfinishedChecks } from './unknown.ts'
import { RESTORE_METADATA_FIRST } from './warnings.ts'

/** Builds the next command, or the advice for a repair by hand, for one rule that holds. */
const buildAdvice = (
  rule: DiagnosisTableRule,
  answer: RuleResult,
  survey: Survey,
  { scenariosWithBrokerFlag, scenariosWithIfNeededFlag }: DiagnosisTable,
): DiagnosisAdvice => {
  // `final` means that the metadata is lost for good.
  if (answer.final === true)
    return { ...NO_RECOVERY, instead: usesKraft(survey) ? adviseOnForeignKraft(survey) : adviseOnLostZooKeeper(survey) }

  const cluster = survey.target.cluster === '' ? [] : ['--cluster', survey.target.cluster]
  if (answer.advice !== undefined)
    return {
      ...NO_RECOVERY,
      instead:
        answer.command === undefined
          ? answer.advice
          : advise`${asNext(answer.advice)}: ${formatKdrCommand(nameNextCommand([...answer.command, ...cluster], survey))}`,
    }

  const scenario = answer.scenario ?? rule.scenario
  if (scenario === null) return { ...NO_RECOVERY, instead: rule.instead ?? null }
  const broker = scenariosWithBrokerFlag.has(scenario) ? (answer.brokers[0] ?? null) : null
  const ifNeeded = scenariosWithBrokerFlag.has(scenario) ? broker !== null : scenariosWithIfNeededFlag.has(scenario)
  const recovery = { scenario, broker, ifNeeded, cluster: survey.target.cluster }
  return { ...nameRecovery(recovery), instead: answer.byHand ?? null }
}

/** A rule of the diagnosis table (`row`) with its answer for this cluster. */
export interface EvaluatedRule {
  readonly row: DiagnosisTableRule
  readonly answer: RuleResult
}

const toIncident = ({ row, answer }: EvaluatedRule, survey: Survey, table: DiagnosisTable): Incident => ({
  layer: row.layer,
  verdict: row.verdict,
  brokers: sortIds(answer.brokers),
  because: answer.because,
  ...buildAdvice(row, answer, survey, table),
  consequenceOf: null,
})

/** Picks the first rule that holds in each layer, with the layers in order of dependency. */
const pickRulePerLayer = (evaluated: readonly EvaluatedRule[], match: EvaluatedRule): readonly EvaluatedRule[] =>
  compact(
    DEPENDENCY_LAYERS.map((layer) =>
      [match, ...evaluated].find(({ row, answer }) => row.layer === layer && answer.holds === true),
    ),
  )

/** Collects the evidence: first that of the match, then what speaks for and against each other rule. */
const collectEvidence = (evaluated: readonly EvaluatedRule[], match: EvaluatedRule): readonly DiagnosisClue[] => {
  const all = [match, ...evaluated.filter((each) => each !== match)].flatMap(({ answer }) => answer.evidence)
  return all.filter((item, at) => all.findIndex((other) => JSON.stringify(other) === JSON.stringify(item)) === at)
}

/** Whether the quorum needs a repair by hand. Until that is done, no other recovery may run. */
const isBlocking = ({ layer, verdict, recovery }: Incident): boolean =>
  layer === 'quorum' && verdict !== 'at-risk' && recovery === null

/** Removes the brokers' own command if the quorum is lost, because the quorum's recovery also starts them. */
const deferToQuorumRecovery = (incidents: readonly Incident[], survey: Survey): readonly Incident[] => {
  const quorum = incidents.find(({ layer, verdict }) => layer === 'quorum' && verdict !== 'at-risk')
  if (quorum === undefined) return incidents
  const instead = isBlocking(quorum)
    ? 'start no broker before the quorum has its metadata again'
    : advise`${asNext(formatQuorumCommand(usesKraft(survey) ? 'kraft' : 'zookeeper'))} also starts these brokers`
  // The recovery from a complete loss also builds a new quorum, so it need not wait for the quorum's repair by hand.
  const waits = ({ layer, verdict, recovery }: Incident): boolean =>
    layer === 'brokers' && recovery !== null && !(verdict === 'complete-loss' && isBlocking(quorum))
  return incidents.map((each) =>
    waits(each) ? { ...each, ...NO_RECOVERY, instead, consequenceOf: quorum.verdict } : each,
  )
}

/** Lists everything that the rules and the survey could not find out. */
export const listOpenQuestions = (evaluated: readonly EvaluatedRule[], survey: Survey): readonly Message[] =>
  uniqueMessages(
    compact([
      ...evaluated.flatMap(({ answer: { holds, because, stillUnknown } }) =>
        [holds === null && because, stillUnknown].flat(),
      ),
      ...listUnfinishedChecks(survey),
    ]),
  )

/**
 * Returns the verdict of the larger failure that explains `incident`, or null if the incident needs a repair of its
 * own. `main` is the incident that gives the diagnosis its verdict.
 */
const findCause = (
  incident: Incident,
  main: Incident,
  { row }: EvaluatedRule,
  survey: Survey,
): Incident['consequenceOf'] => {
  if (main.verdict === 'complete-loss') return main.verdict
  const isKafkaBroken = main.layer === 'brokers' || main.verdict === 'zookeeper'
  return isKafkaBroken && row.lacksKafka?.(survey) === true ? main.verdict : incident.consequenceOf
}

/** Lists the warnings that apply to the cluster's current state, beginning with those of the main incident. */
const listWarnings = (rules: readonly EvaluatedRule[], facts: DiagnosisFacts): readonly string[] =>
  unique(
    rules.flatMap(({ row, answer }) =>
      (answer.doNot ?? compact([answer.final === true && RESTORE_METADATA_FIRST, ...row.doNot]))
        .filter(({ holds }) => holds?.(facts, answer.brokers) ?? true)
        .map(({ text }) => text),
    ),
  )

/** Builds the diagnosis for `match`, which is the first of the `evaluated` rules that holds. */
export const buildProblemDiagnosis = (
  match: EvaluatedRule,
  evaluated: readonly EvaluatedRule[],
  facts: DiagnosisFacts,
  table: DiagnosisTable,
): Diagnosis => {
  const { survey } = facts
  const rulePerLayer = pickRulePerLayer(evaluated, match)
  const incidents = deferToQuorumRecovery(
    rulePerLayer.map((each) => toIncident(each, survey, table)),
    survey,
  )

  // `main` is the incident of the rule that matched first, and gives the verdict. The advised command comes from
  // `firstToRecover`, the lowest layer that has a recovery, because the other layers depend on it.
  const main = toIncident(match, survey, table)
  // The recovery of a service refuses while brokers wait for a repair by hand.
  const isKafkaFirst = main.layer === 'brokers' && (main.verdict !== 'at-risk' || match.answer.blocksServices === true)
  // No command is advised while a repair by hand blocks every recovery.
  const isByHand =
    main.instead !== null && (match.answer.final === true || match.row.blocksAllBrokers === true || isBlocking(main))
  const firstToRecover = incidents.find(
    ({ recovery, layer }) =>
      !isByHand && recovery !== null && (!isKafkaFirst || layer === 'quorum' || layer === 'brokers'),
  )

  return {
    verdict: main.verdict,
    brokers: main.brokers,
    because: main.because,
    evidence: collectEvidence(evaluated, match),
    compound: rulePerLayer.map(({ row }) => row.verdict),
    incidents: incidents.map((each, at) => ({
      ...each,
      consequenceOf:
        each.layer === main.layer || each === firstToRecover
          ? null
          : findCause(each, main, rulePerLayer[at] ?? match, survey),
    })),
    mainLayer: main.layer,
    ...omitUndefined({ unfinishedRestore: match.answer.unfinishedRestore }),
    notSeen: listOpenQuestions(evaluated, survey),
    doNot: listWarnings([match, ...rulePerLayer], facts),
    ...nameRecovery(firstToRecover?.recovery ?? null),
    instead: main.instead,
  }
}
