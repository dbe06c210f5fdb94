// Builds the tasks that restore a consumer group's offsets, which steps.ts arranges into numbered steps. The first task
// chooses the offsets, and the others read its result.

import { chooseRepairs } from '../../steps/data/choose-repairs.ts'
import { chooseOffsets, reportOffsets, setOffsets, verifyOffsets } from '../../steps/data/offsets.ts'
import { reportRepairs, setGroupsBack, verifyRepairs } from '../../steps/data/repair-groups.ts'
import { NO_DATA_OPTIONS } from '../../steps/data-context.ts'
import type { RecoveryOptions, ScenarioSources } from '../shared/scenario.ts'

export type OffsetsTasks = ReturnType<typeof wireOffsets>

export const wireOffsets = (
  { data = NO_DATA_OPTIONS }: RecoveryOptions,
  { openStore, readGroupFindings }: ScenarioSources,
) => {
  if (data.afterLoss !== undefined) {
    const repairs = chooseRepairs(data.name === '' ? null : data.name, readGroupFindings)
    return {
      chooseOffsets: repairs.step,
      setOffsets: setGroupsBack(repairs),
      verify: verifyRepairs(repairs),
      report: reportRepairs(repairs),
    }
  }
  const plan = chooseOffsets(data, openStore)
  return {
    chooseOffsets: plan.step,
    setOffsets: setOffsets(plan, data.toTime),
    verify: verifyOffsets(plan),
    report: reportOffsets(plan),
  }
}
