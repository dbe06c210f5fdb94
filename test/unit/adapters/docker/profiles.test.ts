// Which nodes of a profile count as part of the cluster although they have no container.
import { expect, it } from 'vitest'
import { parseComposeConfig } from '../../../../src/adapters/docker/compose.ts'
import { listProfileArgs } from '../../../../src/adapters/docker/compose-profiles.ts'
import { chooseDormantNodes, selectActiveServices } from '../../../../src/adapters/docker/profiles.ts'

const makeBroker = (...profiles: readonly string[]) => ({
  profiles,
  environment: { KAFKA_BROKER_ID: 1, KAFKA_ZOOKEEPER_CONNECT: 'zk:2181' },
})
const parse = (services: object) => parseComposeConfig('shop', JSON.stringify({ services }))

const VARIANTS = parse({
  one: makeBroker('single', 'cluster'),
  two: makeBroker('cluster'),
  three: makeBroker('cluster'),
  tool: { profiles: ['cluster'] },
})

it.each([
  [['one'], ['one']],
  [['three'], ['one', 'two', 'three']],
  [[], []],
])(
  'kdr infers which compose profiles are active, and selects their nodes, if containers exist for the services %j',
  (present, expected) => {
    const containers = present.map((service) => ({ service, name: `shop-${service}-1` }))
    expect(selectActiveServices(VARIANTS, containers, []).map(({ service }) => service)).toEqual(expected)
  },
)

it('kdr selects the Kafka nodes of an inactive compose profile without consulting a backup if the project has only one cluster', () =>
  expect(chooseDormantNodes(parse({ a: makeBroker('kafka'), b: makeBroker('kafka') }), [])).toEqual(['a', 'b']))

it('if several compose profiles define a cluster, kdr selects the one that was running when the backup was taken', () =>
  expect(chooseDormantNodes(VARIANTS.slice(0, 3), ['one', 'billing'])).toEqual(['one']))

it('when kdr enables a compose profile, it also enables the profiles of the services that this profile depends on', () => {
  const services = parse({
    web: { profiles: ['shop'] },
    billing: { profiles: ['shop'], depends_on: { database: {} } },
    database: { profiles: ['storage'] },
    replay: { profiles: ['debug'] },
  })
  expect(listProfileArgs({ services, canEnableAll: false }, ['web']).join(' ')).toBe('--profile shop --profile storage')
})
