import { existsSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, it } from 'vitest'
import { readProcessTable } from '../../src/adapters/process/process-table.ts'
import { readProcessState, writeProcessState } from '../../src/adapters/process/state-file.ts'
import { openLabFaults } from '../../src/lab/faults.ts'
import { ensureKafkaJars } from '../../src/lab/kafka-runtime.ts'
import { startLab, takeLabDown } from '../../src/lab/lifecycle.ts'
import { KAFKA_RELEASES } from '../../src/lab/versions.ts'
import { KDR_CACHE_FOLDER, prepareRealLab } from '../lab/real-lab.ts'
import { describeProcessLab, expectLabRemoved } from './lab.suite.ts'

const never = new AbortController().signal

describeProcessLab('3.5')

describe('a lab (a local test cluster) that fails to start', () => {
  it('names the node and the end of its log, and leaves nothing behind', async () => {
    const kafkaHome = join(KDR_CACHE_FOLDER, '..', `kdr-test-broken-kafka-${process.pid}`)
    mkdirSync(join(kafkaHome, 'libs'), { recursive: true })
    writeFileSync(join(kafkaHome, 'libs', 'kafka-clients-3.5.1.jar'), 'not a jar')
    const lab = prepareRealLab('3.5', { kafkaHome })
    try {
      await expect(startLab(lab.options)).rejects.toMatchObject({
        code: 'start-failed',
        message: expect.stringMatching(/zk\d[\s\S]*Could not find or load main class org.apache.zookeeper/),
      })
      await expectLabRemoved(lab, [])
    } finally {
      rmSync(kafkaHome, { recursive: true })
      await lab.down()
    }
  })

  it('refuses a KAFKA_HOME of another version before anything is started', async () => {
    const kafkaHome = join(KDR_CACHE_FOLDER, '..', `kdr-test-other-kafka-${process.pid}`)
    mkdirSync(join(kafkaHome, 'libs'), { recursive: true })
    writeFileSync(join(kafkaHome, 'libs', 'kafka-clients-3.9.1.jar'), '')
    const lab = prepareRealLab('3.5', { kafkaHome })
    try {
      await expect(startLab(lab.options)).rejects.toMatchObject({
        code: 'kafka-home-unfit',
        exit: 'usage',
        message: expect.stringContaining('3.9.1'),
      })
      await expectLabRemoved(lab, [])
    } finally {
      rmSync(kafkaHome, { recursive: true })
      await lab.down()
    }
  })

  it.each([/^starting zk1/, /^starting kafka1/])(
    'removes the lab if Ctrl-C arrives at the progress line %s',
    async (line) => {
      const abort = new AbortController()
      let ports: readonly number[] = []
      const place = prepareRealLab('3.5', {
        signal: abort.signal,
        progress: (words) => {
          if (!line.test(words)) return
          ports = readProcessState(place.stateFile).ports
          setTimeout(() => abort.abort(new Error('Ctrl-C')), 500)
        },
      })
      try {
        await expect(startLab(place.options)).rejects.toThrow('Ctrl-C')
        expect(ports).not.toEqual([])
        await expectLabRemoved(place, ports)
      } finally {
        await place.down()
      }
    },
  )

  it('is not touched by a second start while the first kdr process is alive, and is recreated once that process is gone', async () => {
    const lab = prepareRealLab('3.9', { kafka: '3.9', controllers: 'combined' })
    try {
      const first = await startLab(lab.options)
      const state = readProcessState(lab.stateFile)
      const own = (await readProcessTable()).find((row) => row.pid === process.pid)
      writeProcessState(lab.stateFile, { ...state, settingUp: { pid: process.pid, start: own?.start ?? '' } })
      await expect(startLab(lab.options)).rejects.toMatchObject({ code: 'lab-busy', exit: 'locked' })
      writeProcessState(lab.stateFile, { ...state, settingUp: { pid: process.pid, start: 'of another process' } })
      const second = await startLab(lab.options)
      expect(second.complete).toBe(true)
      expect(second.members.map((member) => member.role)).toEqual(['broker', 'broker', 'broker'])
      for (const [at, member] of second.members.entries()) expect(member.pid).not.toBe(first.members[at]?.pid)
      // Their disks hold records, too: such faults would lose more than they say.
      await expect(openLabFaults(lab.stateFile).inject('wipe-controller', {}, never)).rejects.toMatchObject({
        code: 'not-on-this-platform',
      })
      expect(await openLabFaults(lab.stateFile).inject('stop-controllers', {}, never)).toEqual(['kafka2', 'kafka3'])
      // The first one's may be another lab's by now.
      const { ports } = readProcessState(lab.stateFile)
      await takeLabDown(lab.name, lab.home)
      await expectLabRemoved(lab, ports)
    } finally {
      await lab.down()
    }
  })
})

describe("the cache of Kafka's jars", () => {
  it('is filled once by two concurrent downloads, survives an interruption, and fetches a deleted jar again', async () => {
    const place = prepareRealLab('3.5')
    const cache = join(place.home, 'cache')
    const release = KAFKA_RELEASES['3.5']
    const lines: string[] = []
    const fetching = { progress: (line: string) => lines.push(line), signal: never }
    try {
      const abort = new AbortController()
      const interrupted = ensureKafkaJars(release, cache, null, {
        progress: () => setTimeout(() => abort.abort(new Error('Ctrl-C')), 300),
        signal: abort.signal,
      })
      await expect(interrupted).rejects.toThrow('Ctrl-C')
      expect(readdirSync(join(cache, 'kafka'))).toEqual([])
      const folders = await Promise.all([
        ensureKafkaJars(release, cache, null, fetching),
        ensureKafkaJars(release, cache, null, fetching),
      ])
      expect(new Set(folders)).toEqual(new Set([join(cache, 'kafka', '3.5.2')]))
      expect(readdirSync(join(cache, 'kafka'))).toEqual(['3.5.2'])
      const jar = join(folders[0], 'kafka_2.13-3.5.2.jar')
      expect(existsSync(jar)).toBe(true)
      expect(lines[0]).toMatch(/^Kafka 3\.5\.2: fetching/)
      expect(lines.at(-1)).toMatch(/^Kafka 3\.5\.2: \d\d+ jars in the cache$/)
      rmSync(jar)
      await ensureKafkaJars(release, cache, null, fetching)
      expect(existsSync(jar)).toBe(true)
      lines.length = 0
      await ensureKafkaJars(release, cache, null, fetching)
      expect(lines).toEqual([])
    } finally {
      await place.down()
    }
  })
})
