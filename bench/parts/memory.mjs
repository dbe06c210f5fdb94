// The most memory that a command of kdr takes. What other parts have measured at the same size counts, too.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync } from 'node:fs'
import path from 'node:path'
import { generateBackup } from '../archive.mjs'
import { NAME } from '../lab.mjs'
import { killAndRecover } from './recover.mjs'

const MOST = 300
const PLANNED = 50_000
const BACKED_UP = 200_000

const ofAll = async ({ home, kdr, peaks }, lab) => {
  const store = ['--store', path.join(home, `all-${lab.partitions}`)]
  const survey = path.join(home, `survey-${lab.partitions}`)
  const commands = [
    ['diagnose'],
    ['doctor'],
    ['show', 'single-broker'],
    ['backup', 'create', ...store],
    ['backup', 'show', 'latest', ...store],
    ['backup', 'verify', 'latest', '--level', 'record', ...store],
    ['backup', 'restore', 'latest', 'all', '--dry-run', '--topic-prefix', 'again-', ...store],
    ['assess', '--save', survey],
    ['assess', '--against', survey],
  ]
  for (const command of commands) await kdr([...command, '--cluster', NAME])
  if (!peaks.has('recover')) await killAndRecover({ kdr })
  return { ours: Math.max(...peaks.values()) }
}

/** More partitions than real brokers on one machine can have: `brokers.mjs` only answers for them. */
export const withBrokers = async ({ node }, partitions, use) => {
  const brokers = spawn(node, [path.join(import.meta.dirname, '..', 'brokers.mjs'), String(partitions)], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  try {
    const [bootstrap] = await once(brokers.stdout, 'data')
    return await use(String(bootstrap).trim())
  } finally {
    brokers.kill()
  }
}

const ofPlan = (machine) =>
  withBrokers(machine, PLANNED, async (bootstrap) => {
    const store = path.join(machine.home, 'planned')
    mkdirSync(store)
    await generateBackup(store, PLANNED, machine)
    // The cluster has topics of the same names.
    const options = ['--dry-run', '--topic-prefix', 'again-', '--bootstrap', bootstrap, '--store', store]
    const { rss } = await machine.run([...machine.program, 'backup', 'restore', 'latest', 'all', ...options])
    return { ours: rss }
  })

const ofLargest = (machine) =>
  withBrokers(machine, BACKED_UP, async (bootstrap) => {
    const { rss } = await machine.run([
      ...machine.program,
      'backup',
      'create',
      '--bootstrap',
      bootstrap,
      '--store',
      path.join(machine.home, 'largest'),
    ])
    return { ours: rss }
  })

export const memory = [
  { what: 'Peak memory of `kdr backup create`, 200,000 partitions', unit: 'MiB', target: () => MOST, run: ofLargest },
  { what: 'Peak memory of any command', lab: 'each size', unit: 'MiB', target: () => MOST, run: ofAll },
  {
    what: 'Peak memory of `kdr backup restore --dry-run`, 50,000 partitions',
    unit: 'MiB',
    target: () => MOST,
    run: ofPlan,
  },
]
