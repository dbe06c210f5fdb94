// Backs up a cluster while Kafka Streams counts exactly once and four producers write transfers. Each backup is
// restored, and judged by the applications: see tools/Transactions.java.

import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import path from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { requireJava } from '../../src/lab/kafka-runtime.ts'
import { KAFKA_RELEASES } from '../../src/lab/versions.ts'
import type { LabVersion } from '../../src/model/lab.ts'
import { type BackupHarness, openBackupHarness } from './backup-harness.ts'
import { expectExit, flattenOutput, RESTORE_GRANTS } from './kdr-run.ts'
import { waitUntil } from './waiting.ts'

const execFileAsync = promisify(execFile)
const JVM_FLAGS = ['-XX:TieredStopAtLevel=1', '-XX:+UseSerialGC', '-Xmx1g']

interface Verdict {
  readonly prefix: string
  readonly words: number
  readonly wrongCounts: number
  readonly transfers: number
  readonly wrongTransfers: number
}

/** Compiles the applications into `folder`. Returns the program and its first arguments. */
const buildApplications = async (kafka: LabVersion, jars: string, folder: string) => {
  const artifact = `-Dartifact=org.apache.kafka:kafka-streams:${KAFKA_RELEASES[kafka].version}`
  await execFileAsync('mvn', ['-q', '-B', 'dependency:copy', artifact, `-DoutputDirectory=${folder}`], { cwd: jars })
  const java = await requireJava()
  const classPath = ['-cp', [path.join(jars, '*'), path.join(folder, '*'), folder].join(':')]
  const source = path.join(import.meta.dirname, 'tools', 'Transactions.java')
  await execFileAsync(path.join(path.dirname(java), 'javac'), [
    '-nowarn',
    '-proc:none',
    ...classPath,
    '-d',
    folder,
    source,
  ])
  return { java, args: [...JVM_FLAGS, ...classPath, 'Transactions'] }
}

export const describeTransactionalBackups = (kafka: LabVersion, count: number) =>
  describe(`backups under transactions on Kafka ${kafka}`, () => {
    const lab = `exact${kafka.replace('.', '')}`
    let backups: BackupHarness
    beforeAll(async () => {
      backups = await openBackupHarness(kafka)
    })
    afterAll(() => backups?.clear())

    it(`restores consistent data of transactional applications (exact word counts, no half-done transfer) from ${count} backups, also to an earlier time`, {
      timeout: 3_600_000,
    }, async () => {
      const folder = path.join(backups.sandbox.home, 'applications')
      const [bootstrap, { java, args }] = await Promise.all([
        backups.up(lab),
        buildApplications(kafka, backups.corpus.jars, folder),
      ])
      const worker = spawn(java, [...args, 'work', bootstrap.join(), folder])
      onTestFinished(() => void worker.kill('SIGKILL'))
      const exited = once(worker, 'exit')
      let output = ''
      for (const stream of [worker.stdout, worker.stderr]) stream.on('data', (text) => (output += text))
      await waitUntil(
        'the applications work',
        async () => /^working$/m.test(output) || worker.exitCode !== null,
        300_000,
      )

      const restores: (readonly string[])[] = []
      let earlier = ''
      for (let at = 0; at < count; at += 1) {
        const created = await backups.create(lab, at % 3 === 0 ? '--full' : '--incremental')
        expect(created).toMatchObject({ status: 'complete', inconsistent: [], forcedFull: null })
        restores.push([created.name])
        if (at === 0) earlier = new Date().toISOString()
      }
      worker.stdin.end()
      expect(await exited, output.slice(-3000)).toEqual([0, null])

      // A time right after the first backup: once in its own chain, and once from the newest chain.
      restores.push([restores[1]?.[0] ?? '', '--to-time', earlier], ['latest', '--to-time', earlier])
      const prefixes = restores.map((_, at) => `r${at}.`)
      for (const [at, [name = '', ...flags]] of restores.entries()) {
        const target = ['--cluster', lab, '--store', backups.store, '--topic-prefix', `r${at}.`]
        const result = await backups.backup(['restore', name, 'all', ...target, ...RESTORE_GRANTS, ...flags])
        // The rewind leaves out what the applications wrote between the first backup and that time.
        expectExit(result, /before --to-time\)|possible records/.test(flattenOutput(result)) ? 20 : 0)
      }
      const { stdout } = await execFileAsync(java, [...args, 'judge', bootstrap.join(), folder, ...prefixes], {
        maxBuffer: 1 << 28,
      })
      const verdicts = stdout.split('\n').flatMap((line) => (line.startsWith('{') ? [JSON.parse(line) as Verdict] : []))
      expect(verdicts).toMatchObject(prefixes.map((prefix) => ({ prefix, wrongCounts: 0, wrongTransfers: 0 })))
      const [first, last, rewound] = [verdicts[0], verdicts[count - 1], verdicts[count]] as [Verdict, Verdict, Verdict]
      expect(first.transfers).toBeGreaterThan(0)
      expect(last.words).toBeGreaterThan(first.words)
      expect(rewound.transfers).toBe(first.transfers)
      expect(rewound.words).toBeGreaterThanOrEqual(first.words)
    })
  })
