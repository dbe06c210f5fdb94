// Lets nodes fail in the middle of a restore, and then types what kdr prints after `Next:`.
import { expect } from 'vitest'
import { minutes } from '../../src/units.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import type { useCommandLine } from './command-line.ts'

type CommandLine = ReturnType<ReturnType<typeof useCommandLine>>

export interface OutageCase {
  readonly restore: keyof typeof RESTORES
  readonly mode: 'kraft' | 'zookeeper'
  readonly fault: 'kill-broker' | 'kill-two' | 'hang-broker' | 'stop-controllers' | 'stop-zookeeper' | 'power-cut'
  /** The nodes fail right before the first such request, after the trial on kdr's own topic. */
  readonly at: 'createTopics' | 'producer' | 'alterTopics'
  /** Whose advice the operator follows. With `resume`, they first resume without a repair. */
  readonly follow: 'run' | 'diagnose' | 'recover' | 'resume'
}

const RESTORES = {
  rebuild: 'recover complete-loss',
  backup: 'backup restore latest all',
  topic: 'recover topic orders',
}
export const GRANTS = '--non-interactive --allow restart,change,stop,delete,lose-data --confirm prod --accept-loss all'
const OFFSETS = { name: '__consumer_offsets', partitions: 3 }
const PARTITIONS = [0, 1, 2].map((partition) => ({ topic: 'orders', partition }))

/** Backs a cluster up, and takes from it what this kind of restore brings back. */
export const stageLoss = async (
  { deploy, kdr }: CommandLine,
  { restore, mode }: Pick<OutageCase, 'restore' | 'mode'>,
) => {
  const applications = restore === 'rebuild' ? [{ name: 'shop', topic: 'bills', replicas: 3 }] : []
  const cluster = deploy({
    mode,
    applications,
    topics: [OFFSETS, { name: 'orders', partitions: 3 }, { name: 'bills', partitions: 1 }],
  })
  // kdr resumes no run of the platform `simulated`.
  const identity = { ...(await cluster.ports.platform.identity(NO_ABORT)), platform: 'process' }
  Object.assign(cluster.ports.platform, { identity: async () => identity })
  for (const at of PARTITIONS) await cluster.write.kafka.append(at, [{ key: null, value: Buffer.from('x') }], NO_ABORT)
  expect((await kdr('backup create')).code).toBe(0)
  if (restore === 'rebuild') await cluster.faults.inject('lose-everything', {}, NO_ABORT)
  else await cluster.write.restore.deleteTopics(['orders'], NO_ABORT)
  await cluster.ports.clock.sleep(minutes(1))
  return cluster
}

const readNext = ({ out }: { readonly out: string }): string =>
  [...out.matchAll(/^Next: +(.*)$/gm)].at(-1)?.[1]?.replace(/^kdr /, '') ?? ''

export const checkOutage = async (commandLine: CommandLine, given: OutageCase): Promise<void> => {
  const { restore, mode, fault, at, follow } = given
  const { write, ports, faults } = await stageLoss(commandLine, given)
  const fail = async () => {
    if (fault !== 'power-cut') return faults.inject(fault, {}, NO_ABORT)
    for (const broker of [1, 2, 3]) await faults.inject('kill-broker', { broker }, NO_ABORT)
    return faults.inject(mode === 'kraft' ? 'stop-controllers' : 'stop-zookeeper', {}, NO_ABORT)
  }
  let [hasBegun, hasFailed] = [false, false]
  for (const name of new Set(['createTopics', at] as const)) {
    const request = write.restore[name] as (...args: unknown[]) => Promise<unknown>
    const disturbed = async (...args: unknown[]) => {
      hasBegun ||= name === 'createTopics' && JSON.stringify(args[0]).includes('"orders"') && args.length === 2
      if (name === at && hasBegun && !hasFailed) {
        hasFailed = true
        await fail()
      }
      return request(...args)
    }
    Object.assign(write.restore, { [name]: disturbed })
  }

  let story = ''
  const type = async (line: string) => {
    const began = ports.clock.now()
    const result = await commandLine.kdr(line === 'diagnose' ? line : `${line} ${GRANTS}`)
    story += `\n$ kdr ${line}\n${result.out.slice(-1200) || result.text}`
    expect(ports.clock.now() - began, story).toBeLessThan(minutes(fault === 'hang-broker' ? 12 : 4))
    return result
  }

  let last = await type(RESTORES[restore])
  expect(hasFailed, story).toBe(true)
  // With enough replicas, a plain restore ends well without one broker.
  if (last.code !== 0) {
    if (follow === 'resume') last = await type('runs resume')
    expect(readNext(last), story).toMatch(/^recover (single-broker|multi-broker|zookeeper|quorum)/)
    if (follow === 'recover') expect((await type('recover')).code, story).toBe(0)
    for (let commands = 0, next = ''; follow !== 'recover' && !next.startsWith('runs resume'); commands += 1) {
      next = readNext(follow === 'diagnose' ? await type('diagnose') : last)
      expect(next, story).toMatch(commands < 2 ? /^(recover|runs resume)/ : /^runs resume/)
      last = await type(next)
      expect(last.code, story).toBe(0)
    }
    const diagnosis = JSON.parse((await commandLine.kdr('diagnose -o json')).out)
    expect(diagnosis, story).toMatchObject({ verdict: 'healthy', left: [], run: null })
  }
  const ends = await ports.kafka.offsets({ kind: 'high-watermark' }, PARTITIONS, NO_ABORT)
  expect(ends, story).toMatchObject(PARTITIONS.map(() => ({ offset: { value: 1n } })))
}
