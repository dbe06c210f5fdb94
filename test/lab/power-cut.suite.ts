// For real brokers on any platform: all nodes die, and of each partition only one broker keeps the whole log.
import { randomInt } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, it } from 'vitest'
import { unique } from '../../src/collections.ts'
import { formatPartitionRanges } from '../../src/engine/accepted-loss.ts'
import { formatPartition } from '../../src/model/partitions.ts'
import { mapConcurrently } from '../../src/ports/async.ts'
import { SCENARIOS } from '../../src/scenarios/index.ts'
import { formatDuration } from '../../src/units.ts'
import { areAllInSync } from '../real/harness.ts'
import { grantRecovery, parseEvents } from '../real/kdr-run.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'
import { expectNoRecordLost, NODE_IDS, runRecover, type TestLab } from './test-lab.ts'

interface PowerCutOptions<Lab> {
  readonly partitions: number
  /** The number of brokers, if it is not three. Only the partitions of broker 1 are then cut, so that others start together. */
  readonly brokers?: number
  /** Resolves when no node runs. */
  readonly cutPower: (lab: Lab) => Promise<unknown>
  /** Runs a shell script in the log directory of a stopped broker. */
  readonly runOnDisk: (lab: Lab, broker: number, script: string) => unknown
  /** What the platform starts by itself when the power is back. */
  readonly powerUp?: (lab: Lab) => Promise<unknown>
  /** Steps that must make a change. */
  readonly steps: readonly string[]
}

const TOPIC = '__kdr_power_cut'
const VALUES = ['a', 'b', 'c']
const WAIT_MS = 600_000
/** replica.high.watermark.checkpoint.interval.ms, and a little more. */
const CHECKPOINT_MS = 7000

/** Brokers that create so many logs may answer too late, so every call is retried. That may write a value twice. */
const writeRecords = async ({ clients: { kafka, rows } }: TestLab, assignments: readonly number[][]): Promise<void> => {
  const create = async () =>
    (await rows()).some(({ topic }) => topic === TOPIC) ||
    kafka.createTopic(TOPIC, assignments, { 'min.insync.replicas': '2' }, newDeadline()).then(() => true)
  await waitUntil('the topic exists', create, WAIT_MS)
  const all = assignments.map((_, partition) => ({ topic: TOPIC, partition }))
  for (const broker of unique(assignments.flat())) {
    const own = all.filter(({ partition }) => assignments[partition]?.includes(broker))
    const answers = async () =>
      (await kafka.offsets({ kind: 'local-end', broker }, own, newDeadline())).every(({ offset }) => offset.known)
    await waitUntil(`broker ${broker} has every partition`, answers, WAIT_MS)
  }
  await waitUntil('full ISR', async () => areAllInSync(await rows()), WAIT_MS)
  for (const value of VALUES)
    await mapConcurrently(all, 16, (at) => {
      const write = () => kafka.produce(at, [{ key: null, value: Buffer.from(value) }], newDeadline()).then(() => true)
      return waitUntil('the record is acknowledged', write, WAIT_MS)
    })
}

/** Each log keeps 0 to 99 % of its bytes. */
const buildCutScript = (ids: readonly number[]): string =>
  [
    'set -e',
    `cut() { f=${TOPIC}-$1/00000000000000000000.log; dd if=/dev/null of=$f bs=1 seek=$(($(wc -c < $f) * $2 / 100)) 2> /dev/null; }`,
    ...ids.map((id) => `cut ${id} ${randomInt(100)}`),
  ].join('\n')

export const testPowerCut = <Lab extends TestLab>(
  getLab: () => Lab,
  { partitions, brokers = 3, cutPower, runOnDisk, powerUp, steps }: PowerCutOptions<Lab>,
): void => {
  it(`brings back every record of ${partitions} partitions after a power cut, with a single kdr command`, async () => {
    const lab = getLab()
    const { kafka, rows } = lab.clients
    const ids = Array.from({ length: partitions }, (_, id) => id)
    const assignments = ids.map((id) => NODE_IDS.map((broker) => ((broker + id) % brokers) + 1))
    await writeRecords(lab, assignments)
    await sleep(CHECKPOINT_MS)
    // Every disk loses writes, so nothing proves in any topic that an elected replica has every record.
    const losses = formatPartitionRanges((await rows()).map(formatPartition)).flatMap((each) => ['--accept-loss', each])
    await cutPower(lab)
    const cutOn = assignments.map((replicas, id) => {
      const whole = replicas.toSorted()[id < 3 ? id : randomInt(3)]
      return replicas.includes(1) ? replicas.filter((broker) => broker !== whole) : []
    })
    for (const broker of unique(cutOn.flat()))
      await runOnDisk(lab, broker, buildCutScript(ids.filter((id) => cutOn[id]?.includes(broker))))
    await powerUp?.(lab)

    const start = performance.now()
    const grants = [...grantRecovery(lab.name, 'delete', 'lose-data'), ...losses]
    const result = await runRecover(lab, 'quorum', ...grants, '--output', 'ndjson')
    const [took, target] = [
      performance.now() - start,
      SCENARIOS.find(({ id }) => id === 'multi-broker')?.objectives.rto ?? 0,
    ].map(formatDuration)
    const events = parseEvents(result)
    const changes = events.filter(({ type, effect }) => type === 'step.settled' && effect !== 'read')
    const story = changes
      .map(({ step, seconds, detail }) => `${step} (${Math.round(Number(seconds))} s): ${detail}`)
      .join('\n')
    console.log(`${partitions} partitions, ${lab.mode}: ${took}; the target of multi-broker is ${target}\n${story}`)
    // 9: after a power cut, no disk can show that nothing was lost.
    expect([0, 9], JSON.stringify(events.at(-1)) + result.err).toContain(result.code)
    expect(changes.map(({ step }) => step)).toEqual(expect.arrayContaining([...steps]))
    if (brokers > 3) expect(story, 'some brokers start together').toContain(' is starting')
    expect(story).not.toContain('NOT COPIED')

    await waitUntil('full ISR', async () => areAllInSync(await rows()), WAIT_MS)
    await mapConcurrently(ids, 16, (partition) =>
      waitUntil(`${TOPIC}-${partition} has every record`, async () => {
        const read = await kafka.fetch(
          { topic: TOPIC, partition },
          0n,
          { maxBytes: 1 << 20, maxWait: 500 },
          newDeadline(),
        )
        return unique(read.records.map(({ value }) => value?.toString())).join() === VALUES.join()
      }),
    )
    await expectNoRecordLost(lab.ledger, 0)
    await waitUntil('the topic is gone', () => kafka.deleteTopic(TOPIC, newDeadline()).then(() => true), WAIT_MS)
  })
}
