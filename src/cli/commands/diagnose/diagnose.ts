// kdr diagnose: surveys the cluster, says what is broken, which command repairs it and what not to do. Repeats with --watch.
import type { Exit } from '../../../errors.ts'
import { impactOf } from '../../../judgement/diagnosis/impact.ts'
import { ALL_ASPECTS } from '../../../model/survey.ts'
import { diagnose } from '../../../scenarios/diagnose.ts'
import { type Millis, seconds } from '../../../units.ts'
import type { Invocation } from '../../invocation.ts'
import { styleFor } from '../../output/text.ts'
import { openWorld, type World } from '../../wiring/open-world.ts'
import { type DiagnosisView, diagnosisJson, diagnosisKey, diagnosisLine, diagnosisLines } from './output.ts'
import { intervalOf, watch } from './watch.ts'

/**
 * kdr answers within 10 s, even if servers hang. The survey gets the time that is left after kdr's own start, which is slow on a
 * busy machine.
 */
const ANSWER: Millis = seconds(9)
const MOST: Millis = seconds(8)
const LEAST: Millis = seconds(5)
const within = (): Millis => Math.max(LEAST, Math.min(MOST, ANSWER - performance.now()))
const AGAIN: Millis = seconds(5)

const lookOnce = async (world: World, { globals }: Invocation, signal: AbortSignal): Promise<DiagnosisView> => {
  const survey = await world.observe([...ALL_ASPECTS, 'transactions'], null, signal)
  const told = diagnose(survey)
  const diagnosis = world.settings.platform.kind === 'none' ? (await import('../../wiring/no-platform.ts')).withoutRecovery(told, world.flags) : told
  return { cluster: world.name, config: globals.config, flags: world.flags, survey, diagnosis, impact: impactOf(survey, diagnosis) }
}

const exitOf = ({ diagnosis: { verdict } }: DiagnosisView): Exit => (verdict === 'unknown' ? 'unknown' : 'ok')

export const run = async (invocation: Invocation): Promise<Exit> => {
  const { terminal, interruption } = invocation
  const interval = intervalOf(invocation, AGAIN)
  const world = await openWorld(invocation, 'read', within)
  try {
    if (interval !== null)
      return await watch(invocation, world.ports.clock, interval, {
        look: (signal) => lookOnce(world, invocation, signal),
        at: ({ survey }) => survey.takenAt,
        screen: (view, style) => diagnosisLines(view, style, terminal.columns, terminal.verbose),
        line: diagnosisLine,
        json: diagnosisJson,
        key: diagnosisKey,
        exit: exitOf,
      })
    const view = await lookOnce(world, invocation, interruption.signal)
    if (terminal.format === 'text') for (const line of diagnosisLines(view, await styleFor(terminal), terminal.columns, terminal.verbose)) terminal.out(line)
    else terminal.json(diagnosisJson(view))
    return exitOf(view)
  } finally {
    await world.close()
  }
}
