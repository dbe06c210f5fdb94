// Kafka as a package installs it: a service of systemd on each host, with its settings in /etc/kafka. The hosts are
// those of test/lab/hosts.
import { execFile } from 'node:child_process'
import path from 'node:path'
import { promisify } from 'node:util'
import { ensureKafkaJars, requireJava } from '../../src/lab/kafka-runtime.ts'
import { KAFKA_RELEASES } from '../../src/lab/versions.ts'
import { KDR_CACHE_FOLDER } from '../lab/real-lab.ts'

const execFileAsync = promisify(execFile)

export const KAFKA_HOSTS = ['kafka-1', 'kafka-2', 'kafka-3'] as const
const CLUSTER_ID = 'kdrHostsLab0000000000w'

/** The test tier puts an ssh that knows these hosts first in PATH. */
export const runOnHost = async (host: string, script: string): Promise<string> =>
  (await execFileAsync('ssh', ['-o', 'BatchMode=yes', host, script], { maxBuffer: 64 << 20 })).stdout

const renderServerProperties = (id: number): string => `process.roles=broker,controller
node.id=${id}
log.dirs=/var/lib/kafka
listeners=PLAINTEXT://:9092,CONTROLLER://:9093
controller.listener.names=CONTROLLER
controller.quorum.voters=${KAFKA_HOSTS.map((host, at) => `${at + 1}@${host}:9093`).join(',')}
offsets.topic.replication.factor=3
transaction.state.log.replication.factor=3
default.replication.factor=3
min.insync.replicas=2
num.partitions=3
`

/** A controlled shutdown may exceed this stop timeout, as with many real services. */
const SYSTEMD_UNIT = `[Service]
EnvironmentFile=/etc/default/kafka
ExecStart=/opt/kafka/bin/kafka-server-start.sh $KAFKA_CONFIG
TimeoutStopSec=10
Restart=no
`

/** The package has it on every host, and no host uses it. */
const UNUSED_UNIT = `[Service]
ExecStart=/usr/bin/zookeeper-server-start /etc/kafka/zookeeper.properties
[Install]
WantedBy=multi-user.target
`

export const renderWriteFileScript = (name: string, content: string, mode = '644'): string =>
  `mkdir -p ${path.dirname(name)} && cat > ${name} <<'KDR' && chmod ${mode} ${name}\n${content}KDR\n`

/** Starts a cluster of three combined nodes, with a topic that has records. */
export const startKafkaOnHosts = async (): Promise<void> => {
  const jars = await ensureKafkaJars(KAFKA_RELEASES['4'], KDR_CACHE_FOLDER, process.env['KAFKA_HOME'] ?? null, {
    progress: () => {},
    signal: new AbortController().signal,
  })
  const java = await requireJava()
  const start = `#!/bin/sh\nexec ${java} -Xmx320m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Dlog4j2.level=info -cp '${jars}/*' kafka.Kafka "$@"\n`
  await Promise.all(
    KAFKA_HOSTS.map((host, at) =>
      runOnHost(
        host,
        [
          renderWriteFileScript('/opt/kafka/bin/kafka-server-start.sh', start, '755'),
          renderWriteFileScript('/etc/kafka/server.properties', renderServerProperties(at + 1)),
          renderWriteFileScript('/etc/default/kafka', 'KAFKA_CONFIG=/etc/kafka/server.properties\n'),
          renderWriteFileScript('/etc/systemd/system/kafka.service', SYSTEMD_UNIT),
          renderWriteFileScript('/etc/kafka/zookeeper.properties', 'dataDir=/var/lib/zookeeper\nclientPort=2181\n'),
          renderWriteFileScript('/etc/systemd/system/confluent-zookeeper.service', UNUSED_UNIT),
          `${java} -cp '${jars}/*' kafka.tools.StorageTool format -t ${CLUSTER_ID} -c /etc/kafka/server.properties > /dev/null`,
          'systemctl daemon-reload && systemctl start kafka',
        ].join('\n'),
      ),
    ),
  )
}

/** Removes the service and its data, so that another test may begin. */
export const removeKafkaFromHosts = (): Promise<unknown> =>
  Promise.all(
    KAFKA_HOSTS.map((host) =>
      runOnHost(
        host,
        'systemctl kill -s KILL kafka; systemctl stop kafka; rm -rf /var/lib/kafka /etc/systemd/system/{kafka,confluent-zookeeper}.service; systemctl daemon-reload',
      ),
    ),
  )
