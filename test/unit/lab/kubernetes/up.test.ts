// The namespace of a drill on Kubernetes: kdr creates it only in a cluster that is marked disposable.
import { execFileSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { createServer, type Server } from 'node:https'
import path from 'node:path'
import type { V1StatefulSet } from '@kubernetes/client-node'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { buildLabManifests, startNamespaceLab } from '../../../../src/lab/kubernetes/up.ts'
import { listenOnLoopback } from '../../../helpers/local-server.ts'
import { createTestFolder } from '../../../helpers/temp-folder.ts'

describe('creating the Kubernetes namespace of a drill', () => {
  let folder = ''
  let server: Server
  let asked: string[] = []
  type Answer = { readonly status: number; readonly body: unknown }
  let answer: Answer | ((method: string, url: string) => Answer)

  beforeEach(async () => {
    asked = []
    folder = createTestFolder('context')
    const [key, cert] = ['key.pem', 'cert.pem'].map((name) => path.join(folder, name)) as [string, string]
    const subject = ['-subj', '/CN=127.0.0.1', '-addext', 'subjectAltName=IP:127.0.0.1']
    execFileSync(
      'openssl',
      [
        'req',
        '-x509',
        '-newkey',
        'ec',
        '-pkeyopt',
        'ec_paramgen_curve:prime256v1',
        '-nodes',
        '-days',
        '1',
        '-keyout',
        key,
        '-out',
        cert,
        ...subject,
      ],
      { stdio: 'ignore' },
    )
    server = createServer({ key: readFileSync(key), cert: readFileSync(cert) }, (request, response) => {
      asked.push(`${request.method} ${request.url}`)
      const { status, body } = typeof answer === 'function' ? answer(request.method ?? '', request.url ?? '') : answer
      response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(body))
    })
    const at = `https://127.0.0.1:${await listenOnLoopback(server)}`
    writeFileSync(
      path.join(folder, 'config'),
      JSON.stringify({
        'current-context': 'the-company',
        contexts: [{ name: 'the-company', context: { cluster: 'c', user: 'u' } }],
        clusters: [{ name: 'c', cluster: { server: at, 'certificate-authority': cert } }],
        users: [{ name: 'u', user: { token: 't' } }],
      }),
    )
  })
  afterEach(() => {
    server.closeAllConnections()
    server.close()
  })

  const up = () =>
    startNamespaceLab({
      env: { KUBECONFIG: path.join(folder, 'config') },
      kafka: '4',
      images: [],
      services: [],
      progress: () => {},
      signal: AbortSignal.timeout(20_000),
    })
  const namespace = (metadata: object) => ({
    status: 200,
    body: { apiVersion: 'v1', kind: 'Namespace', metadata: { name: 'default', ...metadata } },
  })

  it.each([
    ['has no kdr.dev/disposable label', namespace({})],
    ['has kdr.dev/disposable only as an annotation', namespace({ annotations: { 'kdr.dev/disposable': 'true' } })],
    ['has kdr.dev/disposable set to false', namespace({ labels: { 'kdr.dev/disposable': 'false' } })],
    ['is forbidden to kdr', { status: 403, body: { kind: 'Status', message: 'forbidden' } }],
    ['cannot be read because of a server error', { status: 500, body: { kind: 'Status', message: 'etcd' } }],
  ])('refuses, and names the context, if the default namespace %s', async (_, said) => {
    answer = said
    await expect(up()).rejects.toMatchObject({
      code: 'not-disposable',
      exit: 'refused',
      message: expect.stringContaining('the-company'),
    })
    expect(asked).toEqual(['GET /api/v1/namespaces/default'])
  })

  it('removes the namespace again if an image cannot be pulled, and suggests --image', async () => {
    const kinds = { Namespace: false, Service: true, PodDisruptionBudget: true, StatefulSet: true }
    const resources = Object.entries(kinds).map(([kind, namespaced]) => ({
      kind,
      name: `${kind.toLowerCase()}s`,
      namespaced,
      verbs: ['create'],
    }))
    const set = { metadata: { name: 'kafka' }, spec: { replicas: 3 }, status: { readyReplicas: 0 } }
    const waiting = { reason: 'ErrImagePull', message: 'apache/kafka:4.4.0 not found' }
    const pod = {
      metadata: { name: 'kafka-0' },
      status: { containerStatuses: [{ restartCount: 0, state: { waiting } }] },
    }
    let left = 2
    answer = (method, url) => {
      if (method === 'DELETE' && url.endsWith('/pods')) return { status: 200, body: {} }
      if (method === 'DELETE') {
        left -= 1
        return left > 0 ? { status: 200, body: {} } : { status: 404, body: { kind: 'Status', message: 'not found' } }
      }
      if (method === 'POST') return { status: 201, body: {} }
      if (url === '/api/v1/namespaces/default') return namespace({ labels: { 'kdr.dev/disposable': 'true' } })
      if (!url.includes('/namespaces/')) return { status: 200, body: { kind: 'APIResourceList', resources } }
      if (url.includes('statefulsets')) return { status: 200, body: { items: [set] } }
      return { status: 200, body: { items: url.includes('/pods') ? [pod] : [] } }
    }
    await expect(up()).rejects.toMatchObject({
      code: 'image-missing',
      message: expect.stringContaining('apache/kafka:4.4.0'),
      hint: expect.stringContaining('--image'),
    })
    const made = asked
      .filter((each) => each.startsWith('POST'))
      .map((each) => /namespaces\/(kdr-drill-\w+)/.exec(each)?.[1])
    // The namespace first, then everything else in it.
    expect([made[0], new Set(made.slice(1)).size]).toEqual([undefined, 1])
    expect(asked.filter((each) => each.startsWith('DELETE'))).toEqual(
      ['', '/pods', ''].map((rest) => `DELETE /api/v1/namespaces/${made[1]}${rest}`),
    )
  })
})

describe('the manifests of a drill', () => {
  const wanted = (kafka: '3.5' | '3.9' | '4', images: readonly string[] = []) =>
    buildLabManifests({ kafka, namespace: 'kdr-drill-1', images, services: ['schema-registry'] })
  const imagesOf = (...request: Parameters<typeof wanted>) =>
    wanted(...request)
      .filter(({ kind }) => kind === 'StatefulSet' || kind === 'Deployment')
      .map((set) => (set as V1StatefulSet).spec?.template.spec?.containers[0]?.image)

  it('uses the manifests of deploy/ in one namespace, with small resource requests and no required anti-affinity', () => {
    const objects = wanted('4')
    expect(objects.map(({ kind }) => kind)).not.toContain('Namespace')
    expect(new Set(objects.map(({ metadata }) => metadata?.namespace))).toEqual(new Set(['kdr-drill-1']))
    const kafka = objects.find(
      ({ kind, metadata }) => kind === 'StatefulSet' && metadata?.name === 'kafka',
    ) as V1StatefulSet
    const pod = kafka.spec?.template.spec
    expect(pod?.containers[0]?.resources?.requests).toEqual({ cpu: '10m', memory: '256Mi' })
    const env = new Map(pod?.containers[0]?.env?.map(({ name, value }) => [name, value]))
    expect([env.get('KAFKA_HEAP_OPTS'), env.get('KAFKA_PROCESS_ROLES')]).toEqual(['-Xmx256M', 'broker'])
    expect(pod?.containers[0]?.env?.length).toBe(env.size)
    expect(pod?.affinity?.podAntiAffinity?.requiredDuringSchedulingIgnoredDuringExecution).toBeUndefined()
  })

  it('uses the images of deploy/ in the requested version, or the images that the user gives', () => {
    expect(imagesOf('4')).toEqual(['apache/kafka:4.4.0', 'apache/kafka:4.4.0', 'confluentinc/cp-schema-registry:7.5.3'])
    expect(imagesOf('3.9')).toEqual([
      'apache/kafka:3.9.2',
      'apache/kafka:3.9.2',
      'confluentinc/cp-schema-registry:7.5.3',
    ])
    expect(imagesOf('3.5', ['in.house/kafka:9'])).toEqual([
      'in.house/kafka:9',
      'in.house/kafka:9',
      'confluentinc/cp-schema-registry:7.5.3',
    ])
    const mirror = ['m/cp-kafka:7', 'm/cp-zookeeper:7', 'm/cp-schema-registry:7']
    expect(imagesOf('3.5', mirror)).toEqual(['m/cp-zookeeper:7', 'm/cp-kafka:7', 'm/cp-schema-registry:7'])
    expect(imagesOf('4', ['m/cp-kafka:8'])).toEqual([
      'm/cp-kafka:8',
      'm/cp-kafka:8',
      'confluentinc/cp-schema-registry:7.5.3',
    ])
  })
})
