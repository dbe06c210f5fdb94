import { describe, expect, it } from 'vitest'
import { findNodeIdInEnv } from '../../../../../src/adapters/kubernetes/read/inspector.ts'
import { applyOwnSettings, parseOwnSettings } from '../../../../../src/adapters/kubernetes/read/own-settings.ts'
import { listExpectedPods, parseRoleSelectors } from '../../../../../src/adapters/kubernetes/read/roster.ts'
import { compact } from '../../../../../src/collections.ts'
import { valueOr } from '../../../../helpers/facts.ts'
import { makeChartSnapshot } from './chart-cluster.ts'

const brokers = listExpectedPods(makeChartSnapshot(['kafka'], 3), parseRoleSelectors({})).slice(0, 3)
const answer = (...lines: readonly string[]) =>
  applyOwnSettings(
    brokers,
    new Map(compact([parseOwnSettings(lines)]).map((own) => ['kafka-broker-0', own])),
    parseRoleSelectors({}),
  )

describe('using the settings that a running Kafka pod reports', () => {
  it.each(['process.roles=broker,controller', '\tprocess.roles = [broker, controller]'])(
    'prefers the reported roles to pod labels, also for sibling pods that report nothing: %s',
    (line) => expect(answer(line).map(({ roles }) => roles.join())).toEqual(Array(3).fill('broker,controller')),
  )

  it("does not copy a pod's controller role to the other pods of its workload unless they are quorum voters", () =>
    expect(
      answer('process.roles=broker,controller', 'controller.quorum.voters=0@kafka-broker-0.kafka:9093').map(
        ({ roles }) => roles.length,
      ),
    ).toEqual([2, 1, 1]))

  it('replaces the declared container ports with those of the reported listeners', () =>
    expect(
      answer('process.roles=broker', 'listeners=RAFT://:9094,APP://0.0.0.0:19092', 'controller.listener.names=RAFT')[0]
        ?.container?.ports,
    ).toEqual([{ name: 'controller', containerPort: 9094 }, { containerPort: 19092 }]))

  it('keeps only the settings that kdr needs, and drops empty values', () =>
    expect(
      parseOwnSettings(['process.roles = []', 'zookeeper.connect = zk:2181', 'ssl.key.password=a'])?.settings,
    ).toEqual(new Map([['KAFKA_ZOOKEEPER_CONNECT', 'zk:2181']])))
})

describe('finding the node id of a pod that never ran', () => {
  it('derives the id from the minimum id of the Bitnami chart', () =>
    expect(
      brokers.map(({ container, roles, pod }) => valueOr(findNodeIdInEnv(container, roles, pod ?? {}), null)),
    ).toEqual([100, 101, 102]))

  it('reads the id from the pod label that KAFKA_NODE_ID refers to', () => {
    const fieldRef = { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" }
    const container = { name: 'kafka', env: [{ name: 'KAFKA_NODE_ID', valueFrom: { fieldRef } }] }
    expect(
      findNodeIdInEnv(container, ['broker'], { metadata: { labels: { 'apps.kubernetes.io/pod-index': '2' } } }),
    ).toMatchObject({ value: 2 })
    expect(findNodeIdInEnv(container, ['broker']).known).toBe(false)
  })
})
