// A pair whose mirror is not the lab's. The lab gives the brokers and starts the processes; their configurations are
// the text of the manual, with other addresses.
import { type ChildProcess, spawn } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { createInterface } from 'node:readline'
import type { Readable } from 'node:stream'
import { expect, onTestFinished } from 'vitest'
import { createPairReporter } from '../../src/cli/run/pair-report.ts'
import { readTopicRecords } from '../../src/drill/ledger.ts'
import type { RunEvent } from '../../src/engine/events.ts'
import { findLabPair } from '../../src/lab/labs.ts'
import { readSection } from '../manual/pages.ts'
import { createSandbox, getSandboxLabs, openLabClients } from '../real/harness.ts'
import { expectExit, grantRecovery } from '../real/kdr-run.ts'
import { newDeadline, waitForValue, waitUntil } from '../real/waiting.ts'

export type Alias = 'a' | 'b'
const LABS = { a: 'own', b: 'own-standby' } as const
/** Each runs beside its target. */
const MIRRORS = { forward: { side: 'b', name: 'mirror' }, reverse: { side: 'a', name: 'mirror-back' } } as const
export const MIRROR_TIMEOUT_MS = 300_000

/** It has no topic, and no mirror runs. It is removed when the test ends. */
export const openOwnPair = async (kafka: '3.9' | '4', kind: 'dedicated' | 'connect' = 'dedicated') => {
  const sandbox = createSandbox()
  const children: ChildProcess[] = []
  onTestFinished(async () => {
    for (const child of children) child.kill('SIGKILL')
    await sandbox.clear()
  }, MIRROR_TIMEOUT_MS)
  const lab = async (...words: readonly string[]) =>
    expectExit(await sandbox.kdr(['lab', ...words, '--name', LABS.a]), 0)
  await lab('up', '--kafka', kafka, '--with', 'standby', '--mirror', kind, '--empty')
  const labs = getSandboxLabs(sandbox)
  const { logins, connect } = findLabPair(LABS.a, labs) ?? expect.unreachable()
  const sides = { a: openLabClients(sandbox, LABS.a), b: openLabClients(sandbox, LABS.b) }
  onTestFinished(async () => void (await Promise.all([sides.a.close(), sides.b.close()])))
  const config = path.join(sandbox.home, 'kdr.yaml')

  const listBlocks = (page: string, heading: string) =>
    Array.from(readSection(`docs/${page}.md`, heading).matchAll(/^```\w+\n([\s\S]*?)^```$/gm), ([, text = '']) =>
      text
        .replaceAll('kafka.east:9092', sides.a.endpoints.join())
        .replaceAll('kafka.west:9092', sides.b.endpoints.join())
        .replaceAll('http://connect.west:8083', connect ?? ''),
    )
  const setMirror = async (direction: keyof typeof MIRRORS, runs: boolean) => {
    const { side, name } = MIRRORS[direction]
    const node = { name, uid: (await sides[side].uids())[name] ?? null }
    if (runs) await sides[side].platform.start(node, newDeadline())
    else if (node.uid !== null)
      await sides[side].platform.stop(node, { grace: 20_000, skipMinGrace: true }, newDeadline())
  }
  const writeMirror = (direction: keyof typeof MIRRORS, ...lines: readonly (string | undefined)[]) => {
    const { side, name } = MIRRORS[direction]
    writeFileSync(path.join(labs, LABS[side], name, 'node.properties'), lines.join('\n'))
  }
  const listTopics = async (side: Alias) =>
    (await sides[side].kafka.topics(null, newDeadline())).topics.flatMap(({ name }) =>
      name.startsWith('__') ? [] : name,
    )
  const read = async (side: Alias, topic: string): Promise<readonly string[]> => {
    const values: string[] = []
    if ((await listTopics(side)).includes(topic))
      await readTopicRecords(sides[side].ports, topic, 1, ({ value }) => values.push(String(value)), newDeadline())
    return values
  }

  await setMirror('forward', false)
  for (const side of ['a', 'b'] as const) {
    await sides[side].kafka.deleteTopics(await listTopics(side), newDeadline())
    await waitUntil("the topics of the lab's mirror are gone", async () => (await listTopics(side)).length === 0)
  }

  return {
    ...{ sandbox, sides, logins, lab, setMirror, read },
    tool: (side: Alias, name: string) => path.join(labs, LABS[side], 'bin', name),
    /** `more`: further lines for both files, and for that of the reverse mirror. */
    startDedicated: async (mirror: 'service' | 'manual', writeBlock: string, more = { both: '', reverse: '' }) => {
      const [shared, forward, reverse] = listBlocks('reference/mirrors', 'A dedicated MirrorMaker')
      writeMirror('forward', shared, forward, more.both)
      writeMirror('reverse', shared, reverse, more.both, more.reverse)
      const [, service] =
        /`(mirror: \{.*?)`/.exec(readSection('docs/reference/mirrors.md', 'A dedicated MirrorMaker')) ?? []
      const control = mirror === 'manual' ? 'mirror: manual' : service
      writeFileSync(config, `pairs:\n  shop: { clusters: ${JSON.stringify(LABS)}, ${control}, fence: ${writeBlock} }\n`)
      await setMirror('forward', true)
    },
    /** kdr gets the manual's configuration too, which has no platform. */
    startOnConnect: async (writeBlock: string) => {
      const [worker, ...connectors] = listBlocks('reference/mirrors', 'On Kafka Connect')
      const [pair = ''] = listBlocks('failover', 'Describe the pair')
      writeFileSync(config, pair.replace(/fence: .*/, `fence: ${writeBlock}`))
      writeFileSync(path.join(sandbox.home, 'point-clients'), '#!/bin/sh\n', { mode: 0o755 })
      writeMirror('forward', worker)
      await setMirror('forward', true)
      const url = `${connect}/connectors`
      await waitUntil('Connect answers', async () => (await fetch(url).catch(() => null))?.ok, MIRROR_TIMEOUT_MS)
      for (const body of connectors) {
        const answer = await fetch(url, { method: 'POST', headers: { 'content-type': 'application/json' }, body })
        expect(answer.status, await answer.text()).toBe(201)
      }
    },
    create: async (side: Alias, name: string, partitions = 1, configs = {}) => {
      const topics = [{ name, partitions, replicationFactor: 1, configs }]
      expect([...(await sides[side].kafka.createTopics(topics, newDeadline()))]).toEqual([])
    },
    write: (side: Alias, topic: string, values: readonly string[]) => {
      const records = values.map((value) => ({ key: Buffer.from('key'), value: Buffer.from(value) }))
      return sides[side].kafka.append({ topic, partition: 0 }, records, newDeadline())
    },
    waitForRecords: (side: Alias, topic: string, count: number) =>
      waitUntil(
        `${topic} has ${count} records`,
        async () => (await read(side, topic)).length >= count,
        MIRROR_TIMEOUT_MS,
      ),
    /** Runs a class, or a file of test/real/tools, with the jars of this Kafka. */
    java: (program: string, args: readonly string[] = [], jars: readonly string[] = []) => {
      const { argv } = JSON.parse(readFileSync(path.join(labs, LABS.a, 'lab.json'), 'utf8')).nodes[0]
      const options = [
        '-XX:TieredStopAtLevel=1',
        '-XX:+UseSerialGC',
        '-cp',
        [argv[argv.indexOf('-cp') + 1], ...jars].join(':'),
      ]
      const file = path.join(import.meta.dirname, '..', 'real', 'tools', program)
      const child = spawn(argv[0], [...options, program.endsWith('.java') ? file : program, ...args], {
        stdio: ['pipe', 'pipe', 'inherit'],
      })
      children.push(child)
      return child
    },
    kdr: (...words: readonly string[]) =>
      sandbox.kdr(['--config', config, ...words], { started: (child) => children.push(child) }),
    /** `on`: what the operator does at an event, such as `step.started fence-source`. */
    move: async (command: string, on: Readonly<Record<string, () => unknown>> = {}, exit = 0) => {
      const reporter = createPairReporter()
      const events: RunEvent[] = []
      const actions: unknown[] = []
      const onLine = (line: string) => {
        const event = JSON.parse(line)
        events.push(event)
        reporter.sink(event)
        actions.push(on[`${event.type} ${event.step ?? event.phase}`]?.())
      }
      const flags = [...grantRecovery('shop', 'lose-data'), '--accept-loss', 'all', '--output', 'ndjson']
      const result = await sandbox.kdr(['--config', config, ...command.split(' '), 'shop', ...flags], {
        started: ({ stdout }) => createInterface({ input: stdout as Readable }).on('line', onLine),
      })
      await Promise.all(actions)
      expectExit(result, exit, command)
      const end = events.find((event) => event.type === 'run.finished')
      return { ...end, report: reporter.report() }
    },
  }
}

export type OwnPair = Awaited<ReturnType<typeof openOwnPair>>

type LedgerAudit = Record<
  'acknowledged' | 'refused' | 'lost' | 'doubled' | 'skipped' | 'reread' | 'abortedShown',
  number
>

/** The clients of test/real/tools/Ledger.java. */
export const openLedger = ({ java, logins }: OwnPair) => {
  const { stdin, stdout } = java('Ledger.java')
  const lines = createInterface({ input: stdout })[Symbol.asyncIterator]()
  const ask = async (what: string, side: Alias | null): Promise<LedgerAudit> => {
    stdin.write(`${what} ${side === null ? '-' : logins[side].join()}\n`)
    return JSON.parse(String((await lines.next()).value))
  }
  const point = (side: Alias | null, ...clients: readonly string[]) =>
    Promise.all(clients.map((each) => ask(each, side)))
  return {
    point,
    audit: (side: Alias) => ask('audit', side),
    /** The consumer stops at the fence, so it has records left to read. The producers run into the fence. */
    follow: (side: Alias, ...producers: readonly string[]) => ({
      'step.intent fence-source': () => point(null, 'billing'),
      'phase.started redirect': () => point(side, 'billing', ...producers),
    }),
    waitForLoad: async (side: Alias) => {
      const { acknowledged: before } = await ask('audit', side)
      const hasWorked = async () => {
        const { acknowledged, skipped, lost } = await ask('audit', side)
        return acknowledged > before + 2000 && skipped < lost + 500
      }
      await waitForValue('the clients work', hasWorked, { timeout: MIRROR_TIMEOUT_MS, every: 4000 })
    },
    /** Stops the producers, and lets mirror and group finish. */
    expectWhole: async () => {
      await point(null, 'orders', 'payments')
      for (const side of ['a', 'b'] as const)
        await expect
          .poll(() => ask('audit', side), { timeout: 120_000, interval: 3000 })
          .toMatchObject({ lost: 0, doubled: 0, skipped: 0, abortedShown: 0 })
      return ask('audit', 'a')
    },
  }
}
