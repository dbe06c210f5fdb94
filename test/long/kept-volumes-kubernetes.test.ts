// The namespace is deleted under running clients, and there is no backup store. One `kdr recover` keeps the volumes, and
// a second one brings back every acknowledged record, also if one volume is gone.
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { LAST_APPLIED_ANNOTATION } from '../../src/model/rebuild.ts'
import { countReadyPods, type KafkaDeployment, kubectl, openKafkaDeployment } from '../kubernetes/harness.ts'
import { deleteKeptVolumes, listNamespaceVolumes } from '../kubernetes/kept-volumes.ts'
import { expectNoRecordLost } from '../lab/test-lab.ts'
import { expectExit, flattenOutput, grantRecovery } from '../real/kdr-run.ts'
import { waitUntil } from '../real/waiting.ts'

/** Saves the manifests that were applied, and names them as the cluster's deployment. */
const configureDeployment = ({ kubectl: inNamespace, sandbox }: KafkaDeployment): void => {
  const live = JSON.parse(inNamespace('get', 'statefulsets,deployments,services,pdb', '-o', 'json')) as {
    items: { metadata: { annotations: Record<string, string> } }[]
  }
  const items = live.items.map(({ metadata }) => JSON.parse(metadata.annotations[LAST_APPLIED_ANNOTATION] ?? ''))
  writeFileSync(join(sandbox.home, 'kafka.json'), JSON.stringify({ apiVersion: 'v1', kind: 'List', items }))
  const config = join(sandbox.home, 'kdr.yaml')
  writeFileSync(config, `${readFileSync(config, 'utf8')}    deployment: [kafka.json]\n`)
}

it.each([
  { mode: 'zookeeper', lost: 'no volume', command: [], services: [] },
  { mode: 'zookeeper', lost: 'data-kafka-2', command: ['complete-loss'], services: ['schema-registry'] },
  { mode: 'kraft', lost: 'data-controller-0', command: [], services: [] },
] as const)(
  'brings back a $mode cluster from a deleted namespace that has lost $lost',
  async ({ mode, lost, command, services }) => {
    const namespace = `kdr-test-volumes-${mode}`
    onTestFinished(() => deleteKeptVolumes(namespace), 300_000)
    const deployment = await openKafkaDeployment(mode, services, namespace)
    onTestFinished(deployment.close)
    const { sandbox, cluster, ledger } = deployment
    configureDeployment(deployment)
    const recover = (...args: readonly string[]) =>
      sandbox.kdr(['recover', ...args, ...cluster, '--timeout', '30s', ...grantRecovery(namespace)])
    const readyBefore = countReadyPods(namespace)
    await waitUntil('the clients write', async () => ledger.acknowledged() > 50)

    // A finalizer makes the claims last as long as the grace period of a large broker would.
    const holdClaims = (patch: string) =>
      deployment.kubectl('patch', ...deployment.kubectl('get', 'pvc', '-o', 'name').split('\n'), '-p', patch)
    holdClaims('{"metadata":{"finalizers":["kdr.dev/test"]}}')
    kubectl('delete', 'namespace', namespace, '--wait=false')
    const first = await recover()
    holdClaims('{"metadata":{"$deleteFromPrimitiveList/finalizers":["kdr.dev/test"]}}')
    const volumes = listNamespaceVolumes(namespace)
    expect(
      volumes.map(({ reclaim }) => reclaim),
      flattenOutput(first),
    ).toEqual(Array.from({ length: 6 }, () => 'Retain'))

    const gone = volumes.find(({ claim }) => claim === lost)
    if (gone !== undefined) {
      // While its claim exists, kdr would keep this volume again.
      await waitUntil(
        'the namespace is gone',
        async () => kubectl('get', 'namespace', namespace, '--ignore-not-found') === '',
        400_000,
      )
      kubectl('patch', 'pv', gone.name, '-p', '{"spec":{"persistentVolumeReclaimPolicy":"Delete"}}')
      await waitUntil('the volume is gone', async () => listNamespaceVolumes(namespace).length === 5, 120_000)
    }

    // If no volume is lost, this begins while the brokers still use their grace period, and waits for the namespace.
    const output = flattenOutput(expectExit(await recover(...command), 0))
    expect(output).toContain(`${gone === undefined ? 6 : 5} volumes bound`)
    expect(output).toContain('The cluster is healthy')
    await expectNoRecordLost(ledger, 50)
    expect(deployment.kubectl('get', 'statefulsets', '-o', 'jsonpath={.items[*].spec.replicas}')).toBe('3 3')
    expect(listNamespaceVolumes(namespace)).toEqual(expect.arrayContaining(volumes.filter((each) => each !== gone)))
    await expect.poll(() => countReadyPods(namespace), { timeout: 120_000 }).toEqual(readyBefore)
  },
  1_500_000,
)
