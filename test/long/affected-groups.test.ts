// A power cut takes the last records of a partition from every disk, after a consumer group has read them. The log
// grows past the group's offset before the recovery ends.
import { execFile } from 'node:child_process'
import { statSync, truncateSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { expect, it } from 'vitest'
import { compact } from '../../src/collections.ts'
import { NODE_IDS, useLab } from '../lab/test-lab.ts'
import { expectExit, flattenOutput, grantRecovery } from '../real/kdr-run.ts'
import { openCombinedTestLab } from '../real/process-lab.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'

const AT = { topic: 'payments', partition: 0 }
const WAIT_MS = 400_000
/** replica.high.watermark.checkpoint.interval.ms, and a little more. */
const CHECKPOINT_MS = 7000

const run = promisify(execFile)
const getLab = useLab(() => openCombinedTestLab('affected-groups'))

const listValues = (prefix: string, count: number) => Array.from({ length: count }, (_, at) => `${prefix}-${at}`)

const write = (values: readonly string[]) => {
  const records = values.map((value) => ({ key: null, value: Buffer.from(value) }))
  const append = () => getLab().clients.kafka.append(AT, records, newDeadline())
  return waitUntil('the records are acknowledged', () => append().then(() => true), WAIT_MS)
}

/** Kafka's own consumer reads so many records, and commits its offset with their leader epoch. */
const consume = (group: string, count: number) => {
  const lab = getLab()
  const from = ['--bootstrap-server', lab.clients.endpoints.join(), '--topic', AT.topic, '--from-beginning']
  const tool = lab.nodePath('bin', 'kafka-console-consumer')
  return run(tool, [...from, '--group', group, '--max-messages', `${count}`], { timeout: WAIT_MS })
}

/** What a consumer of the group gets. It commits nothing. */
const readAs = async (group: string): Promise<readonly string[]> => {
  const brokers = getLab().clients.endpoints.join()
  const settings = ['-X', `group.id=${group}`, '-X', 'enable.auto.commit=false', '-X', 'enable.auto.offset.store=false']
  const from = ['-t', AT.topic, '-p', '0', '-o', 'stored']
  const { stdout } = await run('kcat', ['-C', '-b', brokers, ...from, ...settings, '-e', '-q'], { timeout: 60_000 })
  return stdout.trim().split('\n')
}

it('kdr names a consumer group that skips new records because a power cut shortened the log, and prints an offset reset that repairs the group', async () => {
  const lab = getLab()
  await lab.ledger.stop()
  const getSegment = (broker: number) => lab.nodePath(`kafka${broker}`, 'data', 'payments-0', `${'0'.repeat(20)}.log`)
  const topic = { name: AT.topic, partitions: 1, replicationFactor: 3, configs: { 'min.insync.replicas': '2' } }
  await lab.clients.kafka.createTopics([topic], newDeadline())
  await write(listValues('kept', 10))
  const keptBytes = statSync(getSegment(1)).size
  await consume('reports', 10)
  await write(listValues('lost', 5))
  await consume('billing', 15)
  await sleep(CHECKPOINT_MS)

  const listRunning = async () => compact(Object.values(await lab.clients.uids()))
  for (const uid of await listRunning()) process.kill(Number.parseInt(uid, 10), 'SIGKILL')
  await waitUntil('no node runs', async () => (await listRunning()).length === 0)
  for (const broker of NODE_IDS) truncateSync(getSegment(broker), keptBytes)

  const recover = (...grants: readonly string[]) => lab.sandbox.kdr(['recover', 'quorum', ...lab.flags, ...grants])
  const asked = flattenOutput(await recover(...grantRecovery(lab.name)))
  expect(asked).toContain('kdr cannot read the consumer groups yet')
  expect(asked).toContain('Stop producers and consumers first')

  const fresh = listValues('new', 8)
  const accepting = recover(...grantRecovery(lab.name, 'lose-data'), '--accept-loss', 'payments:0')
  const [result] = await Promise.all([accepting, write(fresh)])
  const ending = flattenOutput(expectExit(result, 9))
  expect(ending).toContain('it skips new records: payments-0 ended at offset 10 and the group is at 15')
  expect(ending).not.toContain('reports')

  const lines = `${result.out}\n${result.err}`.split('\n')
  const [command = '', ...others] = lines.filter((line) => line.includes('--reset-offsets'))
  expect(others).toEqual([])
  await run('sh', ['-c', command], { timeout: 120_000 })
  expect((await readAs('billing')).slice(0, fresh.length)).toEqual(fresh)
})
