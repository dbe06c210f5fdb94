// Every incident of abandon-cases.ts is stopped around each change, abandoned and recovered again, and the abandon is
// killed at every line of its journal. A release plays each kind of stop and kill, and a sample of their repetitions.
import { it } from 'vitest'
import { minutes } from '../../src/units.ts'
import { createSampler } from '../helpers/repetitions.ts'
import { checkAbandonCase, toStopKind } from '../simulated/abandon-and-recover.ts'
import { ABANDON_CASES } from '../simulated/abandon-cases.ts'

const [isSampledStop, isSampledKill] = [createSampler(2), createSampler(7)]

it.each(ABANDON_CASES)(
  'ends as after one undisturbed run: $name',
  (each) => checkAbandonCase(each, { stops: (point) => isSampledStop(toStopKind(point)), kills: isSampledKill }),
  minutes(20),
)
