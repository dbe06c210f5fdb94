import { expect, it } from 'vitest'
import { omitSecretValues, toSettingFact } from '../../../src/model/deployment-facts.ts'

const keep = (name: string, value: string) =>
  omitSecretValues([{ name: 'kafka', facts: [toSettingFact(name, value)] }])[0]?.facts[0]

it.each([
  ['KAFKA_LOG_RETENTION_HOURS', '720'],
  ['KAFKA_CFG_AUTO_CREATE_TOPICS_ENABLE', 'false'],
  ['KAFKA_ADVERTISED_LISTENERS', 'CLIENTS://kafka:9092,HOST://localhost:19092'],
  ['KAFKA_CONTROLLER_QUORUM_VOTERS', '1@kafka:9093'],
  ['KAFKA_HEAP_OPTS', '-Xmx1g'],
  ['ZOO_SERVERS', 'server.1=zk:2888:3888;2181'],
  ['min.insync.replicas', '2'],
  ['compression.type', 'zstd'],
  ['listener.security.protocol.map', 'CLIENTS:SASL_SSL'],
  ['sasl.enabled.mechanisms', 'PLAIN'],
  ['ssl.client.auth', 'required'],
  ['authorizer.class.name', 'org.apache.kafka.metadata.authorizer.StandardAuthorizer'],
  ['tickTime', '2000'],
])('keeps the value of %s', (name, value) => {
  expect(keep(name, value)).toEqual({ name, value })
})

it.each([
  ['listener.name.client.plain.sasl.jaas.config', 'PlainLoginModule required user_admin=hunter2;'],
  ['KAFKA_LISTENER_NAME_CLIENT_PLAIN_SASL_JAAS_CONFIG', 'PlainLoginModule required user_admin="hunter2";'],
  ['listener.name.client.plain.alice', 'hunter2'],
  ['KAFKA_SSL_KEYSTORE_PASSWORD', '123456'],
  ['KAFKA_SSL_KEY_CREDENTIALS', 'hunter2'],
  ['ssl.keystore.key', 'hunter2'],
  ['delegation.token.secret.key', 'hunter2'],
  ['zookeeper.ssl.keystore.password', 'hunter2'],
  ['KAFKA_INTER_BROKER_PASSWORD', 'hunter2'],
  ['KAFKA_CONTROLLER_PW', 'hunter2'],
  ['KAFKA_OPTS', '-Dzookeeper.DigestAuthenticationProvider.superDigest=super:hunter2'],
  ['KAFKA_HEAP_OPTS', '-Xmx1g -Dany=hunter2'],
  ['KAFKA_LISTENERS', 'PLAINTEXT://admin:hunter2@kafka:9092'],
  ['log.shipper.target', 'https://example.com/hunter2'],
  ['rsm.config.aws.secret.access.key', 'hunter2'],
  ['KAFKA_ADMIN', 'hunter2'],
  ['ADMIN', 'hunter2'],
  ['default_admin', 'hunter2'],
])('keeps only the name of %s', (name, value) => {
  expect(keep(name, value)).toEqual({ name, value: null })
})
