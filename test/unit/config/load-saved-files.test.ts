// Configuration files in the encodings and spellings that people use: kdr reads them, or rejects them with the cause.
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeEach, describe, expect, it } from 'vitest'
import { resolveConfiguredStore } from '../../../src/config/backup.ts'
import { loadConfig } from '../../../src/config/load.ts'
import { parseConfig } from '../../../src/config/parse.ts'
import { resolveClusterSettings } from '../../../src/config/resolve-cluster.ts'
import { createTestFolder } from '../../helpers/temp-folder.ts'

let folder = ''
beforeEach(() => {
  folder = createTestFolder('saved')
})

const parse = (text: string) => parseConfig(text, 'kdr.yaml', () => {})
const says = (text: string): string => {
  try {
    parse(text)
  } catch (error) {
    return error instanceof Error ? error.message : ''
  }
  return 'nothing'
}
const request = {
  file: undefined,
  env: { HOME: '/home/me', XDG_CONFIG_HOME: '/none', PW: 'hunter22' },
  cwd: '',
  registerSecrets: () => {},
}
const load = (content: string | Buffer, name = 'kdr.yaml') => {
  writeFileSync(join(folder, name), content)
  return loadConfig({ ...request, cwd: folder })
}
const prod = (more = '') => `clusters:\n  prod:\n    platform: { docker: { project: kafka } }\n${more}`
const resolved = (more: string) => resolveClusterSettings(load(prod(more)), 'prod', request)

describe('reading a configuration file', () => {
  const text = prod('    notes: Grüße\n')
  const swapped = () => Buffer.from(`\uFEFF${text}`, 'utf16le').swap16()
  it.each([
    ['in UTF-16, as PowerShell writes it', () => Buffer.from(`\uFEFF${text}`, 'utf16le')],
    ['in big-endian UTF-16', swapped],
    ['in UTF-16 without a byte-order mark', () => Buffer.from(text, 'utf16le')],
    ['with a byte-order mark and CRLF', () => Buffer.from(`\uFEFF${text.replaceAll('\n', '\r\n')}`)],
    ['with CR line endings', () => Buffer.from(text.replaceAll('\n', '\r'))],
    ['that begins with ---', () => Buffer.from(`# mine\n---\n${text}...\n---\n`)],
  ])('reads a file %s', (_, bytes) => {
    expect(load(bytes()).settings.clusters?.['prod']?.notes).toBe('Grüße')
  })

  it('rejects a file in another encoding, such as Latin-1', () => {
    expect(() => load(Buffer.from(text, 'latin1'))).toThrow('line 4 is not UTF-8 text')
  })

  it('also finds kdr.yml, and fails if both kdr.yml and kdr.yaml exist', () => {
    expect(load(text, 'kdr.yml').path).toBe(join(folder, 'kdr.yml'))
    expect(() => load(text)).toThrow('both exist')
  })

  it.each([
    [`${prod()}---\n${prod()}`, 'kdr.yaml:4 begins a second YAML document'],
    [`\`\`\`yaml\n${prod()}\`\`\`\n`, 'kdr.yaml:1 is Markdown'],
    [prod('    notes: *important*'), 'kdr.yaml:4 text that begins with * is an alias'],
    ['clusters: &a { x: *a }', 'is an alias'],
    [`${prod()}    notes: a\n    notes: b\n`, 'kdr.yaml:5 is not valid YAML (duplicate key)'],
    ['clusters: [{ name: prod }]', 'clusters is a list; write each cluster below its name'],
    [prod().replace('docker:', 'process: { state: s }, docker:'), 'and only one of them'],
    ['default: constructor', 'is not a cluster in this file'],
    ['clusters:\n\tprod: {}\n', 'YAML does not allow tabs for indentation'],
  ])('rejects %j, and explains why', (wrong, cause) => {
    expect(says(wrong)).toContain(cause)
  })

  it('lists the unknown keys, up to 20 of them', () => {
    expect(says(`Default: prod\n${prod().replace('clusters', 'Clusters')}`)).toMatch(
      /Default is not a known key \(did you mean default\?\)\n.*Clusters is not a known key/,
    )
    const many = Array.from({ length: 5000 }, (_, at) => `k${at}: 1`).join('\n')
    expect(says(many)).toMatch(/and 4980 more$/)
  })

  it('accepts YAML merge keys and x- templates', () => {
    const text =
      'x-base: &base\n  platform: { docker: { project: kafka } }\nclusters:\n  prod: { <<: *base, notes: a }\n  test: { <<: *base, x-owner: me }\n'
    expect(parse(text)).toEqual({
      clusters: {
        prod: { platform: { docker: { project: 'kafka' } }, notes: 'a' },
        test: { platform: { docker: { project: 'kafka' } } },
      },
    })
  })

  it('accepts a section at the top whose lines are all commented out', () => {
    expect(parse('default:\nbackup:\n  # store: /backups\nrestore:\nescalation:\n')).toEqual({})
  })

  it('accepts keys without a value', () => {
    expect(parse(prod('    notes:\n    kafka:\n      bootstrap:\n    zookeeper: ""\n'))).toEqual({
      clusters: { prod: { platform: { docker: { project: 'kafka' } }, kafka: {} } },
    })
  })
})

const LOGIN = 'sasl: { mechanism: plain, username: u, password: { env: PW } }'

describe('values in the configuration', () => {
  it.each([
    ['kafka: { bootstrap: "a:1, b:2" }', { bootstrap: ['a:1', 'b:2'] }],
    ['kafka: { bootstrap: a:1 }', { bootstrap: ['a:1'] }],
    ['kafka: { bootstrap: ["CLIENT://a:1"] }', { bootstrap: ['a:1'], tls: null, sasl: null }],
    ['kafka: { bootstrap: "PLAINTEXT://a:1" }', { bootstrap: ['a:1'], tls: null, sasl: null }],
    [
      'kafka: { bootstrap: "SSL://a:1,b:1" }',
      { bootstrap: ['a:1', 'b:1'], tls: { ca: null, cert: null, key: null }, sasl: null },
    ],
    [
      `kafka: { bootstrap: "SASL_SSL://a:1", ${LOGIN} }`,
      { bootstrap: ['a:1'], tls: { ca: null, cert: null, key: null }, sasl: { username: 'u' } },
    ],
    [
      `kafka: { bootstrap: "SASL_PLAINTEXT://a:1", ${LOGIN} }`,
      { bootstrap: ['a:1'], tls: null, sasl: { username: 'u' } },
    ],
    [
      'kafka: { sasl: { mechanism: SCRAM-SHA-512, username: u, password: { env: PW } } }',
      { sasl: { mechanism: 'scram-sha-512', password: 'hunter22' } },
    ],
    ['schemaRegistry: { urls: "http://r:8081" }', { schemaRegistry: { urls: ['http://r:8081'] } }],
    [
      'schemaRegistry: { urls: [https://gateway.example.com/registry/] }',
      { schemaRegistry: { urls: ['https://gateway.example.com/registry'] } },
    ],
    ['connect: { urls: https://connect.example.com }', { connect: { urls: ['https://connect.example.com'] } }],
    ['thresholds: { diskUsed: 80%, roundTripP99: 2 s }', { thresholds: { diskUsed: 0.8, roundTripP99: 2000 } }],
    [
      'zookeeper: { servers: [a:2181, b:2181/kafka] }',
      { zookeeper: ['a:2181', 'b:2181'], zookeeperAccess: { chroot: '/kafka' } },
    ],
    [
      'zookeeper: { servers: "a,b:2182/kafka/prod/" }',
      { zookeeper: ['a:2181', 'b:2182'], zookeeperAccess: { chroot: '/kafka/prod' } },
    ],
    ['zookeeper: { servers: ["a:1/k", "b:1/k"] }', { zookeeper: ['a:1', 'b:1'], zookeeperAccess: { chroot: '/k' } }],
    [
      'zookeeper: { servers: [a:2181] }',
      { zookeeper: ['a:2181'], zookeeperAccess: { chroot: null, tls: null, login: { sasl: null, digest: null } } },
    ],
    [
      'zookeeper: { sasl: { username: u, password: { env: PW } }, tls: {} }',
      {
        zookeeper: [],
        zookeeperAccess: { tls: { ca: null }, login: { sasl: { username: 'u', password: 'hunter22' } } },
      },
    ],
  ])('accepts %s', (written, meant) => {
    expect(resolved(`    ${written}\n`)).toMatchObject(meant)
  })

  it.each([
    ['schemaRegistry: { urls: "r:8081" }', 'expected http://host:port'],
    ['schemaRegistry: { urls: "http://me:secret@r:8081" }', 'expected http://host:port'],
    ['zookeeper: { servers: ["a:1/one", "b:1/two"] }', 'expected one chroot, at the end'],
    [
      'zookeeper: { sasl: { mechanism: GSSAPI, username: u, password: { env: PW } } }',
      'Kerberos (GSSAPI) is not supported',
    ],
    [
      'kafka: { bootstrap: "SASL_SSL://a:1" }',
      'kafka.bootstrap names SASL_SSL, which needs a login: kafka.sasl is missing',
    ],
    ['kafka: { bootstrap: "SASL_PLAINTEXT://a:1", tls: {} }', 'which needs a login'],
    [
      `kafka: { bootstrap: "SASL_PLAINTEXT://a:1", tls: {}, ${LOGIN} }`,
      'names SASL_PLAINTEXT, which has no TLS, but kafka.tls is set',
    ],
    ['kafka: { bootstrap: "PLAINTEXT://a:1", tls: {} }', 'names PLAINTEXT, which has no TLS'],
    [`kafka: { bootstrap: "SSL://a:1", ${LOGIN} }`, 'names SSL, which takes no login, but kafka.sasl is set'],
    ['kafka: { bootstrap: ["SSL://a:1", "PLAINTEXT://b:1"] }', 'names both SSL and PLAINTEXT'],
    ['backup: { store: $HOME/backups }', 'without variables'],
    ['kafka: { sasl: { mechanism: plain, username: 0123, password: { env: PW } } }', 'in quotes'],
  ])('rejects %s, and explains why', (written, cause) => {
    expect(says(prod(`    ${written}\n`))).toContain(cause)
  })

  it('expands a leading ~ in a path', () => {
    const text =
      'backup: { store: ~/backups }\nclusters: { prod: { platform: { kubernetes: { namespace: k, kubeconfig: ~/.kube/config } } } }'
    const config = load(text)
    expect(resolveConfiguredStore(config, 'prod', '/')).toBe('/home/me/backups')
    expect(resolveClusterSettings(config, 'prod', request).platform).toMatchObject({
      kubeconfig: '/home/me/.kube/config',
    })
  })
})

it('treats an empty "tls:" as TLS, not as a plain connection that would expose a password', () => {
  const text =
    'clusters:\n  prod:\n    kafka:\n      bootstrap: a:9093\n      tls:\n        # ca: ca.pem\n    zookeeper:\n      tls:\n'
  const config = { path: '/etc/kdr.yaml', home: null, settings: parseConfig(text, 'kdr.yaml', () => {}) }
  const system = { ca: null, cert: null, key: null }
  expect(resolveClusterSettings(config, 'prod', request)).toMatchObject({
    tls: system,
    zookeeperAccess: { tls: system },
  })
})
