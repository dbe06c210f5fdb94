// Two operators with their own state folders and configuration files, one real cluster and one real S3 server.
import type { ChildProcess } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { GetObjectCommand, ListObjectsV2Command } from '@aws-sdk/client-s3'
import { identityToRecipient } from 'age-encryption'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { findLab } from '../../src/lab/labs.ts'
import { generateX25519Key } from '../helpers/age-key.ts'
import { findClosedAddress } from '../helpers/closed-address.ts'
import { S3_ENVIRONMENT, type S3Server, startS3Server } from '../lab/s3.ts'
import { waitForFullIsr } from '../lab/test-lab.ts'
import { getSandboxLabs, type KdrSandbox, type ProcessLab, startProcessLab, stopProcessLab } from '../real/harness.ts'
import { expectExit, flattenOutput, grantRecovery, parseEvents } from '../real/kdr-run.ts'
import { waitUntil } from '../real/waiting.ts'

const STORE = 's3://team/prod'
const RECOVER = ['recover', 'single-broker', '--broker', '2', ...grantRecovery('prod')]
const NDJSON = ['--output', 'ndjson']

let lab: ProcessLab
let s3: S3Server
let identity: string

beforeAll(async () => {
  ;[lab, s3, identity] = await Promise.all([startProcessLab('team', '4'), startS3Server(), generateX25519Key()])
  await s3.bucket('team')
})
afterAll(() => Promise.all([stopProcessLab(lab), s3?.stop()]))

interface ListedRun {
  readonly run: string
  readonly result: string
  readonly shared: { readonly alive: unknown; readonly copy: { readonly complete: boolean } | null } | null
}

/** Without `backup`, the machine has no configuration file. */
const openMachine = async (user: string, backup?: object) => {
  const home = join(lab.sandbox.home, user)
  mkdirSync(home, { recursive: true })
  const file = join(home, `${user}.yaml`)
  const state = findLab(lab.name, getSandboxLabs(lab.sandbox))?.stateFile
  const encryption = { recipients: [await identityToRecipient(identity)], identity: { env: 'TEAM_KEY' } }
  const prod = { platform: { process: { state } }, stability: { interval: '1s' } }
  if (backup) writeFileSync(file, JSON.stringify({ clusters: { prod }, backup: { encryption, ...backup } }))
  const env = {
    ...S3_ENVIRONMENT,
    AWS_EC2_METADATA_DISABLED: 'true',
    AWS_ENDPOINT_URL_S3: s3.endpoint,
    HOME: home,
    XDG_STATE_HOME: home,
    ...(backup && { KDR_CONFIG: file, TEAM_KEY: identity }),
  }
  const kdr: KdrSandbox['kdr'] = (args, options) => lab.sandbox.kdr(args, { ...options, env })
  const listRuns = async () => ((await lab.sandbox.json(['runs', 'list'], { env })) as { runs: ListedRun[] }).runs
  const findRun = async (id: string) => (await listRuns()).find(({ run }) => run === id)
  return { kdr, listRuns, findRun }
}

const killBroker = async (): Promise<void> => {
  await waitForFullIsr(lab)
  expectExit(await lab.sandbox.kdr(['lab', 'break', 'kill-broker', '--broker', '2', '--name', lab.name]), 0)
}

/** Resolves when the process has printed the text. */
const watchOutput = (text: string) => {
  let started: (child: ChildProcess) => void = () => {}
  const printed = new Promise<ChildProcess>((resolve) => {
    started = (child) => child.stdout?.on('data', (chunk) => String(chunk).includes(text) && resolve(child))
  })
  return { started, printed }
}

it('a colleague on another machine can watch a recovery, cannot start a second one, and can finish it after its kdr process is killed', async () => {
  const [ana, bob, guest] = await Promise.all([
    openMachine('ana', { store: STORE }),
    openMachine('bob', { store: STORE }),
    openMachine('guest'),
  ])
  await killBroker()
  const acted = watchOutput('"step.acted"')
  const first = ana.kdr([...RECOVER, ...NDJSON], acted)
  // The run stands still from here on, so that nothing depends on how fast the colleague is.
  const child = await Promise.race([acted.printed, first.then((result) => expect.fail(flattenOutput(result)))])
  child.kill('SIGSTOP')
  let id = ''
  try {
    const showsIntent = async (): Promise<boolean> => {
      // A stopped kdr sends nothing.
      child.kill('SIGCONT')
      await sleep(200)
      child.kill('SIGSTOP')
      return (await bob.kdr(['runs', 'show', ...NDJSON])).out.includes('"step.intent"')
    }
    await waitUntil('the store has the intent', showsIntent, 120_000)
    const [live] = await bob.listRuns()
    expect(live).toMatchObject({ result: 'under way', shared: { alive: true } })
    id = live?.run ?? ''
    expect(flattenOutput(expectExit(await bob.kdr(RECOVER), 8))).toContain(`prod is locked by run ${id}`)
    expectExit(await bob.kdr(['runs', 'resume', id, ...grantRecovery('prod')]), 8)
    const seen = flattenOutput(expectExit(await guest.kdr(['runs', 'list', '--store', STORE]), 0))
    expect(seen).toMatch(/1 encrypted run.*prod is locked by run/)
    const shown = watchOutput('"step.intent"')
    const following = bob.kdr(['runs', 'show', id, '--follow', ...NDJSON], shown)
    await Promise.race([shown.printed, following])
    child.kill('SIGKILL')
    expect(flattenOutput(expectExit(await following, 6))).toContain(`kdr runs resume ${id}`)
  } finally {
    child.kill('SIGKILL')
  }
  await waitUntil('the lock is marked', async () => (await bob.findRun(id))?.shared?.copy?.complete === true, 60_000)
  const before = await lab.clients.uids()
  const handover = JSON.parse(expectExit(await bob.kdr(['runs', 'handover', '--output', 'json']), 0).out)
  expect(handover).toMatchObject({ run: id, lock: { alive: false }, next: `kdr runs resume ${id}` })

  const events = parseEvents(expectExit(await bob.kdr(['runs', 'resume', ...grantRecovery('prod'), ...NDJSON]), 0))
  expect(events[0]).toMatchObject({ type: 'run.resumed', copy: 'complete' })
  expect(events.at(-1)).toMatchObject({ type: 'run.finished', run: id, outcome: 'recovered', rpoRecords: 0 })
  expect(await lab.clients.uids()).toEqual(before)

  // The first machine has a stale journal, and the lock file of its killed run.
  await waitUntil('the end is shared', async () => (await ana.findRun(id))?.result === 'recovered', 60_000)
  expect(flattenOutput(expectExit(await ana.kdr(['runs', 'resume', id]), 2))).toContain('has finished: recovered')
  expect(expectExit(await ana.kdr(['runs', 'report']), 0).out).toContain(id)
  expect(expectExit(await ana.kdr(['objectives']), 0).out).toMatch(/single-broker .* 1 run /)
  // No lock refuses a new run: it gets as far as its missing grants.
  expectExit(await ana.kdr(['recover', 'single-broker', '--broker', '2', '--non-interactive']), 4)

  const { Contents = [] } = await s3.client.send(new ListObjectsV2Command({ Bucket: 'team' }))
  const keys = Contents.map(({ Key = '' }) => Key)
  expect(keys.filter((key) => !/^prod\/runs\/(locks|journals)\/[^/]+$/.test(key))).toEqual([])
  const { Body } = await s3.client.send(
    new GetObjectCommand({ Bucket: 'team', Key: keys.find((key) => key.includes(id)) }),
  )
  expect((await Body?.transformToString())?.split('\n')[1]).toBe('age-encryption.org/v1')
  expect(JSON.parse(expectExit(await ana.kdr(['backup', 'list', '--output', 'json']), 0).out).backups).toEqual([])
})

// The store gives no answer from the first request to the exit of kdr, so no part of the run has waited for one.
// test/unit/cli/run/sharing.test.ts counts the timers that a run waits for.
it.each(['frozen', 'stopped'])(
  "finishes a recovery while the team's shared store is %s, and uploads its journal with kdr runs sync once the store answers",
  async (how) => {
    const s3Settings = how === 'stopped' ? { s3: { endpoint: `http://${await findClosedAddress()}` } } : {}
    const [ana, bob] = await Promise.all([
      openMachine('ana', { store: STORE, ...s3Settings }),
      openMachine('bob', { store: STORE }),
    ])
    await killBroker()
    if (how === 'frozen') s3.freeze()
    const result = await ana.kdr([...RECOVER, ...NDJSON]).finally(() => s3.thaw())
    const events = parseEvents(expectExit(result, 0))
    expect(flattenOutput(result)).toContain(`${STORE} lacks the end of this run`)
    const id = String(events.at(-1)?.['run'])
    if (how === 'stopped') {
      expect(result.out).toContain('this run is local')
      expect(await ana.findRun(id)).toMatchObject({ result: 'recovered', shared: null })
      expectExit(await ana.kdr(['runs', 'sync']), 1)
      return
    }
    expectExit(await ana.kdr(['runs', 'sync']), 0)
    expect(await bob.findRun(id)).toMatchObject({
      result: 'recovered',
      shared: { alive: null, copy: { complete: true } },
    })
  },
)
