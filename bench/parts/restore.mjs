// Restoring many small partitions beside creating the same topics with Kafka's own tool, which leaves them empty; and
// restoring 1 GB beside Kafka's benchmark of producers.
import path from 'node:path'
import { NAME } from '../lab.mjs'
import { inTurn, withBaseline } from '../measure.mjs'
import { emptyTopic, produce, restoreLatest, SIZE, withRecords } from '../records.mjs'

/** Backs the topics up and measures both in turn. Each gets a prefix for its own topics, which are removed after it. */
const besideBackup = async (machine, lab, topics, rounds, theirs) => {
  const { home, run, kdr } = machine
  const store = path.join(home, `of-${lab.partitions}-${topics.replace('*', '')}`)
  await kdr(['backup', 'create', '--cluster', NAME, '--store', store, '--output', 'json', '--topic', topics])
  // Each round has its own prefix: kdr remembers what it has restored, and does not load deleted records again.
  const alone = (name, measured) => async (round) => {
    const prefix = `again-${lab.partitions}-${name}-${round}-`
    await run(['sync'])
    return measured(prefix).finally(() => lab.remove(prefix))
  }
  const versions = withBaseline(machine, (version, name) =>
    alone(name, (prefix) => restoreLatest(version, store, prefix)),
  )
  // The first restore meets cold brokers. Beside a baseline, it would always count against the version that begins.
  return inTurn(rounds, { ...versions, theirs: alone('theirs', theirs) }, { warm: machine.baseline ? 1 : 0 })
}

const small = (rounds) => ({
  what: '`kdr backup restore` of 5 records in each of up to 1,000 partitions ÷ `kafka-topics --create`',
  lab: 'each size',
  target: (partitions) => (partitions === 1000 ? 1.5 : undefined),
  run: (machine, lab) =>
    besideBackup(machine, lab, 'filled-*', rounds, (prefix) => {
      const topics = lab.filled.map((topic) => `${prefix}${topic}`)
      return lab.create(topics, 0)
    }),
})

const large = (codec, rounds) => ({
  what: `\`kdr backup restore\` of ${SIZE}, ${codec} ÷ ProducerPerformance`,
  lab: 'once',
  target: () => (codec === 'none' ? undefined : 0.67),
  run: (machine, lab) =>
    withRecords(lab, codec, (topic) =>
      besideBackup(machine, lab, topic, rounds, async (prefix) => {
        await emptyTopic(lab, `${prefix}${topic}`)
        return produce(lab, `${prefix}${topic}`, codec)
      }),
    ),
})

export const restore = ({ codecs, rounds }) => [small(rounds), ...codecs.map((codec) => large(codec, rounds))]
