// Backups as the manual sets them up: in S3, with a key, and verified before the restore. CPU times are kdr's alone.
import { readdirSync, rmSync } from 'node:fs'
import path from 'node:path'
import { withStore } from '../bucket.mjs'
import { createKey } from '../key.mjs'
import { NAME } from '../lab.mjs'
import { measureInTurn } from '../measure.mjs'
import { produce, RECORDS, restoreLatest, SIZE, withRecords } from '../records.mjs'

const PREFIX = 'restored-'

/** `use` gets the environments of kdr without and with a key, and the commands for a store. */
const withSetup = (machine, lab, use) =>
  withRecords(lab, 'lz4', (topic) =>
    withStore(machine, [], async ([plain]) => {
      const key = await createKey(machine)
      const backup = (args, store, env) =>
        machine.kdr(['backup', ...args, '--cluster', NAME, '--store', store], { env })
      return use({
        ...{ topic, key, plain, keyed: { ...plain, ...key.env } },
        create: (store, env) => backup(['create', '--topic', topic], store, env),
        verify: (store, env) => backup(['verify', 'latest'], store, env),
        restore: async (store, env, runner = machine) => {
          await machine.run(['sync'])
          return restoreLatest(runner, store, PREFIX, env).finally(() => lab.remove(PREFIX))
        },
      })
    }),
  )

/** The age program on the archive in this folder. It writes nothing while it is measured. */
const measureAge = async ({ run }, folder, key, rounds) => {
  const archive = path.join(
    folder,
    readdirSync(folder).find((name) => name.endsWith('.tar.gz')),
  )
  const age = (mode, from, to = '/dev/null') => run(['age', mode, '-i', key.file, '-o', to, from])
  await age('-e', archive, `${archive}.age`)
  return measureInTurn(rounds, { backup: () => age('-e', archive), restore: () => age('-d', `${archive}.age`) })
}

const measureCpu = async (machine, { key, plain, keyed, create, verify, restore }, { rounds, baseline }) => {
  const folder = path.join(machine.home, 'unencrypted')
  const stores = { folder: [folder], plain: ['s3://bench/plain', plain], keyed: ['s3://bench/keyed', keyed] }
  await create(folder)
  const backups = await measureInTurn(rounds, {
    plain: () => create(...stores.plain),
    keyed: () => create(...stores.keyed),
  })
  for (const store of Object.values(stores)) await verify(...store)
  const earlier = { kdr: (args, more) => machine.run([machine.node, baseline, ...args], more) }
  const restores = await measureInTurn(rounds, {
    folder: () => restore(folder),
    plain: () => restore(...stores.plain),
    keyed: () => restore(...stores.keyed),
    ...(baseline && { baseline: () => restore(...stores.keyed, earlier) }),
  })
  const age = await measureAge(machine, folder, key, rounds)
  rmSync(folder, { recursive: true })
  return { backup: backups, restore: restores, age }
}

/** Both backups are in one store, because the forecast takes its rate from an earlier restore out of it. */
const measureScale = async (machine, { lab, topic, keyed, create, verify, restore }, { scale }) => {
  const store = ['s3://bench/scale', keyed]
  await create(...store)
  await verify(...store)
  const small = await restore(...store)
  await produce(lab, topic, 'lz4', { records: (scale - 1) * RECORDS })
  await create(...store)
  await lab.remove(topic)
  await verify(...store)
  const dryRun = { kdr: (args, more) => machine.kdr([...args, '--dry-run'], more) }
  const { forecast } = JSON.parse((await restoreLatest(dryRun, store[0], PREFIX, keyed)).out)
  console.error(`  forecast: ${JSON.stringify(forecast)}`)
  return { small, forecast: forecast?.seconds, large: await restore(...store) }
}

/** Rows that share one series of measurements. */
const toRows = (measure, options, rows) => {
  let series = null
  return rows.map(({ target, pick, ...row }) => ({
    ...row,
    lab: 'once',
    target: () => target,
    run: async (machine, lab) => {
      series ??= withSetup(machine, lab, (setup) => measure(machine, { lab, ...setup }, options))
      return pick(await series)
    },
  }))
}

const MAIN_THREAD_ROW = {
  what: `main thread of a restore of ${SIZE} ÷ that of the baseline`,
  target: 0.11,
  limit: { most: 1.1 },
  pick: ({ restore }) => ({ ours: restore.keyed.main, theirs: restore.baseline.main }),
}

/** What each command needs, for the pages. The memory of an encrypted restore has a target. */
const COST_ROWS = [
  ['backup', 'plain', 'to S3, without a key'],
  ['backup', 'keyed', 'to S3, with a key'],
  ['restore', 'folder', 'from a folder, without a key'],
  ['restore', 'plain', 'from S3, without a key'],
  ['restore', 'keyed', 'from S3, with a key', { target: 300, limit: { most: 350 } }],
].flatMap(([kind, store, where, memoryGoal]) =>
  [
    ['CPU', 'cpu', 's'],
    ['main thread', 'main', 's'],
    ['memory', 'rss', 'MiB', memoryGoal],
  ].map(([name, figure, unit, goal]) => ({
    what: `${name} of a ${kind} of ${SIZE} ${where}`,
    unit,
    ...goal,
    pick: (all) => ({ ours: all[kind][store][figure] }),
  })),
)

export const keyCpu = (options) =>
  toRows(measureCpu, options, [
    ...['backup', 'restore'].map((kind) => ({
      what: `CPU that a key adds to a ${kind} of ${SIZE} ÷ the \`age\` program`,
      target: 2,
      ...(kind === 'backup' && { limit: { most: 3.7 } }),
      pick: ({ [kind]: { keyed, plain }, age }) => ({ ours: keyed.cpu - plain.cpu, theirs: age[kind].cpu }),
    })),
    {
      what: `CPU of a restore of ${SIZE} ÷ one from a folder without a key`,
      target: 1.7,
      limit: { most: 2.2 },
      pick: ({ restore }) => ({ ours: restore.keyed.cpu, theirs: restore.folder.cpu }),
    },
    ...(options.baseline ? [MAIN_THREAD_ROW] : []),
    ...COST_ROWS,
  ])

export const keyScale = (options) => {
  const gigabytes = (options.scale * RECORDS) / 1e6
  return toRows(measureScale, options, [
    {
      what: `time of a restore of ${gigabytes} GB ÷ of ${SIZE}`,
      target: (options.scale * 11) / 10,
      pick: ({ small, large }) => ({ ours: large.wall, theirs: small.wall }),
    },
    {
      what: `memory of a restore of ${gigabytes} GB ÷ of ${SIZE}`,
      unit: '%',
      target: 120,
      pick: ({ small, large }) => ({ ours: (100 * large.rss) / small.rss }),
    },
    { what: `memory of a restore of ${gigabytes} GB`, unit: 'MiB', pick: ({ large }) => ({ ours: large.rss }) },
    {
      what: `error of the forecast for ${gigabytes} GB`,
      unit: '%',
      target: 30,
      limit: { most: 45 },
      pick: ({ forecast, large }) => {
        if (typeof forecast !== 'number') throw new Error('the dry run has no forecast')
        return { ours: (100 * Math.abs(forecast - large.wall)) / large.wall }
      },
    },
    {
      what: 'main thread of a restore, for each further GB',
      unit: 's',
      pick: ({ small, large }) => ({ ours: (large.main - small.main) / (gigabytes - RECORDS / 1e6) }),
    },
  ])
}
