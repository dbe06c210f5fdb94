// The diagnosis of real brokers names causes that no replica shows, and those that a start would meet.
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { readMetadataView } from '../../src/adapters/kafka/admin/metadata.ts'
import { ClusterClient } from '../../src/adapters/kafka/connection/cluster.ts'
import { readNodeProcess, startNodeProcess } from '../../src/adapters/process/control.ts'
import { type ProcessNode, readProcessState } from '../../src/adapters/process/state-file.ts'
import { onCode } from '../../src/errors.ts'
import { ensureKafkaJars } from '../../src/lab/kafka-runtime.ts'
import { KAFKA_RELEASES } from '../../src/lab/versions.ts'
import { minutes, seconds } from '../../src/units.ts'
import { explainNoFirewall, openFirewall } from '../chaos/firewall.ts'
import { getStateFile, prepareForPartitions, startChaosLab, stopNode } from '../chaos/process-cluster.ts'
import { KDR_CACHE_FOLDER } from '../lab/real-lab.ts'
import { areAllInSync, type ProcessLab, stopProcessLab } from '../real/harness.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'

interface DiagnosisJson {
  readonly verdict: string
  readonly brokers: readonly number[]
  readonly because: string
  readonly causes: readonly object[]
  readonly versions: readonly object[]
  readonly next: readonly string[]
  readonly instead: string | null
}

let lab: ProcessLab

const listBrokers = () => readProcessState(getStateFile(lab)).nodes.filter(({ roles }) => roles.includes('broker'))
const getBroker = (id: number) => listBrokers()[id - 1] as ProcessNode
const start = (node: ProcessNode) => startNodeProcess(node, { name: node.name, uid: null }, newDeadline())
const stop = (node: ProcessNode) => stopNode(node, seconds(15))

const waitUntilInSync = () =>
  waitUntil('every replica is in sync', async () => areAllInSync(await lab.clients.rows()), minutes(3))

/** Each broker leads one of its partitions. */
const createTopic = async (): Promise<void> => {
  await lab.clients.kafka.createTopics(
    [{ name: 'pay', partitions: 3, replicationFactor: 3, configs: {} }],
    newDeadline(),
  )
  await waitUntil('the topic exists', async () => (await lab.clients.rows()).some(({ topic }) => topic === 'pay'))
  await waitUntilInSync()
}

/** The leaders keep these records even if they cannot acknowledge them. */
const writeRecords = () =>
  Promise.allSettled(
    [0, 1, 2].map((partition) =>
      lab.clients.kafka.append(
        { topic: 'pay', partition },
        [{ key: null, value: Buffer.from('x') }],
        newDeadline(8000),
      ),
    ),
  )

/** Returns the first diagnosis whose reason matches. */
const waitForDiagnosis = async (reason: RegExp): Promise<DiagnosisJson> => {
  let diagnosis: DiagnosisJson | undefined
  const readReason = async () => {
    diagnosis = (await lab.sandbox.json(['diagnose', '--cluster', lab.name, '--timeout', '30s'])) as DiagnosisJson
    return diagnosis.because
  }
  await expect.poll(readReason, { interval: seconds(10), timeout: minutes(3) }).toMatch(reason)
  return diagnosis as DiagnosisJson
}

describe.skipIf(explainNoFirewall() !== null)(
  'the diagnosis of a network partition between one broker and the others',
  () => {
    let firewall: ReturnType<typeof openFirewall> | undefined
    let isolated: number

    beforeAll(async () => {
      lab = await startChaosLab('3.5')
      await prepareForPartitions(lab)
      await createTopic()
      isolated = (await lab.clients.kafka.metadata(newDeadline())).controllerId === 2 ? 3 : 2
      firewall = openFirewall(listBrokers())
      await firewall.isolate(getBroker(isolated))
      await writeRecords()
    })
    afterAll(async () => {
      await firewall?.remove()
      await stopProcessLab(lab)
    })

    it('names the isolated broker and the error that its log repeats', async () => {
      const diagnosis = await waitForDiagnosis(
        /The log of broker \d repeats: ".*Exception.*The likely cause is the network/,
      )
      expect(diagnosis).toMatchObject({ verdict: 'at-risk', brokers: [isolated], next: [] })
      expect(diagnosis.instead).toContain(`check the network between broker ${isolated} and`)
    })

    it('advises checking the network, not another restart, if the isolated broker was restarted and no controller has reached it since', async () => {
      await stopNode(getBroker(isolated), 0)
      const isRegistered = async () =>
        (await lab.clients.kafka.metadata(newDeadline())).brokers.some(({ id }) => id === isolated)
      await waitUntil('its session has ended', async () => !(await isRegistered()))
      await start(getBroker(isolated))

      const diagnosis = await waitForDiagnosis(/no controller has reached it/)
      expect(diagnosis).toMatchObject({ because: expect.stringContaining('The likely cause is the network'), next: [] })
      expect(diagnosis.instead).toMatch(/^check the network .* restart with: kdr recover single-broker/)

      // The broker needed no restart.
      await firewall?.remove()
      await waitForDiagnosis(/every ISR is complete/)
    })
  },
)

describe.skipIf(explainNoFirewall() !== null)(
  'the diagnosis of a network partition that cuts the controller off',
  () => {
    it('names the network as the likely cause, although the other brokers still report complete ISRs', async () => {
      lab = await startChaosLab('3.5')
      onTestFinished(() => stopProcessLab(lab))
      await prepareForPartitions(lab)
      await createTopic()
      const { controllerId } = await lab.clients.kafka.metadata(newDeadline())
      const firewall = openFirewall(listBrokers())
      onTestFinished(firewall.remove)
      await firewall.isolate(getBroker(controllerId))
      await writeRecords()

      // kdr must ask the controller even if it was only given the address of another broker.
      const [other = ''] = getBroker((controllerId % 3) + 1).listeners
      const { dial } = lab.clients.platform
      const client = new ClusterClient([other], {
        clientId: 'kdr-test',
        tls: null,
        sasl: null,
        dial,
        requestTimeout: 30_000,
      })
      onTestFinished(() => client.close())
      const readIsr = async () => {
        const { partitions } = await readMetadataView(client, newDeadline())
        return [...partitions.rows()].find(({ topic, leader }) => topic === 'pay' && leader === controllerId)?.isr
      }
      // The leader may drop its followers one by one. A single stalled link does not show which end is cut off.
      await expect.poll(readIsr, { interval: seconds(2), timeout: minutes(3) }).toEqual([controllerId])

      const diagnosis = await waitForDiagnosis(/The likely cause is the network/)
      expect(diagnosis.instead).toContain(`check the network between broker ${controllerId} and`)

      await firewall.remove()
      await waitForDiagnosis(/every ISR is complete/)
    })
  },
)

describe('the diagnosis of a broker whose version or configuration was changed', () => {
  beforeAll(async () => {
    lab = await startChaosLab('3.5')
    await createTopic()
  })
  afterAll(() => stopProcessLab(lab))

  it('names an unfinished upgrade as the cause, and advises a setting that repairs it', async () => {
    const task = { progress: () => {}, signal: newDeadline(minutes(10)) }
    const jars = await ensureKafkaJars(KAFKA_RELEASES['3.9'], KDR_CACHE_FOLDER, null, task)
    const old = getBroker(2)
    const argv = old.argv
      .map((word, at) => (old.argv[at - 1] === '-cp' ? `${jars}/*` : word))
      .filter((word) => !word.startsWith('-XX:SharedArchiveFile'))
    await stop(old)
    await writeRecords()
    await start({ ...old, argv })

    const diagnosis = await waitForDiagnosis(/The log of broker 2 repeats: .*likely cause is an unfinished upgrade/)
    expect(diagnosis).toMatchObject({
      brokers: [2],
      because: expect.stringContaining('different versions of Kafka (3.5 or 3.6 on brokers 1, 3; 3.9 on broker 2)'),
      instead: expect.stringContaining('set inter.broker.protocol.version on broker 2'),
    })

    await stop(old)
    appendFileSync(old.file, '\ninter.broker.protocol.version=3.5\n')
    await start({ ...old, argv })
    expect((await waitForDiagnosis(/every ISR is complete/)).versions).toHaveLength(2)
  })

  it.each([
    ['a bad setting', 'log.retention.hours=7d', 'fatal-start-up', /Invalid value 7d .*; undo the last change/],
    ['a lack of memory', 'log.cleaner.dedupe.buffer.size=2000000000', 'oom', /OutOfMemoryError.*; raise the memory/],
  ])('names %s as the reason why the broker exits at start-up', async (_, setting, kind, cause) => {
    const broker = getBroker(3)
    const properties = readFileSync(broker.file, 'utf8')
    onTestFinished(() => writeFileSync(broker.file, properties))
    await stop(broker)
    appendFileSync(broker.file, `\n${setting}\n`)
    await start(broker).catch(onCode(null, 'start-failed'))
    await waitUntil('the broker has exited', async () => (await readNodeProcess(broker)) === null, minutes(3))

    const diagnosis = await waitForDiagnosis(/cause on kafka3/)
    expect(diagnosis).toMatchObject({
      verdict: 'single-broker',
      because: expect.stringMatching(cause),
      causes: [{ node: 'kafka3', broker: 3, kind }],
    })
    expect(diagnosis.because).not.toMatch(/\.(?:java|scala):\d+/)
  })
})
