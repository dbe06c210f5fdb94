// Registers the tests of one family of stories.
import { expect, it } from 'vitest'
import { unique } from '../../src/collections.ts'
import { chooseSeeds, isSampled } from '../helpers/repetitions.ts'
import { useCommandLine } from '../simulated/command-line.ts'
import type { CommandLine, TypedStory } from './typed-story.ts'

const STORIES = 60

interface StoryFamily {
  /** The title of each test, with `%i` for its seed. */
  readonly title: string
  readonly play: (seed: number, commandLine: CommandLine) => ReturnType<TypedStory['play']>
  /** The seeds that CI plays. Together, they reach each of `kinds`. */
  readonly sample: readonly number[]
  readonly kinds: readonly string[]
}

export const playStoryFamily = ({ title, play, sample, kinds }: StoryFamily): void => {
  const openCommandLine = useCommandLine()
  const isChosenByHand = process.env['KDR_SEED'] !== undefined || process.env['KDR_SEEDS'] !== undefined
  const seeds = isChosenByHand
    ? chooseSeeds(Number(process.env['KDR_SEEDS']))
    : unique([...chooseSeeds(STORIES), ...sample]).filter((seed) => isSampled(sample.includes(seed)))
  const reachedKinds = new Set<string>()

  it.each(seeds)(title, async (seed) => {
    const { problem, reached, diary } = await play(seed, openCommandLine())
    for (const kind of reached) reachedKinds.add(kind)
    expect(problem, `${problem}\n${diary}`).toBeNull()
  })

  it.skipIf(isChosenByHand)('plays every kind of step', () => {
    expect([...reachedKinds].sort()).toEqual(kinds)
  })
}
