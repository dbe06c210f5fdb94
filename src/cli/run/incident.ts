// Records the end of an incident. kdr adds up the losses of an incident's runs.
//
// If people repair the cluster by hand, no run marks the end. So a command that finds the cluster healthy writes that
// time to a file on this machine. Otherwise the next failure would count as the same incident, and inherit its loss.
import { readHealthyAt, writeHealthyAt } from '../../backup/runs/incident-ends.ts'
import { findIncidentRuns, involvesLostData, isIncidentOver, readLossSoFar } from '../../engine/incident.ts'
import { errorMessage } from '../../errors.ts'
import { advise, kdr } from '../../model/advice.ts'
import { formatLostRecords, isLossFound, type Loss } from '../../model/loss.ts'
import type { Diagnosis, Survey } from '../../model/survey.ts'
import type { RunStore } from '../../ports/run-store.ts'
import { readRunSummary } from '../../report/history.ts'
import type { Invocation } from '../invocation.ts'
import { printWrapped } from '../output/text.ts'

/**
 * Ends the open incident if the diagnosis shows a healthy cluster. If that incident has lost data, this prints and
 * returns the loss. In all other cases it returns null.
 */
export const endIncident = async (
  { terminal }: Invocation,
  runs: RunStore,
  { target, takenAt }: Survey,
  diagnosis: Diagnosis,
): Promise<Loss | null> => {
  if (diagnosis.verdict !== 'healthy') return null
  const sources = { runs, healthyAt: readHealthyAt(runs, target) }
  // At time 0, the last run is not idle. An unfinished repair stays open however old it is, and needs this end too.
  const incidentRuns = findIncidentRuns(sources, target, 0)
  const last = incidentRuns.at(-1)
  if (last === undefined) return null
  if (!isIncidentOver(diagnosis, { isVerified: false, hasLostData: involvesLostData(incidentRuns) })) return null

  try {
    writeHealthyAt(runs, target, takenAt)
  } catch (error) {
    printWrapped(terminal, `note: kdr could not record the end of the incident: ${errorMessage(error)}`)
  }

  const loss = readLossSoFar(findIncidentRuns(sources, target, takenAt))
  if (!isLossFound(loss)) return null
  const amount = formatLostRecords(loss) ?? 'not known'
  printWrapped(terminal, `note: the cluster is healthy again after run ${last.run}. Its loss: ${amount}`)
  return loss
}

/** Tells the operator if the end of the incident has closed this unfinished run, and returns whether it has. */
export const noteIfClosed = ({ terminal }: Invocation, runs: RunStore, run: string): boolean => {
  if (readRunSummary(runs, run).closed === undefined) return false
  printWrapped(
    terminal,
    advise`note: the incident is over, so run ${run} needs no resume. To count lost records: ${kdr('assess')}`,
  )
  return true
}
