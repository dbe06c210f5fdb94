// A fenced rebuild of one node is stopped in its load, and abandoned with `--topics delete`. A second one is abandoned
// with `--topics keep`. The operator runs the commands that kdr prints.
import type { ChildProcess } from 'node:child_process'
import { expect, it, onTestFinished } from 'vitest'
import { expectExit, parseEvents } from '../real/kdr-run.ts'
import { waitUntil } from '../real/waiting.ts'
import { LOSS_GRANTS, makeSingleNodeEnv, type openConfiguredCluster, WRITE_RECORD_SCRIPT } from './from-nothing.ts'

export const makeAuthorizingNodeEnv = (host: string) => ({
  ...makeSingleNodeEnv(host),
  KAFKA_AUTHORIZER_CLASS_NAME: 'org.apache.kafka.metadata.authorizer.StandardAuthorizer',
  KAFKA_SUPER_USERS: 'User:ANONYMOUS',
  KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: '1',
  KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: '1',
})

/** One broker with its applications. */
interface AbandonSubject {
  readonly cluster: ReturnType<typeof openConfiguredCluster>
  readonly runInBroker: (script: string) => Promise<string>
  /** Removes the broker with its disk. */
  readonly lose: () => Promise<unknown>
  /** What the platform shows of the applications, including kdr's marks. */
  readonly describeApplications: () => Promise<{ readonly running: number }>
}

interface Ending {
  readonly left: readonly { readonly kind: string; readonly command: string }[]
  readonly followUps?: readonly { readonly command: string | null }[]
}

const RECORD_COUNT = 200_000
const SERVER = '--bootstrap-server localhost:9092'
const SEGMENT = '/var/lib/kafka/data/orders-0/00000000000000000000.log'

const stopRebuildInLoad = async ({ cluster, runInBroker }: AbandonSubject): Promise<Ending> => {
  let child: ChildProcess | undefined
  let output = ''
  const args = ['recover', 'complete-loss', '--rate', '20KB', '--output', 'ndjson', ...LOSS_GRANTS, ...cluster.flags]
  const rebuild = cluster.kdr(args, {
    started: (started) => {
      child = started
      started.stdout?.on('data', (text) => {
        output += text
      })
    },
  })
  onTestFinished(() => void child?.kill('SIGKILL'))
  const hasRecords = async () =>
    output.includes('"key":"load-data"') && (await runInBroker(`test ! -s ${SEGMENT} || echo yes`)) === 'yes'
  await waitUntil('the load has begun', async () => child?.exitCode !== null || hasRecords(), 600_000).catch((error) =>
    expect.fail(`${error}\n${output}`),
  )
  child?.kill('SIGTERM')
  return parseEvents(expectExit(await rebuild, 6)).at(-1)?.['verdict'] as Ending
}

const findUndo = (ending: Ending, kind: string): string =>
  ending.left.find((each) => each.kind === kind)?.command ?? expect.fail(`no ${kind} in ${JSON.stringify(ending)}`)

export const testAbandonedRebuilds = (subject: AbandonSubject): void => {
  const { cluster, runInBroker, describeApplications } = subject
  /** Runs a printed command in a shell, and returns its JSON. */
  const paste = async (command: string, ...flags: readonly string[]) => {
    const line = [command, ...flags, '--timeout 2m --output json'].join(' ')
    const through = ['bash', '-c', `program=("$0" "$1"); kdr() { "\${program[@]}" "$@"; }; ${line}`]
    return JSON.parse(expectExit(await cluster.kdr([], { through }), 0, line).out) as { readonly verdict: Ending }
  }

  it('starts the applications after two abandoned rebuilds', { timeout: 1_200_000 }, async () => {
    await runInBroker(`printf '%s\\n' {1..${RECORD_COUNT}} | kafka-console-producer ${SERVER} --topic orders`)
    await cluster.run(0, 'backup', 'create')
    const before = await describeApplications()
    expect(before.running).toBeGreaterThan(0)
    await subject.lose()

    const first = await stopRebuildInLoad(subject)
    const deleted = await paste(findUndo(first, 'fence'), '--topics delete', '--allow change,delete --confirm prod')
    expect(deleted.verdict.left.map(({ kind }) => kind).sort(), JSON.stringify(deleted)).toEqual([
      'fence',
      'stopped-applications',
    ])
    expect(await runInBroker(`kafka-topics ${SERVER} --list`)).not.toContain('orders')
    expect(await describeApplications()).toMatchObject({ running: 0 })

    const stopped = await stopRebuildInLoad(subject)
    const { verdict: kept } = await paste(findUndo(stopped, 'fence'), '--topics keep', '--allow change')
    expect(kept.left, JSON.stringify(kept)).toMatchObject([{ kind: 'stopped-applications', state: 'present' }])
    expect(await describeApplications()).toMatchObject({ running: 0 })

    const started = await paste(findUndo(kept, 'stopped-applications'), '--allow change')
    expect([started.verdict.left, await describeApplications()], JSON.stringify(started)).toEqual([[], before])
    const toDo = kept.followUps?.flatMap(({ command }) => command ?? []) ?? []
    expect(toDo).toEqual([expect.stringContaining('backup create'), expect.stringContaining('--accept-reset')])
    for (const command of toDo) await paste(command)

    expect(await runInBroker(`kafka-acls ${SERVER} --list`)).not.toContain('DENY')
    expect(await runInBroker(`kafka-configs ${SERVER} --describe --topic orders`)).not.toContain('retention')
    await runInBroker(WRITE_RECORD_SCRIPT)
    const end = Number(/orders:0:(\d+)/.exec(await runInBroker(`kafka-get-offsets ${SERVER} --topic orders`))?.[1])
    expect(end).toBeGreaterThan(1)
    expect(end).toBeLessThan(RECORD_COUNT)
    const read = `kafka-console-consumer ${SERVER} --topic orders --partition 0 --offset 0 --timeout-ms 60000`
    expect((await runInBroker(`${read} --max-messages ${end}`)).match(/^(\d+|kept)$/gm)).toEqual([
      ...Array.from({ length: end - 1 }, (_, at) => `${at + 1}`),
      'kept',
    ])
    expect(await cluster.run(0, 'diagnose')).not.toMatch(/Left|runs resume/)
  })
}
