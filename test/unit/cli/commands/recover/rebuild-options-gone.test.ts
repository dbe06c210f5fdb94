// kdr accepts every word that it prints after --gone, and one word for each node is enough.
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, expect, it } from 'vitest'
import { openProcess } from '../../../../../src/adapters/process/open-process.ts'
import { readProcessState } from '../../../../../src/adapters/process/state-file.ts'
import { systemClock } from '../../../../../src/adapters/system/clock.ts'
import { buildCommandTree } from '../../../../../src/cli/tree.ts'
import { classifyCompleteLoss } from '../../../../../src/judgement/loss/complete-loss.ts'
import { isCommandPart, listTextParts, type Message } from '../../../../../src/model/advice.ts'
import { expandGoneFlag } from '../../../../../src/operations/recover/rebuild-options.ts'
import type { World } from '../../../../../src/operations/world.ts'
import { type ClusterFixture, createClusterFixture } from '../../../../helpers/cluster-fixture.ts'
import { NO_ABORT } from '../../../../helpers/no-abort.ts'
import { asKnown, makeHealthySurvey, UNKNOWN_VALUE } from '../../../../helpers/survey.ts'

let one: ClusterFixture
afterEach(() => one.remove())

/** A cluster of processes, not a lab, without any of its data directories. */
const unmounted = () => {
  one = createClusterFixture('kraft')
  const { disks: _, ...state } = readProcessState(one.stateFile)
  writeFileSync(one.stateFile, JSON.stringify({ ...state, tools: '/opt/kafka/bin' }))
  return openProcess(one.stateFile)
}

const typed = async (words: string): Promise<unknown> => {
  let gone: unknown
  const program = buildCommandTree('0', async (_, command) => {
    gone = command.opts()['gone']
  })
  await program.parseAsync(['recover', 'complete-loss', '--gone', words], { from: 'user' })
  return gone
}

/** The words after --gone in the advised command, which repeats those that the operator has already given. */
const listAdvisedWords = (advice: Message | null): readonly string[] => {
  const commands = listTextParts(advice ?? '').filter(isCommandPart)
  return commands.at(-1)?.words.at(-1)?.split(',') ?? []
}

const judged = async (platform: ReturnType<typeof openProcess>, words: readonly string[]) => {
  const gone = words.length === 0 ? [] : ((await typed(words.join(','))) as (number | string)[])
  const world = { ports: { platform, clock: systemClock } } as unknown as World
  const given = await expandGoneFlag(world, gone, NO_ABORT)
  const volumes = asKnown((await platform.rebuild?.unusedVolumes(NO_ABORT)) ?? [])
  const lost = {
    ...makeHealthySurvey('kraft'),
    brokers: UNKNOWN_VALUE,
    quorum: UNKNOWN_VALUE,
    partitions: UNKNOWN_VALUE,
    members: asKnown(await platform.members(NO_ABORT)),
    volumes,
  }
  return classifyCompleteLoss({ ...lost, deployment: asKnown({ source: '', digest: '', changes: [] }) }, given)
}

it('an operator who adds each --gone flag that kdr advises has declared every missing data directory lost in the end', async () => {
  const platform = unmounted()
  let words: readonly string[] = []
  for (let round = 1; ; round += 1) {
    const { state, instead } = await judged(platform, words)
    if (instead === null) break
    expect(state).toBe('unseen')
    expect(round).toBeLessThanOrEqual(4)
    words = listAdvisedWords(instead)
  }
  // The advice also repeats the nodes that the directories imply.
  expect(words.filter((word) => word.startsWith('/'))).toEqual(['ctl1', 'ctl2', 'kafka1', 'kafka2'].map(one.data))
})

it('a node id or name in --gone declares only the data directories of that node lost', async () => {
  const platform = unmounted()
  expect(await judged(platform, ['ctl1', 'ctl2', '2', 'kafka2'])).toMatchObject({ state: 'lost' })
  const { state, instead } = await judged(platform, ['ctl1', 'ctl2', '2'])
  expect(state).toBe('unseen')
  expect(listAdvisedWords(instead)).toContain(one.data('kafka2'))
  mkdirSync(join(one.data('kafka2'), 'orders-0'), { recursive: true })
  writeFileSync(join(one.data('kafka2'), 'meta.properties'), 'node.id=3\n')
  expect(await judged(platform, ['ctl1', 'ctl2', '2', 'kafka2'])).toMatchObject({ state: 'kept' })
})
