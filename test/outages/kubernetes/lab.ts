// The Kubernetes lab, as the sweep reaches it. No call blocks, because several plays may share this process.
import { execFile } from 'node:child_process'
import path from 'node:path'
import { promisify } from 'node:util'
import { MIB, minutes } from '../../../src/units.ts'
import { KDR_CACHE_FOLDER } from '../../lab/real-lab.ts'

const LAB_CACHE = process.env['KDR_LAB_CACHE'] ?? path.join(KDR_CACHE_FOLDER, 'kubernetes')
export const LAB_SCRIPTS = path.join(import.meta.dirname, '../../lab/kubernetes')
export const LAB_CONTEXT = 'kdr-lab'
/** The folder that every machine of the lab has as `MACHINE_VOLUMES`. */
export const LAB_VOLUMES = path.join(LAB_CACHE, 'state/volumes')
export const MACHINE_VOLUMES = '/tmp/hostpath_pv'

/** The sweep breaks things, so it never takes the kubeconfig of its caller. */
export const LAB_ENVIRONMENT = {
  KUBECONFIG: path.join(LAB_CACHE, 'state/kubeconfig'),
  PATH: [path.join(LAB_CACHE, 'bin'), process.env['PATH']].join(path.delimiter),
}

const run = async (program: string, args: readonly string[], input = ''): Promise<string> => {
  const options = { env: { ...process.env, ...LAB_ENVIRONMENT }, timeout: minutes(4), maxBuffer: 64 * MIB }
  const running = promisify(execFile)(program, args, options)
  // A program that has failed early no longer reads; its exit code says so.
  running.child.stdin?.on('error', () => {}).end(input)
  return (await running).stdout
}

export const kubectl = (...args: readonly string[]): Promise<string> => run('kubectl', args)

export const applyObjects = (items: readonly object[]): Promise<string> =>
  run('kubectl', ['apply', '-f', '-'], JSON.stringify({ apiVersion: 'v1', kind: 'List', items }))

export const listObjects = async <Item>(...args: readonly string[]): Promise<readonly Item[]> =>
  JSON.parse(await kubectl('get', ...args, '-o', 'json')).items

export const toMachineLauncher = (machine: string): readonly [string, string] => [path.join(LAB_SCRIPTS, 'on'), machine]

export const runOnLabMachine = (machine: string, ...command: readonly string[]): Promise<string> =>
  run(toMachineLauncher(machine)[0], [machine, ...command])
