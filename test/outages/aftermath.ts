// Judges what an outage still costs after its end: kdr protect must be healthy in time, the scheduled backup must be a
// complete increment, and a restore must bring back every record.
import { compact } from '../../src/collections.ts'
import { type Millis, minutes } from '../../src/units.ts'
import { runClients } from './clients.ts'
import { type Play, runKdr } from './kdr.ts'
import type { Monitoring } from './monitoring.ts'

/** Backups are complete again this long after a sign that the outage has ended. */
export const AFTER_SIGN_MS = minutes(2)
/** Without a sign, kdr asks the broker again this long after its first unanswered read. */
export const FIRST_RETRY_MS = minutes(10)

/** No client writes to `countries`. */
const TOPICS = ['orders', 'countries']
const COPY_PREFIX = 'restored.'

/** Restores the topics beside their originals. Returns what is wrong with the copies, if anything. */
const findRestoreFault = async (play: Play, store: string): Promise<string | undefined> => {
  const selection = [...TOPICS.flatMap((topic) => ['--topic', topic]), '--topic-prefix', COPY_PREFIX]
  const grants = ['--non-interactive', '--allow', 'change']
  const { ending } = await runKdr(play, [
    'backup',
    'restore',
    'latest',
    'all',
    '--store',
    store,
    ...selection,
    ...grants,
  ])
  if (ending !== 'exit 0') return ending

  const read = (topics: readonly string[]) =>
    runClients(play.cluster, { action: 'read-topics', topics, timeoutSeconds: 60 })
  const [originals, copies] = [await read(TOPICS), await read(TOPICS.map((topic) => COPY_PREFIX + topic))]
  const missing = new Set(originals.readable).difference(new Set(copies.readable)).size
  return compact([...originals.failed, ...copies.failed, missing > 0 && `${missing} records are missing`])[0]
}

/** The restore comes last, because it creates topics, which would show the backups that the outage is over. */
export const judgeAftermath = async (monitoring: Monitoring, limit: Millis) => {
  const began = Date.now()
  const unhealthy = await monitoring.waitForBackup(limit)
  const waited = `${Math.round((Date.now() - began) / 1000)} s`
  await monitoring.stop()
  const { ending } = await monitoring.runIncrement()
  const [fullReason] = monitoring.listForcedFulls()
  const restoreFault = await findRestoreFault(monitoring.machine, monitoring.store)
  const failures = compact([
    unhealthy !== undefined && `kdr protect is unhealthy ${waited} after the outage (${unhealthy})`,
    ending !== 'exit 0' && `the backup after the outage is not complete (${ending})`,
    fullReason !== undefined && `an increment has become a full backup (${fullReason})`,
    restoreFault !== undefined && `the restore after the outage fails (${restoreFault})`,
  ])
  return { failures, story: `${unhealthy === undefined ? 'protected' : 'not protected'} after ${waited}` }
}
