// One of three real brokers gets a tenth of its CPU time. `kdr recover` moves its leaderships away after one answer.
// The control group that starves it needs root.
import { execFile, spawn } from 'node:child_process'
import { appendFileSync, existsSync, mkdirSync, rmdirSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import type { DescribedChange } from '../../src/model/left-changes.ts'
import { minutes, seconds } from '../../src/units.ts'
import { expectUntouched, NODE_IDS, useLab, waitForFullIsr } from '../lab/test-lab.ts'
import { connectLabClients } from '../real/harness.ts'
import { openCombinedTestLab } from '../real/process-lab.ts'
import { KDR_COMMAND, runInTerminal } from '../real/pseudo-terminal.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'

const IMBALANCE_CHECK_SECONDS = 5
const SETTINGS = [
  'auto.leader.rebalance.enable=true',
  `leader.imbalance.check.interval.seconds=${IMBALANCE_CHECK_SECONDS}`,
  'replica.lag.time.max.ms=10000',
  // The starved broker is not fenced.
  'broker.session.timeout.ms=30000',
]
/** It is restarted last, so it does not lead the quorum. The loss of that role would be another failure. */
const SLOW = 3
/** With one batch for each fetch, little traffic is too much for the broker once it is a starved follower. */
const SLOW_SETTINGS = [...SETTINGS, 'replica.fetch.max.bytes=1024']
const STARVATION_MS = { throttled: 2700, running: 300 }
const FAST_WRITE_MS = seconds(1)
const PAYMENTS = { topic: 'payments', partition: 0 }

const IS_CGROUP_V1 = existsSync('/sys/fs/cgroup/cpu/cpu.cfs_quota_us')
const CPU_ROOT = IS_CGROUP_V1 ? '/sys/fs/cgroup/cpu' : '/sys/fs/cgroup'
const CPU_GROUP = path.join(CPU_ROOT, `kdr-starved-${process.pid}`)

/** A throttled group gets the least that Linux allows: 1 ms in every second. */
const throttleCpu = (isThrottled: boolean): void => {
  if (IS_CGROUP_V1) {
    writeFileSync(path.join(CPU_GROUP, 'cpu.cfs_period_us'), '1000000')
    writeFileSync(path.join(CPU_GROUP, 'cpu.cfs_quota_us'), isThrottled ? '1000' : '-1')
  } else writeFileSync(path.join(CPU_GROUP, 'cpu.max'), `${isThrottled ? 1000 : 'max'} 1000000`)
}

describe.skipIf(process.getuid?.() !== 0)('a broker that is starved of CPU', { timeout: minutes(10) }, () => {
  const getLab = useLab(() => openCombinedTestLab('starved'))

  const readPayments = async () => (await getLab().clients.rows()).find(({ topic }) => topic === PAYMENTS.topic)

  beforeAll(async () => {
    const lab = getLab()
    const { kafka, platform } = lab.clients
    await lab.ledger.stop()
    for (const id of NODE_IDS) {
      const name = lab.nodeName('broker', id)
      appendFileSync(
        lab.nodePath(name, 'node.properties'),
        `\n${(id === SLOW ? SLOW_SETTINGS : SETTINGS).join('\n')}\n`,
      )
      await platform.stop({ name, uid: (await lab.clients.uids())[name]! }, { grace: minutes(1) }, newDeadline())
      await lab.startNode('broker', id)
      await waitUntil(
        `${name} is back`,
        async () => (await kafka.metadata(newDeadline())).brokers.length === 3,
        minutes(3),
      )
      await waitForFullIsr(lab)
    }

    const topic = { name: PAYMENTS.topic, partitions: 1, replicationFactor: 3, configs: { 'min.insync.replicas': '2' } }
    await kafka.createTopics([topic], newDeadline())
    await waitUntil('the topic exists', readPayments)
  }, minutes(10))

  /** Takes the CPU from the broker for most of the time. Returns the function that ends this. */
  const starve = async () => {
    await waitForFullIsr(getLab())
    await getLab().clients.kafka.reassign([{ ...PAYMENTS, replicas: [SLOW, 1, 2] }], newDeadline())
    await waitUntil('Kafka gives the broker the leadership', async () => (await readPayments())?.leader === SLOW)
    const pid = `${Number.parseInt((await getLab().clients.uids())[`kafka${SLOW}`]!, 10)}`
    mkdirSync(CPU_GROUP)
    writeFileSync(path.join(CPU_GROUP, 'cgroup.procs'), pid)
    let isStarved = true
    const starving = (async () => {
      while (isStarved) {
        throttleCpu(true)
        await sleep(STARVATION_MS.throttled)
        throttleCpu(false)
        await sleep(STARVATION_MS.running)
      }
      writeFileSync(path.join(CPU_ROOT, 'cgroup.procs'), pid)
      rmdirSync(CPU_GROUP)
    })()
    const end = () => {
      isStarved = false
      return starving
    }
    onTestFinished(end)
    return end
  }

  /**
   * Writes 500 batches a second, with acks=1, so that the writer does not wait for the followers. The starved broker
   * must not be able to catch up in its short time on the CPU, or it stays in the ISR.
   */
  const startTraffic = () => {
    const options = [
      '-b',
      getLab().clients.endpoints.join(),
      '-t',
      PAYMENTS.topic,
      '-X',
      'acks=1',
      '-X',
      'batch.num.messages=1',
    ]
    const kcat = spawn('kcat', ['-P', ...options], { stdio: ['pipe', 'ignore', 'ignore'] })
    const timer = setInterval(() => kcat.stdin.write(`${'x'.repeat(1100)}\n`.repeat(5)), 10)
    onTestFinished(() => {
      clearInterval(timer)
      kcat.kill('SIGKILL')
    })
  }

  /** Returns the median time of writes with acks=all, which are a second apart. */
  const timeWrites = async (count: number): Promise<number> => {
    const { platform, endpoints } = getLab().clients
    const { kafka } = connectLabClients(platform, { bootstrap: endpoints, zookeeper: [] }, seconds(30))
    const times: number[] = []
    while (times.length < count) {
      const began = performance.now()
      await waitUntil('a write succeeds', () =>
        kafka.append(PAYMENTS, [{ key: null, value: Buffer.from('payment') }], newDeadline()),
      )
      times.push(performance.now() - began)
      await sleep(seconds(1))
    }
    await kafka.close()
    return times.toSorted((a, b) => a - b)[Math.floor(count / 2)]!
  }

  /** Runs `kdr recover` in a terminal, and answers one question. Returns the screen on one line. */
  const recoverWithOneAnswer = async (): Promise<string> => {
    const lab = getLab()
    const { screen } = await expectUntouched(lab, () =>
      runInTerminal(lab.sandbox.home, `${KDR_COMMAND} recover ${lab.flags.join(' ')}`, [['Do it now?', 'y\r']]),
    )
    const text = screen.replace(/\s+/g, ' ')
    expect(text).toContain(`Diagnosis: at-risk, broker ${SLOW}: broker ${SLOW} is slow`)
    expect(text).toContain(`DEGRADED: broker ${SLOW} answers far more slowly`)
    expect(text).not.toContain('likely cause')
    expect((await readPayments())?.leader).not.toBe(SLOW)
    return text
  }

  it('still delays writes while it stays in the ISR, so kdr says that and offers its stop', async () => {
    const { sandbox, flags } = getLab()
    const endStarvation = await starve()
    const screen = await recoverWithOneAnswer()
    expect(await timeWrites(5)).toBeGreaterThan(FAST_WRITE_MS)
    expect(screen).toContain('NOT RECOVERED: some writes are still slow')
    expect(screen).toContain(`kdr recover single-broker --broker ${SLOW}`)

    // The printed commands give the leaderships back.
    await endStarvation()
    await waitForFullIsr(getLab())
    const readLeft = async () =>
      ((await sandbox.json(['diagnose', ...flags])) as { left: DescribedChange<string>[] }).left
    for (const command of (await readLeft()).flatMap(({ commands }) => commands))
      await promisify(execFile)('sh', ['-c', command])
    await waitUntil('the broker leads again', async () => (await readPayments())?.leader === SLOW)
    expect(await readLeft()).toEqual([])
  })

  it('no longer delays the writes of a busy partition, also after Kafka has checked the balance of leaders', async () => {
    await starve()
    startTraffic()
    const before = await timeWrites(3)
    await recoverWithOneAnswer()
    const after = await timeWrites(3 * IMBALANCE_CHECK_SECONDS)
    expect(before).toBeGreaterThan(FAST_WRITE_MS)
    expect(after).toBeLessThan(FAST_WRITE_MS)
    expect(await readPayments()).toMatchObject({
      replicas: [1, 2, SLOW],
      isr: { length: 2 },
    })
  })
})
