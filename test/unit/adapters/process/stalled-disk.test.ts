// A named pipe without a writer stands in for a file on a stalled disk: its read never returns.
import { execFileSync } from 'node:child_process'
import { closeSync, mkdirSync, mkdtempSync, openSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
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
    vi.unstubAllEnvs()
    one.remove()
    rmSync(disk, { recursive: true })
  })

  it('is read as usual while it answers', async () => {
    writeFileSync(join(disk, 'meta.properties'), 'version=1\nnode.id=7\ncluster.id=abc\n')
    const [node] = await openProcess(one.stateFile).members(NO_ABORT)
    expect(node).toMatchObject({ waiting: { value: null }, volumes: [{ clusterId: { value: 'abc' } }] })
  })

  it('has its replicas listed although a read takes 3 s', async () => {
    const [file, pipe] = [join(disk, 'meta.properties'), join(disk, 'pipe')]
    execFileSync('mkfifo', [file])
    // The read waits until this end of the pipe is closed.
    const writer = openSync(file, 'r+')
    const answerLate = async () => {
      await sleep(3000)
      renameSync(file, pipe)
      writeFileSync(file, 'version=1\nnode.id=7\ncluster.id=abc\n')
      closeSync(writer)
    }
    const [listed] = await Promise.allSettled([openProcess(one.stateFile).replicas('kafka1', NO_ABORT), answerLate()])
    expect(listed).toEqual({ status: 'fulfilled', value: [] })
  }, 15_000)

  it('is unknown if its reads hang, and keeps kdr from reading it', async () => {
    // This `sleep` knows only whole seconds, and lets them pass at once.
    const bin = join(dirname(one.stateFile), 'fast-bin')
    mkdirSync(bin)
    writeFileSync(join(bin, 'sleep'), '#!/bin/sh\n[ "$1" = 1 ]\n', { mode: 0o755 })
    vi.stubEnv('PATH', `${bin}:${process.env['PATH']}`)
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
