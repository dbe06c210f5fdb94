// A backup of 1 GB beside Kafka's benchmark of consumers, and a backup of many small partitions.
import { rmSync } from 'node:fs'
import path from 'node:path'
import { createKey } from '../key.mjs'
import { NAME } from '../lab.mjs'
import { inTurn, withBaseline } from '../measure.mjs'
import { consume, readLog, SIZE, withRecords } from '../records.mjs'

/** Each writes to an empty place, after disks have finished what the one before it left to them. */
const measureBoth = (machine, lab, codec, { env, rounds = 7 }) =>
  withRecords(lab, codec, async (topic) => {
    const { home, run } = machine
    const place = path.join(home, 'backup')
    const fresh = (measured) => async () => {
      rmSync(place, { recursive: true, force: true })
      await run(['sync'])
      await readLog(machine, topic)
      return measured()
    }
    const runs = {
      ...withBaseline(machine, ({ kdr }) =>
        fresh(() =>
          kdr(['backup', 'create', '--cluster', NAME, '--store', place, '--topic', topic, '--output', 'json'], { env }),
        ),
      ),
      theirs: fresh(() => consume(lab, topic)),
    }
    // In their first minute, brokers still compile what they do most, on the same cores.
    return inTurn(rounds, runs, { warm: Math.ceil(rounds / 2) })
  })

const large = (codec) => ({
  what: `\`kdr backup create\` of ${SIZE}, ${codec} ÷ ConsumerPerformance`,
  lab: 'once',
  target: () => (codec === 'none' ? 1.5 : undefined),
  run: (machine, lab, how = {}) => {
    if (!machine.onDisk) throw new Error(`${machine.home} is in memory: set KDR_BENCH_HOME to a folder on a disk`)
    return measureBoth(machine, lab, codec, how)
  },
})

/** Few records in many partitions: Kafka has no tool to compare that with. */
const whole = (rounds) => ({
  what: '`kdr backup create` of the whole cluster, 5 records in each of up to 1,000 partitions',
  lab: 'each size',
  unit: 's',
  target: () => undefined,
  run: (machine, { partitions }) => {
    const backUp =
      ({ home, kdr }, name) =>
      (round) =>
        kdr([
          'backup',
          'create',
          '--cluster',
          NAME,
          '--store',
          path.join(home, `whole-${partitions}-${name}-${round}`),
          '--output',
          'json',
        ])
    return inTurn(rounds, withBaseline(machine, backUp), { warm: 0 })
  },
})

export const keyBackup = ({ rounds }) => [
  {
    what: `time of a backup of ${SIZE} to a folder, with a key ÷ ConsumerPerformance`,
    lab: 'once',
    target: () => 0.8,
    limit: { most: 1.05 },
    run: async (machine, lab) => large('lz4').run(machine, lab, { env: (await createKey(machine)).env, rounds }),
  },
]

export const backup = ({ codecs, rounds }) => [whole(rounds), ...codecs.map(large)]
