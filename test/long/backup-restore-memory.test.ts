// A backup and a restore stay below 300 MiB of memory, with topics of 1 GB or of KDR_GIGABYTES.
import { readFileSync } from 'node:fs'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { type BackupHarness, openBackupHarness } from '../real/backup-harness.ts'
import { expectExit, RESTORE_GRANTS } from '../real/kdr-run.ts'

const MAX_MEMORY_MIB = 300
const RECORDS = Math.round(Number(process.env['KDR_GIGABYTES'] ?? 1) * 1e6)

describe.runIf(process.platform === 'linux')('the peak memory of kdr', () => {
  const name = 'memory'
  let backups: BackupHarness
  let bootstrap: readonly string[]
  beforeAll(async () => {
    backups = await openBackupHarness('4')
    bootstrap = await backups.up(name)
  })
  afterAll(() => backups?.clear())

  /** Peak in MiB, as the kernel keeps it: asked until the process has ended. */
  const peak = async (store: string, args: readonly string[]): Promise<number> => {
    let most = 0
    let timer: ReturnType<typeof setInterval> | undefined
    const started = ({ pid }: { readonly pid?: number | undefined }) => {
      timer = setInterval(() => {
        try {
          most = Number(/VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1] ?? most * 1024) / 1024
        } catch {
          clearInterval(timer)
        }
      }, 50)
    }
    const result = await backups.backup([...args, '--cluster', name, '--store', store, '--output', 'json'], {
      started,
    })
    clearInterval(timer)
    expectExit(result, 0)
    return most
  }

  it.each(['lz4', 'none'])(
    'stays below 300 MiB during a backup and a restore of records with the compression %s',
    async (codec) => {
      const topic = `load-${codec}`
      // A restore of `latest` is incomplete while the store has other topics.
      const store = `${backups.store}-${topic}`
      await backups.corpus.run('load', bootstrap, topic, codec, '6', String(RECORDS), '1024')
      expect(await peak(store, ['create', '--topic', topic])).toBeLessThan(MAX_MEMORY_MIB)
      expect(
        await peak(store, ['restore', 'latest', 'all', '--topic-prefix', 'again-', ...RESTORE_GRANTS]),
      ).toBeLessThan(MAX_MEMORY_MIB)
      await backups.corpus.run('drop', bootstrap, topic)
      await backups.corpus.run('drop', bootstrap, `again-${topic}`)
    },
  )
})
