// A backup of 1 GB beside the plainest reader that gets the same records onto the same disk, and beside Kafka's
// benchmark of consumers.
import { rmSync } from 'node:fs'
import path from 'node:path'
import { NAME } from '../lab.mjs'
import { inTurn } from '../measure.mjs'
import { consume, PARTITIONS, readLog, withRecords } from '../records.mjs'

const compileReader = async ({ home, run }) => {
  const reader = path.join(home, 'reader')
  await run(['cc', '-O2', '-o', reader, path.join(import.meta.dirname, '..', 'reader.c')]).catch((cause) => {
    throw new Error(`the plainest reader needs a C compiler: ${cause.message}`, { cause })
  })
  return reader
}

/** Each writes to an empty place, after disks have finished what the one before it left to them. */
const measureAll = (machine, lab, codec) =>
  withRecords(lab, codec, async (topic) => {
    const { home, run, kdr } = machine
    const place = path.join(home, 'backup')
    const fresh = (measured) => async () => {
      rmSync(place, { recursive: true, force: true })
      await run(['sync'])
      await readLog(machine, topic)
      return measured()
    }
    const [, port] = lab.bootstrap.split(/[:,]/)
    const reader = await compileReader(machine).catch((error) => error)
    const runs = {
      backup: fresh(() =>
        kdr(['backup', 'create', '--cluster', NAME, '--store', place, '--topic', topic, '--output', 'json']),
      ),
      ...(reader instanceof Error
        ? {}
        : { reader: fresh(() => run([reader, port, topic, String(PARTITIONS), place])) }),
      consumer: fresh(() => consume(lab, topic)),
    }
    // In their first minute, brokers still compile what they do most, on the same cores.
    const medians = await inTurn(7, runs, { warm: 4 })
    return { reader, ...medians }
  })

/** The rows of a codec share one series of measurements. */
const rowsOf = (codec) => {
  let series = null
  const row = (other, words, target) => ({
    what: `\`kdr backup create\` of 1 GB, ${codec} ÷ ${words}`,
    lab: 'once',
    target: () => target,
    run: async (machine, lab) => {
      if (!machine.onDisk) throw new Error(`${machine.home} is in memory: set KDR_BENCH_HOME to a folder on a disk`)
      series ??= measureAll(machine, lab, codec)
      const { backup, [other]: theirs } = await series
      if (theirs instanceof Error) throw theirs
      return { ours: backup, theirs }
    },
  })
  return [
    row('reader', 'plainest reader', codec === 'lz4' ? 1.15 : undefined),
    row('consumer', 'ConsumerPerformance', codec === 'none' ? 1.33 : 0.67),
  ]
}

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

export const backup = ({ codecs }) => [whole, ...codecs.flatMap(rowsOf)]
