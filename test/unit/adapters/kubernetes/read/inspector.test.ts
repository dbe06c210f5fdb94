// Ids come from disks, logs and declared ports, never from the number in a pod name.
import { execFileSync } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { beforeEach, describe, expect, it } from 'vitest'
import { buildDiskCommand, parseDiskScriptOutput } from '../../../../../src/adapters/kubernetes/disks/contents.ts'
import { buildPodVolumes } from '../../../../../src/adapters/kubernetes/disks/volumes.ts'
import {
  explainMissingId,
  findNodeIdInEnv,
  findNodeIdInLog,
} from '../../../../../src/adapters/kubernetes/read/inspector.ts'
import { getContainerSettings, listPodAddresses } from '../../../../../src/adapters/kubernetes/read/nodes.ts'
import { known, unknown } from '../../../../../src/model/known.ts'
import { makePod, makeSnapshot } from '../../../../helpers/kubernetes-objects.ts'
import { createTestFolder } from '../../../../helpers/temp-folder.ts'

describe('inspecting the disk of a pod', () => {
  let root = ''
  const folder = (...parts: string[]) => {
    const at = path.join(root, ...parts)
    mkdirSync(at, { recursive: true })
    return at
  }
  const look = (...paths: string[]) => {
    const [command = '', ...args] = buildDiskCommand(paths)
    return parseDiskScriptOutput({ stdout: execFileSync(command, args, { encoding: 'utf8' }) })
  }
  const volumesAt = (mount: string, roles: ('broker' | 'zookeeper')[]) => {
    const subject = makePod()
    const container = { name: 'kafka', volumeMounts: [{ name: 'data', mountPath: mount }] }
    const entry = { name: 'kafka-2', roles, pod: subject, container, statefulSet: null, deployment: null, absent: null }
    return buildPodVolumes(entry, known(look(mount), 'disks'), makeSnapshot(), 'kafka')
  }
  beforeEach(() => {
    root = createTestFolder('disk with spaces')
  })

  it('says that a disk has no id only if it has read the disk', () => {
    expect(explainMissingId(known(look(folder('top')), 'disks'))).toMatchObject({ why: 'its disk has no id' })
    expect(explainMissingId(unknown('no answer in time', 'disks'))).toMatchObject({
      why: 'the id on its disk is unread: no answer in time',
    })
  })

  it.each([['top'], ['top', 'kafka-log0']])('reports a disk that is only formatted as blank: %s', (...at) => {
    writeFileSync(path.join(folder(...at), 'meta.properties'), 'broker.id=3\ncluster.id=x\n')
    expect(volumesAt(path.join(root, 'top'), ['broker'])).toMatchObject([{ state: { value: 'blank' } }])
  })

  it('reports a disk as intact if it has meta.properties and partitions, at the top or one folder below', () => {
    const meta = '#Thu Jan 15\nversion=0\nbroker.id=3\ncluster.id=a\\:b\n'
    writeFileSync(path.join(folder('top'), 'meta.properties'), meta)
    writeFileSync(path.join(folder('below', 'kafka-log0'), 'meta.properties'), meta)
    for (const at of [['top'], ['below', 'kafka-log0']]) folder(...at, 'orders-0')
    for (const disk of look(path.join(root, 'top'), path.join(root, 'below'))) {
      expect(disk.meta?.get('broker.id')).toBe('3')
      expect(disk.usableBytes).toBeGreaterThan(0)
      expect(volumesAt(disk.path, ['broker'])).toMatchObject([
        { state: { value: 'intact' }, clusterId: { value: 'a:b' } },
      ])
    }
  })

  it('reports a disk as blank if it is empty or has only lost+found', () => {
    expect(volumesAt(folder('empty'), ['broker'])).toMatchObject([
      { state: { known: true, value: 'blank' }, clusterId: { value: null } },
    ])
    folder('made', 'lost+found')
    writeFileSync(path.join(root, 'made', 'bootstrap.checkpoint'), '')
    expect(volumesAt(path.join(root, 'made'), ['broker'])).toMatchObject([{ state: { value: 'blank' } }])
    // lost+found distinguishes a new disk from an empty mount point.
    expect(look(path.join(root, 'made'))[0]?.entries).toContain('lost+found')
  })

  it('reports a disk as unknown if it has files but no meta.properties, or cannot be listed', () => {
    writeFileSync(path.join(folder('other', 'topic-0'), '0.log'), '')
    expect(volumesAt(path.join(root, 'other'), ['broker'])).toMatchObject([
      { state: { known: false, why: 'it has "topic-0", but no meta.properties' } },
    ])
    expect(volumesAt(path.join(root, 'nowhere'), ['broker'])).toMatchObject([
      { state: { known: false, why: 'kdr cannot list it' } },
    ])
  })

  it('reports a ZooKeeper disk as intact if version-2 has transactions, and reads its myid', () => {
    writeFileSync(path.join(folder('begun', 'version-2'), 'snapshot.0'), '')
    expect(volumesAt(path.join(root, 'begun'), ['zookeeper'])).toMatchObject([{ state: { value: 'blank' } }])
    writeFileSync(path.join(folder('zoo', 'version-2'), 'snapshot.10000002f'), '')
    writeFileSync(path.join(root, 'zoo', 'myid'), '2\n')
    expect(look(path.join(root, 'zoo'))[0]).toMatchObject({ zooKeeper: 'data', zxid: 0x10000002fn, myid: 2 })
    expect(volumesAt(path.join(root, 'zoo'), ['zookeeper'])).toMatchObject([
      { state: { value: 'intact' }, zxid: 0x10000002fn },
    ])
    writeFileSync(path.join(folder('fresh'), 'myid'), '2\n')
    expect(volumesAt(path.join(root, 'fresh'), ['zookeeper'])).toMatchObject([{ state: { value: 'blank' } }])
  })
})

describe('the configuration of a ZooKeeper pod', () => {
  it.each(['ZOOKEEPER_SERVERS', 'ZOO_SERVERS'])('reads the list of servers from %s', (name) => {
    const container = { name: 'zookeeper', env: [{ name, value: 'zk-0:2888:3888;zk-1:2888:3888' }] }
    expect(getContainerSettings(container, ['zookeeper'])).toMatchObject({
      known: true,
      value: { servers: 'zk-0:2888:3888;zk-1:2888:3888' },
    })
  })
})

describe('finding the node id of a pod', () => {
  it.each([
    ['[2026-01-15 03:00:00,000] INFO [KafkaServer id=3] started (kafka.server.KafkaServer)', 3],
    [
      '[2026-01-15 03:00:00,000] INFO [BrokerServer id=3] Transition from STARTING to STARTED (kafka.server.BrokerServer)',
      3,
    ],
    ['\tbroker.id = 3', 3],
    ['\tnode.id = 101', 101],
    [
      '[2026-01-15 03:00:00,000] INFO [ReplicaFetcher replicaId=3, leaderId=1, fetcherId=0] Starting  (kafka.server.ReplicaFetcherThread)',
      3,
    ],
    ['[2026-01-15 03:00:00,000] INFO [Partition __consumer_offsets-3 broker=3] Log loaded', 3],
    ['[2026-01-15 03:00:00,000] INFO [GroupCoordinator 3]: Starting up. (kafka.coordinator.group.GroupCoordinator)', 3],
    ['[2026-01-15 03:00:00,000] INFO [SocketServer listenerType=ZK_BROKER, nodeId=3] Created data-plane acceptor', 3],
    ['[2026-01-15 03:00:00,000] INFO [QuorumController id=101] The request from broker 3 to unfence', 101],
    ['\tnode.id = -1', null],
    ['[2026-01-15 03:00:00,000] INFO [Controller id=1, targetBrokerId=2] Node 2 disconnected.', null],
    ['[2026-01-15 03:00:00,000] INFO Registered broker 3 at path /brokers/ids/3', null],
  ])("returns the node's own id, if any, from the log line %s", (line, id) => {
    expect(findNodeIdInLog([line], ['broker'])).toBe(id)
  })

  it('finds no id if the log names two different ids', () => {
    expect(findNodeIdInLog(['\tbroker.id = 3', '[KafkaServer id=2] starting'], ['broker'])).toBeNull()
  })

  it('uses the myid in the log of a ZooKeeper server', () => {
    expect(
      findNodeIdInLog(['2026-01-15 03:00:00,000 [myid:2] - INFO  [main:QuorumPeer@1] - LOOKING'], ['zookeeper']),
    ).toBe(2)
  })

  it('reads the id from an environment variable, and ignores -1', () => {
    expect(
      findNodeIdInEnv({ name: 'kafka', env: [{ name: 'KAFKA_BROKER_ID', value: '7' }] }, ['broker']),
    ).toMatchObject({ value: 7 })
    expect(
      findNodeIdInEnv({ name: 'kafka', env: [{ name: 'KAFKA_BROKER_ID', value: '-1' }] }, ['broker']),
    ).toMatchObject({ known: false })
  })
})

describe('listing the addresses of a pod', () => {
  const place = { pod: 'kafka-2', service: 'kafka-headless', namespace: 'kafka', ip: '10.0.0.7' }

  it('lists every DNS name under the headless service, with client ports only', () => {
    const ports = [
      { name: 'kafka', containerPort: 9092 },
      { name: 'jmx', containerPort: 9999 },
      { name: 'controller', containerPort: 9093 },
      { containerPort: 5555 },
    ]
    const container = { name: 'kafka', ports, env: [{ name: 'JMX_PORT', value: '5555' }] }
    expect(listPodAddresses(place, ['broker'], container)).toEqual([
      'kafka-2.kafka-headless.kafka.svc.cluster.local:9092',
      'kafka-2.kafka-headless.kafka.svc:9092',
      'kafka-2.kafka-headless.kafka:9092',
      'kafka-2.kafka-headless:9092',
    ])
  })

  it("omits ZooKeeper's quorum and election ports", () => {
    const ports = [2181, 2888, 3888].map((containerPort) => ({ containerPort }))
    expect(
      listPodAddresses({ ...place, service: null, ip: null }, ['zookeeper'], { name: 'zookeeper', ports }),
    ).toEqual(['kafka-2:2181'])
  })

  it.each([
    [
      'its listeners',
      {
        name: 'controller',
        env: [{ name: 'KAFKA_LISTENERS', value: 'CONTROLLER://0.0.0.0:9193' }],
        ports: [{ containerPort: 9999 }],
      },
      9193,
    ],
    [
      'the container port that is named for the control plane',
      {
        name: 'kafka',
        ports: [
          { name: 'tcp-ctrlplane', containerPort: 9090 },
          { name: 'tcp-prometheus', containerPort: 9404 },
        ],
      },
      9090,
    ],
    ['its only container port', { name: 'controller', ports: [{ containerPort: 9094 }] }, 9094],
    ["Kafka's default", { name: 'controller' }, 9093],
  ])('takes the port of a controller-only node from %s', (_, container, port) => {
    expect(listPodAddresses(place, ['controller'], container)[0]).toBe(
      `kafka-2.kafka-headless.kafka.svc.cluster.local:${port}`,
    )
  })

  it('lists the IP address first if the pod has no DNS name', () => {
    const container = { name: 'registry', ports: [{ name: 'http', containerPort: 8081 }] }
    expect(listPodAddresses({ ...place, service: null }, ['schema-registry'], container)).toEqual([
      '10.0.0.7:8081',
      'kafka-2:8081',
    ])
    expect(listPodAddresses({ ...place, service: null, ip: 'fd00::7' }, ['schema-registry'], container)[0]).toBe(
      '[fd00::7]:8081',
    )
  })
})
