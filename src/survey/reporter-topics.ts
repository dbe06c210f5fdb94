// Reads which topics the brokers' metrics reporters write, for commands that have no survey with the nodes.
import { toKnown } from '../model/known.ts'
import { listReporterTopics } from '../model/tool-topics.ts'
import { raceAbort } from '../ports/async.ts'
import type { Clock } from '../ports/clock.ts'
import type { PlatformReader } from '../ports/platform.ts'
import { seconds } from '../units.ts'

/** A slow platform must not use up the time in which kdr reports a loss. */
const PLATFORM_TIMEOUT_MS = seconds(2)

/** Never throws. If the platform does not answer, these topics count as an application's. */
export const readReporterTopics = async (
  { platform, clock }: { readonly platform: Pick<PlatformReader, 'members'>; readonly clock: Clock },
  signal: AbortSignal,
): Promise<readonly string[]> => {
  const deadline = clock.deadline(PLATFORM_TIMEOUT_MS, signal)
  return listReporterTopics(await toKnown(raceAbort(platform.members(deadline), deadline), 'platform'))
}
