// The words in which a rebuild and `kdr doctor` describe the search for further workloads that use the cluster.
import type { ApplicationSearch, OtherApplication } from '../model/rebuild.ts'

/** Names the workload with the evidence, then has `more`, and ends with what to know before stopping it. */
export const describeOtherApplication = ({ name, address, cautions }: OtherApplication, more = ''): string =>
  `${name} (its settings name ${address})${more}${cautions.map((each) => `; ${each}`).join('')}`

/** Says where kdr could not look, or returns null if it has searched everything. */
export const describeUnsearched = ({ unsearched }: ApplicationSearch): string | null =>
  unsearched.length === 0 ? null : `kdr could not search ${unsearched.join(', nor ')} for applications`
