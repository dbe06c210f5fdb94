// Doctor's findings on Kafka permissions, with the commands that grant the missing ones.
import { expect, it } from 'vitest'
import type { SimAuthorizer } from '../../../../../src/adapters/simulated/cluster.ts'
import { checkRecoveryAcls, checkRestoreAcls } from '../../../../../src/cli/commands/doctor/permissions.ts'
import { withCommandConfig } from '../../../../../src/cli/wiring/compose-world.ts'
import { KdrError } from '../../../../../src/errors.ts'
import type { World } from '../../../../../src/operations/world.ts'
import { createSurveyTaker } from '../../../../../src/survey/observe.ts'
import { NO_ABORT } from '../../../../helpers/no-abort.ts'
import { createSimulation } from '../../../../simulated/simulation.ts'

const PLAIN = { mechanism: 'plain', username: 'kdr', password: 'x' } as const

const asked = async (
  may: SimAuthorizer,
  {
    mode = 'zookeeper' as 'kraft' | 'zookeeper',
    check = checkRecoveryAcls,
    grantAdvice = undefined as string | undefined,
    sasl = null as typeof PLAIN | null,
    principal = 'User:kdr',
    authorizedOperations = undefined as (() => Promise<never>) | undefined,
    urls = [] as readonly string[],
    validateTopics = undefined as
      | ((topics: readonly { readonly name: string }[]) => Promise<ReadonlyMap<string, string>>)
      | undefined,
  } = {},
) => {
  const { ports, endpoints, zookeeperServers } = createSimulation({ seed: 1, mode, rights: { acls: [], may } })
  const survey = await createSurveyTaker(ports, { endpoints, zookeeper: zookeeperServers, deadline: 6000 })(
    ['partitions', 'coordination'],
    null,
    NO_ABORT,
  )
  const askAsPrincipal: typeof ports.backup.authorizedOperations = async (...args) => ({
    ...(await ports.backup.authorizedOperations(...args)),
    principal,
  })
  const backup = {
    ...ports.backup,
    authorizedOperations: authorizedOperations ?? askAsPrincipal,
    ...(validateTopics === undefined ? {} : { validateTopics }),
  }
  const commands = withCommandConfig(ports.platform.commands, { tls: null, sasl, bootstrap: [] })
  const world = {
    ports: { ...ports, backup, platform: { commands, listener: { current: () => ({ grantAdvice }) } } },
    settings: { schemaRegistry: { urls, topic: '_schemas', group: 'schema-registry' } },
    surveyTimeout: 6000,
  } as unknown as World
  return check(world, survey, NO_ABORT)
}

it('passes the permission check of kdr doctor if kdr has all permissions', async () => {
  expect(await asked(() => true)).toMatchObject({ result: 'PASS', fix: null })
})

it('kdr doctor names every missing ACL, and prints the commands that grant them', async () => {
  const { result, detail, fix } = await asked((_, __, operation) => operation === 'DESCRIBE')
  expect(result).toBe('FAIL')
  expect(detail).toContain('DESCRIBE_CONFIGS, ALTER_CONFIGS on all topics')
  expect(detail).toMatch(/ALTER, .*on the cluster/)
  expect(detail).toMatch(/READ, CREATE, DELETE, WRITE on topics __kdr_canary_\*/)
  expect(fix).toContain('--operation AlterConfigs')
  expect(fix).toContain('--resource-pattern-type prefixed')
  expect(fix).not.toContain('--command-config')
})

it.each(['User:ANONYMOUS', 'User:*'])(
  'kdr doctor advises configuring a login instead of granting ACLs to %s',
  async (principal) => {
    const { result, fix } = await asked(() => false, { principal })

    expect(result).toBe('FAIL')
    expect(fix).toMatch(/^give kdr a login: add --command-config.*every client without a login would get them/)
    expect(fix).not.toContain('--allow-principal')
  },
)

it('kdr doctor adds --command-config to the ACL commands that it prints for a secured cluster', async () => {
  const { fix } = await asked(() => false, { sasl: PLAIN })
  expect(fix).toContain('--command-config admin.properties')
  expect(fix).not.toContain('client.properties')
})

it('kdr doctor requires the CLUSTER_ACTION permission only on a KRaft cluster', async () => {
  const butOne: SimAuthorizer = (_, __, operation) => operation !== 'CLUSTER_ACTION'
  expect(await asked(butOne)).toMatchObject({ result: 'PASS' })
  expect(await asked(butOne, { mode: 'kraft' })).toMatchObject({
    result: 'FAIL',
    detail: 'missing: CLUSTER_ACTION on the cluster',
  })
})

it("kdr doctor requires the DESCRIBE permission on the Schema Registry's group, from which kdr reads the registry's leader", async () => {
  const butOne: SimAuthorizer = (resource, name) => !(resource === 'GROUP' && name === 'schema-registry')
  expect(await asked(butOne)).toMatchObject({ result: 'PASS' })
  const { detail, fix } = await asked(butOne, { urls: ['http://registry:8081'] })
  expect(detail).toBe('missing: DESCRIBE on group schema-registry')
  expect(fix).toContain('--operation Describe --group schema-registry')
})

it("kdr doctor reports a topic creation policy that would refuse kdr's test topic", async () => {
  const refuses = async ([topic]: readonly { readonly name: string }[]) =>
    new Map([[topic?.name ?? '', 'POLICY_VIOLATION: names begin with a team']])
  expect(await asked(() => true, { validateTopics: refuses })).toMatchObject({
    result: 'FAIL',
    detail: expect.stringMatching(/__kdr_canary_\*.*POLICY_VIOLATION: names begin with a team/),
  })
})

it('fails the permission check if a permission is missing on a single topic', async () => {
  const butOne: SimAuthorizer = (resource, name, operation) =>
    !(resource === 'TOPIC' && name === 'orders' && operation === 'ALTER_CONFIGS')
  expect(await asked(butOne)).toMatchObject({ result: 'FAIL', detail: 'missing: ALTER_CONFIGS on all topics' })
})

it('kdr doctor reports the permissions as unknown if no broker answers', async () => {
  const silent = () => Promise.reject(new KdrError('no broker answered', { code: 'no-broker-answered' }))
  expect(await asked(() => true, { authorizedOperations: silent })).toMatchObject({
    result: 'UNKNOWN',
    detail: 'could not ask: no broker answered',
  })
})

it('kdr doctor warns of a permission that a restore lacks on one topic, and grants it for all topics', async () => {
  const butOne: SimAuthorizer = (_, name, operation) => operation !== 'WRITE' || !/^(orders|unnamed)/.test(name)
  expect(await asked(butOne, { check: checkRestoreAcls })).toMatchObject({
    result: 'FAIL',
    required: false,
    detail: 'a restore and kdr recover topic would lack Write on topic orders',
    fix: expect.stringMatching(/--allow-principal User:kdr --operation Write --topic \*$/),
  })
})

it.each([checkRecoveryAcls, checkRestoreAcls])(
  'kdr doctor grants nothing on all topics where that would close the topics without ACLs',
  async (check) => {
    const butOne: SimAuthorizer = (_, name, operation) => !(name === 'orders' && operation === 'ALTER_CONFIGS')
    expect((await asked(butOne, { check })).fix).toMatch(/--operation AlterConfigs --topic orders$/)
  },
)

it('kdr doctor prints no kafka-acls command where an operator would remove its ACLs', async () => {
  const grantAdvice = 'add them to the KafkaUser'
  for (const check of [checkRecoveryAcls, checkRestoreAcls])
    expect((await asked(() => false, { check, grantAdvice })).fix).toBe(grantAdvice)
})

it('kdr doctor does not pass the permissions for a restore if no broker answers', async () => {
  const silent = () => Promise.reject(new KdrError('no broker answered', { code: 'no-broker-answered' }))
  expect(await asked(() => true, { check: checkRestoreAcls, authorizedOperations: silent })).toMatchObject({
    result: 'UNKNOWN',
  })
})
