// Which pods are nodes: by label selectors as in kubectl, and by the labels of operators and charts.
import { describe, expect, it } from 'vitest'
import { findMainContainer } from '../../../../../src/adapters/kubernetes/read/pods.ts'
import {
  getPodRoles,
  matchesObjectSelector,
  matchesSelector,
  parseLabelSelector,
  parseRoleSelectors,
} from '../../../../../src/adapters/kubernetes/read/roster.ts'
import { KdrError } from '../../../../../src/errors.ts'

const labels = { app: 'kafka', tier: 'data', 'app.kubernetes.io/name': 'kafka' }

describe('a label selector', () => {
  it.each([
    ['app=kafka', true],
    ['app==kafka', true],
    ['app!=kafka', false],
    ['app=kafka,tier=data', true],
    ['app=kafka,tier=web', false],
    ['tier in (data, web),app', true],
    ['tier notin (data)', false],
    ['zone notin (a)', true],
    ['zone!=a', true],
    ['zone', false],
    ['!zone', true],
    ['app.kubernetes.io/name=kafka', true],
  ])('%s: %s', (text, holds) => {
    expect(matchesSelector(labels, parseLabelSelector(text))).toBe(holds)
  })

  it('is refused as a configuration error if it is invalid', () => {
    for (const text of ['', 'app kafka', 'tier in data', 'app=a b'])
      expect(() => parseLabelSelector(text)).toThrow(KdrError)
  })

  it('of an object selects everything if it is empty, and nothing if it is missing', () => {
    expect(matchesObjectSelector({}, labels)).toBe(true)
    expect(matchesObjectSelector(undefined, labels)).toBe(false)
    expect(
      matchesObjectSelector({ matchExpressions: [{ key: 'tier', operator: 'NotIn', values: ['data'] }] }, labels),
    ).toBe(false)
    expect(
      matchesObjectSelector(
        { matchLabels: { app: 'kafka' }, matchExpressions: [{ key: 'zone', operator: 'DoesNotExist' }] },
        labels,
      ),
    ).toBe(true)
  })
})

describe('the main container of a pod', () => {
  const of = (names: readonly string[], annotations = {}) =>
    findMainContainer({ containers: names.map((name) => ({ name })) }, annotations)?.name

  it.each([
    [['istio-proxy', 'kafka'], 'kafka'],
    [['prometheus-jmx-exporter', 'cp-kafka-broker'], 'cp-kafka-broker'],
    [['kafka-exporter', 'prod-zookeeper-server'], 'prod-zookeeper-server'],
    [['main', 'shipper'], 'main'],
  ])('of %j is %s', (names, main) => expect(of(names)).toBe(main))

  it("is kubectl's default container, if the pod names one", () => {
    expect(of(['kafka', 'own'], { 'kubectl.kubernetes.io/default-container': 'own' })).toBe('own')
  })
})

describe('the roles of a pod', () => {
  const defaults = parseRoleSelectors({})
  const role = (of: Record<string, string>, container?: Parameters<typeof getPodRoles>[1]) =>
    getPodRoles(of, container, defaults)
  const strimzi = (name: string, more: Record<string, string> = {}) => ({
    'strimzi.io/kind': 'Kafka',
    'strimzi.io/cluster': 'my',
    'strimzi.io/name': name,
    ...more,
  })

  it.each([
    ['the runbook: broker', { app: 'kafka' }, ['broker']],
    ['the runbook: ZooKeeper', { app: 'zookeeper' }, ['zookeeper']],
    ['the runbook: controller', { app: 'controller' }, ['controller']],
    ['the runbook: registry', { app: 'schema-registry' }, ['schema-registry']],
    ['the runbook: Connect', { app: 'kafka-connect' }, ['connect']],
    ['a look-alike', { app: 'kafka-ui' }, []],
    ['nothing', {}, []],
    [
      'Strimzi: broker',
      strimzi('my-kafka', { 'strimzi.io/broker-role': 'true', 'strimzi.io/controller-role': 'false' }),
      ['broker'],
    ],
    [
      'Strimzi: both',
      strimzi('my-dual', { 'strimzi.io/broker-role': 'true', 'strimzi.io/controller-role': 'true' }),
      ['broker', 'controller'],
    ],
    ['Strimzi before node pools', strimzi('my-kafka'), ['broker']],
    ['Strimzi: ZooKeeper', strimzi('my-zookeeper', { 'app.kubernetes.io/name': 'zookeeper' }), ['zookeeper']],
    ['Strimzi: exporter', strimzi('my-kafka-exporter'), []],
    ['Strimzi: entity operator', strimzi('my-entity-operator', { 'app.kubernetes.io/name': 'entity-operator' }), []],
    ['Bitnami: broker', { 'app.kubernetes.io/name': 'kafka', 'app.kubernetes.io/component': 'broker' }, ['broker']],
    [
      'Bitnami: controller',
      { 'app.kubernetes.io/name': 'kafka', 'app.kubernetes.io/component': 'controller-eligible' },
      ['controller'],
    ],
    ['Bitnami: metrics', { 'app.kubernetes.io/name': 'kafka', 'app.kubernetes.io/component': 'metrics' }, []],
    ['Confluent: broker', { 'platform.confluent.io/type': 'kafka', app: 'kafka' }, ['broker']],
    ['Confluent: KRaft', { 'platform.confluent.io/type': 'kraftcontroller' }, ['controller']],
    ["Confluent's older charts: broker", { app: 'cp-kafka', release: 'prod' }, ['broker']],
    ["Confluent's older charts: registry", { app: 'cp-schema-registry', release: 'prod' }, ['schema-registry']],
    ['Confluent: Control Center', { 'platform.confluent.io/type': 'controlcenter' }, []],
  ])('%s', (_, of, roles) => {
    expect(role(of as Record<string, string>)).toEqual(roles)
  })

  it('come from the configuration of the container, if it has them', () => {
    const combined = { name: 'kafka', env: [{ name: 'KAFKA_PROCESS_ROLES', value: 'broker, controller' }] }
    expect(role({ app: 'kafka' }, combined)).toEqual(['broker', 'controller'])
    expect(role({ app: 'zookeeper' }, combined)).toEqual(['zookeeper'])
  })

  it("of Bitnami's controller-eligible nodes depend on the client port", () => {
    const of = { 'app.kubernetes.io/name': 'kafka', 'app.kubernetes.io/component': 'controller-eligible' }
    expect(role(of, { name: 'kafka', ports: [{ name: 'client', containerPort: 9092 }] })).toEqual([
      'broker',
      'controller',
    ])
  })

  it('by a configured selector replace the defaults of that role only', () => {
    const own = parseRoleSelectors({ broker: 'service=stream' })
    expect(getPodRoles({ app: 'kafka' }, undefined, own)).toEqual([])
    expect(getPodRoles({ service: 'stream' }, undefined, own)).toEqual(['broker'])
    expect(getPodRoles({ app: 'zookeeper' }, undefined, own)).toEqual(['zookeeper'])
  })
})
