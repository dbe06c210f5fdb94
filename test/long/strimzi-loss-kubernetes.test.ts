// The namespace of a cluster is deleted under the stand-in for Strimzi, with and without its volumes. kdr
// builds the cluster again from a backup alone, and the application goes on with its old certificate.
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, it } from 'vitest'
import { valueOr } from '../helpers/facts.ts'
import { type DisasterLab, type StrimziDiagnosis, useDisasterLab } from '../lab/strimzi/disaster-lab.ts'
import { defineStrimziLab, KAFKA_NAME, UNDECLARED_ACL } from '../lab/strimzi/test-cluster.ts'
import { expectExit } from '../real/kdr-run.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'

const KAFKA = `kafka/${KAFKA_NAME}`
const lab = defineStrimziLab('kdr-test-strimzi', '--nodes', '3+1')
let setting: DisasterLab

useDisasterLab(lab, (opened) => {
  setting = opened
})

/** With the permissions to read every Secret that a rebuild needs. */
const createBackup = () =>
  setting.whileAllowedToRebuild(async () =>
    expectExit(await setting.sandbox.kdr(['backup', 'create', ...setting.flags]), 0),
  )

/** Resolves when only the finalizers of its KafkaTopics keep the namespace. The Roles in it are gone too. */
const deleteNamespace = async (): Promise<void> => {
  lab.kubectl('delete', 'namespace', lab.namespace, '--wait=false')
  await waitUntil('the claims are gone', () => lab.kubectl('get', 'pods,pvc,secrets', '-o', 'name') === '', 300_000)
}

/** Kafka's own consumer in a broker's container, with the certificate that the application had before. */
const countWithKafkaConsumer = (topic: string): number => {
  const { ca, cert, key } = setting.certificate
  const settings = {
    'security.protocol': 'SSL',
    'ssl.truststore.type': 'PEM',
    'ssl.truststore.certificates': ca,
    'ssl.keystore.type': 'PEM',
    'ssl.keystore.certificate.chain': cert,
    'ssl.keystore.key': key,
  }
  const output = lab.kubectl(
    ...['exec', `${KAFKA_NAME}-broker-0`, '--', '/opt/kafka/bin/kafka-console-consumer.sh', '--topic', topic],
    ...['--bootstrap-server', `${KAFKA_NAME}-kafka-bootstrap:9093`, '--group', `app-${Date.now()}`],
    ...['--from-beginning', '--timeout-ms', '30000'],
    ...Object.entries(settings).flatMap(([name, value]) => ['--command-property', `${name}=${value}`]),
  )
  const lines = new Set(output.split('\n'))
  return setting.acknowledged.filter((value) => lines.has(value)).length
}

it('rebuilds a deleted namespace from its retained volumes, with the same cluster id and every record', async () => {
  await setting.writeRecords()
  await createBackup()
  // Only the volumes have these records.
  await setting.writeRecords()
  const readIdentity = () => [lab.read(KAFKA, '.status.clusterId'), lab.read('pvc', '.items[*].spec.volumeName')]
  const before = readIdentity()
  await deleteNamespace()
  await setting.whileAllowedToRebuild(async () =>
    setting.recover(setting.followAdvice(await setting.diagnose('complete-loss'), 'delete')),
  )
  expect(readIdentity()).toEqual(before)
  await setting.expectNothingLost()
})

it('rebuilds a Strimzi cluster from its backup after the namespace and the volumes are deleted', async () => {
  // While the operators are down, the backup gets what they would undo: old records, and an ACL without a KafkaUser.
  await lab.scaleOperator(0)
  lab.kubectl('delete', `deployment/${KAFKA_NAME}-entity-operator`, '--cascade=foreground')
  lab.patch('kafkatopic/short', { spec: { config: { 'retention.ms': 10_000 } } })
  await setting.asAdmin((admin) => admin.createAcls([UNDECLARED_ACL], newDeadline()))
  for (const topic of ['orders', 'short']) await setting.writeRecords(topic)
  await createBackup()
  const volumes = lab.read('pvc', '.items[*].spec.volumeName').split(' ')
  await deleteNamespace()
  lab.kubectl('delete', 'pv', ...volumes)
  await lab.scaleOperator(1)

  const result = await setting.whileAllowedToRebuild(async () => {
    // An empty namespace is no proof of loss: it may be the wrong one. So kdr names the command only as advice.
    const { next, instead } = (await setting.sandbox.json(['diagnose', ...setting.flags])) as StrimziDiagnosis
    expect(`kdr ${next.join(' ')} ${instead}`).toContain('kdr recover complete-loss')
    const args = setting.followAdvice({ next: ['recover', 'complete-loss'] }, 'delete', 'lose-data')
    return expectExit(await setting.sandbox.kdr([...args, '--accept-loss', 'all']), 20)
  })
  expect(await setting.listMissing()).toEqual([])
  expect(lab.hasCondition('kafkatopic/orders', 'Ready')).toBe(true)
  expect(lab.hasCondition('kafkatopic/short', 'Unmanaged')).toBe(true)
  expect(result.out).toContain('CN=legacy')
  lab.kubectl('apply', '-f', /kubectl [^"]*apply -f (\S+users\.yaml)/.exec(result.out)?.[1] ?? 'no file is named')

  // Several reconciliations of the stand-in, and many retention checks of the brokers: see lab.mjs.
  await sleep(60_000)
  expect(countWithKafkaConsumer('orders') + countWithKafkaConsumer('short')).toBe(setting.acknowledged.length)
  const acls = await setting.asAdmin((admin) => admin.acls(newDeadline()))
  expect(valueOr(acls, [])).toContainEqual(UNDECLARED_ACL)
  await setting.expectNothingLost()
})
