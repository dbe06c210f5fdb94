// kdr runs translate: a position from outside Kafka leads to the record that it meant before the restore.

import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { openArchiveSource } from '../../../src/backup/open/archive-source.ts'
import type { RestoreOptions } from '../../../src/backup/restore/options.ts'
import { readJournal } from '../../../src/engine/journal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { readFinishedLoad, translatePositions } from '../../../src/operations/restore/translate-offsets.ts'
import { makeBatch, makeFakePartition, makeTransactionMarker, TRANSACTIONAL_BIT } from '../../helpers/fake-cluster.ts'
import { createMemoryStore, type MemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { ProtectedStore } from '../../helpers/protected-store.ts'
import { useCommandLine } from '../command-line.ts'
import { numbered } from '../data-recovery-setup.ts'
import { openSimulation } from '../harness.ts'
import { onceAt, openLiveLoss } from '../live-clients-setup.ts'
import { produce, readValues, stageCluster } from '../lost-data-setup.ts'
import { NotingShop } from '../noting-shop.ts'
import { composeRestore, dumpPartition } from '../restore-setup.ts'
import type { Simulation } from '../simulation.ts'

const translate = async (
  { store: runs, clock }: Simulation,
  store: MemoryStore,
  run: string,
  topic: string,
  offsets: readonly number[],
) => {
  const load = readFinishedLoad(readJournal(runs.find(run)).lines)
  if (load === null) throw new Error('the run is no restore')
  const positions = offsets.map((offset) => ({ group: null, topic, partition: 0, offset: BigInt(offset) }))
  const sources = {
    archives: openArchiveSource(store, null, clock, { dryRun: true }),
    opened: { store, keyring: null },
  }
  return (await translatePositions(load, positions, sources, NO_ABORT)).map((each) => Number(each.new.offset))
}

const ALL_POSITIONS = [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 50]

/** The records have the offsets 0, 1, 3, 4, 6 and 7. */
const backUpLedger = async (store: MemoryStore) => {
  const source = new ProtectedStore(store)
  const batches = [0, 3, 6].flatMap((from) => [
    makeBatch(from, from + 2, { attributes: TRANSACTIONAL_BIT, producerId: 7n }),
    makeTransactionMarker(from + 2, 7n, true),
  ])
  source.cluster.topic('ledger', makeFakePartition(...batches)).configs = { 'retention.ms': '-1' }
  return (await source.backUp('full')).name
}

it.each<[string, Partial<RestoreOptions>, number]>([
  ['with filler', {}, 3],
  ['with --offsets mapped', { offsets: 'mapped' }, 0],
  ['under a prefix', { topicPrefix: 'copy-' }, 3],
])('translates every position of a topic with transactions %s', async (_, options, base) => {
  const [store, target] = [createMemoryStore(), openSimulation({ topics: [] })]
  const name = await backUpLedger(store)
  const { run } = await executeRun(composeRestore(target, store, { name, ...options }).deps)
  expect(await translate(target, store, run, 'ledger', ALL_POSITIONS)).toEqual(
    [0, 1, 2, 2, 3, 4, 4, 5, 6, 6, 6].map((count) => base + count),
  )
})

it('leads no position past the records that a rebuild has appended', async () => {
  const loss = await openLiveLoss()
  const { run } = await loss.run({ client: onceAt('check-target', () => loss.write('orders')) })
  expect((await loss.run({ resume: run })).exit).toBe('ok')
  const rows = (await dumpPartition(loss.simulation, 'orders', 0)).slice(1)
  const appended = Number.parseInt(rows.find((row) => row.includes('live-0')) ?? '', 10)
  const first = Number.parseInt(rows[0] ?? '', 10)
  expect(await translate(loss.simulation, loss.store, run, 'orders', [0, first + 1, 1e9])).toEqual([
    first,
    first + 1,
    appended,
  ])
})

it('translates after kdr recover topic, and leads no position past the appended records', async () => {
  const shop = new NotingShop()
  await shop.send(numbered('old', 20))
  await shop.backUp()
  const [old = []] = await shop.read()
  await shop.break('recreate-topic')
  await shop.send(numbered('new', 20))
  const { run, exit, why } = await shop.recoverTopic()
  expect(exit, why).toBe('ok')
  const [records = []] = await shop.read()
  expect(records.length).toBeGreaterThan(old.length + 1)
  const end = old.length
  expect(await translate(shop.simulation, shop.store, run, 'orders', [1, end, end + 1, 50])).toEqual([1, end, end, end])
})

const openCommandLine = useCommandLine()

it('works as the ending prints it, from another machine, and for a file', async () => {
  const { run, cluster, backUp, store } = await stageCluster(openCommandLine())
  const config = join(store, '..', 'kdr.yaml')
  writeFileSync(config, readFileSync(config, 'utf8').replace('"shareRuns":false', '"shareRuns":true'))
  await cluster.write.restore.deleteRecords([{ topic: 'orders', partition: 0, before: 1n }], NO_ABORT)
  const backup = await backUp()
  await cluster.write.restore.deleteTopics(['orders'], NO_ABORT)
  const restore = `backup restore ${backup} all --topic orders --offsets mapped --allow change`
  const [, command = ''] = /kdr (runs translate \S+)/.exec((await run(0, restore)).text) ?? []

  expect((await run(0, command, 'desk')).text).toContain('These topics have new offsets: orders')
  expect((await run(0, `${command} orders,0,0 orders,0,2 orders,0,9`, 'desk')).out).toMatchInlineSnapshot(`
    "TOPIC   PARTITION  OLD  NEW
    orders  0          0    0    before the first restored record
    orders  0          2    1
    orders  0          9    2    beyond the end of the backup
    "
  `)
  const file = join(store, '..', 'old.csv')
  writeFileSync(file, '\uFEFFflink,orders,0,3\r\n')
  expect((await run(0, `${command} --from-file ${file} -o csv`, 'desk')).out).toBe('flink,orders,0,2\n')
  expect(JSON.parse((await run(0, `${command} orders,0,2 -o json`)).out).positions).toEqual([
    { group: null, topic: 'orders', partition: 0, offset: '2', newTopic: 'orders', newOffset: '1', outside: null },
  ])
  expect((await run(2, `${command} orders,1,0 people,0,1`)).text).toContain('has not restored orders-1, people')

  await cluster.write.restore.deleteTopics(['orders'], NO_ABORT)
  await run(0, restore)
  expect((await run(0, `${command} orders,0,2`)).text).toContain('a later run has restored orders again')
  rmSync(join(store, `${backup}.manifest.json`))
  rmSync(join(store, `${backup}.tar.gz`))
  expect((await run(2, `${command} orders,0,2`)).text).toContain('lacks the backups from which run')
})

it('translates the present positions after a rescue that has loaded the former topic again', async () => {
  const { run, cluster, backUp } = await stageCluster(openCommandLine())
  await backUp()
  await cluster.write.restore.deleteRecords([{ topic: 'orders', partition: 0, before: 2n }], NO_ABORT)
  await produce(cluster, ['orders'], 'd')
  const backup = await backUp(' --incremental')
  await cluster.write.restore.deleteTopics(['orders'], NO_ABORT)
  await run(20, `backup restore ${backup} all --topic orders --offsets mapped --allow change`)
  await produce(cluster, ['orders'], 'e', 'f')
  const before = readValues(cluster, 'orders')
  expect(before).toEqual([...'cdef'])

  const rescue = await run(0, 'recover topic orders --restore-purged --allow change,delete --confirm prod -o json')
  const positions = [...before.keys(), before.length].map((offset) => `orders,0,${offset}`).join(' ')
  const { out } = await run(0, `runs translate ${JSON.parse(rescue.out).run} ${positions} -o json`)
  const after = [...readValues(cluster, 'orders'), 'the end']
  expect(JSON.parse(out).positions.map(({ newOffset }: { newOffset: number }) => after[newOffset])).toEqual([
    ...before,
    'the end',
  ])
})
