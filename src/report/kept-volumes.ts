// Finds the run that kept the volumes of a deleted namespace or claim. It has no survey and no lock, so the engine joins
// it to no incident. It belongs to the recovery that has bound those volumes again.
import type { JournalLine } from '../engine/journal.ts'
import { KEEP_VOLUMES_RUNBOOK_ID } from '../model/run-id.ts'
import { listEndangeredVolumes, type VolumeDeletion } from '../model/volume-deletion.ts'
import { isLineType } from './journal-summary.ts'

type Lines = readonly JournalLine[]

/** Returns the deletion that a run was about, or null if it is not a run that keeps volumes. */
export const getRunDeletion = ([first]: Lines): VolumeDeletion | null =>
  first?.type === 'run.started' && first.scenario === KEEP_VOLUMES_RUNBOOK_ID ? (first.options as VolumeDeletion) : null

const listBoundVolumes = (lines: Lines): readonly string[] =>
  lines.filter(isLineType('step.intent')).flatMap(({ target }) => {
    const { bindings } = (target ?? {}) as { readonly bindings?: readonly { readonly volume: string }[] }
    return Array.isArray(bindings) ? bindings.map(({ volume }) => volume) : []
  })

/** Whether the run in `keeping` has kept a volume that the run in `recovery` has bound. */
export const hasKeptVolumesFor = (keeping: Lines, recovery: Lines): boolean => {
  const deletion = getRunDeletion(keeping)
  if (deletion === null) return false
  const bound = listBoundVolumes(recovery)
  return listEndangeredVolumes(deletion).some((volume) => bound.includes(volume))
}
