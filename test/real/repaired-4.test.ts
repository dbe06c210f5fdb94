// A broker that died of something is refused while its cause is there, and started once it was repaired: on real
// brokers, disks and ports.
import { execFileSync } from 'node:child_process'
import { appendFileSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { areAllInSync, type ProcessLab, startProcessLab, stopProcessLab } from './harness.ts'
import { expectExit } from './kdr-run.ts'
import { newDeadline, waitUntil } from './waiting.ts'

const isRoot = process.getuid?.() === 0
let lab: ProcessLab
let home: string
const node = (name: string) => path.join(home, 'kdr', 'labs', lab.name, name)
const properties = (name: string) => path.join(node(name), 'node.properties')
const recover = (broker: number, ...more: readonly string[]) =>
  lab.sandbox.kdr([
    'recover',
    'single-broker',
    '--cluster',
    lab.name,
    '--broker',
    String(broker),
    '--non-interactive',
    ...more,
  ])
const grants = () => ['--allow', 'restart,change,stop', '--confirm', lab.name]
const kill = (broker: number) =>
  lab.sandbox.kdr(['lab', 'break', 'kill-broker', '--name', lab.name, '--broker', String(broker)])
const change = (name: string, how: (text: string) => string) =>
  writeFileSync(properties(name), how(readFileSync(properties(name), 'utf8')))
const start = async (name: string) => lab.clients.platform.start({ name, uid: null }, newDeadline()).catch(() => {})
const dead = (name: string) => waitUntil(`${name} has ended`, async () => (await lab.clients.uids())[name] === null)
const whole = () => waitUntil('every replica is in sync', async () => areAllInSync(await lab.clients.rows()))

beforeAll(async () => {
  lab = await startProcessLab('repaired', '4')
  home = lab.sandbox.home
}, 300_000)
afterAll(() => stopProcessLab(lab), 120_000)

describe('a broker that died of a wrong configuration', { timeout: 300_000 }, () => {
  it('stays down with the error from its log quoted while the setting is wrong, and is recovered once the setting is corrected', async () => {
    await kill(3)
    appendFileSync(properties('kafka3'), 'num.io.threads=abc\n')
    await start('kafka3')
    await dead('kafka3')
    const asked = await recover(3)
    expectExit(asked, 4)
    const wrong = await recover(3, ...grants())
    expect(wrong.code, wrong.out).not.toBe(0)
    expect(`${wrong.out}${wrong.err}`.replace(/\s+/g, ' ')).toContain(
      'Invalid value abc for configuration num.io.threads',
    )
    change('kafka3', (text) => text.replace('num.io.threads=abc\n', ''))
    const right = await recover(3, ...grants())
    expectExit(right, 0)
  })
})

describe('a broker with a second log directory', { timeout: 400_000 }, () => {
  const second = () => path.join(node('kafka2'), 'data2')

  it('has its new, empty directory formatted when kdr starts it', async () => {
    await kill(2)
    change('kafka2', (text) => text.replace(/^log\.dirs=.*/m, (line) => `${line},${second()}`))
    mkdirSync(second())
    const recovered = await recover(2, ...grants())
    expectExit(recovered, 0)
    expect(readFileSync(path.join(second(), 'meta.properties'), 'utf8')).toContain('cluster.id=')
  })

  it('is not restarted while its failed second directory is missing, and is recovered once that directory is back', async () => {
    const around = Array.from({ length: 6 }, () => [1, 2, 3])
    await lab.clients.kafka.createTopic('__kdr_spread', around, {}, newDeadline())
    await whole()
    const before = (await lab.clients.uids())['kafka2']
    renameSync(second(), `${second()}.away`)
    await waitUntil('the broker has noticed', async () => {
      const dirs = (await lab.clients.kafka.logDirs([2], newDeadline())).get(2)
      return dirs?.known === true && dirs.value.some(({ error }) => error !== null)
    })
    const refused = await recover(2, ...grants())
    expectExit(refused, 5)
    expect((await lab.clients.uids())['kafka2']).toBe(before)
    renameSync(`${second()}.away`, second())
    const recovered = await recover(2, ...grants())
    expectExit(recovered, 0)
    await whole()
  })
})

describe.runIf(isRoot)('a broker with a full disk', { timeout: 300_000 }, () => {
  const data = () => path.join(node('kafka1'), 'data')
  const mount = (...args: readonly string[]) => execFileSync('mount', ['-t', 'tmpfs', ...args, 'tmpfs', data()])
  afterAll(async () => {
    await kill(1)
    execFileSync('umount', [data()])
  }, 60_000)

  it('is not started while the disk is full, and is recovered once there is room although its log still has the error', async () => {
    await kill(1)
    renameSync(data(), `${data()}.before`)
    mkdirSync(data())
    mount('-o', 'size=40m')
    // Kafka's index files are sparse.
    execFileSync('cp', ['-r', '--sparse=always', `${data()}.before/.`, data()])
    try {
      writeFileSync(path.join(data(), 'filler'), Buffer.alloc(40 << 20))
    } catch {
      // No space left on device: as it should be.
    }
    await start('kafka1')
    await dead('kafka1')
    const refused = await recover(1, ...grants())
    expectExit(refused, 5)
    execFileSync('mount', ['-o', 'remount,size=400m', data()])
    const recovered = await recover(1, ...grants())
    expectExit(recovered, 0)
  })
})
