// Backs up a corpus of everything that Kafka can hold, destroys its cluster, and restores it into another one, record
// by record. Groups continue where they were. A damaged backup or an unfit target is refused before anything is
// created.
import { execFileSync, execSync } from 'node:child_process'
import { readdirSync, rmSync, statSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import type { LabVersion } from '../../src/model/lab.ts'
import type { FollowUp } from '../../src/model/verdict.ts'
import { ALLOWED_DIFFERENCES, type BackupHarness, isWritingArchive, openBackupHarness } from './backup-harness.ts'
import type { CorpusSnapshot } from './corpus/corpus.ts'
import {
  copyBackups,
  extractManifest,
  flipBit,
  removeArchiveEntry,
  swapSegments,
  truncateFile,
} from './corpus/damage.ts'
import { diffSnapshots, filterSnapshot } from './corpus/differences.ts'
import { expectExit, RESTORE_GRANTS } from './kdr-run.ts'
import { waitUntil } from './waiting.ts'

const countRecords = ({ records }: CorpusSnapshot) => records.length

/** `round-trip` leaves out the cases that unit tests and simulations have as well. */
export const describeBackups = (kafka: LabVersion, extent: 'all' | 'round-trip' = 'all') =>
  describe(`backups on Kafka ${kafka}`, () => {
    const repetition = it.runIf(extent === 'all')
    const source = `source${kafka.replace('.', '')}`
    const target = `target${kafka.replace('.', '')}`
    let backups: BackupHarness
    /** The cluster's content at the full backup, and at the incremental one after it. */
    let atFull: CorpusSnapshot
    let atIncremental: CorpusSnapshot
    let full = ''
    let second = ''
    let forced = ''

    beforeAll(async () => {
      backups = await openBackupHarness(kafka)
      atFull = await backups.upWithCorpus(source)
    })
    afterAll(() => backups?.clear())

    const archive = (name: string) => path.join(backups.store, `${name}.tar.gz`)
    const verify = (name: string, store = backups.store, ...flags: readonly string[]) =>
      backups.backup(['verify', name, '--store', store, '--output', 'json', ...flags])
    const expectRefused = async (code: number, name: string, store: string, prefix: string): Promise<string> => {
      const result = await backups.backup([
        'restore',
        name,
        'all',
        '--cluster',
        target,
        '--store',
        store,
        '--topic-prefix',
        prefix,
        ...RESTORE_GRANTS,
      ])
      expectExit(result, code)
      return result.out + result.err
    }

    it('backs up every record that a read_committed consumer can read', async () => {
      const created = await backups.create(source)
      expect(created).toMatchObject({
        schema: 'kdr/backup/1',
        type: 'full',
        status: 'complete',
        topics: atFull.topics.length,
        records: countRecords(atFull),
        gaps: [],
      })
      full = created.name
      expect(full).toMatch(/^full_backup_\d{8}_\d{6}$/)
      expect(await backups.names()).toEqual([full])
    })

    it('prints the records of an encrypted backup with the fields of kcat -J', async () => {
      const config = path.join(backups.sandbox.home, 'encrypted.yaml')
      writeFileSync(config, 'backup: { encryption: { passphrase: { env: PASSPHRASE } } }\n')
      const env = { KDR_CONFIG: config, PASSPHRASE: 'correct-horse' }
      const store = ['--store', path.join(backups.sandbox.home, 'encrypted')]
      const codecs = ['none', 'gzip', 'snappy', 'lz4', 'zstd', 'mixed'].map((codec) => `codec.${codec}`)
      const topics = [...codecs, 'transactions', 'stamped', 'cut'].map((name) => `corpus.${name}`)
      const chosen = topics.flatMap((topic) => ['--topic', topic])
      expectExit(await backups.backup(['create', '--cluster', source, ...store, ...chosen], { env }), 0)
      const parseLines = (text: string) =>
        text
          .trimEnd()
          .split('\n')
          .map((line) => ({ ...JSON.parse(line), broker: -1 }))
          .sort((one, other) => one.partition - other.partition)

      for (const topic of topics) {
        const read = await backups.backup(['read', 'latest', ...store, '--topic', topic], { env })
        const flags = ['-b', backups.getBootstrap(source).join(), '-C', '-t', topic, '-e', '-q', '-J']
        expectExit(read, 0)
        expect(parseLines(read.out), topic).toEqual(parseLines(String(execFileSync('kcat', flags, { maxBuffer: 1e8 }))))
      }
      expectExit(await backups.backup(['read', 'latest', ...store, '--topic', 'corpus.cut']), 22)
    })

    repetition('shows the backup, and verifies it file by file and record by record', async () => {
      const shown = await backups.backup(['show', 'latest', '--store', backups.store])
      expectExit(shown, 0)
      expect(shown.out).toContain('corpus.codec.zstd')
      for (const flags of [[], ['--level', 'record']]) {
        const result = await verify(full, backups.store, ...flags)
        expectExit(result, 0)
        expect(JSON.parse(result.out)).toMatchObject({ schema: 'kdr/backup-verification/1', name: full, problems: [] })
      }
    })

    it('writes an archive whose manifest can be read with plain tar and jq', () => {
      const folder = path.join(backups.sandbox.home, 'shell')
      const lines = [
        `mkdir ${folder} && cd ${folder} && cp '${archive(full)}' latest_backup.tar.gz`,
        'tar -xzf latest_backup.tar.gz backup-manifest.json',
        "cat backup-manifest.json | jq '.topics'",
        "backup_time=$(cat backup-manifest.json | jq -r '.backup_date')",
        "current_time=$(date '+%Y%m%d_%H%M%S')",
        'echo "Backup time: $backup_time"',
        'echo "Recovery time: $current_time"',
      ]
      const output = execFileSync('bash', ['-euo', 'pipefail', '-c', lines.join('\n')], { encoding: 'utf8' })
      const [topics = '', times = ''] = output.split(/(?=Backup time)/)
      expect(JSON.parse(topics)).toEqual(expect.arrayContaining(atFull.topics.map(({ topic }) => topic)))
      expect(times).toMatch(/^Backup time: 20\d\d-\d\d-\d\dT\d\d:\d\d:\d\d[.\d]*Z\nRecovery time: 20\d{6}_\d{6}\n$/)
    })

    it('leaves no backup if it is interrupted', async () => {
      const result = await backups.backup(['create', '--cluster', source, '--store', backups.store, '--rate', '2MB'], {
        started: (child) => {
          void waitUntil('it is being written', () => isWritingArchive(backups.store), 60_000).then(() =>
            setTimeout(() => child.kill('SIGINT'), 300),
          )
        },
      })
      expectExit(result, [1, 6, 130])
      expect(await backups.names()).toEqual([full])
      // Verification results and shared runs are not backups either.
      expect(
        readdirSync(backups.store).filter((name) => !['verified', 'runs'].includes(name) && !name.startsWith(full)),
      ).toEqual([])
    })

    repetition('backs up the new records incrementally', async () => {
      await backups.write('more', source)
      atIncremental = await backups.snapshot(source)
      const created = await backups.create(source, '--incremental')
      expect(created).toMatchObject({
        type: 'incremental',
        status: 'complete',
        records: countRecords(atIncremental) - countRecords(atFull),
        gaps: [],
        forcedFull: null,
      })
      second = created.name
      expect(await backups.names()).toEqual([full, second])
    })

    repetition(
      'backs up a recreated topic from its beginning in an incremental backup, even if it now has more records than the old topic',
      async () => {
        await backups.write('recreate', source, '35')
        const created = await backups.create(source, '--incremental')
        expect(created).toMatchObject({
          type: 'incremental',
          status: 'complete',
          records: 35,
        })
        forced = created.name
      },
    )

    it('restores nothing without approval or in a dry run', async () => {
      await backups.down(source)
      await backups.up(target)
      const result = await backups.backup([
        'restore',
        full,
        'all',
        '--cluster',
        target,
        '--store',
        backups.store,
        '--non-interactive',
      ])
      expectExit(result, 4)
      const dry = await backups.backup([
        'restore',
        full,
        'all',
        '--cluster',
        target,
        '--store',
        backups.store,
        '--dry-run',
      ])
      expectExit(dry, 0)
      expect(dry.out.replace(/\s+/g, ' ')).toContain(
        'you must translate positions that are stored outside Kafka (Flink, Connect sinks)',
      )
      expect((await backups.snapshot(target)).topics).toEqual([])
    })

    it('restores metadata first, then every record and the group offsets', async () => {
      // No restore creates the corpus's user and broker setting. The printed commands do.
      const flags = ['--cluster', target, '--store', backups.store, '--output', 'json', ...RESTORE_GRANTS]
      const metadata = JSON.parse(expectExit(await backups.backup(['restore', full, 'metadata', ...flags]), 20).out)
      const mends = (metadata.verdict.followUps as FollowUp[]).filter(({ missing }) => missing !== undefined)
      expect(mends.map(({ missing }) => missing)).toEqual(['user', 'broker-setting'])
      execSync(mends.map(({ command }) => command).join(' && '), { env: { ...process.env, PW: 'another' } })
      await backups.restore(target, full, 'metadata')
      expect(metadata.topics).toBe(atFull.topics.length)
      const restored = await backups.restore(target, full, 'data')
      expect(restored).toMatchObject({
        schema: 'kdr/restore/1',
        name: full,
        records: countRecords(atFull),
        offsets: 'mapped',
      })
      const lacking = [...metadata.notRestored, ...restored.notRestored].map(({ what }) => what).join()
      expect(lacking).toContain('corpus-user')
      expect(lacking).not.toContain('group corpus-share')
      expect(diffSnapshots(atFull, await backups.snapshot(target), ALLOWED_DIFFERENCES)).toEqual([])
    })

    repetition('changes nothing if the same backup is restored a second time', async () => {
      const result = await backups.backup([
        'restore',
        full,
        'all',
        '--cluster',
        target,
        '--store',
        backups.store,
        ...RESTORE_GRANTS,
      ])
      expectExit(result, 0)
      expect(diffSnapshots(atFull, await backups.snapshot(target), ALLOWED_DIFFERENCES)).toEqual([])
    })

    repetition('restores a chain of backups with a topic prefix, beside the existing topics', async () => {
      const restored = await backups.restore(target, second, 'all', '--topic-prefix', 'chain.')
      expect(restored).toMatchObject({ records: countRecords(atIncremental) })
      expect(diffSnapshots(atIncremental, await backups.snapshot(target, 'chain.'), ALLOWED_DIFFERENCES)).toEqual([])
    })

    repetition('restores no record from before a topic was recreated', async () => {
      await backups.restore(target, forced, 'all', '--topic-prefix', 'anew.', '--topic', 'corpus.recreated')
      const { records } = await backups.snapshot(target, 'anew.')
      expect(records.map(({ value }) => Buffer.from(value ?? '', 'base64').toString())).toEqual(
        Array.from({ length: 35 }, (_, n) => `NEW${n}`),
      )
    })

    repetition('refuses existing topics that have records or another partition count', async () => {
      await backups.write('strangers', target, 'theirs.')
      const output = await expectRefused(5, full, backups.store, 'theirs.')
      expect(output).toContain('theirs.corpus.codec.none')
      expect(output).toContain('theirs.corpus.codec.gzip')
      const { topics, records } = await backups.snapshot(target, 'theirs.')
      expect(topics.map(({ topic }) => topic)).toEqual(['corpus.codec.gzip', 'corpus.codec.none'])
      expect(records).toHaveLength(1)
    })

    describe('a damaged or missing backup', () => {
      const positions = ['begin', 'middle', 'metadata', 'end'] as const
      const findByteOffset = (position: (typeof positions)[number], bytes: number): number => {
        const { entries } = extractManifest(backups.store, full)
        const findEntry = (start: string) => entries.find((entry) => entry.path.startsWith(start))
        if (position === 'begin') return 4
        if (position === 'end') return bytes - 3
        const entry = findEntry(position === 'middle' ? 'data/corpus.codec.gzip' : 'metadata/')
        return (entry?.offset ?? 0) + (entry?.length ?? 0) - 20
      }
      const expectDamageFound = async (
        how: string,
        names: readonly string[],
        damage: (store: string) => void,
        name = full,
      ): Promise<string> => {
        const store = copyBackups(backups.store, path.join(backups.sandbox.home, `broken-${how}`), names)
        damage(store)
        const result = await verify(name, store)
        expectExit(result, 21)
        const output = await expectRefused(21, name, store, 'broken.')
        rmSync(store, { recursive: true })
        return result.out + output
      }

      const flipped = extent === 'all' ? positions : (['middle'] as const)
      it.each(flipped)('is refused by verify and restore if a bit is flipped (position: %s)', async (position) => {
        const bytes = statSync(archive(full)).size
        expect(
          await expectDamageFound(position, [full], (store) =>
            flipBit(path.join(store, `${full}.tar.gz`), findByteOffset(position, bytes)),
          ),
        ).toContain(full)
      })

      repetition('is refused by verify and restore if the archive is truncated', async () => {
        const bytes = statSync(archive(full)).size
        expect(
          await expectDamageFound('cut', [full], (store) =>
            truncateFile(path.join(store, `${full}.tar.gz`), Math.floor(bytes / 2)),
          ),
        ).toContain(full)
      })

      repetition('is refused by verify and restore if an earlier backup of its chain is missing', async () => {
        expect(await expectDamageFound('link', [second], () => {}, second)).toContain(full)
      })

      repetition('is refused by verify and restore if two segments are swapped', async () => {
        let swapped: readonly string[] = []
        const output = await expectDamageFound('swap', [full], (store) => {
          swapped = swapSegments(store, full)
        })
        expect(swapped.some((entry) => output.includes(entry))).toBe(true)
      })

      repetition('is refused by verify and restore if a segment is missing', async () => {
        const [gone] = extractManifest(backups.store, full).entries.filter((entry) => entry.path.startsWith('data/'))
        expect(
          await expectDamageFound('segment', [full], (store) => removeArchiveEntry(store, full, gone?.path ?? '')),
        ).toContain(full)
      })

      it('creates no topic when its restore is refused', async () => {
        expect((await backups.snapshot(target, 'broken.')).topics).toEqual([])
      })

      it('gives exit 23 if the store or the backup does not exist', async () => {
        expectExit(await backups.backup(['list', '--store', path.join(backups.sandbox.home, 'nowhere')]), 23)
        expectExit(await verify('full_backup_20200101_000000'), 23)
      })
    })

    repetition('restores no record that is newer than --to-time', async () => {
      const at = Date.parse('2020-01-01T00:00:00Z')
      await backups.restore(
        target,
        full,
        'all',
        '--topic-prefix',
        'old.',
        '--topic',
        'corpus.times',
        '--to-time',
        new Date(at).toISOString(),
      )
      const expected = filterSnapshot(atFull, (topic) => topic === 'corpus.times').records.filter(
        ({ timestamp }) => timestamp <= at,
      )
      const { records } = await backups.snapshot(target, 'old.')
      for (const which of [0, 1]) {
        const listValues = (all: typeof records) =>
          all.filter(({ partition }) => partition === which).map(({ value }) => value)
        expect(listValues(records)).toEqual(listValues(expected))
      }
      expect(records.length).toBeGreaterThan(0)
    })
  })
