// The ordinary life of real brokers beside kdr protect: no backup pauses, no alarm lasts, and kdr recover changes
// nothing. At the end, a power cut takes a few records. The tests share one cluster, and run in their order.
import type { ChildProcess } from 'node:child_process'
import { appendFileSync, existsSync, statSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { killNodeProcess } from '../../src/adapters/process/control.ts'
import { type ProcessNode, readProcessState } from '../../src/adapters/process/state-file.ts'
import { getLabStateFile } from '../../src/lab/labs.ts'
import { minutes } from '../../src/units.ts'
import { openRealTransactions } from '../chaos/real-transactions.ts'
import { findClosedAddress } from '../helpers/closed-address.ts'
import { areAllInSync, getSandboxLabs, type KdrResult } from '../real/harness.ts'
import { expectExit, flattenOutput, grantRecovery, RESTORE_GRANTS } from '../real/kdr-run.ts'
import { openCombinedTestLab, type ProcessTestLab } from '../real/process-lab.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'

const NAME = 'ordinary'
const WAIT_MS = minutes(4)
const LASTING = ['orders', 'payments', 'signups', 'visits']
/** These are most of the topics at first. */
const SCRATCH = Array.from({ length: 5 }, (_, at) => `scratch-${at}`)
const ALARM_PATTERN = /^kdr_protect_(?:reset_open|lost_records|failing|inconsistent)\{.*\} [1-9].*/gm

let lab: ProcessTestLab
let nodes: readonly ProcessNode[]
let address: string
const protect: { child?: ChildProcess; ended?: Promise<KdrResult>; log: string } = { log: '' }

const inHome = (...path: readonly string[]) => join(lab.sandbox.home, ...path)
const toArguments = (line: string) => [...line.split(' '), ...lab.flags, '--config', inHome('kdr.yaml')]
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

const expectNoAlarm = async () => {
  await expectBackup()
  const readAlarms = async () => (await readProtect('metrics')).match(ALARM_PATTERN)
  await expect.poll(readAlarms, { timeout: WAIT_MS, interval: 1000 }).toBeNull()
  await run(0, 'diagnose --check')
}

const expectNothingToRecover = async () => {
  const before = await lab.snapshot()
  const { out } = await run(0, 'recover --output json', ...grantRecovery(NAME, 'delete'))
  expect(JSON.parse(out)).toMatchObject({ end: 'healthy', runs: [], diagnosis: { storedData: null } })
  expect(await lab.snapshot()).toEqual(before)
}

const expectOrdinaryDay = async () => {
  await write(LASTING, 10)
  await expectNoAlarm()
  await expectNothingToRecover()
  expect(existsSync(inHome('store', 'resets'))).toBe(false)
}

beforeAll(async () => {
  lab = await openCombinedTestLab(NAME)
  await lab.ledger.stop()
  nodes = readProcessState(getLabStateFile(join(getSandboxLabs(lab.sandbox), NAME))).nodes
  await createTopics([...LASTING, ...SCRATCH])
  await write([...LASTING, ...SCRATCH], 100)

  writeFileSync(inHome('kdr.yaml'), `backup: { store: ${inHome('store')} }\n`)
  address = await findClosedAddress()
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
}, minutes(10))

afterAll(async () => {
  protect.child?.kill('SIGKILL')
  await protect.ended
  await lab?.close()
})

describe('a cluster beside kdr protect', { timeout: minutes(10) }, () => {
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
      .toContain(`kdr_protect_lost_records{cluster="${NAME}"} 12`)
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
