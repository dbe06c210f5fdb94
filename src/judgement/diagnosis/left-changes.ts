// Changes that kdr makes only for the time of a run, and that are still there. They are read from the marks on the
// platform's objects, so kdr also finds those of a run whose journal is on another machine.
import { formatManageCommand, listUnmanagedTopics } from '../../model/declarations.ts'
import { valueOr } from '../../model/known.ts'
import type { Survey } from '../../model/survey.ts'
import { joinTruncated } from '../findings.ts'

export interface LeftChange {
  readonly what: string
  /** Takes the change back. */
  readonly command: string
}

export const listLeftChanges = ({ declarations }: Survey): readonly LeftChange[] => {
  const declared = declarations === undefined ? null : valueOr(declarations, null)
  const topics = declared === null ? [] : listUnmanagedTopics(declared)
  if (declared === null || topics.length === 0) return []
  const what =
    `kdr has left ${joinTruncated(topics)} unmanaged for a restore, without a retention. Once the restore has ended, ` +
    `this lets ${declared.operator} set the declared retention, which may delete restored records:`
  return [{ what, command: formatManageCommand(declared, 'manage', topics) }]
}
