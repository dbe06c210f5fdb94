// The folder `owed-answers` of 0.11.0. Its request gate wrote the files on the host `laptop`, for requests that the
// mock broker of `cases-0.11.0.ts` never answered. kdr skips a file that it cannot read, and then blocks more threads.
//
// - zookeeper, lookup, fetch, log-dirs: commands used up the debts of that kind, and ended.
// - killed-late, killed-early: kdr was killed after, or before, its lookup was overdue.
import { cpSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, describe, expect, it } from 'vitest'
import { openFolderLedger } from '../../src/adapters/kafka/blocking/debts.ts'
import { type BlockingRequest, describeFetch, findBlockingRequest } from '../../src/adapters/kafka/blocking/requests.ts'
import { DescribeConfigs } from '../../src/adapters/kafka/messages/configs.ts'
import { ListOffsets } from '../../src/adapters/kafka/messages/records.ts'
import { DescribeLogDirs } from '../../src/adapters/kafka/messages/topics.ts'
import { errorMessage } from '../../src/errors.ts'
import { createTestFolder } from '../helpers/temp-folder.ts'
import { type BrokerMemory, DURING_OUTAGE, openGatedCommand } from './cases-0.11.0.ts'
import { unpackReleasedSamples } from './release-samples.ts'

const { folder, remove } = unpackReleasedSamples('0.11.0-unfinished')
afterAll(remove)

const ORDERS_1 = { topic: 'orders', partition: 1 }
const SETTINGS = findBlockingRequest(DescribeConfigs, { type: 'topic', names: ['orders'], keys: null })!
const LOOKUP = findBlockingRequest(ListOffsets, { replica: -1, isolation: 0, timestamp: -3n, partitions: [ORDERS_1] })!
const FETCH = describeFetch([{ ...ORDERS_1, offset: 7n }])
const LOG_DIRS = findBlockingRequest(DescribeLogDirs, 'none')!

const NEW_EPOCHS = { ...DURING_OUTAGE, epoch: 7 }
const GROWN = { ...DURING_OUTAGE, ends: [10n, 21n, 30n] }

const toLedgerFolder = (home: string) => join(home, 'kdr/owed-answers')

/** Sends a request with a copy of a state folder. Returns how that ended, and how many files are left. */
const sendWith = async (id: string, request: BlockingRequest, broker: BrokerMemory) => {
  const home = createTestFolder('owed')
  cpSync(join(folder, 'debts', id), home, { recursive: true })
  const command = openGatedCommand(home, broker)
  const result = await command.send(request, async () => 'sent').catch(errorMessage)
  await command.close()
  return [result, readdirSync(toLedgerFolder(home)).length]
}

describe.each([
  { id: 'zookeeper', request: SETTINGS, files: 2, suspects: [], evidence: NEW_EPOCHS },
  { id: 'lookup', request: LOOKUP, files: 1, suspects: ['orders-1'], evidence: GROWN },
  { id: 'fetch', request: FETCH, files: 2, suspects: ['orders-1'], evidence: GROWN },
  { id: 'log-dirs', request: LOG_DIRS, files: 2, suspects: ['orders-0', 'orders-1', 'orders-2'], evidence: NEW_EPOCHS },
  { id: 'killed-late', request: LOOKUP, files: 1, suspects: ['orders-1'], evidence: GROWN },
])('the debts of the case $id', ({ id, request, files, suspects, evidence }) => {
  it('are all read', () => {
    const debt = { endpoint: 'kafka1.example:9092', kind: request.kind, request: request.name, marks: { suspects } }
    const debts = openFolderLedger(toLedgerFolder(join(folder, 'debts', id))).list()
    expect(debts).toMatchObject(Array(files).fill(debt))
    expect(debts.map(({ subject }) => subject)).toEqual(Array(files).fill(request.subject))
  })

  it('hold the request back while the outage lasts', async () => {
    const reason = expect.stringContaining(`has not answered an earlier ${request.name} yet`)
    expect(await sendWith(id, request, DURING_OUTAGE)).toEqual([reason, files])
  })

  it('are deleted once the broker shows that the outage is over', async () => {
    expect(await sendWith(id, request, evidence)).toEqual(['sent', 0])
  })
})

it('deletes the debt of a command that was killed before its request was overdue', async () => {
  expect(await sendWith('killed-early', LOOKUP, DURING_OUTAGE)).toEqual(['sent', 0])
})
