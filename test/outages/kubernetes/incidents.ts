// The twenty incidents of the sweep on Kubernetes. Each has the smallest cluster that can show it. The long ones come
// first, so that plays beside each other end at about the same time.
import { existsSync, mkdirSync } from 'node:fs'
import path from 'node:path'
import { near } from '../played-cluster.ts'
import {
  badRollout,
  changeTemplate,
  damagedBrokerFile,
  damageVolume,
  deleteObject,
  deletePods,
  findManifest,
  findVolume,
  getBrokerTemplate,
  type Incident,
  missing,
  waitFor,
  waitForNameServer,
  waitForPod,
} from './changes.ts'
import { applyObjects, kubectl, LAB_VOLUMES, MACHINE_VOLUMES } from './lab.ts'
import { deletedClaims, dyingNamespace, keptVolumes } from './lost-volumes.ts'
import { getTemplate, setVariable } from './manifests.ts'

/** The broker registers for a moment at each start. Nobody has the old file, so kdr has to repair it. */
const zeroedCheckpoint: Incident = {
  title: 'replication-offset-checkpoint of kafka-1 is full of zeros',
  shape: 'zk-2',
  make: async (cluster) => {
    const file = 'data/replication-offset-checkpoint'
    const { folder } = findVolume(cluster, 'kafka-1')
    await waitFor('kafka-1 wrote its checkpoint', () => existsSync(path.join(folder, file)))
    await damageVolume(cluster, 'kafka-1', file, 'full of zeros')
    return { names: [], undo: () => {} }
  },
}

const emptyEpoch: Incident = {
  title: 'currentEpoch of zookeeper-0 is empty, and OrderedReady holds back the deleted zookeeper-2',
  shape: 'ensemble',
  // ZooKeeper opens its port before it reads the file. One moment of readiness would let zookeeper-2 through.
  prepare: (cluster) => {
    const { container } = getTemplate(findManifest(cluster, 'StatefulSet', 'zookeeper'))
    container.readinessProbe = { ...container.readinessProbe, successThreshold: 5 }
  },
  make: async (cluster) => {
    await damageVolume(cluster, 'zookeeper-0', 'data/version-2/currentEpoch', 'empty')
    await deletePods(cluster, 'zookeeper-2')
    return { names: [], undo: () => {} }
  },
}

const deletedHeadlessService: Incident = {
  title: 'the Service that names the brokers is deleted',
  shape: 'zk-1',
  make: async (cluster) => {
    const undo = await deleteObject(cluster, 'Service', 'kafka-headless')
    await waitForNameServer()
    return { names: [missing('Service \\S*kafka-headless')], undo: () => undo().then(waitForNameServer) }
  },
}

/** Open connections go on working, so the outage begins with the next start. */
const deletedZooKeeperService: Incident = {
  title: 'the Service that names ZooKeeper is deleted, and kafka-1 restarts',
  shape: 'zk-2',
  make: async (cluster) => {
    const undo = await deleteObject(cluster, 'Service', 'zookeeper-headless')
    await waitForNameServer()
    await deletePods(cluster, 'kafka-1')
    await waitForPod(cluster, 'kafka-1', 'crashes')
    return { names: [missing('Service \\S*zookeeper-headless')], undo }
  },
}

const deletedStatefulSet: Incident = {
  title: 'the StatefulSet of the brokers is deleted',
  shape: 'zk-2',
  make: async (cluster) => {
    const undo = await deleteObject(cluster, 'StatefulSet', 'kafka')
    for (const pod of cluster.brokerPods) await waitForPod(cluster, pod, 'is gone')
    return { names: [missing('StatefulSet')], undo }
  },
}

/** An earlier change under OnDelete has left two revisions. Both need the ConfigMap, so no rollback helps. */
const deletedConfigMap: Incident = {
  title: 'the ConfigMap of the brokers is deleted, and kafka-1 restarts',
  shape: 'zk-2',
  prepare: (cluster) => {
    const metadata = { name: 'broker-settings', namespace: cluster.namespace }
    const settings = { apiVersion: 'v1', kind: 'ConfigMap', metadata, data: { KAFKA_LOG_RETENTION_HOURS: '168' } }
    cluster.manifests.splice(1, 0, settings)
    getBrokerTemplate(cluster).container.envFrom = [{ configMapRef: { name: metadata.name } }]
  },
  make: async (cluster) => {
    const onDelete = { spec: { updateStrategy: { type: 'OnDelete', rollingUpdate: null } } }
    await cluster.kubectl('patch', 'statefulset', 'kafka', '-p', JSON.stringify(onDelete))
    await changeTemplate(cluster, 'kafka', ({ container }) => {
      container.resources = { ...container.resources, limits: { memory: '1Gi' } }
    })
    const undo = await deleteObject(cluster, 'ConfigMap', 'broker-settings')
    await deletePods(cluster, 'kafka-1')
    await waitForPod(cluster, 'kafka-1', 'has an error')
    return { names: ['broker-settings'], undo }
  },
}

const CORDONED_MACHINE = 'node3'

const cordonedNode: Incident = {
  title: 'the node with the local volume of kafka-1 is cordoned, and OrderedReady holds back kafka-2',
  shape: 'zk-3',
  isAlone: true,
  prepare: ({ namespace }) => {
    const name = `${namespace}-local`
    mkdirSync(path.join(LAB_VOLUMES, name))
    const onMachine = { key: 'kubernetes.io/hostname', operator: 'In', values: [CORDONED_MACHINE] }
    const spec = {
      ...{ accessModes: ['ReadWriteOnce'], storageClassName: 'standard', capacity: { storage: '100Gi' } },
      claimRef: { namespace, name: 'data-kafka-1' },
      local: { path: path.join(MACHINE_VOLUMES, name) },
      nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions: [onMachine] }] } },
    }
    return applyObjects([{ apiVersion: 'v1', kind: 'PersistentVolume', metadata: { name }, spec }])
  },
  make: async (cluster) => {
    const undo = () => kubectl('uncordon', CORDONED_MACHINE)
    cluster.cleanups.unshift(undo)
    await kubectl('cordon', CORDONED_MACHINE)
    await deletePods(cluster, 'kafka-1', 'kafka-2')
    await waitForPod(cluster, 'kafka-1', 'is pending')
    // The scheduler's own words name no node.
    return { names: [near(CORDONED_MACHINE, 'cordon|unschedulable')], undo }
  },
}

const podQuota: Incident = {
  title: 'a new quota allows no further pod, and kafka-1 is deleted',
  shape: 'zk-2',
  make: async (cluster) => {
    await cluster.kubectl('create', 'quota', 'team-limit', '--hard=pods=2')
    await deletePods(cluster, 'kafka-1')
    return { names: ['team-limit'], undo: () => cluster.kubectl('delete', 'quota', 'team-limit', '--ignore-not-found') }
  },
}

export const INCIDENTS: Readonly<Record<string, Incident>> = {
  'dying-namespace': dyingNamespace('zk-2'),
  'kept-volumes': keptVolumes('zk-2'),
  'kept-volumes-one-gone': keptVolumes('zk-2', 'kafka-0'),
  'kept-volumes-kraft': keptVolumes('kraft-2'),
  'deleted-claims': deletedClaims('zk-1'),
  'zeroed-checkpoint': zeroedCheckpoint,
  'empty-epoch': emptyEpoch,
  'deleted-statefulset': deletedStatefulSet,
  'deleted-zookeeper-service': deletedZooKeeperService,
  'deleted-configmap': deletedConfigMap,
  'liveness-probe': badRollout({
    title: 'a new liveness probe kills kafka-1 while it starts',
    ...{ shape: 'zk-2', pod: 'kafka-1', symptom: 'crashes again', names: [/liveness ?probe/i] },
    edit: ({ container }) => {
      container.livenessProbe = {
        tcpSocket: { port: 9092 },
        initialDelaySeconds: 1,
        periodSeconds: 1,
        failureThreshold: 1,
      }
    },
  }),
  'memory-limit': badRollout({
    title: 'a new memory limit is too low for kafka-1',
    ...{ shape: 'zk-2', pod: 'kafka-1', symptom: 'crashes', names: [/OOMKilled|memory limit/i] },
    edit: ({ container }) => {
      container.resources = { requests: { cpu: '10m', memory: '64Mi' }, limits: { memory: '64Mi' } }
    },
  }),
  'zeroed-leader-epochs': damagedBrokerFile('kraft-2', 'data/orders-0/leader-epoch-checkpoint', 'full of zeros'),
  'foreign-disk': damagedBrokerFile('zk-2', 'data/meta.properties', 'of another cluster'),
  'wrong-setting': badRollout({
    title: 'the only broker gets log.retention.hours=7d',
    ...{ shape: 'kraft-1', pod: 'kafka-0', symptom: 'crashes', names: [/log.retention.hours/i] },
    edit: ({ container }) => setVariable(container, 'KAFKA_LOG_RETENTION_HOURS', '7d'),
  }),
  'zookeeper-agent': badRollout({
    title: 'ZooKeeper gets a Java agent that its image lacks',
    ...{ shape: 'zk-1', pod: 'zookeeper-0', symptom: 'crashes', names: ['exporter.jar'] },
    edit: ({ container }) => setVariable(container, 'KAFKA_OPTS', '-javaagent:exporter.jar'),
  }),
  'bad-image': badRollout({
    title: 'kafka-1 gets an image that does not exist',
    ...{ shape: 'kraft-2', pod: 'kafka-1', symptom: 'has an error', names: ['kafka:4.40'] },
    edit: ({ container }) => {
      container.image = 'kdr.local/kafka:4.40'
    },
  }),
  'pod-quota': podQuota,
  'deleted-headless-service': deletedHeadlessService,
  'cordoned-node': cordonedNode,
}
