// The default backup of records that their producer has not compressed, and its restore. Half of each record is random,
// and kcat writes them in large batches.
import { randomBytes } from 'node:crypto'
import { appendFileSync, rmSync } from 'node:fs'
import path from 'node:path'
import { NAME } from '../lab.mjs'
import { inTurn } from '../measure.mjs'
import { consume, emptyTopic, RECORDS, readLog, restoreLatest, SIZE } from '../records.mjs'

const PREFIX = 'half-random-'
const [PLAIN, LZ4] = [`${PREFIX}none`, `${PREFIX}lz4`]
const ROWS_PER_WRITE = 10_000

const makeRow = () =>
  `${`{"token":"${randomBytes(384).toString('base64')}","note":"`.padEnd(1022, 'the order is confirmed. ')}"}\n`

const writeTopics = async ({ home, run }, lab) => {
  const file = path.join(home, `${PREFIX}rows`)
  for (let left = RECORDS; left > 0; left -= ROWS_PER_WRITE)
    appendFileSync(file, Array.from({ length: Math.min(left, ROWS_PER_WRITE) }, makeRow).join(''))
  for (const codec of ['none', 'lz4']) {
    await emptyTopic(lab, `${PREFIX}${codec}`)
    const batches = ['-z', codec, '-X', 'linger.ms=100']
    await run(['kcat', '-b', lab.bootstrap, '-P', '-t', `${PREFIX}${codec}`, ...batches, '-l', file])
  }
  rmSync(file)
}

const measureAll = async (machine, lab, rounds) => {
  const folder = path.join(machine.home, `${PREFIX}stores`)
  const stored = {}
  const backUp = async (name, topic, ...flags) => {
    const store = path.join(folder, name)
    rmSync(store, { recursive: true, force: true })
    await machine.run(['sync'])
    await readLog(machine, topic)
    const where = ['--cluster', NAME, '--store', store, '--topic', topic]
    const used = await machine.kdr(['backup', 'create', ...where, '--output', 'json', ...flags])
    stored[name] = JSON.parse(used.out).stored
    console.error(`  ${name}: ${stored[name]} bytes`)
    return used
  }
  const restore = (name) => async (round) => {
    const prefix = `${PREFIX}${name}-${round}-`
    await machine.run(['sync'])
    return restoreLatest(machine, path.join(folder, name), prefix).finally(() => lab.remove(prefix))
  }
  try {
    await writeTopics(machine, lab)
    await backUp('lz4', LZ4)
    await backUp('zstd', PLAIN, '--compression', 'zstd')
    const backups = await inTurn(rounds, { ours: () => backUp('auto', PLAIN), theirs: () => consume(lab, PLAIN) })
    const restores = await inTurn(rounds, { ours: restore('auto'), theirs: restore('lz4') })
    return { size: { ours: stored.auto / stored.zstd }, backups, restores }
  } finally {
    rmSync(folder, { recursive: true, force: true })
    await lab.remove(PREFIX)
  }
}

export const uncompressed = ({ rounds }) => {
  let series = null
  return [
    { what: 'size of the backup ÷ with `--compression zstd`', figure: 'size', most: 1.15, unit: 'times' },
    { what: 'time of the backup ÷ ConsumerPerformance', figure: 'backups', most: 1.5 },
    { what: 'time of the restore ÷ of the same records with lz4', figure: 'restores', most: 1, limit: { most: 1.5 } },
  ].map(({ what, figure, most, ...row }) => ({
    ...row,
    what: `${SIZE} of uncompressed records: ${what}`,
    lab: 'once',
    target: () => most,
    run: async (machine, lab) => {
      series ??= measureAll(machine, lab, rounds)
      return (await series)[figure]
    },
  }))
}
