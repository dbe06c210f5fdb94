// Every run saves a survey before it changes anything. `kdr assess` later counts losses against it.
import { KdrError, wordsOf } from '../errors.ts'
import { splitChecksum, withChecksum } from '../model/checksum.ts'
import { SURVEY_FILE } from '../model/saved-survey.ts'
import { formatDuration } from '../units.ts'
import { mapStrings } from './codec.ts'
import type { Context } from './context.ts'
import { within } from './within.ts'

/** Only the errors in `missing` can quote a secret. A redacted topic name would look like a lost topic, and a redacted number like lost records. */
const redacted = (text: string, redact: (text: string) => string): string => {
  const survey = splitChecksum(JSON.parse(text)).content as { readonly missing?: unknown }
  return `${JSON.stringify(withChecksum({ ...survey, missing: mapStrings(survey.missing, redact) }))}\n`
}

async function* once(text: string): AsyncGenerator<Uint8Array> {
  yield Buffer.from(text)
}

/** If no broker answers or the disk is full, the run continues without a survey, and its journal says so. */
export const saveSurvey = async ({ deps, world, journal }: Context): Promise<void> => {
  const { baseline, interrupt, redact, timeout } = deps
  if (baseline === undefined) return
  const lacking = (why: unknown): void => {
    journal.record({ type: 'note', text: `no survey was saved before the run, so kdr assess needs an earlier one: ${wordsOf(why)}` })
  }
  if (timeout !== undefined) journal.record({ type: 'note', text: `kdr saves a survey before the first step: this may take ${formatDuration(timeout)}` })
  // The survey has its own deadline, which depends on the size of the cluster and on --timeout.
  const taken = await within(baseline(interrupt.signal), interrupt.signal)
    .then((text) => ({ text: redacted(text, redact) }))
    .catch((why: unknown) => ({ why }))
  interrupt.signal.throwIfAborted()
  if ('why' in taken) return lacking(taken.why)
  try {
    await world.keep(SURVEY_FILE, once(taken.text))
  } catch (thrown) {
    if (!(thrown instanceof KdrError && thrown.code === 'no-room')) throw thrown
    lacking(thrown)
  }
}
