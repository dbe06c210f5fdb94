// Every module that kdr loads on demand is used once through bin/kdr.js, here without a broker: on files, a simulated
// cluster, a cluster that is down, and servers of this test. If the last test names a module, add a command that uses
// it.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { writeDockerLab } from '../../src/lab/docker/lab-file.ts'
import { findClosedAddress } from '../helpers/closed-address.ts'
import { writeDeadCluster } from '../helpers/dead-cluster.ts'
import { createFakeMachine } from '../helpers/fake-machine.ts'
import { createKdrRunner } from '../helpers/kdr.ts'
import { UNFINISHED_RUNS, unpackReleasedSamples } from '../released/release-samples.ts'
import {
  createModuleTracer,
  LAZY_MODULES,
  listLazyPackages,
  MODULES_NEEDING_BROKERS,
  MODULES_NEEDING_PAIR,
} from './on-demand.ts'
import { type BundledKdr, PACKAGE_CHECKS } from './packages.ts'

const around = createFakeMachine()
const { home } = around
const kdr = createKdrRunner(home)
const tracer = createModuleTracer(home)
const env = { ...around.env, ...tracer.env, AWS_EC2_METADATA_DISABLED: 'true', COLUMNS: '200' }
/** With its own ssh first. */
const PATH = `${join(home, 'bin')}:${process.env['PATH']}`
const binary: BundledKdr = { home, env, run: (line, more) => kdr(line.split(' '), { ...env, PATH, ...more }) }
const KILLED = UNFINISHED_RUNS['7d68559'].run
const IN_PODS = '--cluster pods --in-cluster --workers 2 --image kdr:1 --claim backups'
const CONFIG = '--config=kdr.test.yaml'

beforeAll(async () => {
  const closed = await findClosedAddress()
  const samples = unpackReleasedSamples('7d68559')
  for (const folder of ['backups', 'unsealed'])
    cpSync(join(samples.folder, folder), join(home, folder), { recursive: true })
  cpSync(join(samples.folder, 'survey.json'), join(home, 'survey.json'))
  cpSync(join(samples.folder, 'runs'), join(home, 'kdr', 'runs'), { recursive: true })
  samples.remove()
  writeDeadCluster(home, Number(closed.split(':')[1]))
  mkdirSync(join(home, 'kdr', 'labs', 'dead'), { recursive: true })
  writeDeadCluster(join(home, 'kdr', 'labs', 'dead'), Number(closed.split(':')[1]))
  mkdirSync(join(home, 'kdr', 'labs', 'box'))
  const lab = {
    name: 'box',
    project: 'kdr-box',
    host: null,
    context: null,
    kafka: '4.0.0',
    mode: 'kraft',
    settingUp: null,
  } as const
  writeDockerLab(join(home, 'kdr', 'labs', 'box', 'lab.json'), {
    ...lab,
    files: ['compose.yaml'],
    bootstrap: [closed],
    zookeeper: [],
  })
  await around.kubernetes([['kafka', { app: 'kafka' }]], { labels: { kafka: { 'kdr.dev/disposable': 'true' } } })
  await around.docker([['shop', ['KAFKA_BROKER_ID=1', 'KAFKA_ZOOKEEPER_CONNECT=zk:2181']]])
  mkdirSync(join(home, 'bin'))
  writeFileSync(join(home, 'bin', 'ssh'), '#!/bin/sh\necho "no such host in this test" >&2\nexit 255\n', {
    mode: 0o755,
  })
  // The released run was on a cluster of this name.
  writeFileSync(join(home, 'rel.yaml'), 'clusters: { rel: { platform: { process: { state: lab.json } } } }')
  const clusters = {
    down: { platform: { process: { state: 'lab.json' } }, prometheus: { url: `http://${closed}` } },
    pods: { platform: { kubernetes: { namespace: 'kafka' } } },
    containers: { platform: { docker: { project: 'shop' } }, kafka: { bootstrap: [closed] } },
    hosts: {
      platform: { hosts: { ssh: ['127.0.0.1'] } },
      kafka: { bootstrap: [closed] },
      zookeeper: { servers: [closed] },
    },
    managed: { kafka: { bootstrap: [closed] }, schemaRegistry: { urls: [`http://${closed}`] } },
  }
  const steps = [{ title: 'Call the desk', before: 'run', scenarios: 'restore', effect: 'notify', command: ['true'] }]
  const pairs = { shop: { clusters: { a: 'managed', b: 'containers' }, mirror: 'manual' } }
  const escalation = { levels: [{ role: 'on call', contacts: ['desk 7'] }] }
  writeFileSync(
    join(home, 'kdr.test.yaml'),
    JSON.stringify({ default: 'down', backup: { store: 'backups' }, escalation, steps, clusters, pairs }),
  )
})
afterAll(() => around.close())

/** `words` show that the command got as far as it can here. */
const COMMANDS: readonly (readonly [line: string, code: number, words: string])[] = [
  ['help exit-codes', 0, 'succeeded and verified'],
  ['completion bash', 0, 'COMP_WORDS'],
  ['config init --example', 0, 'config.yaml'],
  [`config check ${CONFIG}`, 0, 'is valid'],
  [`config show ${CONFIG}`, 0, 'backup.store'],
  [`config steps restore ${CONFIG}`, 0, '+ call-the-desk'],
  ['config schema', 0, 'draft-07'],
  [`contacts ${CONFIG}`, 0, 'desk 7'],
  [`objectives ${CONFIG}`, 0, 'Recovery time; its target is the RTO'],
  [`doctor ${CONFIG}`, 1, 'Node.js'],
  [`diagnose ${CONFIG} --cluster containers --timeout 30s`, 7, 'Cluster: containers (docker'],
  [`diagnose ${CONFIG} --cluster hosts --timeout 30s`, 7, 'no such host in this test'],
  [`diagnose ${CONFIG} --cluster managed`, 7, 'kdr failover shop'],
  [`show multi-broker ${CONFIG}`, 0, 'Filled in for cluster **down**'],
  ['show missing-objects --offline', 0, '# Missing Kubernetes objects'],
  ['show disk-full --offline', 0, '# Disk full'],
  ['show partitions --offline', 0, '# Stuck partitions'],
  ['show zookeeper --offline', 0, '# ZooKeeper'],
  ['show single-broker --offline', 0, 'Start the broker'],
  ['show schema-registry --offline', 0, 'Test the schemas'],
  ['show complete-loss --offline', 0, 'Restore the records'],
  ['show topic --offline', 0, 'Recreate the topic'],
  ['show offsets --offline', 0, 'Set the offsets'],
  [`recover ${CONFIG} --cluster managed`, 7, 'NOT RECOVERED: kdr sees too little'],
  [`recover single-broker ${CONFIG} --cluster managed`, 5, 'prints the steps to do by hand'],
  [`recover complete-loss ${CONFIG} --cluster managed --dry-run --assume-failure`, 0, 'SIMULATED CLUSTER'],
  [`recover complete-loss ${CONFIG} --backup full_backup_20261226_022437 --dry-run`, 5, 'Complete cluster loss'],
  [`recover schema-registry ${CONFIG} --schemas survey.json --dry-run`, 21, 'is not a schema manifest'],
  [`recover schema-registry ${CONFIG} --backup latest --dry-run`, 2, 'no backup of this cluster'],
  [`verify ${CONFIG}`, 1, 'kafka1 is stopped'],
  [`assess ${CONFIG}`, 7, 'no broker answered'],
  [`recover partitions --broker 2 ${CONFIG} --dry-run`, 5, 'Stuck partitions'],
  [`recover offsets --group billing ${CONFIG} --dry-run`, 7, 'consumer groups could not be read'],
  ['drill topic --simulated', 0, 'DRILL PASSED'],
  ['drill complete-loss --simulated', 0, 'DRILL PASSED'],
  ['drill complete-loss --simulated --protect', 0, 'kdr protect lost the last'],
  [`drill complete-loss ${CONFIG} --backup-of down --topic none`, 2, 'has no topic to restore'],
  ['drill single-broker --platform kubernetes', 5, 'is not marked disposable'],
  [`failover ${CONFIG} --dry-run`, 5, 'does not answer'],
  [`failback other ${CONFIG}`, 2, 'there is no pair other'],
  ['show failover --planned --offline', 0, 'Fence and drain the primary'],
  ['drill failover --platform kubernetes', 5, 'is not marked disposable'],
  [
    `drill single-broker --platform kubernetes ${CONFIG} --cluster pods --fault hang-broker`,
    2,
    'is not possible on pods',
  ],
  [`readiness ${CONFIG}`, 1, 'CRITICAL'],
  [`protect ${CONFIG} --allow delete`, 4, '--confirm'],
  [`readiness install protect ${CONFIG} --for systemd`, 0, 'Restart=always'],
  [`runs sync ${CONFIG}`, 0, 'has 0 runs'],
  [`runs translate none orders ${CONFIG}`, 2, 'is no position'],
  ['runs list', 0, `kdr runs resume ${KILLED}`],
  [`runs show ${KILLED}`, 0, 'Single broker failure on rel'],
  [`runs report ${KILLED}`, 0, 'Lessons learned'],
  [`runs handover ${KILLED}`, 0, 'kafka2 was killed'],
  [`runs abandon ${KILLED} --close-only --take-over ${KILLED} --dry-run`, 0, 'would be closed'],
  [`runs abandon ${KILLED} --config=rel.yaml --dry-run`, 5, 'switch back to that cluster'],
  [`runs resume ${KILLED} ${CONFIG} --cluster down`, 2, 'recovers rel, not down'],
  ['backup verify latest --store backups --level record --relist', 0, 'decoded 1,222 records'],
  ['backup verify latest --store backups --workers 1', 0, 'intact'],
  ['backup read latest --store backups --topic none', 2, 'has the topic none'],
  ['backup seal full_backup_20261226_022457 --store unsealed', 0, '88 records'],
  [`backup create ${CONFIG} ${IN_PODS}`, 7, 'could not check its permissions'],
  [`backup verify latest ${CONFIG} ${IN_PODS}`, 7, 'could not check its permissions'],
  [`backup restore latest all ${CONFIG} ${IN_PODS}`, 7, 'could not check its permissions'],
  [`schemas export ${CONFIG} --cluster managed`, 20, '0 versions of 0 subjects'],
  ['lab up --name new --kafka 4', 1, 'needs Java'],
  ['lab status --name box', 0, 'box: Kafka 4.0.0'],
  ['lab break kill-broker --name dead', 2, 'only 0 brokers'],
  ['lab down --name dead', 0, 'dead is removed'],
]

const envOf = (line: string): Readonly<Record<string, string>> => {
  // With Java, a lab would really start. With Maven, kdr would fetch jars.
  if (line.startsWith('lab up') || line.startsWith('drill failover')) return { PATH: join(home, 'bin') }
  return line.endsWith('--workers 1') ? { KDR_JOB: 'job', JOB_COMPLETION_INDEX: '0' } : {}
}

/** What advice that was never spelt would look like as text and as JSON. */
const UNSPELT_ADVICE_PATTERN = /\[object Object\]|"referral"/

it.each(COMMANDS)('runs kdr %s from the bundle, with the expected exit code and output', async (line, code, words) => {
  const ran = await binary.run(line, envOf(line))
  const text = `${ran.out}${ran.err}`.replaceAll(/\s+/g, ' ')
  expect(ran.code, text).toBe(code)
  expect(text).toContain(words)
  // kdr reports what an adapter throws as something that it could not see, so the exit code alone does not show a
  // broken import.
  expect(text).not.toMatch(/is not a (?:function|constructor)|Cannot read properties|is not defined|a bug in kdr/)
  expect(text).not.toMatch(UNSPELT_ADVICE_PATTERN)
})

it('the files that the bundled kdr has written show suggested commands as text, never as a raw JavaScript object', () => {
  const texts = readdirSync(home, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map(({ parentPath, name }) => ({ name, text: readFileSync(join(parentPath, name), 'utf8') }))
  expect(texts.map(({ name }) => name)).toContain('journal.ndjson')
  expect(texts.flatMap(({ name, text }) => (UNSPELT_ADVICE_PATTERN.test(text) ? name : []))).toEqual([])
})

it('goes on without the ConfigMap of unanswered reads, if Kubernetes does not give it', async () => {
  const { code, out } = await binary.run(`diagnose ${CONFIG} --cluster managed`, { KDR_OWED_ANSWERS: 'kafka/none' })
  expect([code, out]).toEqual([7, expect.stringContaining('kdr failover shop')])
})

it('starts the metrics server of kdr readiness --serve from the bundle', async () => {
  const [, port] = (await findClosedAddress()).split(':')
  const server = spawn(
    process.execPath,
    [
      join(import.meta.dirname, '..', '..', 'bin', 'kdr.js'),
      'readiness',
      CONFIG,
      '--format',
      'prometheus',
      '--serve',
      `${port}`,
    ],
    { cwd: home, env },
  )
  try {
    expect(String(await once(server.stderr, 'data'))).toContain('Serving')
    expect(await (await fetch(`http://127.0.0.1:${port}/`)).text()).toBe('see /metrics\n')
  } finally {
    server.kill('SIGKILL')
  }
})

it.each(Object.entries(PACKAGE_CHECKS))('loads and uses %s from the bundle', (_, use) => use(binary))

it('has a test for every package that is loaded on demand', () => {
  const used = Object.keys(PACKAGE_CHECKS).flatMap((names) => names.split(' '))
  expect(listLazyPackages().filter((name) => !used.includes(name))).toEqual([])
})

it('the tests of the bundle load every lazily imported module that needs no broker', () => {
  const elsewhere = [...MODULES_NEEDING_BROKERS, ...MODULES_NEEDING_PAIR]
  expect(tracer.unused(LAZY_MODULES.filter((module) => !elsewhere.includes(module)))).toEqual([])
})
