// Ordinary incidents that no repair of kdr was written for. Their rate shows whether kdr mends kinds of faults or only
// cases. Once kdr has been changed for one of them, move it to incidents.ts and think of another.
import { near } from '../played-cluster.ts'
import {
  badRollout,
  deleteObject,
  deletePods,
  getBrokerTemplate,
  type Incident,
  waitForNameServer,
  waitForPod,
} from './changes.ts'
import { kubectl } from './lab.ts'

const wrongSelector: Incident = {
  title: 'the Service that names the brokers selects a label that no pod has',
  shape: 'zk-1',
  make: async (cluster) => {
    const select = async (app: string) => {
      await cluster.kubectl('patch', 'service', 'kafka-headless', '-p', JSON.stringify({ spec: { selector: { app } } }))
      await waitForNameServer()
    }
    await select('kafka-broker')
    return { names: [near('kafka-headless', 'selector|selects|endpoint')], undo: () => select('kafka') }
  },
}

const deletedSecret: Incident = {
  title: 'a Secret that the brokers mount is deleted, and kafka-1 restarts',
  shape: 'kraft-2',
  prepare: (cluster) => {
    const metadata = { name: 'broker-keystore', namespace: cluster.namespace }
    const secret = { apiVersion: 'v1', kind: 'Secret', metadata, stringData: { 'keystore.pem': 'unused' } }
    cluster.manifests.splice(1, 0, secret)
    const { pod, container } = getBrokerTemplate(cluster)
    pod.volumes = [{ name: 'keystore', secret: { secretName: metadata.name } }]
    container.volumeMounts?.push({ name: 'keystore', mountPath: '/etc/keystore' })
  },
  make: async (cluster) => {
    const undo = await deleteObject(cluster, 'Secret', 'broker-keystore')
    await deletePods(cluster, 'kafka-1')
    await waitForPod(cluster, 'kafka-1', 'is pending')
    return { names: ['broker-keystore'], undo }
  },
}

const podSecurity: Incident = {
  title: 'the namespace begins to enforce the restricted pod security standard, and kafka-1 is deleted',
  shape: 'zk-2',
  make: async (cluster) => {
    const label = (change: string) =>
      kubectl('label', 'namespace', cluster.namespace, `pod-security.kubernetes.io/enforce${change}`)
    await label('=restricted')
    await deletePods(cluster, 'kafka-1')
    return { names: [/pod.?security/i], undo: () => label('-') }
  },
}

export const UNTRIED: Readonly<Record<string, Incident>> = {
  'untried-1': wrongSelector,
  'untried-2': deletedSecret,
  'untried-3': podSecurity,
  'untried-4': badRollout({
    title: 'kafka-1 gets an init container that fails',
    ...{ shape: 'zk-2', pod: 'kafka-1', symptom: 'is pending', names: ['prepare-volume'] },
    edit: ({ pod }) => {
      pod.initContainers = [
        { name: 'prepare-volume', image: 'kdr.local/tools:1', command: ['chown', '0', '/data/kafka'] },
      ]
    },
  }),
  'untried-5': badRollout({
    title: 'ZooKeeper is moved to a pool of nodes that does not exist',
    ...{ shape: 'zk-1', pod: 'zookeeper-0', symptom: 'is pending', names: [/node.?selector|affinity\/selector/i] },
    edit: ({ pod }) => {
      pod.nodeSelector = { pool: 'storage' }
    },
  }),
}
