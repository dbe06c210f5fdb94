// A recovery copies the data of a surviving quorum node, which goes on writing meanwhile.
import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { appendFileSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { openProcess } from '../../../../src/adapters/process/open-process.ts'
import { MIB } from '../../../../src/units.ts'
import { createClusterFixture } from '../../../helpers/cluster-fixture.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { createTestFolder } from '../../../helpers/temp-folder.ts'

it('archives all that a log had, although it grows during the copy', async () => {
  const cluster = createClusterFixture('kraft')
  onTestFinished(cluster.remove)
  const [log, before] = [join(cluster.data('ctl1'), 'metadata.log'), randomBytes(2 * MIB)]
  mkdirSync(cluster.data('ctl1'))
  writeFileSync(log, before)

  const [copy] = await openProcess(cluster.stateFile).archiveDataDirs('ctl1', NO_ABORT)
  const chunks: Uint8Array[] = []
  for await (const chunk of copy?.tar ?? []) {
    chunks.push(chunk)
    appendFileSync(log, 'more')
  }

  const unpacked = createTestFolder('unpacked')
  execFileSync('tar', ['-xzf', '-', '-C', unpacked], { input: Buffer.concat(chunks) })
  expect(readFileSync(join(unpacked, 'metadata.log')).subarray(0, before.length).equals(before)).toBe(true)
})
