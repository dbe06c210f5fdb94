import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeEach, describe, expect, it } from 'vitest'
import { readBackupSecrets, resolveBackupSettings, resolveConfiguredStore } from '../../../src/config/backup.ts'
import { type ConfigRequest, loadConfig, resolveStateDir } from '../../../src/config/load.ts'
import { parseConfig } from '../../../src/config/parse.ts'
import { resolveClusterSettings } from '../../../src/config/resolve-cluster.ts'
import { KNOWN_CONFIG_KEYS } from '../../../src/config/schema.ts'
import { EXAMPLE_CONFIG } from '../../../src/config/templates.ts'
import { createRedactor } from '../../../src/engine/redact.ts'
import { KdrError } from '../../../src/errors.ts'
import { createTestFolder } from '../../helpers/temp-folder.ts'

let folder = ''
let learned: string[] = []

beforeEach(() => {
  folder = createTestFolder('config')
  learned = []
})

const learn = (secrets: readonly string[]) => void learned.push(...secrets)
const parse = (text: string) => parseConfig(text, 'kdr.yaml', learn)
const request = (env: Record<string, string>, file?: string): ConfigRequest => ({
  file,
  env,
  cwd: folder,
  registerSecrets: learn,
})

const thrown = (work: () => unknown): KdrError => {
  try {
    work()
  } catch (error) {
    if (error instanceof KdrError) return error
    throw error
  }
  throw new Error('nothing was thrown')
}

const cluster = (lines: string): string => `clusters:\n  prod:\n    platform: { process: { state: s.json } }\n${lines}`

describe('validating and resolving the configuration', () => {
  const cases: readonly [text: string, says: string][] = [
    [
      cluster('    kafka: { bootstrp: [a:1] }'),
      'kdr.yaml:4 clusters.prod.kafka.bootstrp is not a known key (did you mean bootstrap?)',
    ],
    [cluster('    kafka: { bootstrap: [nowhere] }'), 'clusters.prod.kafka.bootstrap.0 expected host:port'],
    [cluster('    kafka: { bootstrap: { a: 1 } }'), 'clusters.prod.kafka.bootstrap expected a list of host:port'],
    [
      cluster('    stability: { interval: soon }'),
      'clusters.prod.stability.interval expected a duration such as 60s or 5m',
    ],
    [cluster('    thresholds: { diskUsed: 80 }'), 'clusters.prod.thresholds.diskUsed expected a number from 0 to 1'],
    [
      cluster('    kafka: { sasl: { mechanism: scram, username: u, password: { env: X } } }'),
      'expected one of plain, scram-sha-256, scram-sha-512',
    ],
    ['clusters:\n  prod:\n    kafka: {}', 'clusters.prod.platform is missing'],
    [
      'clusters:\n  prod:\n    platform: { docker: { project: x }, process: { state: s } }',
      'clusters.prod.platform expected one of process, docker, kubernetes',
    ],
    ['clusters:\n  prod:\n    platform: {}', 'clusters.prod.platform expected one of process, docker, kubernetes'],
    [
      'clusters:\n  prod:\n    platform: { dokcer: {} }',
      'clusters.prod.platform.dokcer is not a known key (did you mean docker?)',
    ],
    ['clusters:\n  prod:\n    platform: { kubernetes: {} }', 'clusters.prod.platform.kubernetes.namespace is missing'],
    [
      'clusters:\n  prod:\n    platform: { kubernetes: { namespace: kafka, selectors: { brokr: a=b } } }',
      'selectors.brokr is not a known key (did you mean broker?)',
    ],
    [`defualt: prod\n${cluster('')}`, 'kdr.yaml:1 defualt is not a known key (did you mean default?)'],
    [`default: prd\n${cluster('')}`, 'kdr.yaml:1 default is not a cluster in this file (did you mean prod?)'],
    ['backup: { stroe: /x }', 'kdr.yaml:1 backup.stroe is not a known key (did you mean store?)'],
    ['backup: { s3: { sse: { kind: none } } }', 'backup.s3.sse.kind expected AES256 or aws:kms'],
    [
      'backup: { encryption: { recipients: [AGE-SECRET-KEY-1X] } }',
      'backup.encryption.recipients.0 expected an age recipient, age1…',
    ],
    ['backup: { encryption: { passphrase: hunter2 } }', 'backup.encryption.passphrase must be a reference'],
    ['backup: { keep: { full: 0 } }', 'backup.keep.full expected a whole number, 1 or more'],
    [
      cluster('    backup: { keep: { dasy: 3 } }'),
      'clusters.prod.backup.keep.dasy is not a known key (did you mean days?)',
    ],
    [
      cluster('    applications: [{ name: a, helth: http://a/ }]'),
      'clusters.prod.applications.0.helth is not a known key (did you mean health?)',
    ],
    [cluster('    applications: [{ health: http://a/ }]'), 'clusters.prod.applications.0.name is missing'],
    [
      cluster('    applications: [{ name: a, health: a:80 }]'),
      'clusters.prod.applications.0.health.0 expected http://host:port/path',
    ],
    [cluster('    event: { url: http://a/ }'), 'clusters.prod.event.topic is missing'],
    [
      cluster('    event: { url: "http://me:hunter22@a/", topic: t }'),
      'clusters.prod.event.url expected http://host:port/path, without a login in it',
    ],
    [
      cluster('    deployment: $HOME/kafka'),
      'clusters.prod.deployment.0 expected a file or folder of the deployment without variables',
    ],
    ['clusters: [', 'kdr.yaml:1 is not valid YAML'],
  ]
  it.each(cases)('names the place and the problem in the error for %j', (text, says) => {
    const error = thrown(() => parse(text))
    expect(error.message).toContain(says)
    expect(error.exit).toBe('usage')
  })

  it('resolves the platform, with absolute paths', () => {
    const docker =
      'clusters:\n  prod:\n    platform: { docker: { project: kafka, host: "ssh://ops@host", files: [compose.yml] } }'
    writeFileSync(join(folder, 'kdr.yaml'), docker)
    expect(resolveClusterSettings(loadConfig(request({})), 'prod', request({})).platform).toEqual({
      kind: 'docker',
      project: 'kafka',
      host: 'ssh://ops@host',
      context: null,
      files: [join(folder, 'compose.yml')],
    })
    const kubernetes =
      'clusters:\n  prod:\n    platform: { kubernetes: { namespace: kafka, kubeconfig: kc, context: c, selectors: { broker: a=b } } }'
    writeFileSync(join(folder, 'kdr.yaml'), kubernetes)
    expect(resolveClusterSettings(loadConfig(request({})), 'prod', request({})).platform).toEqual({
      kind: 'kubernetes',
      namespace: 'kafka',
      kubeconfig: join(folder, 'kc'),
      context: 'c',
      selectors: { broker: 'a=b' },
    })
  })

  it('accepts the deployment files and applications for a cluster rebuild either as a string or as a list', () => {
    const rebuild = (text: string) => {
      writeFileSync(join(folder, 'kdr.yaml'), cluster(text))
      return resolveClusterSettings(loadConfig(request({})), 'prod', request({})).rebuild
    }
    expect(rebuild('')).toEqual({ deployment: [], applications: [], event: null })
    expect(rebuild('    deployment: kafka.yaml\n    applications: billing, shop')).toEqual({
      deployment: [join(folder, 'kafka.yaml')],
      applications: [
        { name: 'billing', health: [] },
        { name: 'shop', health: [] },
      ],
      event: null,
    })
    const whole =
      '    deployment: [/a, b]\n    applications: [x, { name: y, health: ["http://y/health?full=1", http://y/ready/] }]\n    event: { url: http://y/events, topic: t }'
    expect(rebuild(whole)).toEqual({
      deployment: ['/a', join(folder, 'b')],
      applications: [
        { name: 'x', health: [] },
        { name: 'y', health: ['http://y/health?full=1', 'http://y/ready/'] },
      ],
      event: { url: 'http://y/events', topic: 't' },
    })
  })

  it('reports all errors at once', () => {
    expect(
      thrown(() => parse(cluster('    notes: 5\n    stability: { interval: 5 }'))).message.split('\n'),
    ).toHaveLength(2)
  })
})

describe('a secret written directly in the configuration', () => {
  it.each([
    ['as the password', cluster('    kafka: { sasl: { mechanism: plain, username: u, password: hunter22 } }')],
    ['as a number', cluster('    kafka: { sasl: { mechanism: plain, username: u, password: 22222222 } }')],
    [
      'under a misspelt key',
      cluster('    kafka: { sasl: { mechanism: plain, username: u, passwrod: {env: X}, password_: hunter22 } }'),
    ],
    ['inside a list', cluster('    secrets: [hunter22]')],
  ])('rejects a secret %s, and keeps it out of the error', (_, text) => {
    const error = thrown(() => parse(text))
    expect(error.message).not.toMatch(/hunter22|22222222/)
    expect(learned.join()).toMatch(/hunter22|22222222/)
  })

  it('keeps the secret out of a YAML syntax error', () => {
    expect(thrown(() => parse('password: "hunter22\nother: *hunter22')).message).not.toContain('hunter22')
  })
})

describe('references to secrets and files in the configuration', () => {
  const text = (reference: string) =>
    cluster(`    kafka: { bootstrap: [a:1], sasl: { mechanism: plain, username: u, password: ${reference} } }`)
  const load = (reference: string, env: Record<string, string>) => {
    writeFileSync(join(folder, 'kdr.yaml'), text(reference))
    return resolveClusterSettings(loadConfig(request(env)), 'prod', request(env))
  }

  it('reads a secret from an environment variable, and registers it for redaction', () => {
    expect(load('{ env: PW }', { PW: 'hunter22' }).sasl).toMatchObject({ password: 'hunter22' })
    expect(learned).toContain('hunter22')
  })

  it('reads a secret from a file next to the configuration, without its trailing newline', () => {
    writeFileSync(join(folder, 'pw'), 'hunter22\n')
    expect(load('{ file: pw }', {}).sasl).toMatchObject({ password: 'hunter22' })
  })

  it('names a reference that cannot be resolved in the error', () => {
    expect(thrown(() => load('{ env: PW }', {})).message).toBe(
      'clusters.prod.kafka.sasl.password refers to $PW, which is not set',
    )
    expect(thrown(() => load('{ file: pw }', {})).message).toContain('cannot be read')
  })

  it('resolves paths relative to the configuration file', () => {
    expect(load('{ env: PW }', { PW: 'hunter22' }).platform).toEqual({ kind: 'process', state: join(folder, 's.json') })
  })
})

describe('finding the configuration file', () => {
  it('prefers --config, then $KDR_CONFIG, then ./kdr.yaml, then the home folder', () => {
    for (const name of ['flag', 'env', 'kdr']) writeFileSync(join(folder, `${name}.yaml`), '{}')
    const env = { KDR_CONFIG: 'env.yaml', XDG_CONFIG_HOME: join(folder, 'none') }
    expect(loadConfig(request(env, 'flag.yaml')).path).toBe(join(folder, 'flag.yaml'))
    expect(loadConfig(request(env)).path).toBe(join(folder, 'env.yaml'))
    expect(loadConfig(request({})).path).toBe(join(folder, 'kdr.yaml'))
    rmSync(join(folder, 'kdr.yaml'))
    expect(loadConfig(request({ XDG_CONFIG_HOME: join(folder, 'none') })).path).toBeNull()
  })

  it('fails if an explicitly named file does not exist', () => {
    expect(thrown(() => loadConfig(request({}, 'gone.yaml'))).code).toBe('config-not-found')
  })

  it('works without a file if HOME is not a folder, as for system accounts', () => {
    expect(loadConfig(request({ HOME: '/dev/null' })).path).toBeNull()
  })

  it('puts the state folder under XDG_STATE_HOME, or else under ~/.local/state', () => {
    expect(resolveStateDir({ XDG_STATE_HOME: '/s', HOME: '/h' })).toBe('/s/kdr')
    expect(resolveStateDir({ HOME: '/h' })).toBe('/h/.local/state/kdr')
  })
})

describe('the example configuration', () => {
  it('is valid as shipped', () => {
    expect(parse(EXAMPLE_CONFIG)).toEqual({})
  })

  it('is valid with every line uncommented', () => {
    const all = EXAMPLE_CONFIG.split('\n')
      .map((line) => line.replace(/^( *)# (?=(default: |backup:|escalation:|steps:| {2}|prod:))/, '$1'))
      .join('\n')
    const settings = parse(all)
    expect(settings.default).toBe('prod')
    expect(Object.keys(settings.backup ?? {})).toEqual(['store', 's3', 'gcs', 'azure', 'encryption', 'keep', 'protect'])
    expect(settings.escalation?.levels.map(({ role }) => role)).toEqual(['DevOps engineer', 'VP Engineering'])
    expect(Object.keys(settings.clusters?.['prod'] ?? {})).toEqual([
      'platform',
      'kafka',
      'rebuildLogin',
      'zookeeper',
      'connect',
      'schemaRegistry',
      'thresholds',
      'readiness',
      'prometheus',
      'objectives',
      'stallTimeout',
      'stability',
      'deployment',
      'applications',
      'event',
      'scramUsers',
      'backup',
      'restore',
      'notes',
    ])
  })

  it('mentions every setting of a cluster, and so does the manual', () => {
    const manual = ['configuration', 'secured-clusters', 'own-steps']
      .map((page) => readFileSync(new URL(`../../../docs/reference/${page}.md`, import.meta.url), 'utf8'))
      .join()
    for (const [path, keys] of Object.entries(KNOWN_CONFIG_KEYS))
      for (const key of path.startsWith('clusters.') && !/\.(?:backup|escalation)/.test(path) ? keys : []) {
        expect(EXAMPLE_CONFIG, `${path}.${key}`).toMatch(new RegExp(`\\b${key}\\b`))
        expect(manual, `${path}.${key}`).toMatch(new RegExp(`\\b${key}\\b`))
      }
  })
})

describe('the backup settings', () => {
  const settings = (text: string, name: string | null) => {
    writeFileSync(join(folder, 'kdr.yaml'), text)
    const config = loadConfig(request({}))
    return {
      of: { ...resolveBackupSettings(config, name), store: resolveConfiguredStore(config, name, '/elsewhere') },
      secrets: (env: Record<string, string>) => readBackupSecrets(config, name, request(env)),
    }
  }

  it("lets a cluster's settings override the global settings, key by key", () => {
    const text = `backup: { store: backups, keep: { days: 30 }, s3: { region: eu } }\n${cluster('    backup: { store: "s3://bucket/prod/" }\n')}`
    expect(settings(text, 'prod').of).toMatchObject({
      store: 's3://bucket/prod',
      keep: { days: 30, full: null },
      s3: { region: 'eu' },
    })
    expect(settings(text, null).of.store).toBe(join(folder, 'backups'))
  })

  it('has no default store', () => {
    expect(settings('{}', null).of).toMatchObject({ store: null, recipients: [], keep: { days: null, full: null } })
  })

  it('reads encryption keys by reference, and redacts every line of a key', () => {
    writeFileSync(join(folder, 'key'), '# created\nAGE-SECRET-KEY-1ABC\n')
    const { secrets } = settings('backup: { encryption: { identity: { file: key }, passphrase: { env: PASS } } }', null)
    expect(secrets({ PASS: 'horse' })).toEqual({ identity: '# created\nAGE-SECRET-KEY-1ABC', passphrase: 'horse' })
    expect(learned).toContain('horse')
    expect(createRedactor(learned)('cannot use AGE-SECRET-KEY-1ABC')).toBe('cannot use ‹redacted›')
    expect(thrown(() => secrets({})).message).toContain(
      'backup.encryption.passphrase refers to $PASS, which is not set',
    )
  })
})
