// A topic with a million records of 1 KiB, on all three brokers: what backups and restores of much data are measured
// with.
import { NAME } from './lab.mjs'

/** Fewer records only show that a benchmark works: the start of a program then outweighs its work. */
export const RECORDS = Number(process.env.KDR_BENCH_RECORDS ?? 1_000_000)
export const SIZE = `${RECORDS / 1e6} GB`
const LEADERS = [1, 2, 3, 1, 2, 3]
export const PARTITIONS = LEADERS.length
const TOOLS = 'org.apache.kafka.tools'

export const emptyTopic = (lab, name) =>
  lab.tool('kafka-topics', '--create', '--topic', name, '--replica-assignment', LEADERS.join())

/** With Kafka's own benchmark of producers. */
export const produce = (lab, topic, codec, options = {}) => {
  const { records = RECORDS, size = 1024, batch = 16_384, throughput = -1 } = options
  const load = [
    '--topic',
    topic,
    '--num-records',
    `${records}`,
    '--record-size',
    `${size}`,
    '--throughput',
    `${throughput}`,
  ]
  return lab.java(
    `${TOOLS}.ProducerPerformance`,
    ...load,
    '--producer-props',
    `bootstrap.servers=${lab.bootstrap}`,
    `compression.type=${codec}`,
    `batch.size=${batch}`,
  )
}

/** With Kafka's own benchmark of consumers. */
export const consume = (lab, topic) =>
  lab.java(
    `${TOOLS}.ConsumerPerformance`,
    '--bootstrap-server',
    lab.bootstrap,
    '--topic',
    topic,
    '--messages',
    `${RECORDS}`,
    '--timeout',
    '60000',
  )

/**
 * Reads the topic's log once: the system may have dropped it from its memory meanwhile, and who comes first would have
 * to wait for the disk.
 */
export const readLog = ({ home, run }, topic) =>
  run(['sh', '-c', 'cat "$1"/kdr/labs/*/kafka*/data/"$2"-*/*.log > /dev/null', 'readLog', home, topic])

/** Gives `use` the name of a full topic, and removes it afterwards. */
export const withRecords = async (lab, codec, use) => {
  const topic = `load-${codec}`
  await emptyTopic(lab, topic)
  try {
    await produce(lab, topic, codec)
    return await use(topic)
  } finally {
    await lab.remove(topic)
  }
}

/** Restores the newest backup in the store as topics with this prefix. */
export const restoreLatest = ({ kdr }, store, prefix, env, cluster = ['--cluster', NAME]) =>
  kdr(
    [
      ...['backup', 'restore', 'latest', 'all', ...cluster, '--store', store, '--output', 'json'],
      ...['--topic-prefix', prefix, '--no-groups', '--non-interactive', '--allow', 'change'],
    ],
    { env },
  )
