// How fast kdr is, beside Kafka's own tools and the plainest programs for the same, all in one run:
//   npm run bench                                          everything, with 24 and 1,000 partitions
//   npm run bench -- start diagnose --partitions 24,1000   some parts
//   npm run bench -- --partitions 20000                    a large cluster
// It prints a row for each target. Exit 0: all were measured and met. Never a test in CI: other work on the machine
// slows both sides.

import { existsSync } from 'node:fs'
import { availableParallelism, loadavg, totalmem } from 'node:os'
import path from 'node:path'
import { parseArgs } from 'node:util'
import { openLab } from './lab.mjs'
import { openMachine } from './machine.mjs'
import { BASELINE_TARGET, stopped } from './measure.mjs'
import { backup, keyBackup } from './parts/backup.mjs'
import { brokerStarts } from './parts/broker-starts.mjs'
import { busyStore } from './parts/busy-store.mjs'
import { comparison } from './parts/comparison.mjs'
import { corpus } from './parts/corpus.mjs'
import { delay } from './parts/delay.mjs'
import { diagnose } from './parts/diagnose.mjs'
import { diagnoseGroups } from './parts/diagnose-groups.mjs'
import { diagnoseStore } from './parts/diagnose-store.mjs'
import { keyCpu, keyScale } from './parts/encrypted.mjs'
import { failover } from './parts/failover.mjs'
import { growth } from './parts/growth.mjs'
import { journals } from './parts/journals.mjs'
import { limits } from './parts/limits.mjs'
import { manifest } from './parts/manifest.mjs'
import { memory } from './parts/memory.mjs'
import { protect, requests } from './parts/protect.mjs'
import { recover } from './parts/recover.mjs'
import { recoverTopics } from './parts/recover-topics.mjs'
import { restore } from './parts/restore.mjs'
import { compressible, restoreMemory } from './parts/restore-memory.mjs'
import { round } from './parts/round.mjs'
import { SHAPE_NAMES, shapes, shapesScale } from './parts/shapes.mjs'
import { start } from './parts/start.mjs'
import { traffic } from './parts/traffic.mjs'
import { uncompressed } from './parts/uncompressed.mjs'
import { week } from './parts/week.mjs'
import { workers } from './parts/workers.mjs'
import { exitOf, print } from './table.mjs'

const PARTS = {
  start: () => start,
  growth: () => growth,
  diagnose: () => diagnose,
  'diagnose-groups': diagnoseGroups,
  'diagnose-store': diagnoseStore,
  'corpus-kraft': corpus('bitnami'),
  'corpus-zk': corpus('runbook'),
  'corpus-chart': corpus('chart'),
  recover: () => recover,
  'recover-topics': () => recoverTopics,
  'broker-starts': brokerStarts,
  failover: () => failover,
  restore,
  backup,
  uncompressed,
  'key-cpu': keyCpu,
  'key-backup': keyBackup,
  'key-scale': keyScale,
  limits,
  delay,
  'restore-memory': () => restoreMemory,
  compressible,
  shapes,
  'shapes-scale': shapesScale,
  workers,
  protect,
  round,
  requests,
  traffic,
  memory: () => memory,
  manifest,
  comparison,
  week: () => week,
  'busy-store': busyStore,
  journals: () => journals,
}
const CODECS = ['none', 'lz4', 'zstd']

const usage = (words) => {
  console.error(
    `${words}\nnpm run bench -- [${Object.keys(PARTS).join('|')} ...] [--partitions 24,1000,20000] [--codecs ${CODECS.join()}] [--shapes ${SHAPE_NAMES.join()}] [--terabytes 100] [--minutes 60] [--rounds 3] [--scale 10] [--backups 259200] [--baseline FOLDER]`,
  )
  process.exit(2)
}

const readKeyOptions = (values) => {
  const readCount = (name, least) => {
    const count = Number(values[name])
    if (Number.isInteger(count) && count >= least) return count
    throw new Error(`--${name} ${values[name]}: write a whole number, at least ${least}`)
  }
  const { baseline: folder } = values
  if (folder !== undefined && !existsSync(path.join(folder, 'dist', 'cli', 'main.js')))
    throw new Error(`--baseline ${folder}: name a clone of kdr after npm ci`)
  const baseline = folder && path.resolve(folder, 'bin', 'kdr.js')
  return { rounds: readCount('rounds', 1), scale: readCount('scale', 2), backups: readCount('backups', 2), baseline }
}

const read = () => {
  const options = {
    partitions: { type: 'string', default: '24,1000' },
    codecs: { type: 'string', default: 'lz4' },
    shapes: { type: 'string', default: SHAPE_NAMES.join() },
    terabytes: { type: 'string', default: '2' },
    minutes: { type: 'string', default: '3' },
    rounds: { type: 'string', default: '3' },
    scale: { type: 'string', default: '10' },
    backups: { type: 'string', default: '259200' },
    baseline: { type: 'string' },
  }
  const { values, positionals } = parseArgs({ options, allowPositionals: true })
  const parts = positionals.length > 0 ? positionals : Object.keys(PARTS)
  const sizes = [...new Set(values.partitions.split(',').map(Number))].sort((a, b) => a - b)
  const codecs = values.codecs.split(',')
  const shapeNames = values.shapes.split(',')
  const unknown =
    parts.find((part) => !(part in PARTS)) ??
    codecs.find((codec) => !CODECS.includes(codec)) ??
    shapeNames.find((name) => !SHAPE_NAMES.includes(name))
  if (unknown !== undefined) throw new Error(`there is no ${unknown}`)
  if (!sizes.every((size) => Number.isInteger(size) && size > 0))
    throw new Error(`--partitions ${values.partitions}: write whole numbers, as 24,1000`)
  if (values.baseline === undefined && positionals.some((part) => /^corpus-|^diagnose-store$/.test(part)))
    throw new Error('the corpus parts and diagnose-store need --baseline')
  const terabytes = Number(values.terabytes)
  if (!(terabytes > 0 && terabytes <= 100))
    throw new Error(`--terabytes ${values.terabytes}: write a number above 0, at most 100`)
  const minutes = Number(values.minutes)
  if (!(minutes >= 1)) throw new Error(`--minutes ${values.minutes}: write a number, at least 1`)
  return {
    sizes,
    baseline: readKeyOptions(values).baseline,
    rows: parts.flatMap((part) =>
      PARTS[part]({ codecs, shapes: shapeNames, terabytes, minutes, ...readKeyOptions(values) }),
    ),
  }
}

const measureRows = async (machine, { sizes, rows }) => {
  const done = []
  const note = async (row, partitions, lab) => {
    const about = { ...row, partitions, target: row.target(partitions) }
    const minutes = (process.uptime() / 60).toFixed(1)
    console.error(`[${minutes} min] ${row.what}${partitions === undefined ? '' : `, ${partitions} partitions`}`)
    try {
      const figures = await row.run(machine, await lab)
      // Some rows subtract the start of kdr, and a negative ratio would be within every limit.
      if (figures.theirs <= 0 || figures.ours / figures.theirs < 0)
        throw new Error('the compared work is smaller than the noise: use more records')
      done.push({ ...about, ...figures })
      if (figures.baseline === undefined) return
      const what = `${row.what.split(' ÷ ')[0]} ÷ the baseline`
      done.push({ what, partitions, target: BASELINE_TARGET, ours: figures.ours, theirs: figures.baseline })
    } catch (error) {
      done.push({ ...about, why: error.message })
    }
  }
  for (const row of rows) if (row.lab === undefined) await note(row)
  const [once, often] = ['once', 'each size'].map((when) => rows.filter(({ lab }) => lab === when))
  if (once.length + often.length === 0) return done
  const large = often.length > 0 ? sizes.filter((size) => size >= 5000) : []
  for (const size of large)
    console.error(
      `${size} partitions take about ${Math.round(size / 1000)} min on two cores, and up to 10 GB of memory`,
    )
  // The parts without a cluster read huge files. Their memory does not count for a cluster of any size.
  machine.peaks.clear()
  const opening = openLab(machine)
  for (const row of once) await note(row, undefined, opening)
  for (const partitions of often.length > 0 ? sizes : []) {
    const grown = opening.then((lab) => lab.grow(partitions).then(() => lab))
    for (const row of often) await note(row, partitions, grown)
    machine.peaks.clear()
  }
  await opening.then(({ down }) => down()).catch(() => undefined)
  return done
}

let asked
try {
  asked = read()
} catch (error) {
  usage(error.message)
}
const machine = openMachine(asked.baseline)
try {
  const rows = await measureRows(machine, asked)
  console.log(
    `${machine.words}; ${availableParallelism()} cores, ${Math.round(totalmem() / 2 ** 30)} GiB, load ${loadavg()[0].toFixed(1)}\n`,
  )
  print(rows)
  process.exitCode = stopped.aborted ? { SIGINT: 130, SIGTERM: 143 }[stopped.reason.cause] : exitOf(rows)
} finally {
  machine.close()
}
