// The name of a verification among the runs, and its parts. The command tree and commands that list runs need no more
// of it.

export const VERIFY_RUNBOOK_ID = 'verify'

export const VERIFY_PARTS = ['system', 'application', 'performance'] as const
export type VerifyPart = (typeof VERIFY_PARTS)[number]
