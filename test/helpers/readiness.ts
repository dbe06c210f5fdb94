// What the readiness checks look at, for a cluster on Kubernetes that is ready in every way. A test changes what it is about.

import { type Facts, LIMITS } from '../../src/judgement/readiness/check.ts'
import type { Judged } from '../../src/judgement/readiness/readiness.ts'
import { judgeReadiness } from '../../src/judgement/readiness/readiness.ts'
import { claim } from '../../src/model/evidence.ts'
import { fed, type ToolInput } from '../../src/model/kafka-tools.ts'
import { valueOr } from '../../src/model/known.ts'
import type { Precautions } from '../../src/model/precautions.ts'
import type { Survey } from '../../src/model/survey.ts'
import { FOR_PEOPLE } from '../../src/scenarios/index.ts'
import { SOME } from './grades.ts'
import { healthy, NOW, seen } from './survey.ts'

const HOUR = 3_600_000

const onKubernetes = (survey: Survey): Survey => ({
  ...survey,
  target: { ...survey.target, platform: 'kubernetes' },
  members: seen(
    valueOr(survey.members, []).map((member, at) => ({
      ...member,
      revives: 'always' as const,
      node: seen(`node-${at}`),
      volumes: member.volumes.map((volume) => ({ ...volume, backing: { claim: 'data', phase: 'Bound', volume: 'pv', reclaim: 'Retain', node: null } })),
    })),
  ),
})

export const careful = (member: string): Precautions => ({
  member,
  grace: seen(120_000),
  heap: seen(1e9),
  memory: seen(2e9),
  start: seen(null),
  apart: 'always',
  zone: seen(null),
  evictions: seen({ by: 'PodDisruptionBudget kafka', atOnce: 1 }),
  remedies: { grace: { words: 'set the grace period', commands: ['kubectl patch it'] } },
})

export const readyFacts = (change: Partial<Facts> = {}): Facts => {
  const survey = onKubernetes(healthy('zookeeper'))
  return {
    survey,
    diagnosis: { verdict: claim('healthy', SOME), because: 'all is well', next: [] },
    commands: { kafka: (tool: string, args: readonly string[], input?: ToolInput) => fed([tool, ...args].join(' '), input) } as unknown as Facts['commands'],
    kdr: (...words) => `kdr ${words.join(' ')}`,
    precautions: seen(valueOr(survey.members, []).map(({ name }) => careful(name))),
    settings: new Map(),
    servers: seen(new Map()),
    loginUntil: null,
    backups: seen({ last: { name: 'full', at: NOW - HOUR / 2 }, verified: { name: 'full', at: NOW - HOUR, outcome: 'intact' as const } }),
    drills: FOR_PEOPLE.map(({ id }) => ({ scenario: id, last: NOW - HOUR })),
    limits: LIMITS,
    ...change,
  }
}

/** What is not well, by its id. */
export const foundIn = (facts: Facts, accepted: readonly string[] = []): ReadonlyMap<string, Judged> =>
  new Map(judgeReadiness(facts, accepted).flatMap((each) => (each.result === 'PASS' ? [] : [[each.id, each] as const])))
