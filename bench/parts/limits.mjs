// A backup and a restore of 1 GB beside the plainest programs that move the same batches with the checksums of the
// archive format. The rows of a codec share one topic and one series of measurements.
import { mkdirSync, rmSync } from 'node:fs'
import path from 'node:path'
import { NAME } from '../lab.mjs'
import { inTurn } from '../measure.mjs'
import { PARTITIONS, RECORDS, readLog, restoreLatest, SIZE, withRecords } from '../records.mjs'

/** The program, as a function of a topic and a folder. It must move every record. */
const compile = async ({ home, run }, lab, name) => {
  const program = path.join(home, name)
  const source = path.join(import.meta.dirname, '..', `${name}.c`)
  await run(['cc', '-std=c23', '-O2', '-pthread', '-o', program, source, '-lcrypto', '-lisal']).catch((cause) => {
    throw new Error(`the plainest ${name} needs a C23 compiler, libssl-dev and libisal-dev: ${cause.message}`, {
      cause,
    })
  })
  const [, port] = lab.bootstrap.split(/[:,]/)
  return async (topic, folder) => {
    const used = await run([program, port, topic, folder])
    console.error(`  plainest ${name}: ${used.wall.toFixed(2)} s, CPU ${used.cpu.toFixed(2)} s`)
    if (Number(used.out) !== RECORDS) throw new Error(`the plainest ${name} has moved ${used.out.trim()} records`)
    return used
  }
}

const emptyFolder = (folder) => {
  rmSync(folder, { recursive: true, force: true })
  mkdirSync(folder)
  return folder
}

/** Each writes to an empty folder, after the disk has finished what the one before it left. */
const measureBackups = (machine, topic, reader, { store, batches }) => {
  const fresh = (folder, measured) => async () => {
    emptyFolder(folder)
    await machine.run(['sync'])
    await readLog(machine, topic)
    return measured()
  }
  const create = ['backup', 'create', '--cluster', NAME, '--store', store, '--topic', topic, '--output', 'json']
  const runs = { backup: fresh(store, () => machine.kdr(create)), reader: fresh(batches, () => reader(topic, batches)) }
  // In their first minute, brokers still compile what they do most, on the same cores.
  return inTurn(7, runs, { warm: 3 })
}

/** Each loads a topic of its own: kdr remembers what it has restored, and does not load deleted records again. */
const measureRestores = (machine, lab, topic, writer, { store, batches }) => {
  const alone = (name, measured) => async (round) => {
    const prefix = `${name}-${round}-`
    await machine.run(['sync'])
    return measured(prefix).finally(() => lab.remove(prefix))
  }
  const write = async (prefix) => {
    await lab.create([`${prefix}${topic}:${PARTITIONS}:1`], 0)
    return writer(`${prefix}${topic}`, batches)
  }
  const restore = (prefix) => restoreLatest(machine, store, prefix)
  return inTurn(3, { restore: alone('restored', restore), writer: alone('written', write) })
}

const measureAll = async (machine, lab, codec) => {
  if (!machine.onDisk) throw new Error(`${machine.home} is in memory: set KDR_BENCH_HOME to a folder on a disk`)
  const [reader, writer] = [await compile(machine, lab, 'reader'), await compile(machine, lab, 'writer')]
  const [store, batches] = ['store', 'batches'].map((name) => path.join(machine.home, name))
  return withRecords(lab, codec, async (topic) => ({
    ...(await measureBackups(machine, topic, reader, { store, batches })),
    ...(await measureRestores(machine, lab, topic, writer, { store, batches })),
  }))
}

const rowsOf = (codec) => {
  let series = null
  const row = (what, [ours, theirs], target) => ({
    what,
    lab: 'once',
    target: () => (codec === 'lz4' ? target : undefined),
    run: async (machine, lab) => {
      series ??= measureAll(machine, lab, codec)
      const all = await series
      return { ours: all[ours], theirs: all[theirs] }
    },
  })
  const [backup, restore] = ['create', 'restore'].map((command) => `\`kdr backup ${command}\` of ${SIZE}, ${codec}`)
  return [
    {
      ...row(`${backup} ÷ plainest reader that computes the checksums`, ['backup', 'reader'], 1.3),
      limit: { most: 1.8 },
    },
    row(`${restore} ÷ plainest writer that checks them first`, ['restore', 'writer'], 1.25),
  ]
}

export const limits = ({ codecs }) => codecs.flatMap(rowsOf)
