// The ordinary life of real brokers beside kdr protect: no backup pauses, no alarm or notice lasts, and kdr recover
// changes nothing. At the end, a power cut takes a few records. The life is played without and with ACLs. The tests of
// each share one cluster, and run in their order.
import { type ChildProcess, execFile } from 'node:child_process'
import { appendFileSync, existsSync, readFileSync, statSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { killNodeProcess } from '../../src/adapters/process/control.ts'
import { type ProcessNode, readProcessState, writeProcessState } from '../../src/adapters/process/state-file.ts'
import { getLabStateFile } from '../../src/lab/labs.ts'
import { addLoginListener, renderLabProperties } from '../../src/lab/properties.ts'
import { minutes } from '../../src/units.ts'
import { openRealTransactions } from '../chaos/real-transactions.ts'
import { findClosedAddress } from '../helpers/closed-address.ts'
import { PLAIN_MODULE } from '../lab/secured-node.ts'
import { areAllInSync, findFreePorts, getSandboxLabs, type KdrResult } from '../real/harness.ts'
import { expectExit, flattenOutput, grantRecovery, RESTORE_GRANTS } from '../real/kdr-run.ts'
import { openCombinedTestLab, type ProcessTestLab } from '../real/process-lab.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'
import { parseAcl } from '../simulated/authorizer.ts'

const NAME = 'ordinary'
const WAIT_MS = minutes(4)
const LASTING = ['orders', 'payments', 'signups', 'visits']
/** These are most of the topics at first. */
const SCRATCH = Array.from({ length: 5 }, (_, at) => `scratch-${at}`)
const ALARM_PATTERN = /^kdr_protect_(?:reset_open|lost_records|failing|inconsistent)\{.*\} [1-9].*/gm
/** Matches a line that kdr's own topics or login have caused. */
const PROVOKED_PATTERN = /__kdr_|User:kdr/

const allow = (user: string, operations: string, ...resources: readonly string[]) =>
  operations.split(' ').flatMap((operation) => resources.map((each) => `ALLOW User:${user} ${operation} ${each}`))
/** kdr has what docs/reference/permissions.md asks for, and the application `shop` has what it needs. */
const ACLS = [
  ...allow('kdr', 'DESCRIBE DESCRIBE_CONFIGS', 'CLUSTER', 'TOPIC *', 'GROUP *'),
  ...allow('kdr', 'DESCRIBE', 'TRANSACTIONAL_ID *'),
  ...allow('kdr', 'ALTER ALTER_CONFIGS CLUSTER_ACTION', 'CLUSTER'),
  ...allow('kdr', 'READ ALTER_CONFIGS', 'TOPIC *'),
  ...allow('kdr', 'CREATE WRITE DELETE', 'TOPIC __kdr_canary_*', 'TOPIC copy.*', 'TOPIC accepted.*'),
  ...allow('kdr', 'READ', 'GROUP shop'),
  ...allow('shop', 'READ WRITE', 'TOPIC orders'),
  ...allow('shop', 'READ', 'GROUP shop'),
]

let lab: ProcessTestLab
let nodes: readonly ProcessNode[]
/** With ACLs, kdr knows the cluster from its configuration, under another name than the lab's. */
let cluster: string
let address: string
/** Empty without ACLs. */
let loginAddresses: readonly string[]
const protect: { child?: ChildProcess; ended?: Promise<KdrResult>; log: string } = { log: '' }

const inHome = (...path: readonly string[]) => join(lab.sandbox.home, ...path)
const toArguments = (line: string) => [...line.split(' '), '--cluster', cluster, '--config', inHome('kdr.yaml')]
const run = async (code: number, line: string, ...more: readonly string[]) =>
  expectExit(await lab.sandbox.kdr([...toArguments(line), ...more]), code, `kdr ${line}`)
const readProtect = async (path: string) => (await fetch(`http://${address}/${path}`)).text()

const write = async (topics: readonly string[], count: number, label = 'record') => {
  const records = Array.from({ length: count }, (_, at) => ({
    key: Buffer.from(`key-${at}`),
    value: Buffer.from(`${label}-${at}`),
  }))
  for (const topic of topics)
    await waitUntil(`${topic} takes records`, () =>
      lab.clients.kafka.append({ topic, partition: 0 }, records, newDeadline()),
    )
}

const createTopics = (names: readonly string[], configs = {}) => {
  const topics = names.map((name) => ({ name, partitions: 1, replicationFactor: 3, configs }))
  return expect(lab.clients.kafka.createTopics(topics, newDeadline())).resolves.toEqual(new Map())
}

/** Reads the first segment of a topic. */
const read = async (topic: string) =>
  (await lab.clients.kafka.fetch({ topic, partition: 0 }, 0n, { maxBytes: 1 << 20, maxWait: 0 }, newDeadline())).records

const start = async (...stopped: readonly ProcessNode[]) => {
  await Promise.all(stopped.map(({ name }) => lab.clients.platform.start({ name, uid: null }, newDeadline())))
  await waitUntil('all replicas are in sync', async () => areAllInSync(await lab.clients.rows()), WAIT_MS)
}

const waitForMissingReplica = () => waitUntil('an ISR shrinks', async () => !areAllInSync(await lab.clients.rows()))

/** Waits until a backup has everything that was written so far. */
const expectBackup = async () => {
  const now = Date.now()
  const isBackedUp = async () => {
    const { restorableAt, why } = JSON.parse(await readProtect('healthz'))
    expect(Date.parse(restorableAt), why).toBeGreaterThan(now)
    return true
  }
  await waitUntil('a new restorable moment', isBackedUp, WAIT_MS)
  expect(protect.log).not.toMatch(/paused|may have lost its data/)
}

/** Expects a diagnosis that passes. How full the disk is depends on this machine, so that notice is left out. */
const readNotices = async (): Promise<readonly string[]> => {
  const { noticed } = JSON.parse((await run(0, 'diagnose --check --output json')).out)
  return noticed.flatMap(({ kind, text }: { kind: string; text: string }) => (kind === 'disk-usage' ? [] : text))
}

const expectNoAlarm = async () => {
  await expectBackup()
  const readAlarms = async () => (await readProtect('metrics')).match(ALARM_PATTERN)
  await expect.poll(readAlarms, { timeout: WAIT_MS, interval: 1000 }).toBeNull()
  await run(0, 'diagnose --check')
}

const expectNothingNoticed = async () => {
  expect.soft((await readNotices()).filter((text) => PROVOKED_PATTERN.test(text))).toEqual([])
  // A line about a broker that has just returned counts as current for some seconds.
  await expect.poll(readNotices, { timeout: minutes(1), interval: 1000 }).toEqual([])
}

/** The application lists the topics, writes a record, and reads in its group. */
const runShop = async () => {
  const login = ['security.protocol=SASL_PLAINTEXT', 'sasl.mechanism=PLAIN', 'sasl.username=shop', 'sasl.password=shop']
  const settings = [...login, 'enable.idempotence=true', 'auto.offset.reset=earliest'].flatMap((each) => ['-X', each])
  for (const args of ['-L', '-P -t orders', '-e -G shop orders']) {
    const connection = ['-q', '-b', `${loginAddresses}`, '-m', '30', ...settings]
    const call = promisify(execFile)('kcat', [...connection, ...args.split(' ')], { timeout: WAIT_MS })
    call.child.stdin?.end(args.startsWith('-P') ? 'order\n' : undefined)
    await call
  }
}

const expectNothingToRecover = async () => {
  const before = await lab.snapshot()
  const { out } = await run(0, 'recover --output json', ...grantRecovery(cluster, 'delete'))
  expect(JSON.parse(out)).toMatchObject({ end: 'healthy', runs: [], diagnosis: { storedData: null } })
  expect(await lab.snapshot()).toEqual(before)
}

const expectOrdinaryDay = async () => {
  await write(LASTING, 10)
  if (loginAddresses.length > 0) await runShop()
  await expectNoAlarm()
  await expectNothingToRecover()
  await expectNothingNoticed()
  expect(existsSync(inHome('store', 'resets'))).toBe(false)
}

/** Restarts the nodes with an authorizer. Returns kdr's settings for the listener at which it is no super user. */
const enforceAcls = async (stateFile: string) => {
  const addresses = (await findFreePorts(nodes.length)).map((port) => `127.0.0.1:${port}`)
  for (const [at, node] of nodes.entries()) {
    await killNodeProcess(node, newDeadline())
    const lines = readFileSync(node.file, 'utf8').matchAll(/^([\w.]+)=(.*)/gm)
    const properties = Object.fromEntries(Array.from(lines, ([, key, value]) => [key, value]))
    const logins = `${PLAIN_MODULE} required user_kdr="kdr" user_shop="shop";`
    const secured = addLoginListener(properties, addresses[at] ?? '')
    writeFileSync(node.file, renderLabProperties({ ...secured, 'listener.name.apps.plain.sasl.jaas.config': logins }))
  }
  await start(...nodes)
  await lab.clients.kafka.createAcls(ACLS.map(parseAcl), newDeadline())
  loginAddresses = addresses

  const state = inHome('state.json')
  const withLogins = nodes.map((node, at) => ({ ...node, listeners: addresses.slice(at, at + 1) }))
  writeProcessState(state, { ...readProcessState(stateFile), nodes: withLogins })
  writeFileSync(inHome('password'), 'kdr')
  const sasl = { mechanism: 'plain', username: 'kdr', password: { file: inHome('password') } }
  return { platform: { process: { state } }, kafka: { bootstrap: addresses, sasl } }
}

const setUp = async (hasAcls: boolean) => {
  lab = await openCombinedTestLab(NAME)
  await lab.ledger.stop()
  const stateFile = getLabStateFile(join(getSandboxLabs(lab.sandbox), NAME))
  nodes = readProcessState(stateFile).nodes
  loginAddresses = []
  cluster = hasAcls ? 'secured' : NAME
  const clusters = hasAcls ? { [cluster]: await enforceAcls(stateFile) } : undefined
  await createTopics([...LASTING, ...SCRATCH])
  await write([...LASTING, ...SCRATCH], 100)

  writeFileSync(inHome('kdr.yaml'), JSON.stringify({ clusters, backup: { store: inHome('store') } }))
  address = await findClosedAddress()
  protect.log = ''
  protect.ended = lab.sandbox.kdr(toArguments(`protect --every 2s --listen ${address}`), {
    started: (child) => {
      protect.child = child
      for (const stream of [child.stdout, child.stderr])
        stream?.on('data', (text) => {
          protect.log += text
        })
    },
  })
  await expectBackup()
}

describe.for(['without', 'with'])('a cluster %s ACLs beside kdr protect', { timeout: minutes(10) }, (acls) => {
  beforeAll(() => setUp(acls === 'with'), minutes(10))

  afterAll(async () => {
    protect.child?.kill('SIGKILL')
    await protect.ended
    await lab?.close()
  })

  it('lives through a rolling restart', async () => {
    for (const node of nodes) {
      appendFileSync(node.file, 'log.retention.check.interval.ms=1000\nlog.cleaner.backoff.ms=500\n')
      const uid = (await lab.clients.uids())[node.name] ?? null
      await lab.clients.platform.stop({ name: node.name, uid }, { grace: minutes(1) }, newDeadline())
      await waitForMissingReplica()
      await write([...LASTING, ...SCRATCH], 10)
      await start(node)
    }
    await expectOrdinaryDay()
  })

  it('has most of its topics recreated, and then deleted', async () => {
    const logged = protect.log.length
    // The next backup must find the new topics in place of the old ones, whose leader epochs were higher.
    protect.child?.kill('SIGSTOP')
    await lab.clients.kafka.deleteTopics(SCRATCH, newDeadline())
    await createTopics(SCRATCH)
    protect.child?.kill('SIGCONT')
    await write(SCRATCH, 1)
    await expectBackup()
    expect(protect.log.slice(logged)).not.toContain('cannot continue')

    await lab.clients.kafka.deleteTopics(SCRATCH, newDeadline())
    await expectOrdinaryDay()
    expect(flattenOutput(await run(0, 'diagnose --check'))).toContain(`kdr recover topic ${SCRATCH.join(' ')}`)
  })

  it('loses the internal topics of a Streams application that is reset', async () => {
    const internal = ['counts-changelog', 'sums-changelog', 'keys-repartition'].map((name) => `app-${name}`)
    await createTopics(internal)
    await write(internal, 100)
    await expectBackup()
    await lab.clients.kafka.deleteTopics(internal, newDeadline())
    await createTopics(internal)
    await write(internal, 1)
    await expectOrdinaryDay()
    expect(flattenOutput(await run(0, 'diagnose --check'))).toContain('left out: 3 internal topics of Kafka Streams')
  })

  it('compacts and expires records, aborts transactions, and gets other broker defaults', async () => {
    const { kafka, endpoints } = lab.clients
    await createTopics(['table'], {
      'segment.ms': '1000',
      'cleanup.policy': 'compact',
      'min.cleanable.dirty.ratio': '0.01',
    })
    await createTopics(['clicks', 'transfers'])
    await write(['table', 'clicks'], 10)
    const producer = openRealTransactions(endpoints, 'teller')
    for (const outcome of ['abort', 'commit', 'abort'] as const) {
      const record = { topic: 'transfers', partition: 0, key: null, value: Buffer.from(outcome) }
      await waitUntil('a transaction begins', () => producer.begin([record]).then(() => true))
      await expectBackup()
      await producer.end(outcome)
    }
    await producer.close()

    const defaults = { 'message.max.bytes': '2000000', 'log.retention.ms': '86400000' }
    await kafka.alterConfigs({ type: 'broker', name: '' }, defaults, newDeadline())
    await kafka.alterConfigs({ type: 'topic', name: 'clicks' }, { 'retention.ms': '1000' }, newDeadline())
    await waitUntil('compaction removes the first record', async () => {
      await write(['table'], 10)
      return ((await read('table'))[0]?.offset ?? 0n) > 0n
    })
    await waitUntil('retention empties the topic', async () => {
      const [first] = await kafka.offsets({ kind: 'log-start' }, [{ topic: 'clicks', partition: 0 }], newDeadline())
      return first?.offset.known && first.offset.value >= 10n
    })
    await expectOrdinaryDay()
  })

  it('has a broker killed, which its supervisor starts again', async () => {
    const node = nodes[0] as ProcessNode
    await killNodeProcess(node, newDeadline())
    await waitForMissingReplica()
    await write(LASTING, 10)
    await start(node)
    await expectOrdinaryDay()
  })

  it('is still backed up after a power cut has taken the last records of most topics', async () => {
    const segments = nodes.flatMap(({ dataDirs: [folder = ''] }) =>
      LASTING.map((topic) => join(folder, `${topic}-0`, `${'0'.repeat(20)}.log`)),
    )
    const flushed = new Map(segments.map((file) => [file, statSync(file).size]))
    await write(LASTING, 3, 'unflushed')
    await expectBackup()
    await Promise.all(nodes.map((node) => killNodeProcess(node, newDeadline())))
    for (const [file, size] of flushed) truncateSync(file, size)
    await start(...nodes)
    await write(['orders', 'payments'], 50, 'new')
    await expectBackup()

    await expect
      .poll(() => readProtect('metrics'), { timeout: WAIT_MS, interval: 1000 })
      .toContain(`kdr_protect_lost_records{cluster="${cluster}"} 12`)
    expect(flattenOutput(await run(1, 'diagnose --check'))).toContain('Lost: up to 12 backed-up records')
    await expectNothingToRecover()
    const topics = LASTING.flatMap((topic) => ['--topic', topic])
    await run(20, 'backup restore latest all --topic-prefix copy.', ...topics, ...RESTORE_GRANTS)
    const readValues = async (topic: string) => (await read(topic)).map(({ value }) => String(value))
    for (const topic of LASTING) expect(await readValues(`copy.${topic}`)).toEqual(await readValues(topic))
    expect(await readValues('copy.orders')).toContain('new-49')

    await run(0, 'assess --accept-reset')
    await expectNoAlarm()
    await run(0, 'backup restore latest all --topic orders --topic-prefix accepted.', ...RESTORE_GRANTS)
  })
})
