// When an application counts as back, where each instance of a service is a node of its own.
import { expect, it } from 'vitest'
import type { KafkaApplication } from '../../../../src/model/rebuild.ts'
import type { WriteWorld } from '../../../../src/ports/world.ts'
import { findApplicationProblem } from '../../../../src/steps/applications/applications.ts'
import { asKnown, makeHealthySurvey, UNKNOWN_VALUE } from '../../../helpers/survey.ts'

const registry = (name: string, change: Partial<KafkaApplication> = {}): KafkaApplication => ({
  name,
  role: 'schema-registry',
  version: '1',
  replicas: 1,
  ready: asKnown(1),
  savedReplicas: null,
  because: 'test',
  owner: asKnown(null),
  ...change,
})

const trouble = (...applications: readonly KafkaApplication[]) => {
  const survey = async () => ({ ...makeHealthySurvey(), registry: UNKNOWN_VALUE, applications: asKnown(applications) })
  return findApplicationProblem(
    { survey } as unknown as WriteWorld,
    { name: 'sr1', role: 'schema-registry' },
    new Map(),
    AbortSignal.timeout(1000),
  )
}

it('a rebuild checks only that the first Schema Registry instance is ready, not that it serves, while the second is still stopped', async () => {
  expect(
    await trouble(registry('sr1'), registry('sr2', { replicas: 0, ready: asKnown(0), savedReplicas: 1 })),
  ).toBeNull()
  expect(
    await trouble(registry('sr1', { ready: asKnown(0) }), registry('sr2', { replicas: 0, savedReplicas: 1 })),
  ).toBe('0 of 1 ready')
  expect(await trouble(registry('sr1'), registry('sr2'))).toBe('the registry could not be read')
})

it.each([
  [1, null],
  [null, 'it has ended'],
])(
  'counts an application that has run to completion as recovered only if this run has started it (instances: %s)',
  async (count, problem) => {
    const init = registry('init', { role: 'application', replicas: 0, ready: asKnown(0), finished: true })
    const world = { survey: async () => ({ applications: asKnown([init]) }) } as unknown as WriteWorld
    expect(await findApplicationProblem(world, { ...init, count }, new Map(), AbortSignal.timeout(1000))).toBe(problem)
  },
)
