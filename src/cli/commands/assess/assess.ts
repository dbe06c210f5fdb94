// kdr assess: finds the losses of a cluster since an earlier survey or backup. With --save, saves a survey for a later kdr
// assess.
import type { Exit } from '../../../errors.ts'
import type { Assessment } from '../../../judgement/assess/assess.ts'
import { type Plain, plain } from '../../../model/evidence.ts'
import type { Invocation } from '../../invocation.ts'
import { busyLine } from '../../output/busy.ts'
import { styleFor } from '../../output/text.ts'
import { allRuns } from '../../run/past-runs.ts'
import { surveyOf } from '../../run/saved-survey.ts'
import { openKeeping, openWorld } from '../../wiring/open-world.ts'
import { compare } from './compare.ts'
import { assessmentCsv, assessmentJson, assessmentLines } from './output.ts'
import { recoveriesOf, restoredBy } from './past.ts'
import { save } from './save.ts'

const EXITS: Readonly<Record<Plain<Assessment['verdict']>, Exit>> = { 'nothing lost': 'ok', lost: 'lost', unknown: 'unknown' }

export const run = async (invocation: Invocation): Promise<Exit> => {
  if (invocation.options['save'] !== undefined) return save(invocation)
  const { terminal, interruption, env } = invocation
  const style = await styleFor(terminal)
  const world = await openWorld(invocation, 'read')
  const busy = busyLine(terminal, style)
  try {
    const runs = allRuns((await openKeeping(env)).store)
    busy.say('reading the offsets of every partition')
    const now = await surveyOf(world, interruption.signal)
    busy.say('looking for an earlier survey or backup')
    const past = { restored: restoredBy(runs), recoveries: recoveriesOf(runs, world.name) }
    const { assessment, because } = await compare({ invocation, kafka: world.ports.kafka, now, ...past, onProgress: (text) => busy.say(text) })
    busy.close()
    if (terminal.format === 'json') terminal.json(assessmentJson(assessment))
    else if (terminal.format === 'csv') for (const line of assessmentCsv(assessment)) terminal.out(line)
    else
      for (const line of assessmentLines(assessment, { because, commands: world.ports.platform.commands, style, columns: terminal.columns })) terminal.out(line)
    return EXITS[plain(assessment.verdict)]
  } finally {
    busy.close()
    await world.close()
  }
}
