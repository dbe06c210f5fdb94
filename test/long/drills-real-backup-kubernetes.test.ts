// The CronJob of kdr readiness install --drill-backup runs its drill: with the image of deploy/image/drill.Dockerfile,
// without root, and on a read-only file system. The namespace has a backup and no Kafka.
import { execFileSync } from 'node:child_process'
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { openDirectoryStore } from '../../src/adapters/directory/open-directory.ts'
import { ensureKafkaJars } from '../../src/lab/kafka-runtime.ts'
import { KAFKA_RELEASES } from '../../src/lab/versions.ts'
import { makeBatch, makeFakePartition } from '../helpers/fake-cluster.ts'
import { ProtectedStore } from '../helpers/protected-store.ts'
import { KUBECONFIG, kubectl, LAB_STATE_FOLDER, runOnMachine } from '../kubernetes/harness.ts'
import { KDR_CACHE_FOLDER } from '../lab/real-lab.ts'
import { createSandbox } from '../real/harness.ts'
import { expectExit } from '../real/kdr-run.ts'
import { newDeadline, waitForValue } from '../real/waiting.ts'

const NAMESPACE = 'kdr-test-backup-drill'
const IMAGE = 'kdr.local/kdr-drill:1'
/** The only Kubernetes node that gets the image. */
const MACHINE = 'node1'

const sandbox = createSandbox()
const inNamespace = (...args: readonly string[]): string => kubectl('-n', NAMESPACE, ...args)

const apply = (text: string): void => {
  writeFileSync(join(sandbox.home, 'objects.yaml'), text)
  inNamespace('apply', '-f', join(sandbox.home, 'objects.yaml'))
}

const importDrillImage = async (): Promise<void> => {
  const task = { progress: () => {}, signal: newDeadline(600_000) }
  const jars = await ensureKafkaJars(KAFKA_RELEASES['4'], KDR_CACHE_FOLDER, null, task)
  const archive = join(LAB_STATE_FOLDER, 'kdr-drill.tar')
  execFileSync(join(import.meta.dirname, '..', 'lab', 'drill-image'), [jars, archive])
  runOnMachine(MACHINE, 'ctr', '-n', 'k8s.io', 'images', 'import', archive)
  rmSync(archive)
}

/** The lab's volumes belong to root, so the pod that copies the backup also opens the folder. */
const copyBackupToClaim = async (): Promise<void> => {
  const path = join(sandbox.home, 'store')
  const source = new ProtectedStore(await openDirectoryStore({ path, create: true }))
  source.cluster.topic('orders', makeFakePartition(makeBatch(0, 50), makeBatch(50, 80, { codec: 2 })))
  await source.backUp('full')
  inNamespace('create', 'configmap', 'backup', `--from-file=${path}`)

  const container = {
    name: 'tools',
    image: 'kdr.local/tools:1',
    command: ['sh', '-c', 'cp -L /backup/* /claim/ && chmod -R a+rwX /claim'],
    volumeMounts: ['backup', 'claim'].map((name) => ({ name, mountPath: `/${name}` })),
  }
  const volumes = [
    { name: 'backup', configMap: { name: 'backup' } },
    { name: 'claim', persistentVolumeClaim: { claimName: 'kdr-backups' } },
  ]
  const nodeSelector = { 'kubernetes.io/hostname': MACHINE }
  const spec = { restartPolicy: 'Never', nodeSelector, containers: [container], volumes }
  apply(JSON.stringify({ apiVersion: 'v1', kind: 'Pod', metadata: { name: 'copy' }, spec }))
  const isCopied = () => inNamespace('get', 'pod', 'copy', '-o', 'jsonpath={.status.phase}') === 'Succeeded'
  await waitForValue('the backup is on the volume', isCopied, { timeout: 300_000 })
}

beforeAll(async () => {
  kubectl('create', 'namespace', NAMESPACE)
  await importDrillImage()
}, 1_800_000)

afterAll(async () => {
  kubectl('delete', 'namespace', NAMESPACE, '--wait=false')
  await sandbox.clear()
})

it('the backup drill CronJob that kdr readiness install prints restores a backup and compares the restored records with it', async () => {
  const config = join(sandbox.home, 'kdr.yaml')
  const prod = { platform: { kubernetes: { namespace: NAMESPACE } }, backup: { store: '/backups' } }
  writeFileSync(config, JSON.stringify({ clusters: { prod } }))
  const flags = ['--config', config, '--metrics', 'strimzi', '--drill-backup', '--drill-image', IMAGE]
  const { out } = expectExit(
    await sandbox.kdr(['readiness', 'install', 'schedule', ...flags], { env: { KUBECONFIG } }),
    0,
  )

  // Nothing runs by itself, and the job runs where the image is.
  apply(
    out
      .replaceAll(/^( *)concurrencyPolicy: Forbid$/gm, '$&\n$1suspend: true')
      .replaceAll(/^( *)restartPolicy: Never$/gm, `$&\n$1nodeSelector: { kubernetes.io/hostname: ${MACHINE} }`),
  )
  await copyBackupToClaim()
  inNamespace('create', 'job', 'now', '--from=cronjob/kdr-backup-drill')

  const readStatus = () => inNamespace('get', 'job', 'now', '-o', 'jsonpath={.status.succeeded} {.status.failed}')
  await waitForValue('the job ends', () => /\d/.test(readStatus()), { timeout: 600_000, every: 3000 })
  const log = inNamespace('logs', 'job/now')
  expect(readStatus().trim(), log).toBe('1')
  expect(log).toContain('80 match the backup')
  expect(log).toMatch(/\/backups\/drilled\/backup\..*\.all\.passed\.json/)
})
