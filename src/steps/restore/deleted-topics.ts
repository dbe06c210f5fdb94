// Adds the recently deleted topics to the refusal of a restore, because `kdr recover topic` brings those back and
// leaves the intact ones alone.
import { findDeletedTopics } from '../../backup/history/deleted-topics.ts'
import type { RestoreOptions } from '../../backup/restore/options.ts'
import { LIVE_TOPIC_ADVICE } from '../../backup/restore/plan.ts'
import { createTopicMatcher } from '../../backup/restore/select-topics.ts'
import type { Task } from '../../engine/task.ts'
import { onKdrError } from '../../errors.ts'
import {
  describeDeletedTopics,
  formatTopicRecovery,
  RECENT_DELETION_MS,
  selectRecoverable,
} from '../../judgement/deleted-topics.ts'
import { advise, asNext, getNextCommand } from '../../model/advice.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { minutes } from '../../units.ts'
import type { RecoveryStoreOpener } from '../data-context.ts'

const listDeletedTopics = async ({ clock, backup }: ReadWorld, openStore: RecoveryStoreOpener, signal: AbortSignal) => {
  const [{ store }, { complete, ...present }] = await Promise.all([openStore(), backup.topics(null, signal)])
  const now = clock.now()
  return complete.known ? findDeletedTopics(store, { present, since: now - RECENT_DELETION_MS, now }, signal) : []
}

export const offerDeletedTopics = (step: Task, options: RestoreOptions, openStore?: RecoveryStoreOpener): Task => ({
  ...step,
  resolve: async (world: ReadWorld) => {
    const resolution = await step.resolve(world)
    if (!('blocked' in resolution) || openStore === undefined || options.topicPrefix !== null) return resolution
    const { hint = '' } = resolution
    if (getNextCommand(hint) !== null) return resolution

    // The refusal stands without this advice.
    const signal = world.clock.deadline(minutes(1))
    const all = await listDeletedTopics(world, openStore, signal).catch(onKdrError(signal, () => []))
    const isChosen = createTopicMatcher(options)
    const topics = selectRecoverable(all).filter(({ name }) => isChosen(name))
    if (topics.length === 0) return resolution
    // The usual reason lists the topics that exist, and so the intact ones. The usual advice is for other mishaps.
    const isOccupied = hint === LIVE_TOPIC_ADVICE
    const otherWay = isOccupied ? '--topic-prefix restores under other names' : hint
    return {
      ...resolution,
      ...(isOccupied && { blocked: 'some topics of the backup already exist, and differ from it' }),
      hint: advise`${describeDeletedTopics(topics)}. ${asNext(formatTopicRecovery(topics))} brings back the old records, and
        keeps the new ones${otherWay === '' ? '' : '; '}${otherWay}`,
    }
  },
})
