// The input of the readiness checks for a cluster on Kubernetes that passes all of them. A test changes the part that
// it tests.
import { DEFAULT_READINESS_LIMITS, type ReadinessFacts } from '../../src/judgement/readiness/check.ts'
import { checkReadiness, type ReadinessResult } from '../../src/judgement/readiness/readiness.ts'
import { claimGoodNews } from '../../src/model/evidence.ts'
import { type KafkaToolInput, pipeToolInput } from '../../src/model/kafka-tools.ts'
import type { NodePrecautions } from '../../src/model/node.ts'
import type { Survey } from '../../src/model/survey.ts'
import { SCENARIOS_BY_RTO } from '../../src/scenarios/index.ts'
import { valueOr } from './facts.ts'
import { SAMPLE_EVIDENCE } from './grades.ts'
import { asKnown, makeHealthySurvey, SURVEY_TIME } from './survey.ts'

const HOUR_MS = 3_600_000

const toKubernetesSurvey = (survey: Survey): Survey => ({
  ...survey,
  target: { ...survey.target, platform: 'kubernetes' },
  members: asKnown(
    valueOr(survey.members, []).map((node, at) => ({
      ...node,
      restartPolicy: 'always' as const,
      machine: asKnown(`node-${at}`),
      volumes: node.volumes.map((volume) => ({
        ...volume,
        backing: { claim: 'data', phase: 'Bound', volume: 'pv', reclaim: 'Retain', node: null },
      })),
    })),
  ),
})

export const makePrecautions = (node: string): NodePrecautions => ({
  member: node,
  grace: asKnown(120_000),
  heap: asKnown(1e9),
  memory: asKnown(2e9),
  start: asKnown(null),
  apart: 'always',
  zone: asKnown(null),
  evictions: asKnown({ by: 'PodDisruptionBudget kafka', atOnce: 1 }),
  remedies: { grace: { advice: 'set the grace period', commands: ['kubectl patch it'] } },
})

export const makeReadyFacts = (change: Partial<ReadinessFacts> = {}): ReadinessFacts => {
  const survey = { ...toKubernetesSurvey(makeHealthySurvey('zookeeper')), throttles: asKnown([]) }
  return {
    survey,
    diagnosis: { verdict: claimGoodNews('healthy', SAMPLE_EVIDENCE), because: 'all is well', recovery: null },
    commands: {
      kafka: (tool: string, args: readonly string[], input?: KafkaToolInput) =>
        pipeToolInput([tool, ...args].join(' '), input),
    } as unknown as ReadinessFacts['commands'],
    precautions: asKnown(valueOr(survey.members, []).map(({ name }) => makePrecautions(name))),
    settings: new Map(),
    servers: asKnown(new Map()),
    loginUntil: null,
    backups: asKnown({
      last: { name: 'full', at: SURVEY_TIME - HOUR_MS / 2 },
      verified: { name: 'full', at: SURVEY_TIME - HOUR_MS, outcome: 'intact' as const },
    }),
    drills: SCENARIOS_BY_RTO.map(({ id }) => ({ scenario: id, last: SURVEY_TIME - HOUR_MS })),
    limits: DEFAULT_READINESS_LIMITS,
    ...change,
  }
}

/** The checks that do not pass, by id. */
export const findReadinessIssues = (
  facts: ReadinessFacts,
  accepted: readonly string[] = [],
): ReadonlyMap<string, ReadinessResult> =>
  new Map(checkReadiness(facts, accepted).flatMap((each) => (each.result === 'PASS' ? [] : [[each.id, each] as const])))
