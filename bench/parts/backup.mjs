// A backup of 1 GB beside Kafka's benchmark of consumers, and a backup of many small partitions.
import { rmSync } from 'node:fs'
import path from 'node:path'
import { NAME } from '../lab.mjs'
import { inTurn } from '../measure.mjs'
import { consume, readLog, SIZE, withRecords } from '../records.mjs'

/** Each writes to an empty place, after disks have finished what the one before it left to them. */
const measureBoth = (machine, lab, codec) =>
  withRecords(lab, codec, async (topic) => {
    const { home, run, kdr } = machine
    const place = path.join(home, 'backup')
    const fresh = (measured) => async () => {
      rmSync(place, { recursive: true, force: true })
      await run(['sync'])
      await readLog(machine, topic)
      return measured()
    }
    const runs = {
      ours: fresh(() =>
        kdr(['backup', 'create', '--cluster', NAME, '--store', place, '--topic', topic, '--output', 'json']),
      ),
      theirs: fresh(() => consume(lab, topic)),
    }
    // In their first minute, brokers still compile what they do most, on the same cores.
    return inTurn(7, runs, { warm: 4 })
  })

const large = (codec) => ({
  what: `\`kdr backup create\` of ${SIZE}, ${codec} ÷ ConsumerPerformance`,
  lab: 'once',
  target: () => (codec === 'none' ? 1.33 : 0.5),
  run: (machine, lab) => {
    if (!machine.onDisk) throw new Error(`${machine.home} is in memory: set KDR_BENCH_HOME to a folder on a disk`)
    return measureBoth(machine, lab, codec)
  },
})

/** Few records in many partitions: Kafka has no tool to compare that with. */
const whole = {
  what: '`kdr backup create` of the whole cluster, 5 records in each of up to 1,000 partitions',
  lab: 'each size',
  unit: 's',
  target: () => undefined,
  run: ({ home, kdr }, { partitions }) => {
    const ours = (round) =>
      kdr([
        'backup',
        'create',
        '--cluster',
        NAME,
        '--store',
        path.join(home, `whole-${partitions}-${round}`),
        '--output',
        'json',
      ])
    return inTurn(3, { ours }, { warm: 0 })
  },
}

export const backup = ({ codecs }) => [whole, ...codecs.map(large)]
