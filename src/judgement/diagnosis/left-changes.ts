// Finds temporary changes that a run of kdr has made and not taken back, such as a paused Kubernetes operator. kdr
// marks the platform's objects when it changes them. So this also finds the changes of a run on another machine.

import { formatManageCommand, listUnmanagedTopics } from '../../model/contents.ts'
import { hasFacts } from '../../model/facts.ts'
import { valueForDisplay } from '../../model/known.ts'
import type { Survey } from '../../model/survey.ts'
import { joinTruncated } from '../findings.ts'
import { describePause, findOperator, listHeldNodes } from '../operator.ts'

export interface LeftChange {
  readonly what: string
  /** The command that takes the change back. */
  readonly command: string
}

/** Finds the topics that a restore has taken out of a Kubernetes topic operator's control, and not handed back. */
const listUnmanagedByKdr = ({ declarations }: Survey): readonly LeftChange[] => {
  const declared = declarations === undefined ? null : valueForDisplay(declarations, null)
  const topics = declared === null ? [] : listUnmanagedTopics(declared)
  if (declared === null || topics.length === 0) return []
  const what =
    `kdr has left ${joinTruncated(topics)} unmanaged for a restore, without a retention. Once the restore has ended, ` +
    `this lets ${declared.operator} set the declared retention, which may delete restored records:`
  return [{ what, command: formatManageCommand(declared, 'manage', topics) }]
}

/**
 * Finds a pause of the Kubernetes operator that kdr has set. A pause that keeps nodes stopped is left out: their
 * recovery ends it, after it has checked that they may start.
 */
const listPauseByKdr = (survey: Survey): readonly LeftChange[] => {
  if (!hasFacts(survey, 'members')) return []
  const operator = findOperator(survey)
  if (operator?.pause?.run == null || listHeldNodes(survey).length > 0) return []
  const what = `${describePause(operator)}. Once that run has ended, this ends the pause:`
  return [{ what, command: operator.commands.unpause }]
}

export const listLeftChanges = (survey: Survey): readonly LeftChange[] => [
  ...listPauseByKdr(survey),
  ...listUnmanagedByKdr(survey),
]
