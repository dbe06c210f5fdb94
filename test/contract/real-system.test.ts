// The contracts of clock, run folders and lock on this machine's own. The second holder of a lock is a
// second process, so that it can really die.
import { appendFileSync, mkdtempSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterAll } from 'vitest'
import { systemClock } from '../../src/adapters/system/clock.ts'
import { createFileLock } from '../../src/adapters/system/file-lock.ts'
import { createFileRunStore } from '../../src/adapters/system/run-store.ts'
import { getSourceUrl, spawnFromSource } from '../helpers/from-source.ts'
import { describeClockContract } from './clock.contract.ts'
import { describeLockContract, describeRunStoreContract, LOCK_TARGET } from './run-store.contract.ts'

const scratch = mkdtempSync(path.join(tmpdir(), 'kdr-system-'))
const freshRoot = (): string => mkdtempSync(path.join(scratch, 'state-'))

afterAll(() => rmSync(scratch, { recursive: true, force: true }))

describeClockContract('system', () => systemClock)

describeRunStoreContract('system', () => {
  const root = freshRoot()
  return {
    store: createFileRunStore(root),
    reopen: () => createFileRunStore(root),
    crashWhileAppending: (run, lines, torn) => {
      const folder = createFileRunStore(root).create(run)
      const journal = folder.open()
      for (const line of lines) journal.append(line)
      journal.close()
      appendFileSync(path.join(folder.path, 'journal.ndjson'), torn.slice(0, torn.length / 2))
      return createFileRunStore(root)
    },
    getFileMode: (run, file) => statSync(path.join(createFileRunStore(root).find(run).path, file)).mode & 0o777,
  }
})

const holding = (root: string, run: string): string => `
  const { createFileLock } = await import(${JSON.stringify(getSourceUrl('adapters/system/file-lock.ts'))})
  await createFileLock(${JSON.stringify(root)}).acquire(${JSON.stringify(LOCK_TARGET)}, ${JSON.stringify(run)}, null)
  console.log('held')
  setInterval(() => {}, 60_000)
`

describeLockContract('system', () => {
  const root = freshRoot()
  return {
    lock: createFileLock(root),
    lockInOtherProcess: (run) => spawnFromSource(holding(root, run)),
  }
})
