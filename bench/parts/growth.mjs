// Ten times as much to read takes at most ten times the CPU time, besides that of starting.
import { mkdirSync } from 'node:fs'
import path from 'node:path'
import { BACKUP, generateBackup } from '../archive.mjs'
import { writeConfig, writeRun } from '../input.mjs'

const MOST = 10

const KINDS = [
  {
    what: 'partitions',
    sizes: [6000, 60_000],
    make: generateBackup,
    commands: [
      ['backup', 'show', BACKUP],
      ['backup', 'verify', BACKUP],
      ['backup', 'verify', BACKUP, '--level', 'record'],
      ['backup', 'prune', '--dry-run', '--keep-days', '1'],
    ],
    reading: (folder) => ({ args: ['--store', folder] }),
  },
  {
    what: 'lines of a journal',
    sizes: [10_000, 100_000],
    make: (folder, size) => writeRun(folder, '20261201-a', size),
    commands: [
      ['runs', 'show'],
      ['runs', 'list'],
    ],
    reading: (folder) => ({ env: { XDG_STATE_HOME: folder } }),
  },
  {
    what: 'runs',
    sizes: [200, 2000],
    make: (folder, size) => {
      for (let run = 0; run < size; run += 1) writeRun(folder, `2026${String(run).padStart(6, '0')}`, 60)
    },
    commands: [['runs', 'list']],
    reading: (folder) => ({ env: { XDG_STATE_HOME: folder } }),
  },
  {
    what: 'clusters',
    sizes: [500, 5000],
    make: (folder, size) => writeConfig(path.join(folder, 'kdr.yaml'), size),
    commands: [
      ['config', 'check'],
      ['config', 'show'],
    ],
    reading: (folder) => ({ args: ['--config', path.join(folder, 'kdr.yaml')], env: { PW: 'hunter2hunter2' } }),
  },
]

/** The rows of a kind share their input. */
const rowsOf = ({ what, sizes, make, commands, reading }) => {
  let folders = null
  const write = (machine) =>
    Promise.all(
      sizes.map(async (size) => {
        const folder = path.join(machine.home, `${what}-${size}`)
        mkdirSync(folder)
        await make(folder, size, machine)
        return folder
      }),
    )
  return commands.map((command) => ({
    what: `CPU of \`kdr ${command.filter((word) => word !== BACKUP).join(' ')}\`: ${sizes[1].toLocaleString('en')} ÷ ${sizes[0].toLocaleString('en')} ${what}`,
    target: () => MOST,
    run: async (machine) => {
      folders ??= write(machine)
      const [small, large] = await folders
      const { cpu: start } = await machine.kdr(['--help'])
      const cpuOf = async (folder) => {
        const { args = [], env } = reading(folder)
        return (await machine.kdr([...command, ...args], { env })).cpu - start
      }
      return { ours: await cpuOf(large), theirs: Math.max(0.05, await cpuOf(small)) }
    },
  }))
}

export const growth = KINDS.flatMap(rowsOf)
