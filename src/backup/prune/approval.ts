// What the operator approves with the plan of a prune: the deletions, and two dangers that the question names.
import type { PrunePlan } from './plan.ts'
import { listBackupRemovals } from './remove.ts'

export const listTopicsLosingLastCopy = ({ forgotten }: PrunePlan): readonly string[] =>
  forgotten.filter(({ copies, going }) => copies === going).map(({ topic }) => topic)

/** Lists the chains that the plan deletes although they have the data from before a reset that is still open. */
export const listChainsBeforeOpenReset = ({ chains }: PrunePlan): readonly string[] =>
  chains.filter(({ isOpenReset }) => isOpenReset).map(({ name }) => name)

const listPruneConsequences = (plan: PrunePlan): readonly string[] => [
  ...listBackupRemovals(plan).map((removal) => JSON.stringify(removal)),
  ...listTopicsLosingLastCopy(plan).map((topic) => `last copy ${topic}`),
  ...listChainsBeforeOpenReset(plan).map((chain) => `open reset ${chain}`),
]

/**
 * Returns whether an approval covers a later plan. That plan may delete less, because kdr protect also deletes. It may
 * not delete another file, or have a danger that the operator was not asked about.
 */
export const isCoveredByApproval = (current: PrunePlan, approved: PrunePlan): boolean => {
  const covered = new Set(listPruneConsequences(approved))
  return listPruneConsequences(current).every((each) => covered.has(each))
}
