// Tests a guard by a table of situations, each with all the refusals that it must give.
import { expect, it } from 'vitest'
import type { Guard, GuardRefusal } from '../../src/engine/task.ts'
import { spellCommands } from '../../src/model/advice.ts'
import type { GroupContents } from '../../src/model/contents.ts'
import type { ClusterNode, NodeOperator, NodeWorkload } from '../../src/model/node.ts'
import type { PartitionRow, TopicInfo } from '../../src/model/partitions.ts'
import type { Survey } from '../../src/model/survey.ts'
import { asKnown, changeNode, changeVolume, makeRow, makeTable, makeTopic, UNKNOWN_VALUE } from './survey.ts'

/**
 * Writes a refusal as `G2 waits lose-data(orders-0): reason [protects] -> advice`. `waits` stands for `lacksData`. The
 * effect and its partitions appear only if the refusal can be forced.
 */
const formatRefusal = ({ guard, lacksData, force, because, protects, instead }: GuardRefusal): string =>
  `${guard}${lacksData ? ' waits' : ''}${force === null ? '' : ` ${force.as}(${force.partitions})`}: ` +
  `${because} [${protects}] -> ${spellCommands(instead) ?? ''}`

/** A title, the situation, and how each refusal begins. `*` stands for any text. Without refusals, the guard passes. */
type GuardCase<Situation> = readonly [title: string, situation: Situation, ...refusals: string[]]

const toPattern = (text: string): RegExp =>
  new RegExp(`^${text.replace(/[.+?^${}()|[\]\\]/g, '\\$&').replaceAll('*', '.*')}`)

export const itJudges = <Situation>(
  check: (situation: Situation) => readonly GuardRefusal[],
  cases: readonly GuardCase<NoInfer<Situation>>[],
): void => {
  for (const [title, situation, ...refusals] of cases)
    it(`${refusals.length === 0 ? 'passes' : 'refuses'} ${title}`, () => {
      expect(check(situation).map(formatRefusal)).toEqual(
        refusals.map((text) => expect.stringMatching(toPattern(text))),
      )
    })
}

/** Runs guards on a target: all of them, or only those with these ids. */
export const checking =
  <T>(guards: Guard<T> | readonly Guard<T>[], target: NoInfer<T>, ...only: string[]) =>
  (now: Survey): readonly GuardRefusal[] =>
    [guards]
      .flat()
      .filter(({ name }) => only.length === 0 || only.includes(name))
      .flatMap(({ check }) => check(now, target))

/** Replaces all partitions by these of `orders`, which are on brokers 1, 2 and 3 unless they say otherwise. */
export const withOrders = (
  now: Survey,
  rows: readonly Partial<PartitionRow>[],
  topic: Partial<TopicInfo> = {},
): Survey => ({
  ...now,
  partitions: makeTable(
    [makeTopic('orders', topic)],
    rows.map((row, at) => makeRow('orders', at, row.replicas ?? [1, 2, 3], row)),
  ),
})

export const hiding = (now: Survey, fact: keyof Survey): Survey => ({ ...now, [fact]: UNKNOWN_VALUE })
export const withBlankDisk = (now: Survey, name: string): Survey => changeVolume(now, name, { state: asKnown('blank') })
export const withUnreadDisk = (now: Survey, name: string): Survey => changeVolume(now, name, { state: UNKNOWN_VALUE })

export const makeOperator = (change: Partial<NodeOperator> = {}): NodeOperator => ({
  name: 'Strimzi',
  resource: 'Kafka prod',
  pause: null,
  isRunning: asKnown(true),
  heldDown: null,
  commands: { pause: 'pause it', unpause: 'unpause it', restart: 'restart it' },
  ...change,
})

/** A paused Kubernetes operator holds these nodes down, and would start them all at once. */
export const holdingTogether = (now: Survey, ...names: string[]): Survey =>
  names.reduce((all, name) => changeNode(all, name, { operator: makeOperator({ heldDown: 'together' }) }), now)

export const makeWorkload = (change: Partial<NodeWorkload> = {}): ClusterNode['workload'] =>
  asKnown({
    kind: 'StatefulSet',
    name: 'kafka',
    version: '7',
    replicas: 3,
    first: 0,
    ordered: true,
    deletesClaims: { whenScaled: false, whenDeleted: false },
    ...change,
  })

export const withGroups = (now: Survey, groups: Readonly<Record<string, GroupContents>>): Survey => ({
  ...now,
  rights: asKnown({
    acls: UNKNOWN_VALUE,
    quotas: UNKNOWN_VALUE,
    users: UNKNOWN_VALUE,
    settings: UNKNOWN_VALUE,
    groups: asKnown(new Map(Object.entries(groups))),
  }),
})
