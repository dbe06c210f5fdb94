// `kdr diagnose` on deployments of the corpus, beside an earlier build. It needs the lab of the platform.
import { execFile } from 'node:child_process'
import path from 'node:path'
import { promisify } from 'node:util'
import { stopped } from '../measure.mjs'

const PROGRAM = path.join(import.meta.dirname, '..', 'corpus.mjs')

const measureDeployment = async ({ home, program: [node, kdr] }, name, baseline) => {
  stopped.throwIfAborted()
  const env = {
    ...process.env,
    XDG_STATE_HOME: home,
    XDG_CONFIG_HOME: home,
    NODE_COMPILE_CACHE: path.join(home, 'compiled'),
  }
  return JSON.parse((await promisify(execFile)(node, [PROGRAM, name, kdr, baseline], { env })).stdout)
}

const toRows = (name, baseline) => {
  let measured
  return ['healthy', 'broker killed'].map((state) => ({
    what: `\`kdr diagnose\` ÷ the baseline: ${name}, ${state}`,
    target: () => 1.2,
    run: async (machine) => {
      measured ??= measureDeployment(machine, name, baseline)
      const { ours, theirs } = (await measured)[state]
      console.error(`  CPU ${ours.cpu.toFixed(2)} s, baseline ${theirs.cpu.toFixed(2)} s`)
      return { ours: ours.wall, theirs: theirs.wall }
    },
  }))
}

/** No rows without a baseline. */
export const corpus =
  (...names) =>
  ({ baseline }) =>
    baseline ? names.flatMap((name) => toRows(name, baseline)) : []
