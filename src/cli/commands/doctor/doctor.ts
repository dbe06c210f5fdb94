// kdr doctor: checks everything that a recovery needs, before there is an incident. Each check gives a finding, which
// passes, fails or is unknown. The command fails unless all required findings pass.

import { compact } from '../../../collections.ts'
import { type ExitName, errorMessage, KdrError } from '../../../errors.ts'
import { isFailedOrUnknown } from '../../../judgement/findings.ts'
import { spellCommands } from '../../../model/advice.ts'
import { CLUSTER_FLAGS, STORE_FLAG } from '../../flags.ts'
import { defineCommand, type Invocation } from '../../invocation.ts'
import { loadTextStyle, printLines, type TextStyle, wrapText } from '../../output/text.ts'
import { checkRebuildLogin } from '../../run/rebuild-login.ts'
import type { Terminal } from '../../terminal.ts'
import { surveyAllAspects, withWorld } from '../../wiring/world.ts'
import { checkOtherApplications } from './applications.ts'
import { checkRebuildInputs } from './backups.ts'
import { checkClusterAccess } from './cluster.ts'
import { checkRebuildPlan } from './deployment.ts'
import { checkDeploymentData } from './deployment-data.ts'
import { checkDeploymentDifferences } from './deployment-differences.ts'
import { toRebuildLoginFindings } from './login.ts'
import { checkLocalMachine, type DoctorFinding, defineDoctorCheck } from './machine.ts'
import { checkOutageAccess, OUTAGE_CHECK_IDS } from './outage.ts'
import { checkBackupAcls, checkJobPermissions, checkRestoreAcls } from './permissions.ts'
import { checkBackupStore } from './store.ts'
import { blameUnreachableBrokers } from './unreachable.ts'

export const spec = defineCommand({
  flags: { ...STORE_FLAG, ...CLUSTER_FLAGS },
  examples: ['kdr doctor', 'kdr doctor --cluster prod --output json'],
})

interface DoctorReport {
  readonly cluster: string | null
  readonly findings: readonly DoctorFinding[]
}

/** Checks this machine, then the cluster. Without --cluster, a missing cluster is no failure. */
const runDoctorChecks = async (invocation: Invocation): Promise<DoctorReport> => {
  const { signal } = invocation.interruption
  const local = await checkLocalMachine(invocation)
  if (local.some(({ id, result }) => id === 'config' && result !== 'PASS')) return { cluster: null, findings: local }

  const findings = [...local, await checkBackupStore(invocation)]
  try {
    return await withWorld(invocation, 'read', async (world) => {
      const survey = await surveyAllAspects(world, signal)
      const clusterFindings = [
        ...(await checkClusterAccess(invocation, world, survey)),
        ...(await checkOutageAccess(world, survey, signal)),
        ...checkDeploymentData(world.settings.rebuild?.deployment ?? [], survey),
        await checkBackupAcls(world, signal),
        await checkRestoreAcls(world, survey, signal),
        ...(await checkJobPermissions(invocation, world)),
        ...(await checkRebuildInputs(invocation, world, survey.clusterId)),
        ...(await checkRebuildPlan(world, survey, signal)),
        ...(await checkDeploymentDifferences(world, signal)),
        ...(await checkOtherApplications(world, survey, signal)),
        ...toRebuildLoginFindings(await checkRebuildLogin(invocation, world, survey), world.settings),
      ]
      return { cluster: world.name, findings: [...findings, ...blameUnreachableBrokers(clusterFindings, survey)] }
    })
  } catch (error) {
    signal.throwIfAborted()
    if (!(error instanceof KdrError)) throw error

    // The cluster could not be checked. That fails the command only if the operator meant a particular cluster.
    const cluster = invocation.globals.cluster ?? null
    const isChosen = cluster !== null || error.code === 'no-bootstrap'
    const { fail, unknown } = defineDoctorCheck('cluster', 'Cluster', isChosen ? 'required' : 'optional')
    return { cluster, findings: [...findings, (cluster === null ? unknown : fail)(errorMessage(error), error.hint)] }
  }
}

const formatFindingLabel = (style: TextStyle, { result, required }: DoctorFinding): string => {
  if (result === 'PASS') return style.green('PASS   ')
  if (result === 'NOT_CHECKED') return style.dim('skipped')
  return (required ? style.red : style.yellow)(required ? result.padEnd(7) : 'limited')
}

/**
 * Prints each finding with its fix, and then a summary. `failedRequired` has the required findings that did not pass.
 */
export const printDoctorReport = (
  terminal: Pick<Terminal, 'out' | 'columns' | 'selection'>,
  style: TextStyle,
  { cluster, findings }: DoctorReport,
  failedRequired: readonly DoctorFinding[],
): void => {
  // A finding has `blockedBy` if it failed only because no broker answers. Such findings share one line.
  const hasOwnCause = ({ blockedBy }: DoctorFinding): boolean => blockedBy === undefined
  for (const each of spellCommands(findings.filter(hasOwnCause), terminal.selection)) {
    const [detail = '', ...items] = each.detail.split('\n')
    terminal.out(
      ...wrapText(`${formatFindingLabel(style, each)} ${each.title}: ${detail}`, terminal, '', '        '),
      ...items.flatMap((item) => wrapText(item, terminal, '        ', '          ')),
    )
    if (!each.fix) continue
    const [advice = '', ...manifest] = each.fix.split('\n')
    terminal.out(...wrapText(`fix: ${advice}`, terminal, '        '))
    // A manifest is not wrapped, so that it can be copied.
    printLines(terminal, manifest)
  }

  const blocked = findings.filter((each) => !hasOwnCause(each)).map(({ title }) => title)
  if (blocked.length > 0)
    terminal.out(...wrapText(`Not checked until a broker answers: ${blocked.join(', ')}.`, terminal.columns))
  terminal.out('')

  const subject = cluster === null ? 'A recovery from this machine' : `A recovery of ${cluster}`
  const outageWarnings = findings.filter((each) => OUTAGE_CHECK_IDS.includes(each.id) && isFailedOrUnknown(each))
  const limited = findings
    .filter((each) => hasOwnCause(each) && !outageWarnings.includes(each))
    .filter(({ required, result }) => !required && isFailedOrUnknown({ result }))
    .map(({ title }) => title)
  if (limited.length > 0)
    terminal.out(...wrapText(`Not required, but worth a look: ${limited.join(', ')}.`, terminal.columns))

  const hasBackup = findings.some(({ id, result }) => id === 'loss-backup' && result === 'PASS')
  const lacks = compact([
    !hasBackup && 'kdr found no recent backup',
    findings.some(({ id, result }) => ['loss-deployment', 'deployment-data'].includes(id) && result !== 'PASS') &&
      'its deployment did not pass the check',
    findings.some(({ id, result }) => id === 'deployment-current' && result === 'FAIL') &&
      'its deployment files differ from the cluster',
    findings.some(({ id, result }) => id === 'loss-login' && result === 'FAIL') &&
      "an empty cluster would refuse kdr's login",
  ])

  const lossText = lacks.length > 0 && `A complete loss could not be recovered as planned: ${lacks.join(', and ')}.`
  const mayNotRestore = findings.some((each) => each.id === 'restore-rights' && isFailedOrUnknown(each))
  const restoreText = mayNotRestore && 'With this login, a restore may be refused. See: Permissions for a restore.'
  const fullAccessText = lossText
    ? `kdr has the access that it needs to ${cluster}.`
    : `${subject} has everything it needs.`
  const accessText = mayNotRestore ? `kdr can diagnose and repair ${cluster}.` : fullAccessText
  const outageText = `${subject} may fail while all brokers are down. See: ${outageWarnings.map(({ title }) => title).join(', ')}.`
  const clusterReadyText = compact([outageWarnings.length > 0 ? outageText : accessText, restoreText, lossText]).join(
    ' ',
  )
  const readyText = cluster === null ? 'This machine has what kdr needs. No cluster was checked.' : clusterReadyText
  const verdict =
    failedRequired.length === 0
      ? readyText
      : `${subject} lacks: ${failedRequired
          .filter(hasOwnCause)
          .map(({ title }) => title)
          .join(', ')}.`
  terminal.out(...wrapText(verdict, terminal.columns))
}

export const run = async (invocation: Invocation): Promise<ExitName> => {
  const { terminal } = invocation
  const { cluster, findings } = await runDoctorChecks(invocation)
  const report = { cluster, findings }
  const failedRequired = report.findings.filter(({ required, result }) => required && result !== 'PASS')
  if (terminal.format === 'json')
    terminal.json({
      schema: 'kdr/doctor/1',
      cluster: report.cluster,
      ready: failedRequired.length === 0,
      findings: report.findings,
    })
  else printDoctorReport(terminal, await loadTextStyle(terminal), report, failedRequired)
  return failedRequired.length === 0 ? 'ok' : 'failed'
}
