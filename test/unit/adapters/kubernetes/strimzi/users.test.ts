// Which access the User Operator removes, and that the proposed KafkaUser keeps it.
import { describe, expect, it } from 'vitest'
import { parse } from 'yaml'
import { forecastUserOperator, type KafkaUserResource } from '../../../../../src/adapters/kubernetes/strimzi/users.ts'
import type { AclBinding, ClientAccess } from '../../../../../src/model/contents.ts'

const RULES = { apiVersion: 'kafka.strimzi.io/v1', cluster: 'c', namespace: 'n', managesAcls: true, ignored: /^old$/ }

const makeAcl = (user: string, more: Partial<AclBinding> = {}): AclBinding => ({
  resourceType: 'TOPIC',
  resourceName: 'orders',
  patternType: 'LITERAL',
  principal: `User:${user}`,
  host: '*',
  operation: 'READ',
  permission: 'ALLOW',
  ...more,
})

const forecast = (access: Partial<ClientAccess>, ...users: KafkaUserResource[]) =>
  forecastUserOperator({ ...RULES, users }, { acls: [], quotas: [], scramUsers: [], ...access })

const SHOP: KafkaUserResource = {
  apiVersion: RULES.apiVersion,
  kind: 'KafkaUser',
  metadata: { name: 'shop', labels: { team: 'a' } },
  spec: {
    authentication: { type: 'tls' },
    authorization: { type: 'simple', acls: [{ resource: { type: 'topic', name: 'orders' }, operations: ['Read'] }] },
    quotas: { producerByteRate: 1 },
  },
}

describe("predicting what Strimzi's User Operator will remove", () => {
  it("lists the ACLs and quotas that are missing from a user's KafkaUser resource, and prints a manifest that adds them", () => {
    const cluster = { resourceType: 'CLUSTER', resourceName: 'kafka-cluster', operation: 'DESCRIBE_CONFIGS' }
    const prefix = { resourceType: 'TRANSACTIONAL_ID', patternType: 'PREFIXED', permission: 'DENY', host: '10.0.0.1' }
    const access = {
      acls: [makeAcl('CN=shop'), makeAcl('CN=shop', cluster), makeAcl('CN=shop', prefix)],
      quotas: [
        { entity: [{ type: 'user', name: 'CN=shop' }], values: { producer_byte_rate: 1, request_percentage: 5 } },
      ],
    }
    const [removed] = forecast(access, SHOP).removed
    expect([removed?.acls, removed?.quotas[0]?.values]).toEqual([access.acls.slice(1), { request_percentage: 5 }])
    const changed = parse(removed?.manifest ?? '')
    expect(changed.metadata.labels).toEqual({ team: 'a', 'strimzi.io/cluster': 'c' })
    expect(changed.spec.authorization.acls.slice(1)).toEqual([
      { resource: { type: 'cluster' }, operations: ['DescribeConfigs'], host: '*', type: 'allow' },
      {
        resource: { type: 'transactionalId', name: 'orders', patternType: 'prefix' },
        operations: ['Read'],
        host: '10.0.0.1',
        type: 'deny',
      },
    ])
    expect(forecast(access, changed).removed).toEqual([])
  })

  it('proposes a KafkaUser with the right authentication type for each principal, or explains why there is none', () => {
    const scramUsers = ['SCRAM-SHA-512', 'SCRAM-SHA-256'].map((mechanism, at) => ({
      user: `login${at}`,
      mechanisms: [{ mechanism, iterations: 4096 }],
    }))
    const { removed } = forecast({ acls: ['CN=a', 'b', '*', 'shop'].map((user) => makeAcl(user)), scramUsers }, SHOP)
    expect(
      removed.map(({ principal, manifest, remedy }) => [
        principal,
        manifest === null ? remedy : parse(manifest).spec.authentication?.type,
      ]),
    ).toEqual([
      ['User:CN=a', 'tls-external'],
      ['User:b', undefined],
      ['User:*', expect.stringContaining('STRIMZI_IGNORED_USERS_PATTERN')],
      ['User:shop', 'KafkaUser shop is for User:CN=shop, and cannot be for both'],
      ['User:login0', 'scram-sha-512'],
    ])
  })

  it('expects no removal for ignored users, multi-part certificate names, paused users and client id quotas', () => {
    const paused = { ...SHOP, metadata: { name: 'p', annotations: { 'strimzi.io/pause-reconciliation': 'true' } } }
    const acls = ['old', 'CN=a,O=b', 'p'].map((user) => makeAcl(user))
    const quotas = [{ entity: [{ type: 'client-id', name: 'a' }], values: { producer_byte_rate: 1 } }]
    expect(forecast({ acls, quotas }, paused)).toEqual({ removed: [], tolerated: { acls, quotas: [], scramUsers: [] } })
  })
})
