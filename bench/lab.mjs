// The cluster of a run: three brokers and three controllers as local processes. It grows from one number of partitions
// to the next, so that a run starts only one.
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { stopped } from './measure.mjs'

export const NAME = 'bench'
/** Partitions that hold records; all others are empty. */
const FILLED = 1000
const RECORDS = 5
const PER_TOPIC = 10
/** As Kafka's own scripts start its tools. */
const JVM = ['-Xmx512m', '-server', '-XX:+UseG1GC', '-XX:MaxGCPauseMillis=20']

const topicsOf = (prefix, partitions, replicasOf) =>
  Array.from(
    { length: Math.ceil(partitions / PER_TOPIC) },
    (_, at) => `${prefix}-${at}:${Math.min(PER_TOPIC, partitions - at * PER_TOPIC)}:${replicasOf(at)}`,
  )

/**
 * Three replicas where they fit, else two for some topics: each costs a broker a file, and 15 % are left for everything
 * else.
 */
const replicasFor = (partitions, files) => {
  const three = Math.min(1, (files * 0.85 * 3) / partitions - 2)
  if (three < 0)
    throw new Error(
      `${partitions} partitions need more open files for each process than the ${files} that this machine allows (ulimit -Hn)`,
    )
  return (at) => (at % 100 < three * 100 ? 3 : 2)
}

/**
 * Brokers keep the files of a deleted partition open until they remove its folder. In a large cluster, they have no
 * more to spare.
 */
const untilRemoved = async (folder, prefix) => {
  const left = () =>
    ['kafka1', 'kafka2', 'kafka3'].some((broker) =>
      readdirSync(path.join(folder, broker, 'data')).some((name) => name.startsWith(prefix)),
    )
  for (let waited = 0; left(); waited += 1) {
    if (waited === 300) throw new Error(`the brokers have not removed the folders of ${prefix}* within 5 min`)
    await sleep(1000, undefined, { signal: stopped })
  }
}

export const openLab = async ({ home, run, kdr }) => {
  const folder = path.join(home, 'kdr', 'labs', NAME)
  const down = async () => {
    if (existsSync(folder)) await kdr(['lab', 'down', '--name', NAME], { signal: null })
  }
  const open = async () => {
    const { bootstrap } = JSON.parse(
      (await kdr(['lab', 'up', '--name', NAME, '--kafka', '4', '--empty', '--output', 'json'])).out,
    )
    const { tools, nodes } = JSON.parse(readFileSync(path.join(folder, 'lab.json'), 'utf8'))
    const [{ argv }] = nodes
    const jars = argv[argv.indexOf('-cp') + 1]
    const classes = path.join(home, 'classes')
    const sources = ['Topics.java', 'Groups.java', 'Shapes.java'].map((name) => path.join(import.meta.dirname, name))
    await run(['javac', '-nowarn', '-cp', jars, '-d', classes, ...sources])
    const soon = [
      '--entity-type',
      'brokers',
      '--entity-default',
      '--alter',
      '--add-config',
      'log.segment.delete.delay.ms=1000',
    ]
    await run([path.join(tools, 'kafka-configs'), '--bootstrap-server', bootstrap, ...soon])
    const files = Number((await run(['sh', '-c', 'ulimit -Hn'])).out) || Number.POSITIVE_INFINITY
    return { bootstrap, tools, classpath: `${jars}:${classes}`, files }
  }
  const { bootstrap, tools, classpath, files } = await open().catch(async (error) => {
    await down()
    throw error
  })
  const java = (main, ...args) => run(['java', ...JVM, '-cp', classpath, main, ...args])
  const tool = (name, ...args) => run([path.join(tools, name), '--bootstrap-server', bootstrap, ...args])
  const create = (topics, records) => java('Topics', bootstrap, String(records), ...topics)
  const lab = {
    ...{ bootstrap, java, tool, create, down },
    partitions: 0,
    /** The topics with records, as `name:partitions:replicas`. */
    filled: [],
    grow: async (partitions) => {
      const replicasOf = replicasFor(partitions, files)
      const filled = topicsOf(
        `filled-${partitions}`,
        Math.min(partitions, FILLED) - Math.min(lab.partitions, FILLED),
        replicasOf,
      )
      const empty = topicsOf(
        `empty-${partitions}`,
        Math.max(0, partitions - FILLED) - Math.max(0, lab.partitions - FILLED),
        replicasOf,
      )
      if (filled.length > 0) await create(filled, RECORDS)
      if (empty.length > 0) await create(empty, 0)
      lab.filled.push(...filled)
      lab.partitions = partitions
      // Right after their creation brokers are still busy with the new partitions, and everything takes two to three
      // times as long.
      await sleep(partitions * 3, undefined, { signal: stopped })
    },
    remove: async (prefix) => {
      await tool('kafka-topics', '--delete', '--if-exists', '--topic', `${prefix}.*`)
      await untilRemoved(folder, prefix)
    },
  }
  return lab
}
