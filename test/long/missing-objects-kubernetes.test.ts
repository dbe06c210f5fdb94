// Every broker waits for a deleted ConfigMap, so Kubernetes starts them all once it exists. kdr must read their disks
// before it creates the object.
import path from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { minutes } from '../../src/units.ts'
import { createTestFolder } from '../helpers/temp-folder.ts'
import { runKdr } from '../outages/kdr.ts'
import { deleteObject, deletePods, getBrokerTemplate, waitForPod } from '../outages/kubernetes/changes.ts'
import { planPodCluster } from '../outages/kubernetes/cluster.ts'

const SETTINGS = 'broker-settings'

it('creates a ConfigMap for brokers with intact disks, but not if the last one in sync has an empty disk', async () => {
  const cluster = await planPodCluster('zk-2', createTestFolder('missing-objects'))
  onTestFinished(cluster.remove, minutes(5))
  const metadata = { name: SETTINGS, namespace: cluster.namespace }
  cluster.manifests.splice(1, 0, { apiVersion: 'v1', kind: 'ConfigMap', metadata })
  getBrokerTemplate(cluster).container.envFrom = [{ configMapRef: { name: SETTINGS } }]
  await cluster.start(minutes(5))
  const checkout = path.join(import.meta.dirname, '../..')
  const play = { cluster, checkout, flags: ['--timeout', '30s'], patience: minutes(5), isMonitored: false, log() {} }
  const listRecords = () => cluster.readDisks().flatMap(({ records }) => records)

  /** Leaves kafka-0 as the last broker in sync, and both pods waiting. */
  const breakBrokers = async (beforeLastStop: () => Promise<unknown>) => {
    await deleteObject(cluster, 'ConfigMap', SETTINGS)
    await deletePods(cluster, 'kafka-1')
    await waitForPod(cluster, 'kafka-1', 'has an error')
    await beforeLastStop()
    await deletePods(cluster, 'kafka-0')
    await waitForPod(cluster, 'kafka-0', 'has an error')
  }

  await breakBrokers(async () => {})
  const acknowledged = cluster.takeAcknowledged()
  const healed = await runKdr(play, ['recover'])
  expect(healed.ending, healed.text).toBe('exit 0')
  expect(healed.text).toMatch(/kafka-0: intact/)
  expect(listRecords()).toEqual(expect.arrayContaining([...acknowledged]))

  await breakBrokers(() => cluster.kubectl('delete', 'pvc', 'data-kafka-0', '--wait=false'))
  const refused = await runKdr(play, ['recover'])
  // The disk pods count as work, so the command does not end with the code for no change.
  expect(refused.ending, refused.text).toBe('exit 6')
  expect(refused.text.replaceAll(/\s+/g, ' ')).toMatch(/is blank.*would lead with an empty log/)
  expect(await cluster.kubectl('get', 'configmap', SETTINGS, '--ignore-not-found')).toBe('')
  expect(listRecords()).toEqual(expect.arrayContaining([...acknowledged]))
})
