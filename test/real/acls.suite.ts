// What a backup may read and a restore may do on brokers with an authorizer. A super user may do everything.
// What a limited principal may not read is unknown, never empty.
import { spawnSync } from 'node:child_process'
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { openKafka } from '../../src/adapters/kafka/open-kafka.ts'
import { openProcess } from '../../src/adapters/process/open-process.ts'
import { readProcessState } from '../../src/adapters/process/state-file.ts'
import { errorMessage } from '../../src/errors.ts'
import { findLab } from '../../src/lab/labs.ts'
import type { AclBinding } from '../../src/model/contents.ts'
import type { LabVersion } from '../../src/model/lab.ts'
import { captureErrorCode, requireKnown } from '../contract/subject.ts'
import { hideOffsetsTopic } from '../lab/hidden-offsets.ts'
import { type RealLab, startRealLab } from '../lab/real-lab.ts'
import { createSandbox, findFreePorts } from './harness.ts'
import { expectExit, RESTORE_GRANTS } from './kdr-run.ts'
import { waitUntil } from './waiting.ts'

const LIMITED_USER = { username: 'limited', password: 'limited-s3cret' }
const newDeadline = (length = 30_000) => AbortSignal.timeout(length)
type KafkaClient = ReturnType<typeof openKafka>

/**
 * Every client of the plaintext listener is a super user, including brokers and controllers. Clients of the SASL
 * listener are not.
 */
const renderAuthorizerSettings = (authorizer: string): string => `
authorizer.class.name=${authorizer}
super.users=User:ANONYMOUS
`

const SASL_SETTINGS = `
sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512
listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_${LIMITED_USER.username}="${LIMITED_USER.password}";
`

const AUTHORIZERS: Readonly<Record<LabVersion, string>> = {
  '3.5': 'kafka.security.authorizer.AclAuthorizer',
  '3.9': 'org.apache.kafka.metadata.authorizer.StandardAuthorizer',
  '4': 'org.apache.kafka.metadata.authorizer.StandardAuthorizer',
}

const secureProperties = (file: string, kafka: LabVersion, broker: boolean, port: number): void => {
  appendFileSync(file, renderAuthorizerSettings(AUTHORIZERS[kafka]))
  if (!broker) return
  const second = `SASL_PLAINTEXT://127.0.0.1:${port}`
  const listening = readFileSync(file, 'utf8')
    .replace(/^(listeners|advertised\.listeners)=(.*)$/gm, `$1=$2,${second}`)
    .replace('=PLAINTEXT:PLAINTEXT,', '=PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,')
  writeFileSync(file, listening + SASL_SETTINGS)
}

/** Returns the addresses of the SASL listeners. */
const restartWithAuthorizer = async (lab: RealLab, kafka: LabVersion): Promise<readonly string[]> => {
  const platform = openProcess(lab.stateFile)
  const { nodes } = readProcessState(lab.stateFile)
  const brokers = nodes.filter(({ roles }) => roles.includes('broker'))
  const controllers = nodes.filter(({ roles }) => roles.join() === 'controller')
  for (const some of [brokers, controllers]) {
    const nodes = await platform.members(newDeadline())
    const getUid = (name: string) =>
      requireKnown(nodes.find((node) => node.name === name)?.uid ?? { known: false, why: `no ${name}` }) ?? ''
    await Promise.all(
      some.map(({ name }) => platform.stop({ name, uid: getUid(name) }, { grace: 20_000 }, newDeadline(60_000))),
    )
  }
  const ports = await findFreePorts(brokers.length)
  for (const [at, { file }] of brokers.entries()) secureProperties(file, kafka, true, ports[at] as number)
  for (const { file } of controllers) secureProperties(file, kafka, false, 0)
  for (const some of [controllers, brokers])
    await Promise.all(some.map(({ name }) => platform.start({ name, uid: null }, newDeadline(120_000))))
  await platform.close()
  return ports.map((port) => `127.0.0.1:${port}`)
}

const makeAcl = (
  principal: string,
  resourceType: string,
  resourceName: string,
  operation: string,
  more: Partial<AclBinding> = {},
): AclBinding => ({
  resourceType,
  resourceName,
  patternType: 'LITERAL',
  principal: `User:${principal}`,
  host: '*',
  operation,
  permission: 'ALLOW',
  ...more,
})

const ACLS: readonly AclBinding[] = [
  makeAcl('limited', 'TOPIC', 'open', 'READ'),
  makeAcl('limited', 'GROUP', 'open-', 'READ', { patternType: 'PREFIXED' }),
  makeAcl('writer', 'TOPIC', 'open', 'WRITE', { host: '10.1.2.3' }),
  makeAcl('writer', 'TRANSACTIONAL_ID', '*', 'ALL'),
  makeAcl('mallory', 'CLUSTER', 'kafka-cluster', 'ALTER', { permission: 'DENY' }),
]

const formatAcls = (acls: readonly AclBinding[]) =>
  acls.map((each) => JSON.stringify(Object.entries(each).sort())).sort()

export const describeAcls = (kafka: LabVersion): void => {
  describe(`kdr's Kafka client on Kafka ${kafka} with an authorizer`, () => {
    let lab: RealLab
    let admin: KafkaClient
    let limited: KafkaClient
    let secured: readonly string[]
    const open = (
      bootstrap: readonly string[],
      sasl: { mechanism: 'plain' | 'scram-sha-512'; username: string; password: string } | null,
    ) => {
      const { dial } = openProcess(lab.stateFile)
      return openKafka({ bootstrap, clientId: 'kdr-test', tls: null, sasl, dial, requestTimeout: 5000 })
    }
    beforeAll(async () => {
      lab = await startRealLab(kafka, { name: `rights-${kafka}` })
      secured = await restartWithAuthorizer(lab, kafka)
      const bootstrap = findLab(lab.name, lab.home)?.bootstrap ?? []
      admin = open(bootstrap, null)
      limited = open(secured, { mechanism: 'plain', ...LIMITED_USER })
      // With ZooKeeper, a broker registers before it listens.
      await waitUntil('three brokers answer', async () =>
        (await admin.ping(bootstrap, newDeadline())).every(({ answer }) => answer === 'ready'),
      )
      const countBrokers = async () => (await admin.topics([], newDeadline())).brokers.length
      await waitUntil('three brokers are listed', async () => (await countBrokers()) === 3)
      const topic = { partitions: 1, replicationFactor: 3, configs: {} }
      const refused = await admin.createTopics(
        ['open', 'hidden'].map((name) => ({ name, ...topic })),
        newDeadline(90_000),
      )
      expect([...refused]).toEqual([])
    })
    afterAll(async () => {
      await admin?.close()
      await limited?.close()
      await lab?.down()
    })

    it('creates ACLs of every kind, idempotently, and reads them back', async () => {
      expect(requireKnown(await admin.acls(newDeadline()))).toEqual([])
      await admin.createAcls(ACLS, newDeadline())
      await admin.createAcls(ACLS.slice(0, 2), newDeadline())
      await waitUntil(
        'the ACLs are read back',
        async () => formatAcls(requireKnown(await admin.acls(newDeadline()))).join() === formatAcls(ACLS).join(),
      )
      expect(await captureErrorCode(admin.createAcls([makeAcl('x', 'TOPIC', 'open', 'LEVITATE')], newDeadline()))).toBe(
        'acl-not-readable',
      )
    })

    it('reads SCRAM users, without their secrets', async () => {
      const at = findLab(lab.name, lab.home)?.bootstrap[0] ?? ''
      const add = 'SCRAM-SHA-512=[iterations=8192,password=alice-s3cret]'
      const args = [
        '--bootstrap-server',
        at,
        '--alter',
        '--entity-type',
        'users',
        '--entity-name',
        'alice',
        '--add-config',
        add,
      ]
      const result = spawnSync(join(readProcessState(lab.stateFile).tools, 'kafka-configs'), args, { encoding: 'utf8' })
      expect(result.status, result.stderr).toBe(0)
      await waitUntil('the user is there', async () => requireKnown(await admin.scramUsers(newDeadline())).length > 0)
      expect(requireKnown(await admin.scramUsers(newDeadline()))).toEqual([
        { user: 'alice', mechanisms: [{ mechanism: 'SCRAM-SHA-512', iterations: 8192 }] },
      ])
    })

    it('creates a SCRAM user that can log in with its password, and with no other', async () => {
      await admin.setScramUser(
        { user: 'carol', mechanism: 'SCRAM-SHA-512', iterations: 4096, password: 'carol-s3cret' },
        newDeadline(),
      )
      const tryLogin = async (password: string) => {
        const carol = open(secured, { mechanism: 'scram-sha-512', username: 'carol', password })
        const outcome = await carol
          .topics(null, newDeadline())
          .then(({ brokers }) => `${brokers.length} brokers`, errorMessage)
        await carol.close()
        return outcome
      }
      await waitUntil('she can log in', async () => (await tryLogin('carol-s3cret')) === '3 brokers')
      expect(await tryLogin('another')).not.toBe('3 brokers')
    })

    it('reads the dynamic broker settings, both cluster-wide and of one broker', async () => {
      await admin.alterConfigs({ type: 'broker', name: '' }, { 'log.cleaner.threads': '2' }, newDeadline())
      const [first] = [...(await admin.topics([], newDeadline())).brokers].map(({ id }) => id).sort((a, b) => a - b)
      await admin.alterConfigs({ type: 'broker', name: String(first) }, { 'num.io.threads': '6' }, newDeadline())
      // Kafka 4 adds its own settings to the cluster-wide defaults.
      await waitUntil(
        'they are read back',
        async () => requireKnown(await admin.brokerSettings(newDeadline())).length === 2,
      )
      expect(requireKnown(await admin.brokerSettings(newDeadline()))).toMatchObject([
        { broker: null, configs: { 'log.cleaner.threads': '2' } },
        { broker: first, configs: { 'num.io.threads': '6' } },
      ])
    })

    it('finds no group before the first commit, and does not create __consumer_offsets to find out', async () => {
      expect(await admin.groupOffsets(null, newDeadline())).toEqual([])
      expect(await admin.groupOffsets(['absent'], newDeadline())).toEqual([
        { group: 'absent', state: 'Dead', protocolType: '', offsets: [] },
      ])
      expect((await admin.topics(['__consumer_offsets'], newDeadline())).topics).toEqual([])
    })

    it('fails to commit offsets for a group with active members, and succeeds once the group is empty', async () => {
      const { Kafka, logLevel } = (await import('kafkajs')).default
      const client = new Kafka({
        brokers: [...(findLab(lab.name, lab.home)?.bootstrap ?? [])],
        logLevel: logLevel.NOTHING,
      })
      const consumer = client.consumer({ groupId: 'open-busy' })
      await consumer.connect()
      await consumer.subscribe({ topic: 'open' })
      const joined = new Promise((resolve) => consumer.on(consumer.events.GROUP_JOIN, resolve))
      await consumer.run({ eachMessage: async () => {} })
      await joined
      const row = { topic: 'open', partition: 0, offset: 0n, leaderEpoch: -1, metadata: null }
      expect(await captureErrorCode(admin.commitOffsets('open-busy', [row], newDeadline()))).toBe(
        'kafka-unknown-member-id',
      )
      expect(await admin.groupOffsets(['open-busy'], newDeadline())).toMatchObject([
        { state: 'Stable', protocolType: 'consumer', offsets: [] },
      ])
      await consumer.disconnect()
      await admin.commitOffsets('open-busy', [row], newDeadline(60_000))
      await admin.commitOffsets('closed', [row], newDeadline())
      expect(
        (await admin.groupOffsets(null, newDeadline())).map(({ group, offsets }) => `${group} ${offsets.length}`),
      ).toEqual(['closed 1', 'open-busy 1'])
    })

    it('reads every group and its committed offsets when a managed service hides __consumer_offsets', async () => {
      const dial = hideOffsetsTopic(openProcess(lab.stateFile).dial)
      const bootstrap = findLab(lab.name, lab.home)?.bootstrap ?? []
      const hidden = openKafka({ bootstrap, clientId: 'kdr-test', tls: null, sasl: null, dial, requestTimeout: 5000 })
      try {
        expect((await hidden.topics(['__consumer_offsets'], newDeadline())).missing).toMatchObject([
          { error: 'UNKNOWN_TOPIC_OR_PARTITION' },
        ])
        await hidden.commitOffsets(
          'closed',
          [{ topic: 'open', partition: 0, offset: 0n, leaderEpoch: -1, metadata: 'seen' }],
          newDeadline(),
        )
        const groups = await hidden.groupOffsets(null, newDeadline())
        expect(groups).toMatchObject([{ group: 'closed', offsets: [{ metadata: 'seen' }] }, { group: 'open-busy' }])
        expect(groups).toEqual(await admin.groupOffsets(null, newDeadline()))
        expect(await hidden.groupOffsets(['closed', 'unused'], newDeadline())).toMatchObject([
          groups[0],
          { group: 'unused', state: 'Dead' },
        ])
        expect(await hidden.describeGroup('closed', newDeadline())).toMatchObject({ state: 'Empty' })
      } finally {
        await hidden.close()
      }
    })

    it('reports everything that a principal may not describe as unknown', async () => {
      await waitUntil(
        'the ACLs are everywhere',
        async () => (await limited.topics(['open'], newDeadline())).topics.length === 1,
      )
      for (const answer of [
        await limited.acls(newDeadline()),
        await limited.quotas(newDeadline()),
        await limited.scramUsers(newDeadline()),
      ]) {
        expect(answer).toMatchObject({ known: false, why: expect.stringContaining('CLUSTER_AUTHORIZATION_FAILED') })
      }
      const visible = await limited.topics(null, newDeadline())
      expect([visible.topics.map(({ name }) => name), visible.complete.known]).toEqual([['open'], false])
      expect((await limited.topics(['hidden'], newDeadline())).missing).toEqual([
        { topic: 'hidden', error: 'TOPIC_AUTHORIZATION_FAILED' },
      ])
      const overrides = await limited.topicOverrides(['open'], newDeadline())
      expect(overrides.get('open')).toMatchObject({
        known: false,
        why: expect.stringContaining('TOPIC_AUTHORIZATION_FAILED'),
      })
    })

    it('refuses to list all groups if some may be hidden from the principal, but reads a named group that it may read', async () => {
      expect(await captureErrorCode(limited.groupOffsets(null, newDeadline()))).toBe('groups-incomplete')
      expect(await limited.groupOffsets(['open-busy'], newDeadline())).toMatchObject([
        { group: 'open-busy', offsets: [{ offset: 0n }] },
      ])
      expect(await captureErrorCode(limited.groupOffsets(['closed'], newDeadline()))).toBe('groups-incomplete')
      const whyNot = async () => limited.groupOffsets(null, newDeadline()).then(String, errorMessage)
      expect(await whyNot()).toContain('may not describe the cluster')
      await admin.createAcls([makeAcl('limited', 'CLUSTER', 'kafka-cluster', 'DESCRIBE')], newDeadline())
      await waitUntil('it may describe the cluster', async () =>
        /offsets of group closed.*GROUP_AUTHORIZATION_FAILED/.test(await whyNot()),
      )
    })

    it('reports each denied operation with its authorization error', async () => {
      const refused = await limited.createTopics(
        [{ name: 'mine', partitions: 1, replicationFactor: 1, configs: {} }],
        newDeadline(),
      )
      expect(refused.get('mine')).toMatch(/^(TOPIC|CLUSTER)_AUTHORIZATION_FAILED/)
      expect(await captureErrorCode(limited.deleteTopics(['open'], newDeadline()))).toBe(
        'kafka-topic-authorization-failed',
      )
      expect(
        await captureErrorCode(limited.deleteRecords([{ topic: 'open', partition: 0, before: 0n }], newDeadline())),
      ).toBe('kafka-topic-authorization-failed')
      expect(await captureErrorCode(limited.createAcls(ACLS.slice(0, 1), newDeadline()))).toBe(
        'kafka-cluster-authorization-failed',
      )
      const quota = { entity: [{ type: 'user', name: 'limited' }], values: { producer_byte_rate: 1 } }
      expect(await captureErrorCode(limited.alterQuotas([quota], newDeadline()))).toBe(
        'kafka-cluster-authorization-failed',
      )
      const row = { topic: 'open', partition: 0, offset: 0n, leaderEpoch: -1, metadata: null }
      expect(await captureErrorCode(limited.commitOffsets('closed', [row], newDeadline()))).toBe(
        'kafka-group-authorization-failed',
      )
    })

    it('checks the permissions of a principal in advance, also on resources that do not exist', async () => {
      const { principal, cluster, topics, groups } = await limited.authorizedOperations(
        ['open', 'hidden', 'nowhere'],
        ['open-busy', 'open-new', 'closed'],
        newDeadline(),
      )
      expect([principal, [...requireKnown(cluster)]]).toEqual(['User:limited', ['DESCRIBE']])
      const operations = [...topics, ...groups].map(([name, known]) => [name, [...requireKnown(known)]])
      const read = ['READ', 'DESCRIBE']
      expect(operations).toEqual([
        ['open', read],
        ['hidden', []],
        ['nowhere', []],
        ['open-busy', read],
        ['open-new', read],
        ['closed', []],
      ])
      const refusals = await limited.validateTopics(
        [{ name: 'nowhere', partitions: 1, replicationFactor: 1, configs: {} }],
        newDeadline(),
      )
      expect(refusals.get('nowhere')).toMatch(/^(TOPIC|CLUSTER)_AUTHORIZATION_FAILED/)
      const adminPermits = await admin.authorizedOperations(['nowhere'], [], newDeadline())
      expect([
        requireKnown(adminPermits.cluster).has('ALTER'),
        requireKnown(adminPermits.topics.get('nowhere') ?? { known: false, why: 'not said' }).has('DELETE'),
      ]).toEqual([true, true])
    })

    it('reports that a principal sees all transactions only if it may describe every transactional id', async () => {
      const ask = (kafka: KafkaClient) => kafka.mayDescribeAllTransactions?.(newDeadline())
      expect([await ask(admin), await ask(limited)]).toEqual([true, false])
      const acls = [
        makeAcl('limited', 'TRANSACTIONAL_ID', '*', 'DESCRIBE'),
        makeAcl('limited', 'CLUSTER', 'kafka-cluster', 'DESCRIBE_CONFIGS'),
      ]
      const deny = makeAcl('limited', 'TRANSACTIONAL_ID', 'pay', 'DESCRIBE', {
        permission: 'DENY',
        patternType: 'PREFIXED',
      })
      await admin.createAcls(acls, newDeadline())
      await waitUntil('it may describe every id', async () => (await ask(limited)) === true)
      await admin.createAcls([deny], newDeadline())
      await waitUntil('some ids are hidden', async () => (await ask(limited)) === false)
      await admin.deleteAcls([...acls, deny], newDeadline())
    })

    it('creates DENY ACLs before ALLOW ACLs, so that a failure in between permits nothing forbidden', async () => {
      const deny = makeAcl('late', 'TOPIC', 'open', 'READ', { permission: 'DENY' })
      // No cluster has this name: the broker refuses the binding.
      const refused = makeAcl('late', 'CLUSTER', 'no-such-cluster', 'ALTER')
      expect(
        await captureErrorCode(admin.createAcls([refused, makeAcl('late', 'TOPIC', '*', 'READ'), deny], newDeadline())),
      ).toBe('kafka-invalid-request')
      await waitUntil('the denial is there', async () =>
        formatAcls(requireKnown(await admin.acls(newDeadline()))).includes(formatAcls([deny])[0] ?? ''),
      )
    })

    describe('a restore with too few permissions', () => {
      const sandbox = createSandbox()
      const run = (cluster: string, ...args: readonly string[]) =>
        sandbox.kdr([
          'backup',
          ...args,
          '--config',
          join(sandbox.home, 'kdr.yaml'),
          '--cluster',
          cluster,
          '--store',
          join(sandbox.home, 'store'),
          '--output',
          'json',
        ])
      const restore = () => run('limited', 'restore', 'latest', 'all', '--topic-prefix', 'dr.', ...RESTORE_GRANTS)
      afterAll(() => sandbox.clear())

      it('is refused before anything is created, and succeeds after the ACL commands that it prints have been run', async () => {
        writeFileSync(join(sandbox.home, 'password'), LIMITED_USER.password)
        const login = `sasl: { mechanism: plain, username: limited, password: { file: "${join(sandbox.home, 'password')}" } }`
        const cluster = (bootstrap: readonly string[], more = ''): string =>
          `{ platform: { process: { state: "${lab.stateFile}" } }, kafka: { bootstrap: [${bootstrap.map((at) => `'${at}'`).join()}]${more} } }`
        const clusters = `  super: ${cluster(findLab(lab.name, lab.home)?.bootstrap ?? [])}\n  limited: ${cluster(secured, `, ${login}`)}\n`
        writeFileSync(join(sandbox.home, 'kdr.yaml'), `clusters:\n${clusters}`)
        await admin.createTopics(
          [{ name: 'kept', partitions: 1, replicationFactor: 3, configs: { 'retention.ms': '-1' } }],
          newDeadline(60_000),
        )
        await admin.append({ topic: 'kept', partition: 0 }, [{ key: null, value: Buffer.from('kept') }], newDeadline())
        await admin.commitOffsets(
          'kept-group',
          [{ topic: 'kept', partition: 0, offset: 1n, leaderEpoch: -1, metadata: null }],
          newDeadline(60_000),
        )
        const created = await run('super', 'create', '--topic', 'kept')
        expectExit(created, 0)
        await admin.createAcls([makeAcl('limited', 'GROUP', '*', 'DESCRIBE')], newDeadline())

        const refused = await restore()
        expectExit(refused, 5)
        const { why, hint } = JSON.parse(refused.out)
        expect(why).toContain('kdr (User:limited) lacks permissions that this restore needs')
        expect(why).toMatch(
          /AlterConfigs, Create, Describe, DescribeConfigs, Read, Write on topic dr\.kept; Read on group kept-group/,
        )
        expect((await admin.topics(['dr.kept'], newDeadline())).topics).toEqual([])
        const commands = hint.replace(/^ask an administrator to run this: /, '')
        const result = spawnSync('sh', ['-c', commands], { encoding: 'utf8' })
        expect(result.status, `${commands}: ${result.stderr}`).toBe(0)
        await waitUntil('the rights are everywhere', async () =>
          [...(await limited.authorizedOperations(['dr.kept'], [], newDeadline())).topics.values()].every((one) =>
            requireKnown(one).has('WRITE'),
          ),
        )
        const done = await restore()
        expectExit(done, 0)
        expect(JSON.parse(done.out)).toMatchObject({ records: 1, groups: 1, status: 'complete' })
        expect((await limited.topics(['__consumer_offsets'], newDeadline())).missing).toMatchObject([
          { error: 'TOPIC_AUTHORIZATION_FAILED' },
        ])
      })
    })
  })
}
