// Lets a task of `kdr recover topic` work on many topics, so that one which cannot be recovered holds up no other.
import { joinTruncated } from '../../collections.ts'
import type { TaskResolution } from '../../engine/task.ts'
import { KdrError } from '../../errors.ts'
import { advise, spellCommands } from '../../model/advice.ts'
import { onRefusal } from '../../model/missed-answers.ts'
import { mapConcurrently } from '../../ports/async.ts'
import type { ReadWorld } from '../../ports/world.ts'
import type { TopicObstacle } from '../data-context.ts'

/** With `isIntact`, the topic needs no recovery. */
export type TopicResolution<T> = TaskResolution<T> & { readonly isIntact?: boolean }

export interface ResolvedTopics<T> {
  readonly topics: readonly T[]
  readonly obstacles: readonly TopicObstacle[]
  readonly intact: readonly string[]
}

const PARALLEL_RECOVERED_TOPICS = 8

const explainResolution = (result: Exclude<TaskResolution<unknown>, { readonly target: unknown }> | KdrError) => {
  if (result instanceof KdrError) return result.text
  if ('blocked' in result) return result.blocked
  return 'unknown' in result ? result.unknown : result.nothing
}

/** Resolves each topic. If none can go on, the task ends as it would for the first of them alone. */
export const resolveEachTopic = async <Item extends { readonly topic: string }, T>(
  { selection }: Pick<ReadWorld, 'selection'>,
  items: readonly Item[],
  resolve: (item: Item) => Promise<TopicResolution<T>>,
  signal: AbortSignal,
): Promise<TaskResolution<ResolvedTopics<T>>> => {
  const keepError = onRefusal(signal, (error) => {
    if (error instanceof KdrError) return error
    throw error
  })
  const results = await mapConcurrently(items, PARALLEL_RECOVERED_TOPICS, async (item) => ({
    topic: item.topic,
    result: await resolve(item).catch(keepError),
  }))

  const topics = results.flatMap(({ result }) => ('target' in result ? [result.target] : []))
  const others = results.flatMap(({ topic, result }) =>
    'target' in result ? [] : [{ topic, result, isIntact: 'isIntact' in result && result.isIntact === true }],
  )
  const failed = others.filter(({ isIntact }) => !isIntact)
  const [first, ...rest] = failed.length > 0 ? failed : others
  if (topics.length === 0 && first !== undefined) {
    const { result } = first
    if (result instanceof KdrError) throw result
    if (!('blocked' in result) || rest.length === 0) return result
    const names = joinTruncated(rest.map(({ topic }) => topic))
    return { ...result, blocked: advise`${result.blocked}; kdr cannot recover ${names} either` }
  }

  const obstacles = failed.map(({ topic, result }) => ({
    topic,
    why: spellCommands(explainResolution(result), selection),
  }))
  return { target: { topics, obstacles, intact: others.flatMap(({ topic, isIntact }) => (isIntact ? [topic] : [])) } }
}

export const describeTopicObstacle = ({ topic, why }: TopicObstacle): string => `not recovered: ${topic}: ${why}`

export const omitObstructed = <T extends { readonly topic: string }>(
  topics: readonly T[],
  obstacles: readonly TopicObstacle[],
): readonly T[] => topics.filter(({ topic }) => !obstacles.some((obstacle) => obstacle.topic === topic))
