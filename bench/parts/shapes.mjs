// Backs up, verifies, prints and restores the batches that real producers write, beside kcat. What kdr needs for a
// topic of a few records is its start, and is subtracted.
import { readdirSync, readFileSync, rmSync } from 'node:fs'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { repeatLogAsBackup } from '../archive.mjs'
import { NAME } from '../lab.mjs'
import { BASELINE_TARGET, median, selectMedianPair, stopped } from '../measure.mjs'
import { RECORDS, restoreLatest, SIZE, withRecords } from '../records.mjs'

const SHAPE_RECORDS = 0.6 * RECORDS

/** The batches of these producers have one to three records. */
const small = (codec, other = codec) => ({ codec, producers: [`${other}:560`, `${codec}:700`] })
const large = (codec) => ({ codec, producers: [`${codec}:16384`] })

/**
 * `target`: the processor time of a restore ÷ kcat's. Only small, compressed batches have targets beside kcat. `limits`
 * are for the figures that have never met their targets.
 */
const SHAPES = [
  { name: 'none', ...small('none') },
  { name: 'lz4', ...small('lz4'), target: 0.7 },
  { name: 'snappy', ...small('snappy'), target: 0.7, limits: { restore: { most: 1.05 } } },
  { name: 'zstd', ...small('zstd'), target: 1 },
  { name: 'gzip', ...small('gzip'), target: 1 },
  { name: 'alternating', ...small('lz4', 'none'), target: 0.7, limits: { restore: { most: 1 } } },
  { name: 'transactional', ...small('lz4'), target: 0.7, mode: 'transactional' },
  { name: '200-partitions', ...small('lz4'), target: 0.7, partitions: 200, limits: { main: { most: 3.5 } } },
  { name: 'append-time', ...large('lz4'), config: 'message.timestamp.type=LogAppendTime' },
  {
    name: 'compacted',
    ...large('lz4'),
    partitions: 6,
    config: 'cleanup.policy=compact,segment.bytes=1048576,min.cleanable.dirty.ratio=0.01',
  },
]

const writeShape = async (lab, topic, { partitions = 24, producers, mode = 'plain', config }, records) => {
  await lab.create([`${topic}:${partitions}:1`, `${topic}-copy:${partitions}:1`], 0)
  if (config) await lab.tool('kafka-configs', '--alter', '--topic', topic, '--add-config', config)
  await lab.java('Shapes', lab.bootstrap, topic, String(records), mode, ...producers)
}

const kcat = ({ run, home }, lab, args) =>
  run(['sh', '-c', `exec kcat -b "$1" -K '|' ${args}`, 'kcat', lab.bootstrap, path.join(home, 'rows')])

/** Reads a topic into the file `rows`, and returns the measurement with a checksum of the sorted rows. */
const readRows = async (machine, lab, topic) => ({
  ...(await kcat(machine, lab, `-C -t ${topic} -e -q > "$2"`)),
  checksum: (await machine.run(['sh', '-c', 'LC_ALL=C sort rows | cksum'])).out,
})

/** Waits until the cleaner has left gaps. Then it stops the cleaner, so that all programs see the same records. */
const waitForCompaction = async (machine, lab, topic) => {
  // It looks for work every 15 s.
  await sleep(25_000, undefined, { signal: stopped })
  await lab.tool('kafka-configs', '--alter', '--topic', topic, '--add-config', 'cleanup.policy=delete')
  const { out } = await kcat(machine, lab, `-C -t ${topic} -p 0 -c 1000 -e -q -f '%o '`)
  const offsets = out.trim().split(' ').map(Number)
  if (offsets.at(-1) < offsets.length) throw new Error(`Kafka has not compacted ${topic}`)
}

/** The time of the task that loads the records, which is what kdr forecasts. */
const readLoadSeconds = ({ home }, run) => {
  const journal = readFileSync(path.join(home, 'kdr', 'runs', run, 'journal.ndjson'), 'utf8')
  const lines = journal
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line))
  const readTime = (type) => Date.parse(lines.find((line) => line.type === type && line.step === 'load-data').at)
  return (readTime('step.acted') - readTime('step.intent')) / 1000
}

const measureKdr = async (machine, topic, round) => {
  const store = path.join(machine.home, topic)
  const where = ['--cluster', NAME, '--store', store]
  try {
    const backup = await machine.kdr(['backup', 'create', ...where, '--topic', topic])
    const verify = await machine.kdr(['backup', 'verify', 'latest', ...where])
    const read = [...machine.program, 'backup', 'read', 'latest', ...where, '--topic', topic]
    const print = await machine.run(['sh', '-c', 'exec "$@" > /dev/null', 'kdr', ...read])
    await machine.run(['sync'])
    const restore = await restoreLatest(machine, store, `${topic}-${round}-`)
    const { run, forecast } = JSON.parse(restore.out)
    const { bytes, weight } = forecast
    const seconds = readLoadSeconds(machine, run)
    console.error(`  ${topic}: ${bytes} bytes of weight ${weight}, loaded in ${seconds} s`)
    return { backup, verify, print, restore, bytes, weight, seconds }
  } finally {
    rmSync(store, { recursive: true, force: true })
  }
}

/** Returns the median of each time. */
const measureRounds = async (machine, topic, count) => {
  const rounds = []
  for (let round = 1; round <= count; round += 1) rounds.push(await measureKdr(machine, topic, round))
  const toMedian = (pick) => median(rounds.map(pick))
  const commands = ['backup', 'verify', 'print', 'restore'].map((kind) => [
    kind,
    { cpu: toMedian((each) => each[kind].cpu), main: toMedian((each) => each[kind].main) },
  ])
  return { ...rounds[0], ...Object.fromEntries(commands), seconds: toMedian(({ seconds }) => seconds) }
}

/** `start`: a topic of a few records. `usual`: the records of the other parts. */
const measureReferences = async (machine, lab, rounds) => {
  const usual = await withRecords(lab, 'lz4', (topic) => measureRounds(machine, topic, rounds))
  await lab.create(['few:24:1'], 2)
  const start = await measureRounds(machine, 'few', rounds)
  await lab.remove('few')
  return { start, usual }
}

/**
 * Runs each command with kdr and the baseline at the same time. The speed of a shared machine changes from one command
 * to the next by more than the target allows, and this way it changes for both.
 */
const measureSideBySide = async (machine, lab, topic, round) => {
  const folder = path.join(machine.home, `${topic}-${round}`)
  const runBoth = (run) =>
    Promise.all(
      Object.entries({ ours: machine, theirs: machine.baseline }).map(([name, version]) => {
        // A state folder allows only one restore at a time, so each version has its own.
        const env = { XDG_STATE_HOME: path.join(folder, `${name}-state`) }
        return run(version, path.join(folder, name), env, `${topic}-${round}-${name}-`)
      }),
    )
  const cluster = ['--bootstrap', lab.bootstrap]
  try {
    return {
      backup: await runBoth(({ kdr }, store, env) =>
        kdr(['backup', 'create', ...cluster, '--store', store, '--topic', topic], { env }),
      ),
      verify: await runBoth(({ kdr }, store, env) => kdr(['backup', 'verify', 'latest', '--store', store], { env })),
      restore: await runBoth((version, store, env, prefix) => restoreLatest(version, store, prefix, env, cluster)),
    }
  } finally {
    rmSync(folder, { recursive: true, force: true })
  }
}

const measureShape = async (machine, lab, shape, rounds) => {
  const topic = `shape-${shape.name}`
  try {
    await writeShape(lab, topic, shape, SHAPE_RECORDS)
    if (shape.name === 'compacted') await waitForCompaction(machine, lab, topic)
    const read = await readRows(machine, lab, topic)
    const json = await kcat(machine, lab, `-C -t ${topic} -e -q -J > /dev/null`)
    const write = await kcat(machine, lab, `-P -t ${topic}-copy -z ${shape.codec} -X acks=all -l "$2"`)
    const measured = await measureRounds(machine, topic, rounds)
    if ((await readRows(machine, lab, `${topic}-1-${topic}`)).checksum !== read.checksum)
      throw new Error('the restored topic has other records')
    const versions = []
    for (let round = 0; machine.baseline && round < rounds; round += 1)
      versions.push(await measureSideBySide(machine, lab, topic, round))
    return { ...measured, read, json, write, versions }
  } finally {
    await lab.remove(topic)
  }
}

const besideKcat =
  (kind, ...others) =>
  (own, { start }) => ({
    ours: own[kind].cpu - start[kind].cpu,
    theirs: others.reduce((sum, name) => sum + own[name].cpu, 0),
  })

const besideUsual =
  (time) =>
  (own, { start, usual }) => {
    const [ours, theirs] = [own, usual].map(
      ({ restore, bytes }) => ((restore[time] - start.restore[time]) * 1e9) / bytes,
    )
    return { ours, theirs }
  }

/** The forecast of a store in which only the usual records were restored, beside the time that the load took. */
const besideForecast = (own, { usual }) => ({
  ours: (usual.seconds * own.bytes * own.weight) / (usual.bytes * usual.weight),
  theirs: own.seconds,
})

const listFigures = ({ target, limits = {} }) => [
  { what: 'CPU of a backup ÷ kcat reading', most: target && 1, pick: besideKcat('backup', 'read') },
  { what: 'CPU of a verification ÷ kcat reading', pick: besideKcat('verify', 'read') },
  { what: 'CPU of backup read ÷ kcat -J', pick: besideKcat('print', 'json') },
  {
    what: 'CPU of a restore ÷ kcat reading and writing',
    most: target,
    limit: limits.restore,
    pick: besideKcat('restore', 'read', 'write'),
  },
  { what: 'CPU of a restore for each GB ÷ usual records', pick: besideUsual('cpu') },
  { what: 'main thread for each GB ÷ usual records', most: target && 2, limit: limits.main, pick: besideUsual('main') },
  { what: 'forecast ÷ time of the load', least: 1, most: 1.5, limit: { least: 0.67 }, pick: besideForecast },
]

/** These include the start of kdr, because a difference of two times varies by more than the target allows. */
const BASELINE_FIGURES = [
  ['CPU of a backup', 'backup', 'cpu'],
  ['CPU of a verification', 'verify', 'cpu'],
  ['CPU of a restore', 'restore', 'cpu'],
  ['main thread of a restore', 'restore', 'main'],
].map(([what, kind, time]) => ({
  what: `${what} ÷ the baseline`,
  most: BASELINE_TARGET,
  pick: ({ versions }) =>
    selectMedianPair(versions.map(({ [kind]: [ours, theirs] }) => ({ ours: ours[time], theirs: theirs[time] }))),
}))

export const SHAPE_NAMES = SHAPES.map(({ name }) => name)

export const shapes = (options) => {
  let references = null
  return SHAPES.filter(({ name }) => options.shapes.includes(name)).flatMap((shape) => {
    let series = null
    const figures = [...listFigures(shape), ...(options.baseline ? BASELINE_FIGURES : [])]
    return figures.map(({ what, least, most, limit, pick }) => ({
      what: `${shape.name}: ${what}`,
      lab: 'once',
      least,
      limit,
      target: () => most,
      run: async (machine, lab) => {
        references ??= measureReferences(machine, lab, options.rounds)
        series ??= references.then(() => measureShape(machine, lab, shape, options.rounds))
        return pick(await series, await references)
      },
    }))
  })
}

/** A producer would need hours for so many small batches. So the backup repeats those of one real log. */
const restoreRepeatedLog = async (machine, lab, times) => {
  const topic = `repeated-${times}x`
  const store = path.join(machine.home, topic)
  try {
    await writeShape(lab, topic, { ...small('lz4'), partitions: 1 }, 20_000)
    const folder = path.join(machine.home, 'kdr', 'labs', NAME)
    const log = readdirSync(folder, { recursive: true }).find((file) =>
      file.endsWith(`/${topic}-0/${'0'.repeat(20)}.log`),
    )
    await repeatLogAsBackup(store, path.join(folder, log), times * RECORDS * 1000, machine)
    const oneReplica = { kdr: (args) => machine.kdr([...args, '--replication-factor', '1']) }
    return await restoreLatest(oneReplica, store, `${topic}-`)
  } finally {
    rmSync(store, { recursive: true, force: true })
    await lab.remove(topic)
  }
}

export const shapesScale = ({ scale }) => {
  let series = null
  const measureBoth = async (machine, lab) => [
    await restoreRepeatedLog(machine, lab, 1),
    await restoreRepeatedLog(machine, lab, scale),
  ]
  const readBytes = ({ out }) => JSON.parse(out).forecast.bytes
  const perGigabyte =
    (time) =>
    ([one, many]) =>
      ((many[time] - one[time]) * 1e9) / (readBytes(many) - readBytes(one))
  return [
    { what: `peak memory for ${SIZE}`, unit: 'MiB', most: 450, pick: ([one]) => one.rss },
    { what: `peak memory for ${scale} times as much`, unit: 'MiB', most: 450, pick: ([, many]) => many.rss },
    { what: 'CPU for each further GB', unit: 's', pick: perGigabyte('cpu') },
    { what: 'main thread for each further GB', unit: 's', pick: perGigabyte('main') },
  ].map(({ what, unit, most, pick }) => ({
    what: `restore of small lz4 batches: ${what}`,
    lab: 'once',
    unit,
    target: () => most,
    run: async (machine, lab) => {
      series ??= measureBoth(machine, lab)
      return { ours: pick(await series) }
    },
  }))
}
