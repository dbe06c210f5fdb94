// What kdr relies on in Strimzi, and so what the stand-in must do: the pod loop (P), the Kafka loop (K), and
// the operators of topics and users (T). Only the last need a real Kafka.
import { setTimeout as sleep } from 'node:timers/promises'
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { valueOr } from '../helpers/facts.ts'
import { defineStrimziLab, KAFKA_NAME, type StrimziLabClient, UNDECLARED_ACL } from '../lab/strimzi/test-cluster.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'

const KAFKA = `kafka/${KAFKA_NAME}`

/** Long enough for a loop to react to an event, if it would. */
const allowReaction = () => sleep(3000)

describe("the test replacement for Strimzi's Cluster Operator", () => {
  const lab = defineStrimziLab('kdr-test-strimzi-loops', '--nodes', '3', '--no-kafka')
  const [first, second, third] = [0, 1, 2].map((id) => `${KAFKA_NAME}-mixed-${id}`) as [string, string, string]

  const readPodUid = (pod: string) => lab.readUid(`pod/${pod}`)
  const waitForNew = (object: string, old: string) =>
    waitUntil(`a new ${object}`, () => ![old, ''].includes(lab.readUid(object)))
  const countTurns = () => lab.readOperatorLog().split('reconciled Kafka').length
  const startTurn = () => lab.annotate(KAFKA, `test/turn=${Date.now()}`)
  const finishTurn = async () => {
    const before = countTurns()
    startTurn()
    await waitUntil('a reconciliation ends', () => countTurns() > before)
  }
  const setSize = (size: string) => {
    const patch = [{ op: 'replace', path: '/spec/storage/volumes/0/size', value: size }]
    lab.kubectl('patch', 'kafkanodepool/mixed', '--type=json', '-p', JSON.stringify(patch))
  }

  beforeAll(async () => {
    await lab.runLab('down')
    await lab.runLab('up')
  })
  beforeEach(async () => {
    lab.unpause()
    await finishTurn()
  }, 300_000)
  afterAll(() => lab.runLab('down'))

  it('recreates a missing pod, even while reconciliation is paused (P1)', async () => {
    await lab.pause()
    const old = readPodUid(first)
    lab.kubectl('delete', 'pod', first, '--wait=false')
    await waitForNew(`pod/${first}`, old)
  })

  it('does not recreate pods removed from their StrimziPodSet until the pause ends, and keeps their claims (P2, K4)', async () => {
    const claims = lab.read('pvc', '.items[*].metadata.uid')
    await lab.pause()
    await lab.removeFromPodSet(second, third)
    startTurn()
    await allowReaction()
    expect(lab.read('pods', '.items[*].metadata.name')).toBe(first)
    expect(lab.read('pvc', '.items[*].metadata.uid')).toBe(claims)
    lab.unpause()
    for (const pod of [second, third]) await waitForNew(`pod/${pod}`, '')
  })

  it('recreates a pod that was deleted while the operator was down as soon as it starts (P3)', async () => {
    await lab.pause()
    await lab.scaleOperator(0)
    lab.kubectl('delete', 'pod', first)
    await lab.scaleOperator(1)
    await waitForNew(`pod/${first}`, '')
  })

  it('replaces a pod that has Failed (P4)', async () => {
    await lab.pause()
    const old = readPodUid(first)
    lab.patch(`pod/${first}`, { status: { phase: 'Failed' } }, '--subresource=status')
    await waitForNew(`pod/${first}`, old)
  })

  it('lets a node read its certificates with a Role of the Kafka resource, and mounts no Secret (K11)', () => {
    expect(lab.read(`role/${KAFKA_NAME}-kafka-role`, '.metadata.ownerReferences[*].kind')).toBe('Kafka')
    expect(lab.read(`pod/${first}`, '.spec.volumes[*].secret')).toBe('')
    expect(lab.kubectl('exec', first, '-c', 'kafka', '--', 'ls', '/opt/kafka/secrets/node')).toContain(`${first}.key`)
  })

  it('fails the reconciliation at once for an unschedulable pod (K2)', async () => {
    await lab.loseVolume(second)
    startTurn()
    await lab.waitForCondition(KAFKA, 'NotReady')
    expect(lab.read(KAFKA, '.status.conditions[0].message')).toContain(`gave up waiting for pod ${second}`)
    lab.annotate(`pod/${second}`, 'strimzi.io/delete-pod-and-pvc=true')
    await lab.waitForCondition(KAFKA, 'Ready')
  })

  it('rolls an annotated pod at the next reconciliation, but not while reconciliation is paused (K1, K5)', async () => {
    await lab.pause()
    const old = readPodUid(second)
    lab.annotate(`pod/${second}`, 'strimzi.io/manual-rolling-update=true')
    startTurn()
    await allowReaction()
    expect(readPodUid(second)).toBe(old)
    lab.unpause()
    await waitForNew(`pod/${second}`, old)
  })

  it('hangs on a frozen Kafka node whose pod stays Ready, and does not notice a pause annotation until it is restarted (K2, K9)', async () => {
    const old = readPodUid(third)
    lab.signalNode(third, 'STOP')
    startTurn()
    await lab.waitForStuckOperator(third)
    lab.annotate(KAFKA, 'strimzi.io/pause-reconciliation=true')
    await allowReaction()
    expect(lab.hasCondition(KAFKA, 'Ready')).toBe(true)
    lab.runInOperatorNamespace('delete', 'pods', '--all')
    await lab.waitForCondition(KAFKA, 'ReconciliationPaused')
    expect([readPodUid(third), lab.hasCondition(`pod/${third}`, 'Ready')]).toEqual([old, true])
    lab.signalNode(third, 'CONT')
  })

  it('keeps the cluster id in the status of a paused Kafka resource, and drops the listeners (K3)', async () => {
    const { clusterId, listeners } = JSON.parse(lab.read(KAFKA, '.status'))
    expect(listeners).toMatchObject([{ bootstrapServers: `${KAFKA_NAME}-kafka-bootstrap.${lab.namespace}.svc:9093` }])
    await lab.pause()
    expect([lab.read(KAFKA, '.status.clusterId'), lab.read(KAFKA, '.status.listeners')]).toEqual([clusterId, ''])
  })

  it('fails to resize a Lost volume claim, and replaces the claim and its pod when the pod is annotated with delete-pod-and-pvc (K6, K7)', async () => {
    const claim = `pvc/data-0-${first}`
    const old = lab.readUid(claim)
    await lab.pause()
    await lab.loseVolume(first)
    setSize('2Gi')
    lab.unpause()
    await lab.waitForCondition(KAFKA, 'NotReady')
    lab.annotate(`pod/${first}`, 'strimzi.io/delete-pod-and-pvc=true')
    startTurn()
    await waitForNew(claim, old)
    await lab.waitForCondition(KAFKA, 'Ready')
    expect(lab.read(claim, '.spec.resources.requests.storage')).toBe('2Gi')
  })

  it("keeps the volume claims but deletes the CA Secrets when a Kafka resource is deleted, and reuses a cluster id only if the resource's status has it (K8, P5)", async () => {
    const [clusterId, claims] = [lab.read(KAFKA, '.status.clusterId'), lab.read('pvc', '.items[*].metadata.uid')]
    const [pool, kafka] = JSON.parse(lab.kubectl('get', 'kafkanodepool/mixed', KAFKA, '-o', 'json')).items
    const recreate = async (annotations: object) => {
      await lab.pause()
      lab.kubectl('delete', KAFKA)
      // The pool owns the pods, but none is created without the Kafka resource (P5).
      lab.kubectl('delete', 'pod', first)
      await allowReaction()
      expect([readPodUid(first), readPodUid(second)].map(Boolean)).toEqual([false, true])
      lab.kubectl('delete', 'kafkanodepool/mixed')
      await waitUntil('Secrets and pods are gone', () => lab.kubectl('get', 'secrets,pods', '-o', 'name') === '')
      const copies = [pool, kafka].map(({ apiVersion, kind, spec, metadata: { name, namespace, labels } }) => {
        return {
          apiVersion,
          kind,
          spec,
          metadata: { name, namespace, labels, ...(kind === 'Kafka' && { annotations }) },
        }
      })
      await lab.apply(...copies)
    }
    await recreate({ 'strimzi.io/pause-reconciliation': 'true' })
    await lab.waitForCondition(KAFKA, 'ReconciliationPaused')
    expect(lab.read('pvc', '.items[*].metadata.uid')).toBe(claims)
    lab.patch(KAFKA, { status: { clusterId } }, '--subresource=status')
    lab.unpause()
    await lab.waitForCondition(KAFKA, 'Ready')
    expect(lab.read(KAFKA, '.status.clusterId')).toBe(clusterId)

    await recreate({})
    await waitUntil('a node refuses its volume', () => lab.kubectl('logs', first).includes(`but read ${clusterId}`))
  })
})

describe("the test replacements for Strimzi's Topic and User Operators, while the Kafka resource is paused", () => {
  const lab = defineStrimziLab('kdr-test-strimzi-entities')
  let admin: StrimziLabClient

  const declareTopic = (name: string, annotations = {}) =>
    lab.apply({
      apiVersion: 'kafka.strimzi.io/v1',
      kind: 'KafkaTopic',
      metadata: { name, namespace: lab.namespace, annotations, labels: { 'strimzi.io/cluster': KAFKA_NAME } },
      spec: { partitions: 1, replicas: 1, config: { 'retention.ms': 60_000 } },
    })
  const readOverrides = async (topic: string) => {
    const overrides = (await admin.topicOverrides([topic], newDeadline())).get(topic)
    return overrides?.known ? Object.fromEntries(overrides.value) : null
  }
  const UNDECLARED_SETTINGS = { 'retention.ms': '-1', 'retention.bytes': '-1' }
  const changeSettings = (topic: string) => admin.alterTopics(new Map([[topic, UNDECLARED_SETTINGS]]), newDeadline())
  /** Two resets of `short`: a whole turn lies between them. */
  const waitForTopicTurn = async () => {
    for (const _ of [1, 2]) {
      await changeSettings('short')
      await sleep(1000)
      await expect.poll(() => readOverrides('short'), { timeout: 60_000 }).toEqual({ 'retention.ms': '900000' })
    }
  }

  beforeAll(async () => {
    await lab.runLab('down')
    await lab.runLab('up')
    await lab.pause()
    admin = lab.connect(lab.readCertificate('admin'))
  })
  afterAll(async () => {
    await admin?.close()
    await lab.runLab('down')
  })

  it('rejects a client on the internal port, and a user without an ACL', async () => {
    const [internal, app] = [lab.connect(lab.readCertificate('kdr'), 9091), lab.connect(lab.readCertificate('app'))]
    await expect(internal.metadata(newDeadline(30_000))).rejects.toThrow(/TLS|certificate/i)
    const topic = { name: 'forbidden', partitions: 1, replicationFactor: 1, configs: {} }
    expect((await app.createTopics([topic], newDeadline())).get('forbidden')).toContain('AUTHORIZATION_FAILED')
    await Promise.all([internal.close(), app.close()])
  })

  it('creates, resets and deletes topics that have a KafkaTopic, and leaves other topics alone (T1)', async () => {
    const topic = { name: 'undeclared', partitions: 1, replicationFactor: 1, configs: UNDECLARED_SETTINGS }
    await admin.createTopics([topic], newDeadline())
    await declareTopic('declared')
    await lab.waitForCondition('kafkatopic/declared', 'Ready')
    expect(await readOverrides('declared')).toEqual({ 'retention.ms': '60000' })
    await waitForTopicTurn()
    lab.kubectl('delete', 'kafkatopic/declared')
    expect([await readOverrides('declared'), await readOverrides('undeclared')]).toEqual([null, UNDECLARED_SETTINGS])
  })

  it('leaves an unmanaged topic alone, even when its KafkaTopic is deleted (T2)', async () => {
    await declareTopic('released')
    await lab.waitForCondition('kafkatopic/released', 'Ready')
    await declareTopic('released', { 'strimzi.io/managed': 'false' })
    await lab.waitForCondition('kafkatopic/released', 'Unmanaged')
    expect(lab.read('kafkatopic/released', '.metadata.finalizers')).toBe('')
    await changeSettings('released')
    await waitForTopicTurn()
    lab.kubectl('delete', 'kafkatopic/released')
    expect(await readOverrides('released')).toEqual(UNDECLARED_SETTINGS)
  })

  it('deletes the ACLs and quotas of a user that has no KafkaUser (T4)', async () => {
    await admin.createAcls([UNDECLARED_ACL], newDeadline())
    const quota = { entity: [{ type: 'user', name: 'CN=legacy' }], values: { producer_byte_rate: 1024 } }
    await admin.alterQuotas([quota], newDeadline())
    await sleep(1000)
    const listUsers = async () => [
      [...new Set(valueOr(await admin.acls(newDeadline()), []).map(({ principal }) => principal))].sort(),
      valueOr(await admin.quotas(newDeadline()), []).map(({ entity }) => entity[0]?.name),
    ]
    await expect
      .poll(listUsers, { timeout: 60_000, interval: 500 })
      .toEqual([['User:CN=app', 'User:CN=kdr'], ['CN=app']])
  })

  it('reverts the scale-down of a broker that has replicas (K10)', async () => {
    const pod = `pod/${KAFKA_NAME}-mixed-0`
    const old = lab.readUid(pod)
    lab.patch('kafkanodepool/mixed', { spec: { replicas: 0 } })
    lab.unpause()
    await lab.waitForCondition(KAFKA, 'Ready')
    expect([lab.read('kafkanodepool/mixed', '.status.nodeIds'), lab.readUid(pod)]).toEqual(['[0]', old])
    lab.patch('kafkanodepool/mixed', { spec: { replicas: 1 } })
    await lab.pause()
  })

  it('leaves the entity operator scaled to 0 until the pause ends (T5)', async () => {
    const deployment = `deployment/${KAFKA_NAME}-entity-operator`
    lab.kubectl('scale', deployment, '--replicas=0')
    lab.annotate(KAFKA, 'test/turn=1')
    await allowReaction()
    expect(lab.read(deployment, '.spec.replicas')).toBe('0')
    lab.unpause()
    await waitUntil('the entity operator is scaled up', () => lab.read(deployment, '.spec.replicas') === '1')
  })

  it('keeps a deleted namespace Terminating until the finalizers of its KafkaTopics are removed (T3)', async () => {
    const namespace = `namespace/${lab.namespace}`
    lab.kubectl('delete', namespace, '--wait=false')
    const readRemaining = () => lab.read(namespace, '.status.conditions[?(@.type=="NamespaceFinalizersRemaining")]')
    await waitUntil('only finalizers remain', () => readRemaining().includes('strimzi.io/topic-operator'), 180_000)
    for (const topic of ['orders', 'short']) lab.patch(`kafkatopic/${topic}`, { metadata: { finalizers: null } })
    await waitUntil('the namespace is gone', () => lab.readUid(namespace) === '', 180_000)
  })
})
