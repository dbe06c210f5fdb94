// Copies of old runs and unreadable journals do not change a recovery. Here three combined nodes have lost their quorum
// and kdr runs without a terminal, so the approval to start them is missing (exit 4).
import fs from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { createFileRunStore } from '../../../src/adapters/system/run-store.ts'
import { findClosedAddress } from '../../helpers/closed-address.ts'
import { writeDeadCluster } from '../../helpers/dead-cluster.ts'
import { createKdrRunner, type KdrRunner } from '../../helpers/kdr.ts'
import { makeRunFinished, makeRunStarted, writeRunJournal } from '../../helpers/runs.ts'

const RUN = '20261218-151130-single-broker-e63796'

let kdr: KdrRunner
beforeEach(async () => {
  kdr = createKdrRunner()
  writeDeadCluster(kdr.home, Number((await findClosedAddress()).split(':')[1]))
  fs.writeFileSync(join(kdr.home, 'kdr.yaml'), 'clusters: { mine: { platform: { process: { state: lab.json } } } }\n')
})
afterEach(() => kdr.remove())

it('kdr recover ignores copied and damaged folders of past runs, and kdr runs list names them as skipped', async () => {
  const state = join(kdr.home, 'state', 'kdr')
  const path = writeRunJournal(createFileRunStore(state), RUN, [makeRunStarted(RUN), makeRunFinished(RUN)])
  fs.cpSync(path, `${path} (copy)`, { recursive: true })
  fs.cpSync(path, join(path, '..', '.old'), { recursive: true })
  const damaged = join(path, '..', '20261219-000000-zookeeper-000001')
  fs.mkdirSync(damaged)
  fs.writeFileSync(join(damaged, 'journal.ndjson'), `{"seq":0,"target":${'['.repeat(200_000)}${']'.repeat(200_000)}}\n`)
  const recovery = await kdr(['recover', 'zookeeper', '--non-interactive'])
  expect(recovery.code, recovery.out + recovery.err).toBe(4)
  expect(recovery.out).toContain('--allow restart')
  const list = await kdr(['runs', 'list'])
  expect(list.code, list.err).toBe(0)
  for (const name of [`${RUN} (copy)`, '.old', '20261219-000000-zookeeper-000001'])
    expect(list.out + list.err).toContain(`Skipped: ${name}`)
}, 120_000)
