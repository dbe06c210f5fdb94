// A complete loss of three brokers with ACLs, under a Kafka Streams count and a Kafka Connect source that keep running.
// The operator does what kdr prints, and nothing else.
import type { ChildProcess } from 'node:child_process'
import { appendFileSync, rmSync } from 'node:fs'
import { expect, it, onTestFinished } from 'vitest'
import { valueOr } from '../helpers/facts.ts'
import { expectExit, flattenOutput } from '../real/kdr-run.ts'
import { KILL_PRELOAD } from '../real/kill-and-resume.ts'
import { prepareConnect, prepareStreams } from '../real/live-clients/frameworks.ts'
import { AUTHORIZER, startLosableNode } from '../real/live-clients/losable-node.ts'
import { RECOVER, RESUME } from '../real/live-clients/outage.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'
import { parseAcl } from '../simulated/authorizer.ts'

const TIMEOUT_MS = 600_000
const ACLS = ['TOPIC *', 'GROUP *', 'CLUSTER'].map((resource) => parseAcl(`ALLOW User:java ALL ${resource}`))
const range = (from: number, to: number) => Array.from({ length: to - from + 1 }, (_, at) => from + at)

it('Kafka Streams and Kafka Connect process every record once after kdr rebuilds a cluster with ACLs and restores priority topics first', async () => {
  const cluster = await startLosableNode([AUTHORIZER], 3)
  const { kafka } = cluster
  const topics = ['orders', 'totals', 'lines'].map((name) => ({
    name,
    partitions: 1,
    replicationFactor: 3,
    configs: {},
  }))
  expect(await kafka.createTopics(topics, newDeadline())).toEqual(new Map())
  await kafka.createAcls(ACLS, newDeadline())
  const [streams, connect] = [prepareStreams(cluster), await prepareConnect(cluster)]

  const addOrders = (count: number) => cluster.fill('orders', `seq ${count} | sed s/^/key:/`, '-K:')
  const addLines = (from: number, to: number) => appendFileSync(connect.file, `${range(from, to).join('\n')}\n`)
  const readTotal = async () => (await cluster.readNumbers('totals')).at(-1)
  const waitForCommit = (offset: bigint) =>
    waitUntil(
      `the application has committed offset ${offset}`,
      async () => (await kafka.groupOffsets(['counter'], newDeadline()))[0]?.offsets[0]?.offset === offset,
      TIMEOUT_MS,
    )
  const waitForLine = (line: number) =>
    waitUntil(`line ${line} is copied`, async () => (await cluster.readNumbers('lines')).includes(line), TIMEOUT_MS)

  await addOrders(1000)
  addLines(1, 100)
  const [oldCounter, oldWorker] = [streams.start(), connect.start()]
  await connect.addSource()
  await waitForCommit(1000n)
  await waitUntil(
    'the source has stored its position',
    async () => (await cluster.readNumbers('shipper-offset')).length > 0,
    TIMEOUT_MS,
  )
  expectExit(await cluster.kdr(['backup', 'create']), 0)

  // The local state and the worker are ahead of the backup when everything is lost.
  await addOrders(50)
  await waitForCommit(1050n)
  addLines(101, 200)
  await waitForLine(200)
  await cluster.lose()

  // kdr stands still between the first stage and the rest, so the result does not depend on how fast a JVM starts.
  const env = { KDR_KILL_TYPE: 'step.intent', KDR_KILL_STEP: 'load-data', KDR_KILL_SIGNAL: 'SIGSTOP' }
  let kdr: ChildProcess | undefined
  let screen = ''
  const started = (child: ChildProcess) => {
    kdr = child
    for (const stream of [child.stdout, child.stderr]) stream?.on('data', (text) => (screen += text))
  }
  const recovery = cluster.kdr([...RECOVER, '--first', 'orders'], { env, preload: KILL_PRELOAD, started })
  onTestFinished(() => void kdr?.kill('SIGKILL'))
  await waitUntil(
    'orders is open',
    () => kdr?.exitCode !== null || screen.includes('ready for clients since'),
    1_800_000,
  )
  expect(screen.replaceAll(/\s+/g, ' ')).toMatch(/now: empty the state directory \(state\.dir\).*?\(group counter\)/)
  await oldCounter.kill()
  rmSync(streams.stateDir, { recursive: true })

  // New orders come in, and a supervisor starts the application before its output topic is restored.
  await addOrders(100)
  const tooEarly = streams.start()
  await waitUntil('the fence has stopped the application', tooEarly.hasExited, TIMEOUT_MS)
  const waking = setInterval(() => kdr?.kill('SIGCONT'), 200)
  const stopped = flattenOutput(expectExit(await recovery.finally(() => clearInterval(waking)), 6))
  expect(stopped).toMatch(/To do: stop the Kafka Connect workers .*?\(topic shipper-offset\)/)

  await oldWorker.kill()
  const ending = flattenOutput(expectExit(await cluster.kdr(RESUME), 0))
  expect(ending).toMatch(/To do: start the Kafka Connect workers/)
  expect(ending).toMatch(/To do: start the consumers of the groups that had members .*?\(group counter\)/)
  expect(ending).toMatch(/To do: check your producers for dropped records\. The new cluster refused clients from/)

  addLines(201, 300)
  streams.start()
  connect.start()
  await waitForCommit(1100n)
  expect(await cluster.readNumbers('orders')).toHaveLength(1100)
  expect(await readTotal()).toBe(1100)
  await waitForLine(300)
  expect(await cluster.readNumbers('lines')).toEqual(range(1, 300))
  expect(valueOr(await kafka.acls(newDeadline()), [])).toHaveLength(ACLS.length)
})
