// What a round of kdr protect costs with a key, in a cluster with 1,000 active partitions. The part has a cluster of its
// own, because its records and groups would change the figures of the other parts.
import { mkdirSync, readdirSync, readFileSync } from 'node:fs'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { Kafka } from 'kafkajs'
import { createKey } from '../key.mjs'
import { NAME, openLab } from '../lab.mjs'
import { BASELINE_TARGET, stopped } from '../measure.mjs'
import { sample, whileProtecting } from './protect.mjs'

const [TOPICS, PARTITIONS_PER_TOPIC] = [100, 10]
/** Each has 50 offsets. */
const GROUPS = 200
const PRODUCE_EVERY_MS = 2000
const ROUND_TIMEOUT_MS = 600_000
const ROUNDS_PER_MINUTE = 6

const topics = Array.from({ length: TOPICS }, (_, at) => `active-${at}`)
const toMessage = (_, partition) => ({ partition, value: JSON.stringify({ at: Date.now(), text: 'a'.repeat(200) }) })
const toMessages = (length) => Array.from({ length }, toMessage)

/** Writes a record to every partition, again and again, until `work` has ended. */
const whileProducing = async (producer, work) => {
  const ended = work.then(() => true)
  do
    await producer.sendBatch({
      topicMessages: topics.map((topic) => ({ topic, messages: toMessages(PARTITIONS_PER_TOPIC) })),
    })
  while (!(await Promise.race([ended, sleep(PRODUCE_EVERY_MS, false, { signal: stopped })])))
  return work
}

/** Waits until the store has this many incremental backups that are not merged ones, and returns the last. */
const awaitIncrement = async (store, count) => {
  for (const since = Date.now(); Date.now() - since < ROUND_TIMEOUT_MS; await sleep(200, null, { signal: stopped })) {
    const files = readdirSync(store).filter((name) => /^incremental_backup_\d+_\d+\.manifest\.json$/.test(name))
    if (files.length >= count) return JSON.parse(readFileSync(path.join(store, files.sort()[count - 1]), 'utf8'))
  }
  throw new Error('kdr protect has made no backup within 10 min')
}

/** The CPU seconds of a round, with its share of the surveys, verifications and merges. The first ones do not count. */
const measureRound = (machine, program, { port, env, rounds }) => {
  const store = path.join(machine.home, `rounds-${port}`)
  mkdirSync(store)
  return whileProtecting({ ...machine, program }, { store, port, env }, async (pidFile) => {
    await awaitIncrement(store, 1)
    const pid = Number(readFileSync(pidFile, 'utf8'))
    const before = sample(pid).cpu
    for (let round = 1; round <= rounds; round += 1) {
      const { name, records, encrypted } = await awaitIncrement(store, 1 + round)
      if (!encrypted || records < TOPICS * PARTITIONS_PER_TOPIC) throw new Error(`${name} is too cheap to count`)
    }
    return (sample(pid).cpu - before) / rounds
  })
}

/** The bytes of an incremental backup with one record. */
const measureIncrement = async ({ home, kdr }, producer, env) => {
  const store = path.join(home, env === undefined ? 'plain-increment' : 'encrypted-increment')
  const create = (...args) => kdr(['backup', 'create', '--cluster', NAME, '--store', store, ...args], { env })
  mkdirSync(store)
  await create()
  await producer.send({ topic: topics[0], messages: toMessages(1) })
  await create('--incremental')
  const { records, bytes, encrypted } = await awaitIncrement(store, 1)
  if (records !== 1 || encrypted !== (env !== undefined)) throw new Error(`${store} has another backup than intended`)
  return bytes
}

const measureAll = async (machine, { baseline, minutes }) => {
  const { env } = await createKey(machine)
  const lab = await openLab(machine)
  const client = new Kafka({ brokers: lab.bootstrap.split(','), logLevel: 0 })
  const producer = client.producer()
  try {
    const specs = topics.map((topic) => `${topic}:${PARTITIONS_PER_TOPIC}:1`)
    await lab.create(specs, 1)
    await producer.connect()

    // Both versions run at the same time, which evens out changes in the speed of the machine.
    const measureVersion = (program, at) =>
      measureRound(machine, program, { port: 19_466 + at, env, rounds: Math.round(minutes * ROUNDS_PER_MINUTE) })
    const programs = baseline ? [machine.program, [machine.node, baseline]] : []
    const [ours, theirs] = await whileProducing(producer, Promise.all(programs.map(measureVersion)))

    await lab.java('Groups', lab.bootstrap, '0', `${GROUPS}`, ...specs)
    const encrypted = await measureIncrement(machine, producer, env)
    return { cpu: { ours, theirs }, size: { ours: (100 * encrypted) / (await measureIncrement(machine, producer)) } }
  } finally {
    await producer.disconnect().finally(lab.down)
  }
}

const CPU_ROW = {
  what: 'CPU of a round with 1,000 active partitions and a key ÷ the baseline',
  target: () => BASELINE_TARGET,
}
const SIZE_ROW = {
  what: 'size of an encrypted increment with 10,000 group offsets ÷ a plain one',
  target: () => 200,
  unit: '%',
}

/** The first row needs a baseline. */
export const round = (options) => {
  let measured
  const toRow = (figure, row) => ({
    ...row,
    run: async (machine) => {
      measured ??= measureAll(machine, options)
      return (await measured)[figure]
    },
  })
  return [...(options.baseline ? [toRow('cpu', CPU_ROW)] : []), toRow('size', SIZE_ROW)]
}
