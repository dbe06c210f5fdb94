// Diagnoses a cluster from a survey. It evaluates the rules of table.ts in order. A rule "holds" if it finds its kind
// of failure.
//
// 1. The first rule that holds gives the verdict.
// 2. An earlier rule that cannot be decided gives `unknown` instead, and names what could not be read.
// 3. The verdict is `healthy` only if every rule is known to be false.
//
// The causes of a failure then decide where the rules could not (apply-causes.ts). Full disks and the Kubernetes operator
// only add details.

import { compact } from '../../collections.ts'
import { advise, adviseLongerTimeout, joinAdvice, type Message, uniqueMessages } from '../../model/advice.ts'
import { type Capability, describeLacks, findLack } from '../../model/capabilities.ts'
import { claimGoodNews, toEvidence } from '../../model/evidence.ts'
import { hasFacts } from '../../model/facts.ts'
import { NO_RECOVERY } from '../../model/recovery.ts'
import { type Diagnosis, type DiagnosisClue, findBrokerNode, isQuorumHidden, type Survey } from '../../model/survey.ts'
import { plural } from '../../units.ts'
import { evidenceAgainst, evidenceFor } from '../findings.ts'
import { addFullDisks } from '../full-disks.ts'
import { describeOperator } from '../operator.ts'
import { findMigrationLeftover } from '../quorum/migration.ts'
import { getZooKeeperView } from '../survey-views.ts'
import { applyCauses } from './apply-causes.ts'
import { listUncheckedCoordinators } from './coordinators.ts'
import { buildProblemDiagnosis, type EvaluatedRule, listOpenQuestions } from './incidents.ts'
import { addMissingSets } from './missing-sets.ts'
import { explainMissingSetting } from './missing-settings.ts'
import { addDeletedPools } from './node-pools.ts'
import { buildDiagnosisFacts, type DiagnosisContext, type DiagnosisFacts, type DiagnosisTableRule } from './rules.ts'
import type { DiagnosisTable } from './table.ts'
import {
  adviseOnMigration,
  buildUnknownDiagnosis,
  explainDenial,
  findControllerDoubt,
  findUndiagnosableReason,
} from './unknown.ts'

const describeHealthy = (survey: Survey, brokers: number, partitions: number): string => {
  const up = brokers === 1 ? 'the broker is up' : `all ${brokers} brokers are up`
  const replicas = partitions === 0 ? 'there are no partitions yet' : 'every ISR is complete'
  return `${up}, ${isQuorumHidden(survey) ? '' : 'with a quorum, '}and ${replicas}`
}

/** Adds the open questions to an `unknown` diagnosis, except for the one that is its reason. */
const addOtherQuestions = (diagnosis: Diagnosis, reason: Message, questions: readonly Message[]): Diagnosis => ({
  ...diagnosis,
  notSeen: [...diagnosis.notSeen, ...uniqueMessages([reason, ...questions]).slice(1)],
})

/**
 * Builds the diagnosis when no rule holds. That alone is not good news: for `healthy`, every broker must have been seen
 * to serve, and the partitions must have been read.
 */
const buildHealthyDiagnosis = (
  facts: DiagnosisFacts,
  counterEvidence: readonly DiagnosisClue[],
  notSeen: readonly Message[],
): Diagnosis => {
  const { partitions } = facts.survey
  const statuses = [...facts.status.values()]
  const notUp = statuses.find(({ status }) => status !== 'up')
  if (notUp !== undefined) return buildUnknownDiagnosis(`not known: ${notUp.because}`, facts, counterEvidence)
  if (!partitions.known)
    return buildUnknownDiagnosis(`not known: the partitions: ${partitions.why}`, facts, counterEvidence)

  const doubt = findControllerDoubt(facts.survey)
  if (doubt !== null) {
    const diagnosis = buildUnknownDiagnosis(`not known: ${doubt}`, facts, counterEvidence)
    return { ...addOtherQuestions(diagnosis, doubt, notSeen), instead: adviseLongerTimeout() }
  }

  const evidence = toEvidence(statuses.length, 'broker')
  if (evidence === null)
    return buildUnknownDiagnosis('nothing to judge by: kdr found no broker', facts, counterEvidence)
  return {
    verdict: claimGoodNews('healthy', evidence),
    brokers: [],
    because: describeHealthy(facts.survey, evidence.count, partitions.value.size),
    evidence: counterEvidence.map((item) => evidenceFor('healthy', item.what, item.source)),
    compound: [],
    incidents: [],
    notSeen,
    doNot: [],
    ...NO_RECOVERY,
    instead: null,
  }
}

const selectRules = (survey: Survey, { rows }: DiagnosisTable): readonly DiagnosisTableRule[] =>
  isQuorumHidden(survey) ? rows.filter(({ layer }) => layer !== 'quorum') : rows

/** Lists what the survey has left out because of the cluster's size. */
export const listSizeOmissions = ({ uncomparedPartitions: count }: Survey) =>
  compact([
    count !== undefined && {
      what: `the brokers' agreement on ${plural(count, 'partition')}`,
      why: 'in a large cluster, kdr compares only the first topics',
    },
  ])

/** Lists what a diagnosis of this cluster cannot cover, because the cluster does not offer it or is too large. */
export const listNotChecked = (
  survey: Survey,
  { storeOmission }: Pick<Diagnosis, 'storeOmission'> = {},
): readonly string[] => [
  ...describeLacks(
    survey,
    compact<Capability>([
      isQuorumHidden(survey) && 'quorum',
      findLack(survey, 'logDirs') === null ? 'diskSizes' : 'logDirs',
      'minIsr',
      !survey.transactions.known && 'transactions',
    ]),
  ),
  ...listUncheckedCoordinators(survey),
  ...listSizeOmissions(survey).map(({ what, why }) => `${what}: ${why}`),
  ...compact([storeOmission]),
]

/**
 * Builds the diagnosis for the rule that matched. If the recovery that it would advise refuses to run, the reason for
 * the refusal becomes that rule's advice. The diagnosis is then built again, so that it can advise the recovery of
 * another failure instead.
 */
const diagnoseProblem = (
  match: EvaluatedRule,
  evaluated: readonly EvaluatedRule[],
  facts: DiagnosisFacts,
  table: DiagnosisTable,
): Diagnosis => {
  const diagnosis = buildProblemDiagnosis(match, evaluated, facts, table)
  // Find the rule whose recovery the diagnosis advises. It may be in another layer than `match`.
  const layer = diagnosis.incidents.find(({ recovery }) => recovery !== null && recovery === diagnosis.recovery)?.layer
  const advisingRule = [match, ...evaluated].find(({ row, answer }) => row.layer === layer && answer.holds === true)
  const decide = table.decisions.get(advisingRule?.answer.scenario ?? advisingRule?.row.scenario ?? '')
  if (advisingRule === undefined || decide === undefined) return diagnosis

  const decision = decide(facts.survey, diagnosis, advisingRule.answer.brokers[0] ?? null)
  if (!('blocked' in decision)) return diagnosis
  const advice = joinAdvice(compact([decision.blocked, decision.hint]), '; ')
  const amended = { ...advisingRule, answer: { ...advisingRule.answer, advice } }
  const amend = (each: EvaluatedRule): EvaluatedRule => (each === advisingRule ? amended : each)
  return diagnoseProblem(amend(match), evaluated.map(amend), facts, table)
}

/** Returns a function that carries out the three steps in the header of this file. */
const createRuleMatcher =
  (table: DiagnosisTable) =>
  (facts: DiagnosisFacts): Diagnosis => {
    const { survey } = facts
    const whyUndiagnosable = findUndiagnosableReason(facts, table)
    if (whyUndiagnosable !== null) return buildUnknownDiagnosis(whyUndiagnosable, facts, [])

    const migrating = getZooKeeperView(survey)?.migrating ?? null
    if (migrating?.known === true && migrating.value && findMigrationLeftover(survey) === null) {
      const why = 'a ZooKeeper-to-KRaft migration is running (KIP-866): kdr does not change such clusters'
      return buildUnknownDiagnosis(why, facts, [evidenceFor('unknown', why, migrating.by)], adviseOnMigration())
    }

    const evaluated = selectRules(survey, table).map((row): EvaluatedRule => ({ row, answer: row.evaluate(facts) }))
    const lastQuorumRule = table.rows.findLast(({ layer, serves }) => layer === 'quorum' && serves !== true)
    const overriding = evaluated.find(({ row, answer }) => row.overridesUnknown === true && answer.holds === true)

    const counterEvidence: DiagnosisClue[] = []
    for (const each of evaluated) {
      const { row, answer } = each
      if (answer.holds === true) return diagnoseProblem(each, evaluated, facts, table)
      if (answer.holds === null && overriding !== undefined) return diagnoseProblem(overriding, evaluated, facts, table)
      const doubt = advise`not known: ${answer.because}`
      if (answer.holds === null) {
        const clues = [...counterEvidence, evidenceAgainst('healthy', doubt, row.verdict)]
        const unknownDiagnosis = addOtherQuestions(
          buildUnknownDiagnosis(doubt, facts, clues),
          answer.because,
          listOpenQuestions(evaluated, survey),
        )
        const advised = {
          ...unknownDiagnosis,
          doNot: [...(answer.doNot ?? []).map(({ text }) => text), ...unknownDiagnosis.doNot],
          instead: answer.advice ?? unknownDiagnosis.instead,
        }
        return explainDenial(explainMissingSetting(advised, facts), survey)
      }
      counterEvidence.push(...answer.evidence)
      // A lost quorum also hides whether a migration runs. So that doubt counts only once the quorum is not the
      // problem.
      if (row === lastQuorumRule && migrating !== null && !migrating.known)
        return buildUnknownDiagnosis(
          `not known: whether a migration to KRaft is running (${migrating.why})`,
          facts,
          counterEvidence,
        )
    }
    return buildHealthyDiagnosis(facts, counterEvidence, listOpenQuestions(evaluated, survey))
  }

/** Returns the function that diagnoses a survey with this table. That function is pure and never throws. */
export const createDiagnoser =
  (table: DiagnosisTable) =>
  (survey: Survey, context: DiagnosisContext = {}): Diagnosis => {
    const facts = buildDiagnosisFacts(survey, context)
    const explained = applyCauses(addFullDisks(createRuleMatcher(table)(facts), survey), facts)
    const diagnosis = addDeletedPools(addMissingSets(explained, survey), survey)
    const down = diagnosis.verdict === 'single-broker' || diagnosis.verdict === 'multi-broker' ? diagnosis.brokers : []
    const notes = !hasFacts(survey, 'members')
      ? []
      : describeOperator(survey, compact(down.map((id) => findBrokerNode(survey, id))))
    return {
      ...diagnosis,
      because: joinAdvice([diagnosis.because, ...notes.filter((note) => note !== diagnosis.because)], '; '),
    }
  }
