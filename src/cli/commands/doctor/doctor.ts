// kdr doctor: checks everything that a recovery needs, before there is an incident.
import { type Exit, KdrError, wordsOf } from '../../../errors.ts'
import type { Invocation } from '../../invocation.ts'
import { type Style, styleFor, wrap } from '../../output/text.ts'
import type { Terminal } from '../../terminal.ts'
import { openWorld, surveyOnce } from '../../wiring/open-world.ts'
import { backupRights, storeFindings } from './backup.ts'
import { clusterFindings } from './cluster.ts'
import { lossFindings } from './complete-loss.ts'
import { type Finding, finding, machineFindings } from './machine.ts'
import { workerFindings } from './workers.ts'

interface Examined {
  readonly cluster: string | null
  readonly findings: readonly Finding[]
}

/** Checks this machine, then the cluster. Without --cluster, a missing cluster is no failure. */
const examine = async (invocation: Invocation): Promise<Examined> => {
  const found = await machineFindings(invocation)
  const valid = found.every(({ id, result }) => id !== 'config' || result === 'PASS')
  const machine = valid ? [...found, ...(await storeFindings(invocation))] : found
  if (!valid) return { cluster: null, findings: machine }
  try {
    const world = await openWorld(invocation, 'read')
    try {
      const survey = await surveyOnce(world, invocation.interruption.signal)
      return {
        cluster: world.name,
        findings: [
          ...machine,
          ...(await clusterFindings(invocation, world, survey)),
          ...(await backupRights(world, invocation.interruption.signal)),
          ...(await workerFindings(invocation, world)),
          ...(await lossFindings(invocation, world, survey.clusterId)),
        ],
      }
    } finally {
      await world.close()
    }
  } catch (thrown) {
    invocation.interruption.signal.throwIfAborted()
    if (!(thrown instanceof KdrError)) throw thrown
    const named = invocation.globals.cluster ?? null
    return {
      cluster: named,
      findings: [...machine, finding('cluster', 'Cluster', named !== null, named === null ? 'UNKNOWN' : 'FAIL', wordsOf(thrown), thrown.hint ?? null)],
    }
  }
}

const word = (style: Style, { result, required }: Finding): string => {
  if (result === 'PASS') return style.green('PASS   ')
  return (required ? style.red : style.yellow)(required ? result.padEnd(7) : 'limited')
}

const print = (terminal: Terminal, style: Style, { cluster, findings }: Examined, missing: readonly Finding[]): void => {
  for (const each of findings) {
    terminal.out(...wrap(`${word(style, each)} ${each.title}: ${each.detail}`, terminal.columns, '', '        '))
    if (each.fix === null) continue
    const [words = '', ...manifest] = each.fix.split('\n')
    terminal.out(...wrap(`fix: ${words}`, terminal.columns, '        '))
    // Printed as it is, so that it can be copied.
    for (const line of manifest) terminal.out(line)
  }
  terminal.out('')
  const what = cluster === null ? 'A recovery from this machine' : `A recovery of ${cluster}`
  const limited = findings.filter(({ required, result }) => !required && result !== 'PASS').map(({ title }) => title)
  if (limited.length > 0) terminal.out(...wrap(`Not required, but missing: ${limited.join(', ')}.`, terminal.columns))
  const ready = cluster === null ? 'This machine has what kdr needs. No cluster was checked.' : `${what} has everything it needs.`
  const verdict = missing.length === 0 ? ready : `${what} lacks: ${missing.map(({ title }) => title).join(', ')}.`
  terminal.out(verdict)
}

export const run = async (invocation: Invocation): Promise<Exit> => {
  const { terminal } = invocation
  const examined = await examine(invocation)
  const missing = examined.findings.filter(({ required, result }) => required && result !== 'PASS')
  if (terminal.format === 'json') terminal.json({ schema: 'kdr/doctor/1', cluster: examined.cluster, ready: missing.length === 0, findings: examined.findings })
  else print(terminal, await styleFor(terminal), examined, missing)
  return missing.length === 0 ? 'ok' : 'failed'
}
