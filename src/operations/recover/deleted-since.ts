// Finds the topics for `kdr recover topic --deleted-since`. The options of the run get their names, so that a resume
// works on the same ones.

import { describeLeftOutTopics, findDeletedTopics } from '../../backup/history/deleted-topics.ts'
import { doubtIndex } from '../../backup/read/catalog-cache.ts'
import { compact } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import { advise, kdr } from '../../model/advice.ts'
import { type DataRecoveryOptions, toTopicNames } from '../../steps/data-context.ts'
import { formatExactUtcTime } from '../../units.ts'
import type { OperationPorts } from '../ports.ts'
import type { World } from '../world.ts'

/** Throws `cluster-not-seen`, `no-such-topic` if none was deleted, and the errors of Kafka and the store. */
export const nameDeletedTopics = async (
  { stores, note, interrupt: { signal } }: OperationPorts,
  { ports: { kafka, clock } }: World,
  options: DataRecoveryOptions,
): Promise<DataRecoveryOptions> => {
  const { deletedSince: since } = options
  if (since === undefined || options.name !== '') return options
  const { clusterId, partitions, complete } = await kafka.metadata(signal)
  // A topic that kdr may not see would look deleted.
  if (!complete.known)
    throw new KdrError(`kdr cannot see all topics: ${complete.why}`, {
      code: 'cluster-not-seen',
      exit: 'unknown',
      hint: advise`name the topics: ${kdr('recover', 'topic', 'NAME')}`,
    })

  const search = { present: { clusterId, topics: partitions.topics }, since, now: clock.now() }
  const deleted = await stores.at(options.store).use((store) => {
    doubtIndex(store)
    return findDeletedTopics(store, search, signal)
  })
  const names = deleted.flatMap(({ name, leftOut }) => (leftOut === null ? [name] : []))
  const leftOut = describeLeftOutTopics(deleted)
  if (names.length === 0) {
    const why = `no backed-up topic that was deleted since ${formatExactUtcTime(since)} needs a recovery`
    throw new KdrError(compact([why, leftOut]).join('; '), {
      code: 'no-such-topic',
      exit: 'refused',
      hint: advise`name an earlier time, or the topics; to find an unfinished recovery: ${kdr('runs', 'list')}`,
    })
  }
  if (leftOut !== null) note(`--deleted-since has ${leftOut}`)
  return { ...options, ...toTopicNames(names) }
}
