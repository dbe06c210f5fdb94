// Brokers that speak TLS and want a SCRAM login, reached through the tunnel: the certificate is verified against
// the advertised name, whatever was dialled, and nothing passes that it should not.
import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { openKafka } from '../../src/adapters/kafka/open-kafka.ts'
import { openKubeDialer } from '../../src/adapters/kubernetes/network/dial.ts'
import { createSandbox, type KdrSandbox } from '../real/harness.ts'
import { newDeadline, waitForValue } from '../real/waiting.ts'
import { makeService, openTestNamespace, type TestNamespace } from './test-namespace.ts'

const NAMESPACE = 'kdr-tls'
const DOMAIN = `kafka-headless.${NAMESPACE}.svc.cluster.local`
const ADVERTISED = [0, 1, 2].map((pod) => `kafka-${pod}.${DOMAIN}:9092`)
const PASSWORD = randomBytes(12).toString('hex')

let testNamespace: TestNamespace
let sandbox: KdrSandbox
let pki: string
let dialer: ReturnType<typeof openKubeDialer>

const readPem = (name: string): string => readFileSync(path.join(pki, name), 'utf8')
const openssl = (...args: readonly string[]): void => void execFileSync('openssl', args, { cwd: pki, stdio: 'pipe' })

/** An authority that signed the brokers' certificate, and one that did not. */
const createCertificates = (): void => {
  for (const name of ['ca', 'other'])
    openssl(
      'req',
      '-x509',
      '-newkey',
      'rsa:2048',
      '-nodes',
      '-days',
      '2',
      '-subj',
      `/CN=${name}`,
      '-keyout',
      `${name}.key`,
      '-out',
      `${name}.pem`,
    )
  const names = [`*.${DOMAIN}`, `kafka-service.${NAMESPACE}.svc.cluster.local`].map((name) => `DNS:${name}`).join(',')
  writeFileSync(path.join(pki, 'san'), `subjectAltName=${names}\n`)
  openssl('req', '-newkey', 'rsa:2048', '-nodes', '-subj', '/CN=kafka', '-keyout', 'broker.key', '-out', 'broker.csr')
  openssl(
    'x509',
    '-req',
    '-in',
    'broker.csr',
    '-CA',
    'ca.pem',
    '-CAkey',
    'ca.key',
    '-CAcreateserial',
    '-days',
    '2',
    '-extfile',
    'san',
    '-out',
    'broker.pem',
  )
}

/**
 * Three nodes, each broker and controller. The user is there from the first format on: without one, brokers could not
 * log in to each other.
 */
const SCRIPT = `
until getent hosts "$HOSTNAME.${DOMAIN}" > /dev/null; do sleep 1; done
cat > /tmp/server.properties <<END
process.roles=broker,controller
node.id=$((\${HOSTNAME##*-} + 1))
controller.quorum.voters=1@kafka-0.${DOMAIN}:9093,2@kafka-1.${DOMAIN}:9093,3@kafka-2.${DOMAIN}:9093
listeners=SASL_SSL://0.0.0.0:9092,CONTROLLER://0.0.0.0:9093
advertised.listeners=SASL_SSL://$HOSTNAME.${DOMAIN}:9092
listener.security.protocol.map=SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT
controller.listener.names=CONTROLLER
inter.broker.listener.name=SASL_SSL
sasl.enabled.mechanisms=SCRAM-SHA-512
sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512
listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="kdr" password="$PASSWORD";
ssl.keystore.type=PEM
ssl.keystore.location=/secret/broker.pem
ssl.truststore.type=PEM
ssl.truststore.location=/secret/ca.pem
log.dirs=/var/lib/kafka/data
offsets.topic.replication.factor=3
offsets.topic.num.partitions=5
log.cleaner.dedupe.buffer.size=4194304
END
kafka-storage format --ignore-formatted --cluster-id AZLgTb-wRhqDUQ2rV5yJxw --config /tmp/server.properties --add-scram "SCRAM-SHA-512=[name=kdr,password=$PASSWORD]"
exec kafka-server-start /tmp/server.properties
`

const deployment = {
  apiVersion: 'apps/v1',
  kind: 'StatefulSet',
  metadata: { name: 'kafka', namespace: NAMESPACE },
  spec: {
    serviceName: 'kafka-headless',
    replicas: 3,
    podManagementPolicy: 'Parallel',
    selector: { matchLabels: { app: 'kafka' } },
    template: {
      metadata: { labels: { app: 'kafka' } },
      spec: {
        terminationGracePeriodSeconds: 10,
        enableServiceLinks: false,
        // The lab's volumes are root's, and a host path takes no fsGroup.
        securityContext: { runAsUser: 0 },
        containers: [
          {
            name: 'kafka',
            image: 'kdr.local/kafka:4.4.0',
            command: ['bash', '-c', SCRIPT],
            ports: [
              { name: 'kafka', containerPort: 9092 },
              { name: 'controller', containerPort: 9093 },
            ],
            env: [
              { name: 'KAFKA_PROCESS_ROLES', value: 'broker,controller' },
              { name: 'KAFKA_HEAP_OPTS', value: '-Xmx256M' },
              { name: 'PASSWORD', valueFrom: { secretKeyRef: { name: 'kafka', key: 'password' } } },
            ],
            readinessProbe: { tcpSocket: { port: 'kafka' }, periodSeconds: 1 },
            volumeMounts: [
              { name: 'secret', mountPath: '/secret' },
              { name: 'data', mountPath: '/var/lib/kafka/data', subPath: 'data' },
            ],
          },
        ],
        volumes: [{ name: 'secret', secret: { secretName: 'kafka' } }],
      },
    },
    volumeClaimTemplates: [
      {
        metadata: { name: 'data' },
        spec: {
          accessModes: ['ReadWriteOnce'],
          storageClassName: 'standard',
          resources: { requests: { storage: '1Gi' } },
        },
      },
    ],
  },
}

const configure = (): void => {
  mkdirSync(path.join(sandbox.home, 'pki'))
  writeFileSync(path.join(sandbox.home, 'pki', 'ca.pem'), readPem('ca.pem'))
  writeFileSync(path.join(sandbox.home, 'password'), `${PASSWORD}\n`, { mode: 0o600 })
  writeFileSync(
    path.join(sandbox.home, 'kdr.yaml'),
    `clusters:
  secure:
    platform: { kubernetes: { kubeconfig: ${testNamespace.settings.kubeconfig}, namespace: ${NAMESPACE} } }
    kafka:
      tls: { ca: pki/ca.pem }
      sasl: { mechanism: scram-sha-512, username: kdr, password: { file: password } }
`,
  )
}

beforeAll(async () => {
  pki = mkdtempSync(path.join(tmpdir(), 'kdr-pki-'))
  createCertificates()
  testNamespace = await openTestNamespace(NAMESPACE, {})
  sandbox = createSandbox()
  configure()
  dialer = openKubeDialer(testNamespace.client)
  const stringData = {
    'broker.pem': `${readPem('broker.key')}${readPem('broker.pem')}`,
    'ca.pem': readPem('ca.pem'),
    password: PASSWORD,
  }
  await testNamespace.apply({
    apiVersion: 'v1',
    kind: 'Secret',
    metadata: { name: 'kafka', namespace: NAMESPACE },
    stringData,
  })
  const ports = [{ port: 9092 }]
  await testNamespace.apply(
    makeService(NAMESPACE, 'kafka-headless', {
      clusterIP: 'None',
      publishNotReadyAddresses: true,
      selector: { app: 'kafka' },
      ports,
    }),
  )
  await testNamespace.apply(makeService(NAMESPACE, 'kafka-service', { selector: { app: 'kafka' }, ports }))
  await testNamespace.apply(deployment)
  await Promise.all([0, 1, 2].map((pod) => testNamespace.ready(`kafka-${pod}`)))
})

afterAll(async () => {
  dialer.close()
  await testNamespace.remove()
  await sandbox.clear()
  rmSync(pki, { recursive: true, force: true })
})

const kafka = (bootstrap: readonly string[], ca: string, password = PASSWORD) =>
  openKafka({
    bootstrap,
    clientId: 'kdr-test',
    tls: { ca: readPem(ca), cert: null, key: null, rejectUnauthorized: true },
    sasl: { mechanism: 'scram-sha-512', username: 'kdr', password },
    dial: dialer.dial,
    requestTimeout: 5000,
  })

/** What a ping through this client says of the first broker. */
const pingBroker = async (endpoint: string, ca: string, password = PASSWORD) => {
  const client = kafka([endpoint], ca, password)
  try {
    const [ping] = await client.ping([endpoint], newDeadline())
    return ping
  } finally {
    await client.close()
  }
}

describe('TLS and SCRAM through Kubernetes port forwarding', () => {
  it('logs in to every broker under the name that it advertises', async () => {
    const client = kafka([`kafka-service.${NAMESPACE}.svc.cluster.local:9092`], 'ca.pem')
    const view = await waitForValue(
      'three brokers are registered',
      async () => {
        const now = await client.metadata(newDeadline()).catch(() => null)
        return now?.brokers.length === 3 && now
      },
      { timeout: 120_000 },
    )
    expect(view.brokers.map(({ endpoint }) => endpoint).sort()).toEqual(ADVERTISED)
    const pings = await client.ping(ADVERTISED, newDeadline())
    expect(pings.map(({ answer, id }) => [answer, id])).toEqual([1, 2, 3].map((id) => ['ready', id]))
    await client.close()
  })

  it('rejects a certificate from an untrusted CA', async () => {
    expect(await pingBroker(ADVERTISED[0] ?? '', 'other.pem')).toMatchObject({
      answer: 'silent',
      detail: expect.stringMatching(/does not trust its certificate/),
    })
  })

  it('rejects a certificate that does not match the host name', async () => {
    expect(await pingBroker('kafka-0.kafka-headless:9092', 'ca.pem')).toMatchObject({
      answer: 'silent',
      detail: expect.stringContaining('not for kafka-0.kafka-headless'),
    })
  })

  it('reports a rejected login for a wrong password', async () => {
    expect(await pingBroker(ADVERTISED[0] ?? '', 'ca.pem', 'another')).toMatchObject({
      answer: 'ready',
      detail: expect.stringContaining('refused the login'),
    })
  })

  it('diagnoses the cluster from outside Kubernetes, and prints no secret', async () => {
    const diagnose = () =>
      sandbox.kdr([
        'diagnose',
        '--config',
        path.join(sandbox.home, 'kdr.yaml'),
        '--cluster',
        'secure',
        '--output',
        'json',
      ])
    const result = await waitForValue(
      'kdr finds it healthy',
      async () => {
        const now = await diagnose()
        return now.code === 0 && (JSON.parse(now.out) as { verdict: string }).verdict === 'healthy' && now
      },
      { timeout: 120_000 },
    )
    expect(result.out + result.err).not.toContain(PASSWORD)
  })
})
