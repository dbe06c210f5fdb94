// A named pipe without a writer stands in for a file on a stalled disk: its read never returns.
import { execFileSync } from 'node:child_process'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { openProcess } from '../../../../src/adapters/process/open-process.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { createProcessFixture, type ProcessFixture } from '../../../helpers/process-fixture.ts'

describe.runIf(process.platform === 'linux')('a data directory on a mount of its own', () => {
  let one: ProcessFixture
  let disk: string
  beforeEach(() => {
    one = createProcessFixture()
    disk = mkdtempSync('/dev/shm/kdr-disk-')
    writeFileSync(one.node.file, `node.id=7\nlog.dirs=${disk}\n`)
  })
  afterEach(() => {
    one.remove()
    rmSync(disk, { recursive: true })
  })

  it('is read as usual while it answers', async () => {
    writeFileSync(join(disk, 'meta.properties'), 'version=1\nnode.id=7\ncluster.id=abc\n')
    const [node] = await openProcess(one.stateFile).members(NO_ABORT)
    expect(node).toMatchObject({ waiting: { value: null }, volumes: [{ clusterId: { value: 'abc' } }] })
  })

  it('is unknown if its reads hang, and keeps kdr from reading it', async () => {
    execFileSync('mkfifo', [join(disk, 'meta.properties')])
    const platform = openProcess(one.stateFile)
    const [[node]] = await Promise.all([
      platform.members(NO_ABORT),
      expect(platform.replicas('kafka1', NO_ABORT)).rejects.toThrow('gives no answer'),
    ])
    expect(node).toMatchObject({
      id: { value: 7 },
      state: { value: 'stopped' },
      waiting: { value: { reason: 'DiskStalled' } },
      volumes: [{ state: { known: false } }],
    })
  })
})
