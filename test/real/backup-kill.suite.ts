// Kills kdr with SIGKILL at random moments of a backup and of a restore. A killed run never counts as complete,
// and the same command run again finishes the work, with no record duplicated or missing.
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { systemClock } from '../../src/adapters/system/clock.ts'
import type { LabVersion } from '../../src/model/lab.ts'
import { ALLOWED_DIFFERENCES, type BackupHarness, openBackupHarness } from './backup-harness.ts'
import type { CorpusSnapshot } from './corpus/corpus.ts'
import { diffSnapshots } from './corpus/differences.ts'
import { getSandboxLabs, type KdrResult } from './harness.ts'
import { expectExit, grantRecovery, RESTORE_GRANTS } from './kdr-run.ts'
import { waitUntil } from './waiting.ts'

interface KillCounts {
  readonly creates: number
  readonly restores: number
  /** Adds a restore during which a broker is killed. */
  readonly broker: boolean
}

/** Slow enough that a kill can hit every phase. */
const RATE_FLAGS = ['--rate', '12MB']
const SEED = Number(process.env['KDR_SEED'] ?? 1)

/** mulberry32. */
const createSeededRandom = (seed: number) => {
  let state = seed
  return (): number => {
    state = (state + 0x6d2b79f5) | 0
    let mixed = Math.imul(state ^ (state >>> 15), 1 | state)
    mixed = (mixed + Math.imul(mixed ^ (mixed >>> 7), 61 | mixed)) ^ mixed
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 4_294_967_296
  }
}

/** The partitions in a log directory that have had a leader. A leader notes its epoch even in an empty log. */
const listLedPartitions = (logDir: string): readonly string[] =>
  readdirSync(logDir).filter((folder) => {
    const checkpoint = path.join(logDir, folder, 'leader-epoch-checkpoint')
    return existsSync(checkpoint) && /^\d+ \d+$/m.test(readFileSync(checkpoint, 'utf8'))
  })

export const describeBackupKills = (kafka: LabVersion, { creates, restores, broker }: KillCounts) =>
  describe(`backups and restores in which kdr is killed, Kafka ${kafka}, KDR_SEED=${SEED}`, () => {
    const name = `killed${kafka.replace('.', '')}`
    const random = createSeededRandom(SEED)
    let backups: BackupHarness
    let original: CorpusSnapshot
    let full = ''
    let seconds = { create: 0, restore: 0 }

    beforeAll(async () => {
      backups = await openBackupHarness(kafka, 'own')
      original = await backups.upWithCorpus(name)
    })
    afterAll(() => backups?.clear())

    const killedAfter = (delay: number) => ({
      started: (child: { kill(signal: 'SIGKILL'): boolean }) => void setTimeout(() => child.kill('SIGKILL'), delay),
    })
    const create = (options?: Parameters<BackupHarness['backup']>[1]): Promise<KdrResult> =>
      backups.backup(
        [
          'create',
          '--cluster',
          name,
          '--store',
          backups.store,
          '--topic',
          'corpus.*',
          '--output',
          'json',
          ...RATE_FLAGS,
        ],
        options,
      )
    const restore = (
      prefix: string,
      options: Parameters<BackupHarness['backup']>[1] = {},
      ...flags: readonly string[]
    ): Promise<KdrResult> =>
      backups.backup(
        [
          'restore',
          full,
          'all',
          '--cluster',
          name,
          '--store',
          backups.store,
          '--topic-prefix',
          prefix,
          '--output',
          'json',
          ...RATE_FLAGS,
          ...RESTORE_GRANTS,
          ...flags,
        ],
        options,
      )
    /** Repeats the command, or resumes the killed run: both must work. */
    const runAgain = async (prefix: string, resume: boolean): Promise<KdrResult> => {
      if (!resume) return restore(prefix)
      const result = await backups.sandbox.kdr(['runs', 'resume', ...RESTORE_GRANTS])
      // Killed before its journal began, or after it ended, there is nothing to resume.
      return result.code === 2 ? restore(prefix) : result
    }
    const verifiedNames = new Set<string>()
    const verifyNewBackups = async () => {
      for (const each of (await backups.names()).filter((name) => !verifiedNames.has(name))) {
        const result = await backups.backup([
          'verify',
          each,
          '--store',
          backups.store,
          '--level',
          'record',
          '--output',
          'json',
        ])
        expectExit(result, 0)
        verifiedNames.add(each)
      }
    }
    const expectSameRecords = async (prefix: string) =>
      expect(
        diffSnapshots(original, await backups.snapshot(name, prefix), ALLOWED_DIFFERENCES),
        `KDR_SEED=${SEED}`,
      ).toEqual([])

    it('backs up and restores without a kill, to measure how long both take', async () => {
      const created = await create()
      expectExit(created, 0)
      full = JSON.parse(created.out).name
      const restored = await restore('whole.')
      expectExit(restored, 0)
      seconds = { create: created.seconds, restore: restored.seconds }
      await expectSameRecords('whole.')
    })

    it.each(Array.from({ length: creates }, (_, n) => n))(
      'lists no broken backup after a kill, and completes the next backup (round %i)',
      async () => {
        await create(killedAfter(random() * seconds.create * 1000))
        // If kdr was killed after it wrote the backup manifest, the backup is complete. Otherwise it is not listed.
        await verifyNewBackups()
        const again = await create()
        expectExit(again, 0)
        expect(JSON.parse(again.out)).toMatchObject({ status: 'complete', records: original.records.length })
        await verifyNewBackups()
      },
    )

    // Before the other restores, whose partitions would slow the broker's recovery.
    const restoreWithBrokerKilled = async () => {
      const running = restore('beside.')
      await systemClock.sleep((0.3 + random() * 0.4) * seconds.restore * 1000)
      await backups.sandbox.kdr(['lab', 'break', 'kill-broker', '--broker', '2', '--name', name])
      const result = await running
      const led = listLedPartitions(path.join(getSandboxLabs(backups.sandbox), name, 'kafka2', 'data'))
      const grants = grantRecovery(name)
      const recovered = await backups.sandbox.kdr(['recover', 'single-broker', '--cluster', name, ...grants])
      // The broker may die before it has created the only replica of a new partition. Its disk then looks as if it had
      // lost that folder, so kdr must not say that nothing is lost. No other partition may be in doubt.
      const doubted = [...recovered.out.matchAll(/last\s+records\s+of\s+(\S+)/g)].map(([, partition]) => partition!)
      expect(doubted.filter((partition) => led.includes(partition))).toEqual([])
      expectExit(recovered, doubted.length === 0 ? 0 : 9)
      // Also after a successful restore: a broker that dies this early forgets DeleteRecords for partitions that have
      // no other replica.
      await waitUntil('it ends well', async () => (await runAgain('beside.', result.code !== 0)).code === 0, 300_000)
      await expectSameRecords('beside.')
    }
    it.skipIf(!broker)(
      'restores the same records after a broker was killed during the first attempt',
      restoreWithBrokerKilled,
    )

    it.each(Array.from({ length: restores }, (_, n) => n))(
      'restores the same records when a killed restore is run again (round %i)',
      async (round) => {
        const prefix = `round${round}.`
        await restore(prefix, killedAfter(random() * seconds.restore * 1000))
        const again = await runAgain(prefix, round % 2 === 0)
        expectExit(again, 0, `KDR_SEED=${SEED}`)
        await expectSameRecords(prefix)
      },
    )
  })
