// The command line as scripts use it: streams, exit codes, errors.
import { spawnSync } from 'node:child_process'
import { readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { EXIT_CODES } from '../../../src/errors.ts'
import { ALL_SCENARIOS } from '../../../src/scenarios/index.ts'
import { createKdrRunner, type KdrRunner } from '../../helpers/kdr.ts'

let kdr: KdrRunner
beforeAll(() => {
  kdr = createKdrRunner()
})
afterAll(() => kdr.remove())

const COMMANDS = [
  'diagnose',
  'recover',
  'show',
  'drill',
  'backup create',
  'backup list',
  'backup show',
  'backup verify',
  'backup restore',
  'backup prune',
  'runs list',
  'runs show',
  'runs resume',
  'doctor',
  'config init',
  'config check',
  'config show',
  'lab up',
  'lab status',
  'lab break',
  'lab down',
  'completion',
  'help',
]

describe('kdr help', () => {
  it.each(COMMANDS)('shows examples and the global options for %s', async (command) => {
    const { code, out, err } = await kdr([...command.split(' '), '--help'])
    expect({ code, err }).toEqual({ code: 0, err: '' })
    expect(out).toContain('Examples:\n  $ ')
    expect(out).toContain('--cluster <name>')
  })

  it('loads at most three files, and nothing from node_modules', () => {
    const script = fileURLToPath(new URL('../../../bin/kdr.js', import.meta.url))
    const traced = spawnSync(process.execPath, [script, '--help'], {
      encoding: 'utf8',
      env: { ...process.env, NODE_DEBUG: 'esm' },
    })
    const loaded = new Set([...traced.stderr.matchAll(/(?:dist|node_modules)\/[^\s'"?]+/g)].map(([file]) => file))
    expect(loaded.size).toBeGreaterThan(0)
    expect(loaded.size, [...loaded].join(', ')).toBeLessThanOrEqual(3)
    expect([...loaded].filter((file) => file.startsWith('node_modules'))).toEqual([])
  })

  it('lists every exit code', async () => {
    const { out } = await kdr(['help', 'exit-codes'])
    for (const { code, means } of Object.values(EXIT_CODES))
      expect(out.replace(/\s+/g, ' ')).toContain(`${code} ${means}`)
    const { out: json } = await kdr(['help', 'exit-codes', '--output', 'json'])
    expect((JSON.parse(json) as { codes: unknown[] }).codes).toHaveLength(Object.keys(EXIT_CODES).length)
  })

  it('accepts a scenario after a command that takes one', async () => {
    const { out } = await kdr(['help', 'recover', 'single-broker'])
    expect(out).toContain('Usage: kdr recover single-broker [options]')
  })

  it('prints the version of package.json', async () => {
    const { version } = JSON.parse(readFileSync(new URL('../../../package.json', import.meta.url), 'utf8')) as {
      version: string
    }
    expect(await kdr(['--version'])).toEqual({ code: 0, out: `${version}\n`, err: '' })
  })
})

describe('an invalid command line', () => {
  const cases: readonly [args: string, says: string][] = [
    ['recver', 'Did you mean recover?'],
    ['diagnose --cluser x', 'Did you mean --cluster?'],
    ['diagnose extra', 'too many arguments'],
    ['drill', "missing required argument 'scenario'"],
    ['recover --broker 2', 'name the scenario, or leave out the flag'],
    ['recover --dry-run --assume-failure', '--assume-failure needs a scenario'],
    ['show', '\n           kdr diagnose\n             says which one fits'],
    ['recover single-brokr', 'did you mean single-broker?'],
    ['recover single-broker --broker 2,3', "one broker's id or name"],
    ['recover single-broker --allow restart,explode', 'explode is not an effect'],
    ['recover single-broker --force G9', 'there is no guard G9'],
    ['recover single-broker --accept-loss orders', 'does not name partitions'],
    ['recover single-broker --accept-loss orders:5-2', 'does not name partitions'],
    ['diagnose --watch 0', 'Write seconds, from 1 to 3600'],
    ['diagnose --watch soon', 'Write seconds, from 1 to 3600'],
    ['drill single-broker --fault kill-two', 'kill-two does not lead to single-broker'],
    ['drill single-broker --simulated --fault oom-broker', 'oom-broker is not possible on'],
    ['drill single-broker --allow restart', 'Allowed choices are lose-data'],
    ['lab break explode', 'there is no fault explode'],
    ['lab up --kafka 2.8', 'Allowed choices are 3.5, 3.9, 4'],
    [
      'lab up --platform docker --with schema-registry,nothing',
      'A lab has no service nothing; the services are schema-registry, kafka-connect',
    ],
    ['lab up --with kafka-connect', 'only a lab in Docker'],
    ['lab up --name ../x', 'is not a valid lab name'],
    ['lab status --name gone', 'there is no lab named gone'],
    ['help nothing', 'no help on nothing'],
    ['completion tcsh', 'no completion for tcsh'],
    ['runs show nothing', 'there is no run nothing'],
    ['runs resume', 'there is no unfinished run'],
    ['diagnose', 'no cluster was named; there is no configuration and no lab'],
    ['diagnose --cluster prod', 'there is no cluster prod'],
    ['diagnose --config gone.yaml', 'there is no configuration file'],
  ]
  it.each(cases)('exits with 2 and one error on stderr: kdr %s', async (args, says) => {
    const { code, out, err } = await kdr(args.split(' '))
    expect({ code, out }).toEqual({ code: 2, out: '' })
    expect(err).toContain(says)
    expect(err.match(/^kdr: /gm)).toHaveLength(1)
  })

  it('is reported as JSON with --output json, even if the arguments cannot be parsed', async () => {
    for (const args of [
      ['diagnose', '--output', 'json'],
      ['diagnose', '--output=json', '--nope'],
    ]) {
      const { code, out, err } = await kdr(args)
      expect({ code, out }).toEqual({ code: 2, out: '' })
      expect(JSON.parse(err)).toMatchObject({ schema: 'kdr/error/1', exitCode: 2 })
    }
    expect(JSON.parse((await kdr(['diagnose'], { KDR_OUTPUT: 'ndjson' })).err)).toMatchObject({ code: 'no-cluster' })
  })

  it.each([
    ['show single-broker --output json', 'has no --output json'],
    ['runs list --output ndjson', 'has no --output ndjson'],
    ['diagnose --watch --output json', '--watch cannot be used with --output json'],
  ])('exits with 2 for an unsupported output format: kdr %s', async (args, says) => {
    const { code, err } = await kdr(args.split(' '))
    expect(code).toBe(2)
    expect((JSON.parse(err) as { message: string }).message).toContain(says)
  })

  it('prints the help on stderr and exits with 2 if it has no command', async () => {
    const { code, out, err } = await kdr([])
    expect({ code, out }).toEqual({ code: 2, out: '' })
    expect(err).toContain('Usage: kdr')
  })
})

describe('kdr config', () => {
  const write = (name: string, text: string): string => {
    const path = join(kdr.home, name)
    writeFileSync(path, text)
    return path
  }
  const secret = 'correct-horse-battery'
  const valid = (password: string) =>
    `clusters:\n  prod:\n    platform: { process: { state: s.json } }\n    kafka:\n      bootstrap: [a:1]\n      sasl: { mechanism: plain, username: kdr, password: ${password} }\n`

  it('writes a valid example that only its owner can read, and never overwrites a file', async () => {
    const path = join(kdr.home, 'new', 'kdr.yaml')
    expect(await kdr(['config', 'init', path])).toMatchObject({ code: 0, out: `${path}\n` })
    expect((statSync(path).mode & 0o777).toString(8)).toBe('600')
    expect(await kdr(['config', 'check', '--config', path])).toMatchObject({ code: 0 })
    expect(await kdr(['config', 'init', path])).toMatchObject({ code: 2 })
  })

  it('exits with 2 from kdr config check if a secret refers to an unset variable', async () => {
    const { code, err } = await kdr(['config', 'check', '--config', write('env.yaml', valid('{ env: NOT_SET }'))])
    expect(code).toBe(2)
    expect(err).toContain('clusters.prod.kafka.sasl.password refers to $NOT_SET, which is not set')
  })

  it('only warns in kdr config check if a configured kubeconfig does not exist on this machine', async () => {
    const path = write(
      'elsewhere.yaml',
      'clusters: { prod: { platform: { kubernetes: { namespace: kafka, kubeconfig: none } } } }\n',
    )
    const { code, out, err } = await kdr(['config', 'check', '--config', path])
    expect({ code, out }).toEqual({ code: 0, out: `${path} is valid: prod (but see 1 warning)\n` })
    expect(err).toMatch(/^warning: clusters\.prod\.platform [\s\S]*none/)
  })

  it('rejects a literal secret and never shows it', async () => {
    const path = write('literal.yaml', valid(secret))
    for (const args of [
      ['config', 'check'],
      ['config', 'show'],
      ['config', 'show', '--output', 'json'],
      ['diagnose', '--cluster', 'prod', '-v'],
      ['doctor'],
    ]) {
      const { code, out, err } = await kdr([...args, '--config', path])
      expect(code).not.toBe(0)
      expect(out + err).not.toContain(secret)
    }
    expect((await kdr(['config', 'check', '--config', path])).err).toContain('must be a reference')
  })

  it('shows the origin of each value, and references to secrets instead of their values', async () => {
    const path = write('good.yaml', valid('{ env: KDR_PW }'))
    const { code, out, err } = await kdr(['config', 'show', '--output', 'json', '--config', path], {
      KDR_PW: secret,
      KDR_CLUSTER: 'prod',
    })
    expect(code).toBe(0)
    expect(out + err).not.toContain(secret)
    const { settings } = JSON.parse(out) as { settings: { path: string; value: unknown; origin: string }[] }
    expect(settings).toContainEqual({ path: 'cluster', value: 'prod', origin: '$KDR_CLUSTER' })
    expect(settings).toContainEqual({ path: 'config', value: path, origin: 'flag' })
    expect(settings).toContainEqual({ path: 'clusters.prod.thresholds.diskUsed', value: 0.8, origin: 'default' })
    expect(settings.find((each) => each.path === 'clusters.prod.kafka.sasl.password.env')?.value).toBe('KDR_PW')
  })

  it('redacts the value of a secret environment variable in an error message', async () => {
    const { err } = await kdr(['diagnose', '--cluster', secret], { MY_TOKEN: secret })
    expect(err).toContain('‹redacted›')
    expect(err).not.toContain(secret)
  })
})

describe('kdr doctor', () => {
  it('checks the machine without a cluster', async () => {
    const { code, out } = await kdr(['doctor', '--output', 'json'])
    const report = JSON.parse(out) as {
      schema: string
      ready: boolean
      findings: { id: string; result: string; required: boolean; fix: string | null }[]
    }
    expect(report.schema).toBe('kdr/doctor/1')
    expect(report.ready).toBe(code === 0)
    expect(report.findings.map(({ id }) => id)).toEqual(
      expect.arrayContaining([
        'node',
        'config',
        'state',
        'java',
        'kafka-source',
        'lab-memory',
        'lab-disk',
        'lab-ports',
        'cluster',
      ]),
    )
    for (const { result, fix } of report.findings) expect(fix === null).toBe(result === 'PASS')
  })

  it('fails if --cluster names an unknown cluster', async () => {
    expect((await kdr(['doctor', '--cluster', 'gone'])).code).toBe(1)
  })

  it('fails if kdr cannot write a journal', async () => {
    writeFileSync(join(kdr.home, 'file'), '')
    const { code, out } = await kdr(['doctor'], { XDG_STATE_HOME: join(kdr.home, 'file', 'state') })
    expect(code).toBe(1)
    expect(out.replace(/\s+/g, ' ')).toContain('without a journal, kdr starts no recovery')
  })
})

describe('the kdr executable', () => {
  it.each(['18.20.4', '24.24.0', '25.9.0'])(
    'exits with 2 on Node %s, and names the version that it needs',
    (version) => {
      const script = fileURLToPath(new URL('../../../bin/kdr.js', import.meta.url))
      const fake = `Object.defineProperty(process.versions, 'node', { value: '${version}' })`
      const { status, stderr } = spawnSync(
        process.execPath,
        ['--import', `data:text/javascript,${encodeURIComponent(fake)}`, script, '--help'],
        {
          encoding: 'utf8',
        },
      )
      expect(status).toBe(2)
      expect(stderr).toMatch(/needs Node 26 .*this is Node /)
    },
  )
})

it.each(ALL_SCENARIOS)(
  'prints the runbook of $id with kdr show --offline, without a cluster',
  async ({ id, title }) => {
    const { code, out, err } = await kdr(['show', id, '--offline'])
    expect({ code, err }).toEqual({ code: 0, err: '' })
    expect(out.startsWith(`# ${title}\n`)).toBe(true)
    expect(out.match(/^## \d+\. /gm)?.length).toBeGreaterThan(2)
  },
)

it('shows both the progress timeout and the verification timeout of a restore in kdr show -v', async () => {
  const { out } = await kdr(['show', 'complete-loss', '--offline', '-v'])
  expect(out.replaceAll(/\s+/g, ' ')).toContain('without progress, or 5 min while it checks the result')
})

describe('flags that apply to some scenarios only', () => {
  it.each([
    [
      'recover single-broker --backup latest',
      '--backup applies to schema-registry, complete-loss, topic, offsets only',
    ],
    ['recover multi-broker --gone 3,/data/kafka', '--gone /data/kafka is not a broker'],
    ['recover single-broker --offsets mapped', '--offsets applies to complete-loss only'],
    ['recover topic orders,payments', 'orders,payments is not the name of a topic'],
    ['recover topic orders --first orders', '--first applies to complete-loss only'],
    ['recover complete-loss --workers 2', '--workers needs --in-cluster'],
    ['recover complete-loss --image kdr', '--image needs --in-cluster'],
    ['recover complete-loss --broker 1', '--broker applies to single-broker, disk-full, partitions only'],
    ['recover complete-loss --gone ,', 'Write broker ids'],
    ['recover complete-loss --accept-loss everything', 'does not name partitions'],
  ])('are rejected with exit code 2 in kdr %s', async (line, says) => {
    const { code, err } = await kdr(line.split(' '))
    expect({ code, err }).toEqual({ code: 2, err: expect.stringContaining(says) })
  })
})

it('shows source files instead of bundled files in the stack trace of -v', async () => {
  const { err } = await kdr(['config', 'check', '--config', '/dev/null/kdr.yaml', '-v'])
  expect(err).toMatch(/ \(src\/config\/load\.ts:\d+:\d+\)/)
  expect(err).not.toContain('dist/')
})
