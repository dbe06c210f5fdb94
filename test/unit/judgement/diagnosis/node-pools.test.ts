// When a deleted KafkaNodePool is a loss, and what the diagnosis then advises.
import { expect, it } from 'vitest'
import { spellCommands } from '../../../../src/model/advice.ts'
import type { NodePools } from '../../../../src/model/rebuild.ts'
import type { Survey } from '../../../../src/model/survey.ts'
import { diagnoseCluster } from '../../../../src/scenarios/shared/diagnose.ts'
import { valueOr } from '../../../helpers/facts.ts'
import { asKnown, makeHealthySurvey, UNKNOWN_VALUE, withDeadBroker } from '../../../helpers/survey.ts'

const healthy = makeHealthySurvey('kraft')
const ALL_IDS = valueOr(healthy.members, []).map(({ id }) => valueOr(id, -1))
const silent = { ...healthy, brokers: asKnown([]), partitions: UNKNOWN_VALUE, coordination: UNKNOWN_VALUE }

const diagnose = (survey: Survey, nodeIds: readonly number[], volumes: string[], more: Partial<NodePools> = {}) => {
  const nodePools = {
    resource: 'Kafka main',
    nodeIds: ALL_IDS.filter((id) => !nodeIds.includes(id)),
    lacksRole: false,
    deleted: [{ name: 'old', nodeIds, volumes }],
    ...more,
  }
  const { verdict, because, next, instead, doNot } = diagnoseCluster({ ...survey, nodePools })
  return {
    verdict,
    because: spellCommands(because),
    advice: `${next.join(' ')} ${spellCommands(instead ?? '')}`,
    doNot,
  }
}

it.each([[['pv-1']], [[]]])('calls the only pool a complete loss, with the volumes %j', (volumes) => {
  const found = diagnose({ ...silent, members: asKnown([]) }, ALL_IDS, volumes, { lacksRole: true })
  expect(found).toMatchObject({ verdict: 'complete-loss', advice: expect.stringMatching(/^recover complete-loss/) })
  expect(found.because).toMatch(/^KafkaNodePool old of Kafka main was deleted/)
  expect([found.because.includes('pv-1'), found.doNot.join().includes('volumes')]).toEqual(
    Array(2).fill(volumes.length > 0),
  )
})

it('advises no rebuild beside controllers that would refuse it', () => {
  const members = asKnown(valueOr(healthy.members, []).filter(({ roles }) => !roles.includes('broker')))
  expect(diagnose({ ...silent, members }, [1, 2, 3], [], { lacksRole: true }).advice).toContain(
    'delete their KafkaNodePool',
  )
})

it('advises the rebuild instead of another recovery if a serving cluster has replicas on its nodes', () => {
  const { because, advice } = diagnose(withDeadBroker(healthy, 3), [3], ['pv-3'])
  expect(because).toMatch(/^KafkaNodePool old .* pv-3/)
  expect(advice).toMatch(/^ create the pool again.*kdr recover complete-loss$/)
})

it('names the node of a pool that has left no trace', () =>
  expect(diagnose(withDeadBroker(healthy, 3), [3], [], { deleted: [] }).because).toMatch(
    /^Kafka main has no KafkaNodePool for node 3/,
  ))

it.each([
  ['no replica or voter has its ids', {}, 77],
  ['a newer pool has its ids', { nodeIds: ALL_IDS }, 3],
])('ignores a retired pool if %s', (_, more, id) => {
  expect(diagnose(healthy, [id], ['pv'], more).verdict).toBe('healthy')
  const found = diagnose(withDeadBroker(healthy, 3), [id], ['pv'], more)
  expect(found.advice).toMatch(/^recover single-broker/)
  expect(found.because).not.toContain('KafkaNodePool')
})

it('only mentions a pool that may have been retired before an outage', () => {
  const outage = { ...[1, 2, 3].reduce(withDeadBroker, healthy), partitions: UNKNOWN_VALUE }
  const found = diagnose(outage, [77], ['pv'])
  expect(found.because).toMatch(/.; KafkaNodePool old .*if the cluster still needs that pool/)
  expect(found.advice.split(' ').slice(0, 2)).toEqual(diagnoseCluster(outage).next.slice(0, 2))
})
