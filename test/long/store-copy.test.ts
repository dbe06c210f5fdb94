// The manual's script for a second copy of the store, beside a kdr protect that writes, merges and deletes backups.
import type { ChildProcess } from 'node:child_process'
import { existsSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, it, onTestFinished } from 'vitest'
import { openDirectoryStore } from '../../src/adapters/directory/open-directory.ts'
import { days } from '../../src/units.ts'
import { findClosedAddress } from '../helpers/closed-address.ts'
import { makeBatch, makeFakePartition } from '../helpers/fake-cluster.ts'
import { ProtectedStore } from '../helpers/protected-store.ts'
import { installIntoCache } from '../lab/install.ts'
import { PROJECT_ROOT, readPage } from '../manual/pages.ts'
import { createUserShell } from '../manual/shell.ts'
import { startCombinedLab, stopProcessLab } from '../real/harness.ts'
import { expectExit, RESTORE_GRANTS } from '../real/kdr-run.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'

const RCLONE_VERSION = '1.73.3'
/** Like the 1.60 of Debian, it copies a file under its final name. */
const OLD_RCLONE_VERSION = '1.61.1'

const listIncrements = (folder: string) => readdirSync(folder).filter((file) => /^incremental.*\.tar\.gz$/.test(file))

const installRclone = (version: string): string =>
  installIntoCache(`rclone-${version}`, (folder) => [
    ...['micromamba', 'create', '-qy', '-p', folder, '-c', 'conda-forge'],
    `rclone=${version}`,
  ])

/** A user with an empty store, and with these retention rules in the configuration. */
const openUser = (keep: object) => {
  const shell = createUserShell({})
  onTestFinished(shell.remove)
  const [store, copy] = [path.join(shell.home, 'store'), path.join(shell.home, 'copy')]
  mkdirSync(store)
  writeFileSync(path.join(shell.home, 'kdr.yaml'), JSON.stringify({ backup: { store, keep } }))

  const [, script = ''] = /## Keep a second copy.*?```sh\n(.*?)```/s.exec(readPage('docs/reference/stores.md')) ?? []
  expect(script).toContain('rclone copy /var/kafka-backups /mnt/copy')
  const kdr = `"${process.execPath}" "${PROJECT_ROOT}/bin/kdr.js"`
  /** The first pass misses the file `missed`, as it does if a merge overtakes it. */
  const runScript = (missed = 'nothing', version = RCLONE_VERSION) =>
    shell.run(`
      kdr() { missed=nothing; ${kdr} "$@"; }
      missed=${missed}
      rclone() { "${installRclone(version)}/bin/rclone" "$@" --exclude "$missed"; }
      ${script.replaceAll('/var/kafka-backups', store).replaceAll('/mnt/copy', copy)}`)
  return { store, copy, runScript, runKdr: (line: string) => shell.run(`${kdr} ${line}`) }
}

const listFullBackups = (folder: string) => readdirSync(folder).filter((file) => /^full.*manifest\.json$/.test(file))

it('refuses an empty store and an old rclone, and prunes the copy by the rules of the original', async () => {
  const { store, copy, runScript, runKdr } = openUser({ full: 1, forgetTopics: ['ci-*', 'unused-*'] })
  await expect(runScript()).rejects.toThrow(/^exit 1 .*has no backups: is it mounted\?\n$/s)

  const world = new ProtectedStore(openDirectoryStore({ path: store }))
  world.now = Date.now() - days(10)
  for (const period of [1, 2, 3]) {
    world.now += days(1)
    world.cluster.topics.clear()
    for (const topic of ['orders', `ci-${period}`]) world.cluster.topic(topic, makeFakePartition(makeBatch(0, 5)))
    await world.backUp('full')
    if (period === 1) {
      await expect(runScript('nothing', OLD_RCLONE_VERSION)).rejects.toThrow(/^exit 1 .*can leave half a file\n$/s)
      expect(existsSync(copy)).toBe(false)
    }
    await runKdr(`backup prune --allow delete --confirm ${store}`)
    await runScript()
    expect(listFullBackups(copy)).toHaveLength(1)
    expect(listFullBackups(copy)).toEqual(listFullBackups(store))
  }
}, 600_000)

it('keeps a copy that restores every record after the original is emptied', async ({ onTestFailed }) => {
  const { store, copy, runScript } = openUser({ days: 30 })
  installRclone(RCLONE_VERSION)
  const lab = await startCombinedLab('copied')
  onTestFinished(() => stopProcessLab(lab))

  const { kafka } = lab.clients
  await kafka.createTopics([{ name: 'orders', partitions: 1, replicationFactor: 3, configs: {} }], newDeadline())
  let [written, isWriting] = [0, true]
  const writing = (async () => {
    for (; isWriting; await sleep(2000)) {
      await kafka.append({ topic: 'orders', partition: 0 }, [{ key: null, value: Buffer.from('order') }], newDeadline())
      written += 1
    }
  })()
  let child: ChildProcess | undefined
  const onLab = ['--cluster', lab.name, '--store']
  // kdr protect merges and deletes only once in 30 rounds.
  const flags = ['--every', '1s', '--listen', await findClosedAddress(), '--allow', 'delete', '--confirm', store]
  const protecting = lab.sandbox.kdr(['protect', ...onLab, store, ...flags], {
    started: (own) => {
      child = own
    },
  })
  onTestFailed(async () => console.log(await protecting))

  try {
    await waitUntil('four incremental backups', async () => listIncrements(store).length >= 4, 120_000)
    const missed = listIncrements(store)[1] ?? ''
    expect(await runScript(missed)).toMatch(/INCOMPLETE.*intact/s)
    expect(listIncrements(copy)).toContain(missed)
    expect(readdirSync(copy).filter((file) => file.startsWith('.'))).toEqual([])

    // A backup that is alone in its minute is not merged yet, so any of the copied ones counts.
    const listDeleted = () => listIncrements(copy).filter((file) => !existsSync(path.join(store, file)))
    await waitUntil('the deletion of a merged backup', async () => listDeleted().length > 0, 420_000)
    const [deleted] = listDeleted()
    await runScript()
    expect(listIncrements(copy)).not.toContain(deleted)
  } finally {
    isWriting = false
    child?.kill()
    await Promise.all([writing, protecting])
  }

  expectExit(await lab.sandbox.kdr(['backup', 'create', '--incremental', ...onLab, store]), 0)
  await runScript()
  rmSync(store, { recursive: true })
  mkdirSync(store)
  await expect(runScript()).rejects.toThrow(/has no backups: is it mounted\?\n$/)
  const restore = 'backup restore latest all --topic orders --topic-prefix copy. --output json'.split(' ')
  const { out } = expectExit(await lab.sandbox.kdr([...restore, ...onLab, copy, ...RESTORE_GRANTS]), 0)
  expect(JSON.parse(out)).toMatchObject({ records: written })
}, 1_200_000)
