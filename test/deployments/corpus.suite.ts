// Plays the disasters on a deployment as a new user would: kdr diagnose, then each `Next:` as printed, with the flags
// that answer its questions. One start serves all disasters in turn. `-t 'NAME killed broker'` selects one.
import { appendFileSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterAll, beforeEach, describe, expect, it } from 'vitest'
import { minutes, seconds } from '../../src/units.ts'
import type { KdrResult } from '../real/harness.ts'
import { expectExit, grantRecovery } from '../real/kdr-run.ts'
import type { Deployment, RunningDeployment } from './deployment.ts'

const RECORDS_PER_DISASTER = 300
const MAX_COMMANDS = 4
const START_TIMEOUT_MS = minutes(15)
const DISASTER_TIMEOUT_MS = minutes(20)
/** Kafka notices a dead node when its session expires, and services start after the brokers. */
const SETTLE_TIMEOUT_MS = minutes(2)

/** For an overloaded machine: the `--timeout` of every command. */
const TIMEOUT = process.env['KDR_CORPUS_TIMEOUT']
/** A file that gets every command with its output. */
const TRANSCRIPT = process.env['KDR_CORPUS_LOG']

export interface Disaster<Running = RunningDeployment> {
  readonly name: string
  /** The user has made a backup before, and names its store. */
  readonly needsBackup?: boolean
  /** It needs a person: `cause` also does what kdr advises. */
  readonly includesRepair?: boolean
  cause(running: Running, deployment: Deployment): Promise<void>
}

const takeMajority = (nodes: readonly string[]): readonly string[] => nodes.slice(-(Math.floor(nodes.length / 2) + 1))

export const KILLED_BROKER: Disaster = {
  name: 'killed broker',
  cause: (running, { brokers }) => running.kill(brokers.slice(-1)),
}

export const LOST_MAJORITY: Disaster = {
  name: 'lost majority',
  cause: (running, { brokers }) => running.kill(takeMajority(brokers)),
}

export const LOST_QUORUM: Disaster = {
  name: 'lost quorum',
  // A majority of combined nodes is LOST_MAJORITY, so all of them die here.
  cause: (running, { brokers, voters }) =>
    running.kill(voters.some((voter) => brokers.includes(voter)) ? voters : takeMajority(voters)),
}

export const COMPLETE_LOSS: Disaster = {
  name: 'complete loss',
  needsBackup: true,
  cause: (running) => running.destroy(),
}

/** By default, each platform has every disaster, and each vendor is rebuilt. KDR_DISASTERS=all plays every pair. */
export const selectDisasters = (...usual: readonly Disaster[]): readonly Disaster[] =>
  process.env['KDR_DISASTERS'] === 'all' ? [KILLED_BROKER, LOST_MAJORITY, LOST_QUORUM, COMPLETE_LOSS] : usual

export const runKdr = async (running: RunningDeployment, args: readonly string[]): Promise<KdrResult> => {
  const timeout = TIMEOUT === undefined || args.includes('--timeout') ? [] : ['--timeout', TIMEOUT]
  const result = await running.kdr([...args, ...timeout])
  const ending = `exit ${result.code} after ${Math.round(result.seconds)} s`
  if (TRANSCRIPT) appendFileSync(TRANSCRIPT, `$ kdr ${args.join(' ')}\n${result.err}${result.out}${ending}\n\n`)
  return result
}

interface ReadinessCheck {
  readonly id: string
  readonly result: string
  readonly evidence: string
  readonly commands: readonly string[]
}

/** What `kdr readiness` says of the files in `flags`. */
export const readDeploymentCheck = async (running: RunningDeployment, flags: readonly string[]) => {
  const { out, err } = await runKdr(running, ['readiness', ...running.flags, ...flags, '--output', 'json'])
  const { checks }: { readonly checks?: readonly ReadinessCheck[] } = JSON.parse(out)
  return (checks ?? expect.fail(out + err)).find(({ id }) => id === 'deployment')
}

const isHealthy = ({ out }: KdrResult): boolean => /^Verdict: +healthy$/m.test(out)

/** The arguments of the command after `Next:`; null: the advice is no command. */
const readNextCommand = ({ out, err }: KdrResult): readonly string[] | null =>
  /^Next:\s+kdr (.+)$/m.exec(`${out}\n${err}`)?.[1]?.split(' ') ?? null

export const diagnoseUntil = async (
  running: RunningDeployment,
  flags: readonly string[],
  isSettled: (result: KdrResult) => boolean,
): Promise<KdrResult> => {
  const deadline = Date.now() + SETTLE_TIMEOUT_MS
  for (;;) {
    const result = await runKdr(running, ['diagnose', ...running.flags, ...flags])
    if (isSettled(result) || Date.now() > deadline) return result
    await sleep(seconds(5))
  }
}

const expectHealthy = async (running: RunningDeployment): Promise<void> => {
  const result = await diagnoseUntil(running, [], isHealthy)
  expect(isHealthy(result), result.out + result.err).toBe(true)
  expectExit(result, 0)
}

const changesCluster = ([command, action]: readonly string[]): boolean => command === 'recover' || action === 'resume'

/** Only a rebuild may delete or lose anything. */
const addAnswers = ({ cluster }: RunningDeployment, args: readonly string[]): readonly string[] => {
  if (!changesCluster(args)) return args
  if (args[1] !== 'complete-loss') return [...args, ...grantRecovery(cluster)]
  return [...args, ...grantRecovery(cluster, 'delete', 'lose-data'), '--accept-loss', 'all']
}

/** Every command must succeed: a refusal means that the advice was wrong. */
const followNext = async (running: RunningDeployment, flags: readonly string[]): Promise<void> => {
  const first = await diagnoseUntil(running, flags, (result) => !isHealthy(result))
  // An election may outlast the first diagnosis, which then advises one with more time.
  const advised = readNextCommand(first)
  const diagnosis =
    advised?.[0] === 'diagnose' && advised.includes('--timeout') ? await runKdr(running, advised) : first
  // Only the user knows whether an empty namespace is a loss or a typing error, and whether a folder is only
  // not mounted.
  const ifLost = /If\s+the\s+(?:cluster|data)\s+is\s+lost[^:]*:\s+kdr (.+)/
    .exec(diagnosis.out + diagnosis.err)?.[1]
    ?.split(' ')
  let next = (flags.length > 0 && ifLost) || readNextCommand(diagnosis)
  expect(next?.[0], diagnosis.out + diagnosis.err).toBe('recover')
  for (let commands = 0; next !== null && (changesCluster(next) || next[0] === 'diagnose'); commands += 1) {
    expect(commands, `still not recovered: next is kdr ${next.join(' ')}`).toBeLessThan(MAX_COMMANDS)
    let result = await runKdr(running, addAnswers(running, next))
    // kdr recreates an ordered StatefulSet, without its pods and claims, and asks for that before any change.
    if (running.hasOrderedPods && /^Next: kdr .* --allow \S*\bdelete\b/m.test(result.out))
      result = await runKdr(running, [...next, ...grantRecovery(running.cluster, 'delete')])
    next = readNextCommand(expectExit(result, 0, `kdr ${next.join(' ')}`))
  }
}

/** A platform may add disasters of its own, which get what its `start` returns. */
export const testDeployment = <Running extends RunningDeployment>(
  deployment: Omit<Deployment, 'start'> & { start(): Promise<Running> },
  disasters: readonly Disaster<Running>[],
): void => {
  describe(deployment.name, { timeout: DISASTER_TIMEOUT_MS }, () => {
    let running: Running
    let written: readonly string[] = []
    let state: 'absent' | 'sound' | 'broken' = 'absent'
    const remove = async (): Promise<void> => {
      if (state !== 'absent') await running.remove()
      state = 'absent'
    }

    // After a failed disaster, the next one gets a new deployment.
    beforeEach(async () => {
      if (state === 'sound') return
      await remove()
      running = await deployment.start()
      written = []
      state = 'sound'
    }, START_TIMEOUT_MS)
    afterAll(remove)

    it('is diagnosed as healthy before any disaster', () => expectHealthy(running))

    it('compares as equal to its own files', async () => {
      const check = await readDeploymentCheck(running, running.rebuildFlags)
      expect(check?.result, check?.evidence).toBe('PASS')
    })

    for (const { name, needsBackup, includesRepair, cause } of disasters)
      it(`${name}: recovers every record by running the commands that kdr advises`, async ({ onTestFinished }) => {
        state = 'broken'
        if (written.length === 0) await expectHealthy(running)
        const values = Array.from({ length: RECORDS_PER_DISASTER }, (_, at) => `record-${written.length + at}`)
        await running.produce(values)
        written = [...written, ...values]
        const store = mkdtempSync(path.join(tmpdir(), 'kdr-corpus-'))
        onTestFinished(() => rmSync(store, { recursive: true, force: true }))
        const flags = needsBackup ? ['--store', store] : []
        if (needsBackup) expectExit(await runKdr(running, ['backup', 'create', ...running.flags, ...flags]), 0)
        await cause(running, deployment)
        if (!includesRepair) await followNext(running, needsBackup ? [...flags, ...running.rebuildFlags] : [])
        expect([...(await running.consume())].sort()).toEqual([...written].sort())
        await expectHealthy(running)
        state = 'sound'
      })
  })
}
