// Lists the numbered steps that give a consumer group its offsets back. They do not touch its topics.
import { defineNumberedSteps } from '../../engine/outline.ts'
import { LOOK, VERIFY } from '../shared/phases.ts'
import type { OffsetsTasks } from './tasks.ts'

const OFFSETS = { id: 'offsets', title: 'Set the offsets' }

const step = defineNumberedSteps<OffsetsTasks>()

export const OFFSETS_STEPS = [
  step('choose-offsets', 'Choose the offsets to go back to', LOOK, (t) => [t.chooseOffsets]),
  step('set-offsets', 'Set the offsets', OFFSETS, (t) => [t.setOffsets]),
  step('verify', 'Verify the offsets', VERIFY, (t) => [t.verify, t.report]),
]
