// Finds the command with which kdr sets back the consumer groups that `kdr assess` names.
import { parseSurveyName } from '../../../backup/store/saved-surveys.ts'
import { unique } from '../../../collections.ts'
import type { LossAssessment } from '../../../judgement/loss/assess.ts'
import { indexPastRepairs } from '../../../judgement/loss/group-repairs.ts'
import type { Message } from '../../../model/advice.ts'
import { listRunsOf } from '../../../report/history.ts'
import { formatRepairCommand, listPastRepairs } from '../../../steps/checks/repair-records.ts'
import { openRunHistory } from '../../run/team-history.ts'
import { isArchiveFileName, parseAgainstFlag } from './baseline.ts'

/**
 * Returns the assessment without the groups that kdr has already set back, and the command for the others. There is no
 * command without a known cut, or for a baseline that is in no store.
 */
export const addGroupRepair = async (
  invocation: Parameters<typeof parseAgainstFlag>[0],
  assessment: LossAssessment,
): Promise<{ readonly assessment: LossAssessment; readonly repair: Message | null }> => {
  if (!assessment.groups?.some(({ finding }) => finding)) return { assessment, repair: null }

  const runs = listRunsOf((await openRunHistory(invocation)).store, 'offsets')
  const findRepair = indexPastRepairs(runs.flatMap(listPastRepairs))
  // Such a group has read on from the cut, and has come to its old offset again.
  const groups = assessment.groups.filter(({ finding }) => !(finding && findRepair(finding)))

  const given = parseAgainstFlag(invocation).name ?? ''
  const isInStore = (name: string) => assessment.against.kind === 'backup' || name !== given || parseSurveyName(name)
  const sources = unique(groups.flatMap(({ finding }) => finding?.source ?? [])).filter(isInStore)
  // The path of an archive also names its store.
  const baselines = isArchiveFileName(given) ? given : sources.join()
  return {
    assessment: { ...assessment, groups },
    repair: sources.length === 0 ? null : formatRepairCommand('--backup', baselines),
  }
}
