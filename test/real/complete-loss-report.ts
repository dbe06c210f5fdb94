// What every drill of a complete loss has to report.
import { expect } from 'vitest'

export const RECOVERED_LOSS_REPORT = {
  scenario: 'complete-loss',
  diagnosis: { right: true },
  outcome: 'recovered',
  // Every record that was acknowledged before the last backup began is there exactly once.
  ledger: { acknowledged: expect.any(Number), lostSaved: 0, unread: {}, duplicated: 0 },
  problems: [],
}

export interface LossDrillReport {
  readonly ledger: { readonly lost: number }
  readonly assessment: { readonly lost: number | null }
}

/** kdr assess finds exactly what the ledger lacks, although an application goes on writing to a topic of its own. */
export const expectLossAssessed = ({ ledger, assessment }: LossDrillReport): void => {
  expect(ledger.lost).toBeGreaterThan(0)
  expect(assessment.lost).toBe(ledger.lost)
}
