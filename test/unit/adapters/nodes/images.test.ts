// Recognises an image by any of its marks, on every platform.
import { expect, it } from 'vitest'
import { resolveToolPath } from '../../../../src/adapters/nodes/images.ts'

it.each([
  [{ image: 'confluentinc/cp-kafka:7.5.0', command: ['/etc/confluent/docker/run'] }, 'kafka-topics'],
  [{ image: 'bitnamilegacy/kafka:3.9' }, 'kafka-topics.sh'],
  [{ image: 'own/kafka', env: new Map([['BITNAMI_APP_NAME', 'kafka']]) }, 'kafka-topics.sh'],
  [{ image: 'mirror.example/apache/kafka:4.3.1', command: ['sh'] }, '/opt/kafka/bin/kafka-topics.sh'],
  [{ image: 'own/kafka', command: ['/etc/kafka/docker/run'] }, '/opt/kafka/bin/kafka-topics.sh'],
  [{ image: 'quay.io/strimzi/kafka:0.45' }, '/opt/kafka/bin/kafka-topics.sh'],
  [{ image: 'own/kafka', command: ['/opt/kafka/kafka_run.sh'] }, '/opt/kafka/bin/kafka-topics.sh'],
  [undefined, 'kafka-topics'],
])('calls a tool in the container %j as %s', (container, path) => {
  expect(resolveToolPath('kafka-topics', container)).toBe(path)
})
