// Defines the phases that several runs have. The ids must never change, because journals record them, and teams place
// their own steps at them.
import type { PhaseName } from '../../engine/outline.ts'

export const LOOK: PhaseName = { id: 'look', title: 'Look before touching anything' }
export const VERIFY: PhaseName = { id: 'verify', title: 'Verify' }
