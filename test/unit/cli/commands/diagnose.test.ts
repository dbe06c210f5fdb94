// kdr diagnose as a program, with the real lock and journals. test/simulated has its screen after every fault.
import { realpathSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { createFileLock } from '../../../../src/adapters/system/file-lock.ts'
import { createFileRunStore } from '../../../../src/adapters/system/run-store.ts'
import { findClosedAddress } from '../../../helpers/closed-address.ts'
import { writeDeadCluster } from '../../../helpers/dead-cluster.ts'
import { createKdrRunner } from '../../../helpers/kdr.ts'
import { makeRunStarted, writeRunJournal } from '../../../helpers/runs.ts'

const RUN = '20261218-151130-zookeeper-e63796'
const kdr = createKdrRunner()
const state = join(kdr.home, 'state', 'kdr')
let address = ''

beforeAll(async () => {
  address = await findClosedAddress()
  writeDeadCluster(kdr.home, Number(address.split(':')[1]))
  const mine = { platform: { process: { state: 'lab.json' } }, kafka: { bootstrap: [address] } }
  writeFileSync(join(kdr.home, 'kdr.yaml'), JSON.stringify({ clusters: { mine } }))
})
afterAll(() => kdr.remove())

it('mentions no platform in the diagnosis of a cluster that is given only by --bootstrap', async () => {
  const { code, out } = await kdr(['diagnose', '--bootstrap', address])
  expect(code).toBe(7)
  expect(out.split('\n')[0]).toBe(`Cluster: ${address}`)
  expect(out).not.toMatch(/platform|process/)
  expect(out).toMatch(/\nNext: .*\n +kdr diagnose --bootstrap \S+.*\n$/)
})

it('kdr diagnose advises watching a recovery that holds the cluster lock, or resuming it if its process is gone', async () => {
  const identity = `${realpathSync(join(kdr.home, 'lab.json'))}#abc`
  writeRunJournal(createFileRunStore(state), RUN, [makeRunStarted(RUN, { scenario: 'zookeeper', identity })])
  const lock = await createFileLock(state).acquire({ platform: 'process', cluster: 'mine', identity }, RUN, null)
  const { out } = await kdr(['diagnose'])
  expect(out.trimEnd().split('\n').at(-1)).toBe(`Next:    kdr runs show ${RUN} --follow`)
  await lock.release()
  expect(JSON.parse((await kdr(['diagnose', '--output', 'json'])).out)).toMatchObject({
    run: { id: RUN, scenario: 'zookeeper', state: 'crashed', by: 'u@h', hasLock: false, next: ['runs', 'resume', RUN] },
    next: ['recover', 'zookeeper', '--if-needed', '--cluster', 'mine'],
    incidents: [{ next: ['recover', 'zookeeper', '--if-needed', '--cluster', 'mine'] }, { consequenceOf: 'zookeeper' }],
  })
})
