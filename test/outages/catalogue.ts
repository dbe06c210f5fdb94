// The changes of the outage sweep. They come from Kafka's and ZooKeeper's own settings and files, and from growth, not
// from what kdr can recognise. Each has the smallest cluster that can show it.
import { createHash } from 'node:crypto'
import {
  brokerSetting,
  type Change,
  damagedFile,
  defaultQuota,
  keylessRecords,
  nodeEnvironment,
  nodeSetting,
  signalledNode,
  takenPort,
  topicSetting,
  withTls,
  wrongCertificate,
} from './changes.ts'
import { PORTS, SHAPES, type Shape, toAddress } from './cluster.ts'
import {
  badLink,
  busyZooKeeper,
  growingTopic,
  leakToBroker,
  leakToZooKeeper,
  manyPartitions,
  manyZnodes,
  starvedBroker,
} from './growth.ts'
import { returningZooKeeper, stallingVolume } from './passing.ts'

const UNUSED = toAddress(PORTS.unused(1))
const advertise = (client: string, internal: string): string => `CLIENT://${client},INTERNAL://${internal}`
const WRONG_VOTERS = [PORTS.controller(1), PORTS.unused(2), PORTS.unused(3)]
  .map((port, at) => `${at + 1}@${toAddress(port)}`)
  .join()
const JMX_OPTIONS = [`port=${PORTS.jmx}`, 'host=127.0.0.1', 'authenticate=false', 'ssl=false']
  .map((option) => `-Dcom.sun.management.jmxremote.${option}`)
  .join(' ')

const NODE_SETTINGS = [
  nodeSetting('kraft-1', 'log.retention.hours', '7d'),
  nodeSetting('kraft-1', 'process.roles', 'broker'),
  nodeSetting('kraft-1', 'controller.listener.names', 'CONTROL'),
  nodeSetting('kraft-1', 'inter.broker.listener.name', 'REPLICATION'),
  nodeSetting('kraft-1', 'message.max.bytes', 300),
  nodeSetting('kraft-1', 'default.replication.factor', 3),
  nodeSetting('kraft-1', 'group.max.session.timeout.ms', 7000),
  nodeSetting('kraft-1', 'transaction.max.timeout.ms', 900),
  nodeSetting('kraft-1', 'authorizer.class.name', 'org.apache.kafka.metadata.authorizer.StandardAuthorizer'),
  nodeSetting('kraft-1', 'authorizer.class.name', 'kafka.security.authorizer.AclAuthorizer'),
  nodeSetting('kraft-1', 'create.topic.policy.class.name', 'com.example.TopicPolicy'),
  nodeSetting('kraft-1', 'log.cleaner.dedupe.buffer.size', 2_000_000_000),
  nodeSetting('kraft-1', 'remote.log.storage.system.enable', 'true'),
  nodeSetting('kraft-1', 'metadata.log.dir', 'HOME/metadata'),
  nodeSetting('kraft-1', 'log.cleanup.policy', 'compact'),
  nodeSetting('kraft-1', 'max.connections.per.ip', 3),
  nodeSetting('kraft-3', 'node.id', 2),
  nodeSetting('kraft-3', 'controller.quorum.voters', WRONG_VOTERS),
  nodeSetting('kraft-3', 'advertised.listeners', advertise(UNUSED, toAddress(PORTS.internal(1)))),
  nodeSetting('kraft-3', 'log.dirs', 'HOME/dta'),
  nodeSetting('zk-1', 'num.io.threads', 0),
  nodeSetting('zk-1', 'broker.id', 9),
  nodeSetting('zk-1', 'zookeeper.connect', UNUSED),
  nodeSetting('zk-1', 'zookeeper.connect', `${toAddress(PORTS.zookeeper(1))}/kafka`),
  nodeSetting('zk-1', 'zookeeper.set.acl', 'true'),
  nodeSetting('zk-1', 'listener.security.protocol.map', 'CLIENT:SASL_PLAINTEXT,INTERNAL:PLAINTEXT'),
  nodeSetting('zk-1', 'socket.request.max.bytes', 1000),
  nodeSetting('zk-1', 'min.insync.replicas', 2),
  nodeSetting('zk-1', 'group.min.session.timeout.ms', 60_000),
  nodeSetting('zk-1', 'authorizer.class.name', 'kafka.security.authorizer.AclAuthorizer'),
  nodeSetting('zk-1', 'metric.reporters', 'com.example.MetricsReporter'),
  nodeSetting('zk-1', 'inter.broker.protocol.version', '3.9'),
  nodeSetting('zk-1', 'log.segment.bytes', 1024),
  nodeSetting('zk-1', 'replica.lag.time.max.ms', 100),
  nodeSetting('zk-3', 'advertised.listeners', advertise(toAddress(PORTS.broker(1)), UNUSED)),
  nodeSetting('zk-3', 'log.dirs', 'HOME/dta'),
  nodeSetting('zk-1', 'clientPort', PORTS.unused(1), 'zk1'),
  nodeSetting('zk-1', 'dataDir', 'HOME/dta', 'zk1'),
  nodeSetting('zk-1', 'tickTime', '2s', 'zk1'),
  nodeSetting('ensemble', 'dataLogDir', 'HOME/transactions', 'zk1'),
  nodeEnvironment('kraft-1', 'OPTIONS=-XX:+UseConcMarkSweepGC', ['UseConcMarkSweepGC']),
  nodeEnvironment('kraft-1', 'OPTIONS=-XX:MaxMetaspaceSize=2m', ['Metaspace']),
  nodeEnvironment('zk-1', 'OPTIONS=-javaagent:exporter.jar', ['exporter.jar']),
  nodeEnvironment('zk-1', 'ulimit -n 110', ['open files', 'ulimit', 'nofile']),
]

const LIVE_SETTINGS = [
  topicSetting('kraft-1', 'orders', 'max.message.bytes', 100),
  topicSetting('kraft-1', 'orders', 'message.timestamp.before.max.ms', 1000),
  topicSetting('kraft-1', '__consumer_offsets', 'max.message.bytes', 50),
  topicSetting('kraft-1', '__transaction_state', 'max.message.bytes', 50),
  topicSetting('zk-1', 'orders', 'cleanup.policy', 'compact'),
  topicSetting('zk-1', 'orders', 'min.insync.replicas', 2),
  topicSetting('zk-1', 'payments', 'segment.bytes', 200),
  topicSetting('zk-1', '__consumer_offsets', 'min.insync.replicas', 2),
  topicSetting('zk-1', '__consumer_offsets', 'segment.bytes', 100),
  topicSetting('zk-1', '__transaction_state', 'min.insync.replicas', 3),
  brokerSetting('zk-1', '1', 'message.max.bytes', 100),
  brokerSetting('zk-1', '1', 'log.message.timestamp.difference.max.ms', 1000),
  brokerSetting('kraft-1', '1', 'listener.name.client.max.connection.creation.rate', 1),
  defaultQuota('kraft-1', 'producer_byte_rate', 10),
  defaultQuota('zk-1', 'consumer_byte_rate', 10),
]

const FILES = [
  damagedFile('kraft-1', 'data/meta.properties', 'missing'),
  damagedFile('kraft-1', 'data/meta.properties', 'unreadable'),
  damagedFile('kraft-1', 'data/.lock', 'unreadable'),
  damagedFile('kraft-1', 'data/__cluster_metadata-0/quorum-state', 'cut in half'),
  damagedFile('kraft-1', 'data/__cluster_metadata-0/*.checkpoint', 'damaged in the middle'),
  damagedFile('kraft-1', 'data/__cluster_metadata-0/*.log', 'unreadable'),
  damagedFile('kraft-1', 'data/orders-0/leader-epoch-checkpoint', 'full of zeros'),
  damagedFile('kraft-1', 'data/orders-1/partition.metadata', 'empty'),
  damagedFile('kraft-1', 'data/orders-2', 'read-only'),
  damagedFile('kraft-1', 'data/__transaction_state-0/*.log', 'unreadable'),
  damagedFile('kraft-1', 'node.properties', 'unreadable'),
  damagedFile('kraft-3', 'data/meta.properties', 'of another cluster'),
  damagedFile('kraft-3', 'data/__cluster_metadata-0', 'missing'),
  damagedFile('kraft-3', 'data/__transaction_state-1/*.log', 'damaged at its start'),
  damagedFile('kraft-3', 'data/orders-0/*.log', 'damaged at its start'),
  damagedFile('zk-1', 'data', 'read-only'),
  damagedFile('zk-1', 'data/meta.properties', 'full of zeros'),
  damagedFile('zk-1', 'data/replication-offset-checkpoint', 'full of zeros'),
  damagedFile('zk-1', 'data/recovery-point-offset-checkpoint', 'unreadable'),
  damagedFile('zk-1', 'data/orders-0/*.index', 'unreadable'),
  damagedFile('zk-1', 'data/orders-1/partition.metadata', 'of another cluster'),
  damagedFile('zk-1', 'data/__consumer_offsets-1', 'unreadable'),
  damagedFile('zk-1', 'node.properties', 'missing'),
  damagedFile('zk-3', 'data/__consumer_offsets-0/*.log', 'damaged at its start'),
  damagedFile('zk-3', 'data/orders-1/*.log', 'cut in half'),
  damagedFile('zk-1', 'data/version-2/snapshot.*', 'missing', 'zk1'),
  damagedFile('zk-1', 'data/version-2/log.*', 'unreadable', 'zk1'),
  damagedFile('ensemble', 'data/myid', 'missing', 'zk1'),
  damagedFile('ensemble', 'data/version-2/currentEpoch', 'empty', 'zk1'),
]

const CERTIFICATES = [
  wrongCertificate('kraft-1', 'CLIENT', 'has expired'),
  wrongCertificate('kraft-1', 'CLIENT', 'is for another host'),
  wrongCertificate('kraft-3', 'CONTROLLER', 'has expired'),
  wrongCertificate('zk-1', 'INTERNAL', 'has expired'),
  wrongCertificate('zk-1', 'CLIENT', 'is not valid yet'),
  withTls('CLIENT', damagedFile('kraft-1', 'keystore.pem', 'cut in half')),
  withTls('INTERNAL', damagedFile('kraft-1', 'truststore.pem', 'missing')),
  withTls('CLIENT', damagedFile('zk-1', 'keystore.pem', 'unreadable')),
  withTls('INTERNAL', nodeSetting('zk-1', 'ssl.keystore.type', 'JKS')),
]

const TAKEN_PORTS = [
  takenPort('kraft-1', 'client', PORTS.broker(1)),
  takenPort('kraft-1', 'controller', PORTS.controller(1)),
  takenPort('kraft-1', 'JMX', PORTS.jmx, 'kafka1', `OPTIONS='${JMX_OPTIONS}'`),
  takenPort('zk-1', 'replication', PORTS.internal(1)),
  takenPort('zk-1', 'client', PORTS.zookeeper(1), 'zk1'),
  takenPort('ensemble', 'election', PORTS.election(1), 'zk1'),
]

const INCIDENTS = [
  signalledNode('zk-1', 'zk1', 'SIGKILL'),
  signalledNode('zk-1', 'zk1', 'SIGSTOP'),
  keylessRecords('kraft-1'),
  keylessRecords('zk-1'),
]

export const GROWTH = [
  growingTopic('kraft-3'),
  manyPartitions('zk-3'),
  busyZooKeeper('zk-1'),
  manyZnodes('zk-1'),
  badLink('zk-3', 'loses half of its packets'),
  badLink('kraft-3', 'carries only 2 kB/s'),
  badLink('kraft-3', 'drops packets above 576 bytes'),
  starvedBroker('zk-3'),
  leakToBroker('kraft-1', 'open files'),
  leakToBroker('kraft-3', 'max.connections'),
  leakToZooKeeper('zk-1'),
]

export const PASSING = [returningZooKeeper('zk-1'), stallingVolume('zk-1'), stallingVolume('kraft-1')]

const toRank = ({ shape, title }: Change): string => createHash('sha256').update(`${shape} ${title}`).digest('hex')

/** Seed 1 is the first. A new change moves the seeds after it, so quote a seed together with its title. */
export const CHANGES: readonly Change[] = [
  NODE_SETTINGS,
  LIVE_SETTINGS,
  FILES,
  CERTIFICATES,
  TAKEN_PORTS,
  INCIDENTS,
  GROWTH,
  PASSING,
]
  .flat()
  .sort((a, b) => (toRank(a) < toRank(b) ? -1 : 1))

/** They show whether the machine is fit for the sweep: each must be harmless. */
export const CONTROLS = (Object.keys(SHAPES) as Shape[]).map(
  (shape): Change => ({ title: 'nothing changes', shape, make: () => ({ names: [], undo: () => {} }) }),
)
