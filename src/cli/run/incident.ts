// Records the end of an incident. kdr adds up the losses of an incident's runs.
//
// If people repair the cluster by hand, no run marks the end. So a command that finds the cluster healthy writes that
// time to a file on this machine. Otherwise the next failure would count as the same incident, and inherit its loss.
import { basename } from 'node:path'
import { toTeamLockName } from '../../backup/runs/team-lock.ts'
import { findIncidentRuns, involvesLostData, isIncidentOver, readLossSoFar } from '../../engine/incident.ts'
import { errorMessage } from '../../errors.ts'
import { formatLostRecords, isLossFound, type Loss } from '../../model/loss.ts'
import type { TargetIdentity } from '../../model/node.ts'
import type { Diagnosis, Survey } from '../../model/survey.ts'
import type { RunStore } from '../../ports/run-store.ts'
import type { Invocation } from '../invocation.ts'
import { printWrapped } from '../output/text.ts'
import { openIncidentEnds } from '../wiring/world.ts'

const toFileName = (target: TargetIdentity): string => basename(toTeamLockName(target))

export const readHealthyAt = async (env: Invocation['env'], target: TargetIdentity) =>
  (await openIncidentEnds(env)).read(toFileName(target))

/**
 * Ends the open incident if the diagnosis shows a healthy cluster. If that incident has lost data, this prints and
 * returns the loss. In all other cases it returns null.
 */
export const endIncident = async (
  { env, terminal }: Invocation,
  runs: RunStore,
  { target, takenAt }: Survey,
  diagnosis: Diagnosis,
): Promise<Loss | null> => {
  if (diagnosis.verdict !== 'healthy') return null
  const incidentRuns = findIncidentRuns({ runs, healthyAt: await readHealthyAt(env, target) }, target, takenAt)
  const last = incidentRuns.at(-1)
  if (last === undefined) return null
  if (!isIncidentOver(diagnosis, { isVerified: false, hasLostData: involvesLostData(incidentRuns) })) return null

  try {
    const ends = await openIncidentEnds(env)
    ends.write(toFileName(target), takenAt)
  } catch (error) {
    printWrapped(terminal, `note: kdr could not record the end of the incident: ${errorMessage(error)}`)
  }

  const loss = readLossSoFar(incidentRuns)
  if (!isLossFound(loss)) return null
  const amount = formatLostRecords(loss) ?? 'not known'
  printWrapped(terminal, `note: the cluster is healthy again after run ${last.run}. Its loss: ${amount}`)
  return loss
}
