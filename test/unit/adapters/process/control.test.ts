import { spawn } from 'node:child_process'
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterEach, describe, expect, it } from 'vitest'
import {
  killNodeProcess,
  readNodeProcess,
  startNodeProcess,
  stopNodeProcess,
} from '../../../../src/adapters/process/control.ts'
import { listProcessNodes } from '../../../../src/adapters/process/nodes.ts'
import { openProcess } from '../../../../src/adapters/process/open-process.ts'
import { findNodeProcess, isNodeProcess, readProcessTable } from '../../../../src/adapters/process/process-table.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { createProcessFixture, type ProcessFixture } from '../../../helpers/process-fixture.ts'

const made: ProcessFixture[] = []
const make = (...args: Parameters<typeof createProcessFixture>): ProcessFixture => {
  const one = createProcessFixture(...args)
  made.push(one)
  return one
}
afterEach(async () => {
  for (const one of made.splice(0)) {
    await killNodeProcess(one.node, NO_ABORT)
    one.remove()
  }
})

const start = async ({ node }: ProcessFixture): Promise<string> => {
  await startNodeProcess(node, { name: node.name, uid: null }, NO_ABORT)
  return (await readNodeProcess(node))?.uid ?? ''
}
const log = ({ node }: ProcessFixture, name = 'out.log') => readFileSync(join(node.home, name), 'utf8')
const untilLogged = async (one: ProcessFixture, words: string) => {
  for (let tries = 0; !log(one).includes(words); tries += 1) {
    if (tries > 100) throw new Error(`never logged ${words}: ${log(one)}`)
    await sleep(50)
  }
}
const lastExit = async (one: ProcessFixture) => (await listProcessNodes(one.state))[0]?.lastExit

describe('starting a node', () => {
  it('returns once the process is running, and reports a stable uid and start time', async () => {
    const one = make()
    const uid = await start(one)
    expect(uid).toMatch(/^\d+@\d+/)
    const [member] = await listProcessNodes(one.state)
    expect(member).toMatchObject({ state: { value: 'running' }, uid: { value: uid } })
    const startedAt = member?.startedAt.known ? member.startedAt.value : null
    expect(Math.abs((startedAt ?? 0) - Date.now())).toBeLessThan(10_000)
    expect((await listProcessNodes(one.state))[0]?.startedAt).toEqual(member?.startedAt)
  })

  it('never starts a second process of a running node', async () => {
    const one = make()
    const uid = await start(one)
    await expect(startNodeProcess(one.node, { name: 'kafka1', uid: null }, NO_ABORT)).rejects.toMatchObject({
      code: 'member-changed',
      exit: 'refused',
    })
    const running = (await readProcessTable()).filter((row) => isNodeProcess(row, one.node))
    expect(running.map((row) => `${row.pid}@${row.start}`)).toEqual([uid])
  })

  it("refuses to start a node whose process has ended since kdr last read the node's state", async () => {
    const one = make()
    await expect(startNodeProcess(one.node, { name: 'kafka1', uid: '1@1' }, NO_ABORT)).rejects.toMatchObject({
      code: 'member-changed',
    })
    expect(await readNodeProcess(one.node)).toBeNull()
  })

  it("does not pass the user's environment variables to the node", async () => {
    process.env.KAFKA_OPTS = '-Dof=the-operator'
    try {
      const one = make()
      await start(one)
      await untilLogged(one, 'up willing clean')
    } finally {
      delete process.env.KAFKA_OPTS
    }
  })

  it('reports a node that exits immediately, with its last log lines', async () => {
    const one = make('willing', 'fails')
    await expect(startNodeProcess(one.node, { name: 'kafka1', uid: null }, NO_ABORT)).rejects.toThrow(
      /kafka1 ended as soon as it was started \(exit 9\)[\s\S]*cannot format/,
    )
    expect(await readNodeProcess(one.node)).toBeNull()
  })

  it('formats the disk before the start only if it is blank', async () => {
    const one = make('willing', 'ok')
    expect((await listProcessNodes(one.state))[0]).toMatchObject({
      id: { value: 7, by: `${one.node.file}, as no meta.properties was found` },
    })
    await start(one)
    const meta = join(one.node.dataDirs[0] ?? '', 'meta.properties')
    expect((await listProcessNodes(one.state))[0]).toMatchObject({
      id: { value: 7, by: meta },
      volumes: [
        {
          state: { value: 'blank', by: expect.stringContaining('formatted, without data') },
          clusterId: { value: 'abc' },
        },
      ],
    })
    await killNodeProcess(one.node, NO_ABORT)
    writeFileSync(meta, 'node.id=8\ncluster.id=kept\n')
    await start(one)
    expect(readFileSync(meta, 'utf8')).toContain('kept')
  })

  it('finishes an interrupted storage format, but never formats a disk that has data', async () => {
    const one = make('willing', 'ok')
    const data = one.node.dataDirs[0] ?? ''
    writeFileSync(join(data, 'bootstrap.checkpoint'), '')
    await start(one)
    expect(readdirSync(data).sort()).toEqual(['bootstrap.checkpoint', 'meta.properties'])
    const other = make('willing', 'ok')
    writeFileSync(join(other.node.dataDirs[0] ?? '', 'orders-0'), '')
    await start(other)
    expect(readdirSync(other.node.dataDirs[0] ?? '')).toEqual(['orders-0'])
  })
})

describe('an interrupted start', () => {
  it("waits for the pending start of a node, instead of starting a second process, if kdr was interrupted while the node's disk was being formatted", async () => {
    const one = make('willing', 'held')
    const abort = new AbortController()
    const first = startNodeProcess(one.node, { name: 'kafka1', uid: null }, abort.signal)
    for (let tries = 0; (await readNodeProcess(one.node)) === null && tries < 1000; tries += 1) await sleep(10)
    abort.abort()
    await expect(first).rejects.toThrow()
    expect((await listProcessNodes(one.state))[0]?.state).toMatchObject({ value: 'pending' })
    one.releaseFormat()
    await startNodeProcess(one.node, { name: 'kafka1', uid: null }, NO_ABORT)
    expect((await readProcessTable()).filter((row) => isNodeProcess(row, one.node))).toHaveLength(1)
  })
})

it('a node can be started while the wrapper shell of its killed process is still recording the exit code', async () => {
  const one = make()
  const script = join(one.node.home, 'start.sh')
  writeFileSync(script, 'sleep 0.5; echo 137 > exit\n')
  spawn('/bin/sh', [script], { cwd: one.node.home, stdio: 'ignore' })
  for (let tries = 0; (await readNodeProcess(one.node)) === null && tries < 100; tries += 1) await sleep(10)
  expect(await readNodeProcess(one.node)).toMatchObject({ shell: true })
  await start(one)
  expect(await readNodeProcess(one.node)).toMatchObject({ shell: false })
})

it('a killed node counts as stopped, although its wrapper shell is still recording the exit code', async () => {
  const one = make()
  const script = join(one.node.home, 'start.sh')
  writeFileSync(script, 'sleep 0.5; echo 137 > exit\n')
  spawn('/bin/sh', [script], { cwd: one.node.home, stdio: 'ignore' })
  for (let tries = 0; (await readNodeProcess(one.node)) === null && tries < 100; tries += 1) await sleep(10)
  const [node] = await listProcessNodes(one.state)
  expect(node).toMatchObject({ state: { value: 'stopped' }, lastExit: { value: { signal: 'SIGKILL' } } })
})

describe('stopping a node', () => {
  it('sends SIGTERM first, and records the exit', async () => {
    const one = make()
    const uid = await start(one)
    await untilLogged(one, 'up')
    await stopNodeProcess(one.node, { name: 'kafka1', uid }, 10_000, NO_ABORT)
    expect(log(one)).toContain('bye')
    expect(await readNodeProcess(one.node)).toBeNull()
    expect(await lastExit(one)).toMatchObject({
      known: true,
      value: { code: 143, signal: 'SIGTERM', oomKilled: false },
    })
  })

  it('sends SIGKILL after the grace period', async () => {
    const one = make('stubborn')
    const uid = await start(one)
    await untilLogged(one, 'up')
    const before = performance.now()
    await stopNodeProcess(one.node, { name: 'kafka1', uid }, 600, NO_ABORT)
    expect(performance.now() - before).toBeGreaterThanOrEqual(600)
    expect(await lastExit(one)).toMatchObject({ value: { code: 137, signal: 'SIGKILL' } })
  })

  it('kills a paused node at once, without resuming it', async () => {
    const one = make()
    const uid = await start(one)
    await untilLogged(one, 'up')
    process.kill(Number.parseInt(uid, 10), 'SIGSTOP')
    await sleep(100)
    expect((await listProcessNodes(one.state))[0]?.state).toMatchObject({ value: 'paused' })
    await stopNodeProcess(one.node, { name: 'kafka1', uid }, 60_000, NO_ABORT)
    expect(log(one)).not.toContain('bye')
    expect(await lastExit(one)).toMatchObject({ value: { signal: 'SIGKILL' } })
  })

  it('refuses to stop a process other than the one that kdr saw, and leaves it running', async () => {
    const one = make()
    const uid = await start(one)
    await expect(stopNodeProcess(one.node, { name: 'kafka1', uid: '1@1' }, 1000, NO_ABORT)).rejects.toMatchObject({
      code: 'member-changed',
    })
    await expect(stopNodeProcess(one.node, { name: 'kafka1', uid: null }, 1000, NO_ABORT)).rejects.toMatchObject({
      code: 'member-changed',
    })
    expect((await readNodeProcess(one.node))?.uid).toBe(uid)
  })

  it('does nothing if the node is not running', async () => {
    const one = make()
    await stopNodeProcess(one.node, { name: 'kafka1', uid: null }, 1000, NO_ABORT)
    expect(await lastExit(one)).toMatchObject({ known: true, value: null })
  })

  it('stops waiting for the exit when aborted', async () => {
    const one = make('stubborn')
    const uid = await start(one)
    await untilLogged(one, 'up')
    await expect(stopNodeProcess(one.node, { name: 'kafka1', uid }, 60_000, AbortSignal.timeout(300))).rejects.toThrow()
    expect((await readNodeProcess(one.node))?.uid).toBe(uid)
  })
})

describe("the logs and exit status of a node's process", () => {
  it('starts a new log file on every start, and keeps three old files', async () => {
    const one = make()
    for (let run = 0; run < 5; run += 1) {
      const uid = await start(one)
      await untilLogged(one, 'up')
      process.kill(Number.parseInt(uid, 10), run === 0 ? 'SIGKILL' : 'SIGTERM')
      for (let tries = 0; (await readNodeProcess(one.node)) !== null && tries < 100; tries += 1) await sleep(20)
    }
    expect(
      readdirSync(one.node.home)
        .filter((name) => name.endsWith('.log'))
        .sort(),
    ).toEqual(['out.1.log', 'out.2.log', 'out.3.log', 'out.log'])
    const platform = openProcess(one.stateFile)
    expect(await platform.logs('kafka1', { tail: 1, previous: false }, NO_ABORT)).toEqual(['bye'])
    expect(await platform.logs('kafka1', { tail: 100, previous: true }, NO_ABORT)).toEqual(['up willing clean', 'bye'])
  })

  it('reports how the previous run of a running node ended', async () => {
    const one = make()
    await start(one)
    await killNodeProcess(one.node, NO_ABORT)
    await start(one)
    expect(await lastExit(one)).toMatchObject({ known: true, value: { signal: 'SIGKILL' } })
  })

  it('recognizes an out-of-memory exit', async () => {
    const one = make('oom')
    await start(one)
    for (let tries = 0; !existsSync(join(one.node.home, 'exit')) && tries < 100; tries += 1) await sleep(50)
    expect(await lastExit(one)).toMatchObject({ value: { code: 3, signal: null, oomKilled: true } })
  })

  it('reports the last exit as unknown if it was not recorded', async () => {
    const one = make()
    const uid = await start(one)
    await untilLogged(one, 'up')
    const shell = (await readProcessTable()).find((row) => row.args?.[1] === join(one.node.home, 'start.sh'))
    process.kill(shell?.pid ?? 0, 'SIGKILL')
    process.kill(Number.parseInt(uid, 10), 'SIGKILL')
    for (let tries = 0; findNodeProcess(await readProcessTable(), one.node) !== null && tries < 100; tries += 1)
      await sleep(20)
    expect(await lastExit(one)).toMatchObject({ known: false, why: 'its exit was not recorded' })
  })
})
