// A backup and a restore through an S3 server whose answers come late, beside the same without that delay.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import path from 'node:path'
import { NAME } from '../lab.mjs'
import { inTurn } from '../measure.mjs'
import { readLog, restoreLatest, SIZE, withRecords } from '../records.mjs'

const DELAY_MS = 30
const ROUNDS = 3

/** `use` gets the environment of kdr for the slow way to the store, and for the fast one. */
const withStore = async ({ home }, use) => {
  const args = ['--import', './test/helpers/typescript.mjs', 'bench/store.mjs', `${DELAY_MS}`, '0']
  const store = spawn(process.execPath, args, {
    cwd: path.join(import.meta.dirname, '..', '..'),
    env: { ...process.env, TMPDIR: home },
    stdio: ['pipe', 'pipe', 'inherit'],
  })
  const ended = once(store, 'exit')
  try {
    const [line] = await Promise.race([once(store.stdout, 'data'), ended.then(() => [])])
    if (line === undefined) throw new Error('the S3 server did not start')
    return await use(JSON.parse(line))
  } finally {
    store.stdin.end()
    await ended
  }
}

const measureBoth = (machine, lab, topic) =>
  withStore(machine, async ([slow, fast]) => {
    const compare = (run) =>
      inTurn(ROUNDS, { ours: (round) => run(`slow-${round}`, slow), theirs: (round) => run(`fast-${round}`, fast) })
    const create = await compare(async (name, env) => {
      await machine.run(['sync'])
      await readLog(machine, topic)
      const flags = ['--cluster', NAME, '--store', `s3://bench/${name}`, '--topic', topic, '--output', 'json']
      return machine.kdr(['backup', 'create', ...flags], { env })
    })
    const restore = await compare(async (name, env) => {
      await machine.run(['sync'])
      return restoreLatest(machine, `s3://bench/${name}`, `${name}-`, env).finally(() => lab.remove(`${name}-`))
    })
    return { create, restore }
  })

export const delay = () => {
  let series = null
  return ['create', 'restore'].map((command) => ({
    what: `\`kdr backup ${command}\` of ${SIZE} through a store with ${DELAY_MS} ms of delay ÷ without`,
    lab: 'once',
    target: () => 1.25,
    run: async (machine, lab) => {
      series ??= withRecords(lab, 'lz4', (topic) => measureBoth(machine, lab, topic))
      return (await series)[command]
    },
  }))
}
