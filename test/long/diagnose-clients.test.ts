// What `kdr diagnose` says about real clients on real brokers: nothing alarming on an untidy cluster, and the name of
// each group, transaction, internal topic or broker that keeps clients from working.
import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest'
import { openNoPlatform } from '../../src/cli/wiring/no-platform.ts'
import type { ClientFinding } from '../../src/judgement/diagnosis/client-findings.ts'
import type { Spelt } from '../../src/model/advice.ts'
import { LOGIN_PASSWORD, SCRAM_MODULE, type SecuredNode, startSecuredNode } from '../lab/secured-node.ts'
import { expectUntouched, useLab, waitForFullIsr } from '../lab/test-lab.ts'
import { connectLabClients, type KdrSandbox, type LabClients } from '../real/harness.ts'
import { expectExit, flattenOutput, grantRecovery } from '../real/kdr-run.ts'
import { openCombinedTestLab } from '../real/process-lab.ts'
import { openTestProducer, type TestProducer } from '../real/test-producer.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'

/** The tests share the machine with other labs. */
const TIMEOUT = ['--timeout', '40s']
const REQUEST_TIMEOUT_MS = 20_000
/** kcat would take enable.auto.commit for a setting of the topic, and still commit. */
const NO_COMMITS = 'enable.auto.offset.store=false'

interface DiagnosisJson {
  readonly verdict: string
  readonly clients: readonly Spelt<ClientFinding>[]
  readonly notSeen: readonly string[]
}

const diagnose = (sandbox: KdrSandbox, flags: readonly string[]) =>
  sandbox.json(['diagnose', ...flags, ...TIMEOUT]) as Promise<DiagnosisJson>

const findFinding = ({ clients }: DiagnosisJson, kind: ClientFinding['kind']) =>
  clients.find((each) => each.kind === kind)

const listTopics = async ({ kafka }: LabClients): Promise<readonly string[]> =>
  (await kafka.metadata(newDeadline())).partitions.topics.map(({ name }) => name)

const commit = ({ kafka }: LabClients, group: string, topic: string, offset: bigint): Promise<void> =>
  kafka.commitOffsets(group, [{ topic, partition: 0, offset, leaderEpoch: -1, metadata: '' }], newDeadline())

describe('diagnosis of client problems on three brokers', () => {
  const getLab = useLab(() => openCombinedTestLab('clients'))
  let clients: LabClients
  let producer: TestProducer
  beforeAll(async () => {
    const {
      ledger,
      clients: { platform, endpoints },
    } = getLab()
    await ledger.stop()
    clients = connectLabClients(platform, { bootstrap: endpoints, zookeeper: [] }, REQUEST_TIMEOUT_MS)
    producer = await waitUntil('the brokers give out a producer id', () => openTestProducer(clients.kafka))
  })
  afterAll(() => clients?.kafka.close())

  const running: ChildProcess[] = []
  const stopClients = async (): Promise<void> => {
    const alive = running.splice(0).filter(({ exitCode, signalCode }) => exitCode === null && signalCode === null)
    await Promise.all(alive.map((child) => child.kill('SIGTERM') && once(child, 'close')))
  }
  afterEach(stopClients)

  const startKcat = (args: readonly string[], settings: readonly string[]): ChildProcess => {
    const options = ['-b', clients.endpoints.join(), ...settings.flatMap((each) => ['-X', each])]
    const child = spawn('kcat', [...options, ...args], { stdio: ['pipe', 'ignore', 'ignore'] })
    running.push(child)
    return child
  }

  const findGroup = async (name: string) =>
    (await clients.kafka.runningGroups(newDeadline())).find(({ group }) => group === name)

  const startConsumer = async (group: string, topic: string, ...settings: readonly string[]): Promise<void> => {
    startKcat(['-G', group, '-q', topic], ['auto.offset.reset=earliest', ...settings])
    await waitUntil(`${group} has a member`, async () => (await findGroup(group))?.topics?.includes(topic))
  }

  /** Creates a topic whose log has the offsets from 50 to 100. */
  const createTrimmedTopic = async (topic: string): Promise<void> => {
    await producer.createTopic(topic)
    await producer.writeValues(topic, Array.from({ length: 100 }, String))
    await clients.kafka.deleteRecords([{ topic, partition: 0, before: 50n }], newDeadline())
  }

  it('reports healthy 20 times in a row for a cluster with running consumers and abandoned groups', async () => {
    const { sandbox, flags } = getLab()
    for (const topic of ['events', 'retired']) await createTrimmedTopic(topic)
    await commit(clients, 'abandoned-early', 'retired', 10n)
    await commit(clients, 'abandoned-late', 'retired', 500n)
    await commit(clients, 'nightly', 'events', 50n)
    await commit(clients, 'moved-on', 'retired', 10n)
    await commit(clients, 'resets-itself', 'events', 10n)
    await commit(clients, 'slow-batch', 'events', 50n)
    await startConsumer('moved-on', 'events')
    await startConsumer('slow-batch', 'events', NO_COMMITS)
    await startConsumer('resets-itself', 'events')
    await waitForFullIsr({ clients })

    const diagnoses: DiagnosisJson[] = []
    for (let round = 0; round < 20; round += 1) {
      await producer.writeValues('events', ['more'])
      const diagnosis = await diagnose(sandbox, flags)
      // On a busy machine the controller does log this error, and kdr is right to show it.
      const findings = diagnosis.clients.filter(({ text }) => !text.includes('Exceptionally slow controller event'))
      diagnoses.push({ ...diagnosis, clients: findings })
    }
    const notes = [{ kind: 'idle-group-outside-log', names: ['abandoned-early', 'abandoned-late'] }]
    expect(diagnoses).toMatchObject(diagnoses.map(() => ({ verdict: 'healthy', clients: notes, notSeen: [] })))
  })

  it('names a running consumer group whose committed offset stays outside the log, and prints a command that repairs the offset', async () => {
    const lab = getLab()
    await createTrimmedTopic('invoices')
    await commit(clients, 'billing', 'invoices', 10n)
    await startConsumer('billing', 'invoices', NO_COMMITS)

    const diagnosis = await diagnose(lab.sandbox, lab.flags)
    const finding = findFinding(diagnosis, 'group-outside-log')
    expect([diagnosis.verdict, finding?.names]).toEqual(['at-risk', ['billing']])
    const refusal = await expectUntouched(lab, () =>
      lab.sandbox.kdr(['recover', ...lab.flags, ...TIMEOUT, ...grantRecovery(lab.name)]),
    )
    expect(flattenOutput(expectExit(refusal, 5))).toContain('billing is at 10 of invoices-0, which starts at 50')

    await stopClients()
    await waitUntil('billing has no member', async () => (await findGroup('billing')) === undefined)
    await promisify(execFile)('sh', ['-c', finding?.command ?? 'false'])
    expect(JSON.stringify((await diagnose(lab.sandbox, lab.flags)).clients)).not.toContain('billing')
  })

  it('names a consumer group that makes no progress while kdr diagnose --watch runs, and a transaction that stays open', async () => {
    const { sandbox, flags } = getLab()
    for (const topic of ['payments', 'parcels']) await createTrimmedTopic(topic)
    const job = startKcat(['-P', '-t', 'payments'], ['transactional.id=job-1', 'transaction.timeout.ms=900000'])
    job.stdin?.write('open\n'.repeat(5000))
    await waitUntil('the transaction is open', async () => {
      const [end] = await clients.kafka.offsets(
        { kind: 'high-watermark' },
        [{ topic: 'payments', partition: 0 }],
        newDeadline(),
      )
      return end?.offset.known === true && end.offset.value > 100n
    })
    job.kill('SIGKILL')
    const oneMinute = sleep(60_000)

    await commit(clients, 'shipping', 'parcels', 60n)
    await startConsumer('shipping', 'parcels', NO_COMMITS)
    const watch = await sandbox.kdr(['diagnose', '--watch', ...flags, ...TIMEOUT], {
      started: (child) => {
        child.stdout?.on('data', (text: string) => text.includes('shipping') && child.kill('SIGTERM'))
        newDeadline().addEventListener('abort', () => child.kill('SIGTERM'))
      },
    })
    expect(watch.out).toMatch(
      /healthy: .*shipping has members, but has not advanced for .* in parcels-0, where 40 records/,
    )

    await oneMinute
    const text = flattenOutput(
      expectExit(await sandbox.kdr(['recover', ...flags, ...TIMEOUT, ...grantRecovery('clients')]), 0),
    )
    expect(text).toMatch(/job-1 has been open for \d+ min.* consumers of payments-0. It expires in 1\d min/)
    expect(text).toContain('some clients may not work')
    expect(text).not.toMatch(/The cluster is healthy|Impact: +all|nothing to repair/)
    expect(await clients.kafka.transactions(newDeadline())).toMatchObject([
      { transactionalId: 'job-1', state: 'Ongoing' },
    ])
  })

  it('names a broker that keeps pausing, although kdr has only a bootstrap address and cannot see its process', async () => {
    const { sandbox, flags } = getLab()
    const { brokers } = await clients.kafka.metadata(newDeadline())
    const leader = (await clients.kafka.quorum(null, newDeadline()))?.leaderId
    const id = brokers.find((broker) => broker.id !== leader)?.id
    const pid = Number.parseInt((await clients.uids())[`kafka${id}`] ?? '', 10)

    let isPausing = true
    const pausing = (async () => {
      while (isPausing) {
        process.kill(pid, 'SIGSTOP')
        await sleep(3000)
        process.kill(pid, 'SIGCONT')
        await sleep(400)
      }
    })()
    try {
      // With only an address, kdr has no platform.
      const diagnosis = await waitUntil('kdr names a slow broker', async () => {
        const found = await diagnose(sandbox, ['--bootstrap', clients.endpoints.join()])
        return findFinding(found, 'unresponsive-broker') && found
      })
      expect(findFinding(diagnosis, 'unresponsive-broker')?.names).toEqual([`${id}`])
    } finally {
      isPausing = false
      await pausing
    }

    await waitForFullIsr({ clients })
    expect(findFinding(await diagnose(sandbox, flags), 'unresponsive-broker')).toBeUndefined()
  })
})

describe('diagnosis of client problems on one new broker with ACLs', () => {
  let node: SecuredNode
  let clients: LabClients
  beforeAll(async () => {
    const properties = ['transaction.state.log.replication.factor=3', 'auto.create.topics.enable=true']
    node = await startSecuredNode([async () => ({ listeners: {}, properties, stop: () => {} })])
    const bootstrap = [node.address('ADMIN')]
    clients = connectLabClients(openNoPlatform('one', bootstrap), { bootstrap, zookeeper: [] }, REQUEST_TIMEOUT_MS)
  })
  afterAll(async () => {
    await clients?.close()
    await node?.stop()
  })

  it('names the internal topic that Kafka cannot create, and creates no topic', async () => {
    const diagnosis = await diagnose(node.sandbox, ['--bootstrap', node.address('ADMIN')])
    expect(diagnosis).toMatchObject({
      verdict: 'healthy',
      clients: [{ kind: 'internal-topic-not-creatable', names: ['__transaction_state'] }],
    })

    // The controller creates topics in order, so one that the diagnosis had caused would exist before this one.
    await clients.kafka.createTopic('__kdr_later', [[1]], {}, newDeadline())
    expect(await listTopics(clients)).toEqual(['__kdr_later'])
  })

  it('still reports healthy, with a note, if the login may not describe consumer groups', async () => {
    await commit(clients, 'billing', '__kdr_later', 500n)
    const allow = [
      '--add',
      '--allow-principal',
      'User:limited',
      '--operation',
      'Describe',
      '--operation',
      'DescribeConfigs',
    ]
    await node.tool('kafka-acls', ['--bootstrap-server', node.address('ADMIN'), ...allow, '--cluster', '--topic', '*'])
    const login = node.keys.write(
      'limited.properties',
      [
        'security.protocol=SASL_PLAINTEXT',
        'sasl.mechanism=SCRAM-SHA-512',
        `sasl.jaas.config=${SCRAM_MODULE} required username="limited" password="${LOGIN_PASSWORD}";`,
      ].join('\n'),
    )

    const diagnosis = await diagnose(node.sandbox, [
      '--bootstrap',
      node.address('SASLPLAIN'),
      '--command-config',
      login,
    ])
    expect(diagnosis.verdict).toBe('healthy')
    expect(diagnosis.notSeen).toContainEqual(expect.stringMatching(/1 of 1 consumer group: kdr may not DESCRIBE/))

    const recovery = await node.sandbox.kdr([
      'recover',
      '--bootstrap',
      node.address('SASLPLAIN'),
      '--command-config',
      login,
      ...TIMEOUT,
    ])
    expect(flattenOutput(expectExit(recovery, 0))).toContain('writes were not tested')
  })
})
