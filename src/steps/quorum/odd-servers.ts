// Repairs the "odd" servers of a split ZooKeeper ensemble: those that run standalone, or differ from the majority. A
// restart alone would keep their own history. So kdr stops each, moves its data aside, and lets it copy the leader's.
//
// These tasks follow the starts of the other nodes, because a server shows a history of its own only once it runs.

import {
  type Decision,
  decide,
  forEach,
  type Guard,
  type RunbookPart,
  SAMPLE_NAME,
  type Task,
} from '../../engine/task.ts'
import { buildRefusal } from '../../judgement/findings.ts'
import { defineGuard } from '../../judgement/guards/define.ts'
import { type QuorumGuardTarget, quorumStopGuards } from '../../judgement/guards/start-stop.ts'
import { findEnsembleSplit, findMajorityDoubt, refuseSplitRepair } from '../../judgement/quorum/split.ts'
import { getZooKeeperView } from '../../judgement/survey-views.ts'
import { kdr } from '../../model/advice.ts'
import { explainUnread, hasFacts } from '../../model/facts.ts'
import { BLANK_DISK_GUARD } from '../../model/guards.ts'
import { known } from '../../model/known.ts'
import type { Survey } from '../../model/survey.ts'
import { GRACEFUL_STOP_MS } from '../../ports/platform.ts'
import { seconds } from '../../units.ts'
import { buildStopTask, observeNode, unknownNodeState } from '../nodes.ts'
import { QUORUM_ASPECTS, type QuorumTaskInputs, resolveFromQuorumSurvey } from './failed-quorum.ts'
import { isSplitOff, type QuorumNodeInputs, startQuorumNode, toQuorumNodeTarget } from './repair-node.ts'
import { buildMoveAsideTask, nodeStoppedGuard } from './unusable-data.ts'

interface OddServers {
  readonly servers: readonly { readonly name: string; readonly isStandalone: boolean }[]
  readonly because: string
}

type OddServerTarget = ReturnType<typeof toQuorumNodeTarget>

const identifyOddServers = (): Decision<OddServers> =>
  decide<OddServers>({
    id: 'find-odd-members',
    title: 'Compare the ZooKeeper servers',
    brief: true,
    isRoutine: ({ servers }) => servers.length === 0,
    isProvisional: ({ servers }) => servers.length === 0,
    why: 'A server that has run standalone has a history of its own, and keeps it when it joins again.',
    budget: { expected: seconds(2) },
    resolve: async (world) => {
      const now = await world.survey()
      if (!hasFacts(now, 'coordination')) return explainUnread(now, 'coordination')
      const { odd = [], because = 'kdr sees no split' } = findEnsembleSplit(now) ?? {}
      const servers = odd.map((name) => ({ name, isStandalone: isSplitOff(now, name) }))
      return refuseSplitRepair(now) ?? { target: { servers, because } }
    },
    summary: ({ because }) => because,
  })

/** Refuses to give up a server's data unless the majority has the data that the brokers use. */
const agreeingMajorityGuard: Guard<QuorumGuardTarget> = defineGuard({
  name: BLANK_DISK_GUARD,
  needs: [],
  check: (now, { member }) => {
    const doubt = findMajorityDoubt(now)
    if (doubt === null) return null
    const because = `kdr keeps the data of ${member}, because ${doubt.because}`
    return buildRefusal(BLANK_DISK_GUARD, because, [member], kdr('diagnose'), { lacksData: doubt.lacksData })
  },
})

/** Returns the survey after an odd server has stopped, in which the others are compared without it. */
const withoutOddServer = (now: Survey, { member }: OddServerTarget): Survey => {
  const view = getZooKeeperView(now)
  if (view?.comparison === undefined) return now
  const servers = view.servers.map((server) => {
    const { isSplitOff: _, ...rest } = server
    return server.member === member ? { ...rest, mode: known('not-serving' as const, 'projected') } : server
  })
  const compared = view.comparison.compared.filter((name) => name !== member)
  const differences = view.comparison.differences.filter(
    ({ on }) => new Set(compared.map((name) => on.includes(name))).size > 1,
  )
  const comparison = { ...view.comparison, compared, differences }
  return { ...now, coordination: known({ ...view, servers, comparison }, 'projected') }
}

const stopOddServer = (inputs: QuorumNodeInputs): Task => {
  const { member } = inputs
  return buildStopTask<OddServerTarget>({
    id: 'stop-odd-member',
    title: 'Stop the ZooKeeper server that has a history of its own',
    brief: true,
    why: 'Brokers that connect to this server, or follow it as a leader, get other metadata than the majority has.',
    aspects: QUORUM_ASPECTS,
    budget: { expected: seconds(15) },
    guards: [...quorumStopGuards(), agreeingMajorityGuard],
    stop: { grace: GRACEFUL_STOP_MS },
    resolve: async (world) => {
      const now = await world.survey()
      const observed = observeNode(now, member)
      if (observed === null) return unknownNodeState(member)
      if (observed.state === 'stopped') return { nothing: `${member} does not run` }
      const refusal = refuseSplitRepair(now)
      if (refusal !== null) return refusal
      if (findEnsembleSplit(now)?.odd.includes(member)) return { target: toQuorumNodeTarget(now, inputs, observed.uid) }
      return getZooKeeperView(now)?.comparison?.compared.includes(member)
        ? { nothing: `${member} agrees with the other servers` }
        : { unknown: `kdr could not compare ${member} with the other servers` }
    },
    describe: () => ({
      sentence: `stop ${member}, which has split from the other servers`,
      changes: [`kdr moves the data of ${member} aside next, and starts it again. The majority keeps serving`],
    }),
    expect: withoutOddServer,
  })
}

const moveOddDataAside = (inputs: QuorumNodeInputs): Task =>
  buildMoveAsideTask<OddServerTarget>({
    id: 'set-odd-data-aside',
    title: 'Move the data of the ZooKeeper server aside',
    why: 'The leader sends all data only to a server without data. Any other server keeps its own history.',
    guards: [nodeStoppedGuard, agreeingMajorityGuard],
    resolve: (world) =>
      resolveFromQuorumSurvey(world, (now) => {
        const observed = observeNode(now, inputs.member)
        if (observed === null) return unknownNodeState(inputs.member)
        if (observed.state !== 'stopped') return { nothing: `${inputs.member} is ${observed.state}` }
        const target = toQuorumNodeTarget(now, inputs, null)
        return target.disk === 'blank' ? { nothing: `${inputs.member} has no data to move` } : { target }
      }),
    explain: ({ member }) => `${member} has a history of its own`,
  })

/** Builds the loop that compares the servers and repairs the odd ones, one at a time. It is empty with KRaft. */
export const repairOddServers = (inputs: QuorumTaskInputs): RunbookPart => {
  const found = identifyOddServers()
  const stop = (member: string) => stopOddServer({ ...inputs, member })
  const refill = (member: string) => [
    moveOddDataAside({ ...inputs, member }),
    startQuorumNode({ ...inputs, member }, 'start-odd-member'),
  ]
  return forEach({
    id: 'odd-members',
    title: 'each ZooKeeper server that has split from the others: stop it, move its data aside, start it',
    isRare: true,
    sample: () => [found.step, stop(SAMPLE_NAME), ...refill(SAMPLE_NAME)],
    items: () => {
      if (inputs.failedQuorum.valueOrNull()?.kind !== 'zookeeper') return []
      const servers = found.valueOrNull()?.servers ?? []
      return [
        { key: 'servers', title: 'the ZooKeeper servers', parts: [found.step] },
        // An empty server starts only while every running one is in sync, so all standalone servers stop first.
        ...servers
          .filter(({ isStandalone }) => isStandalone)
          .map(({ name }) => ({ key: name, id: `standalone ${name}`, title: name, parts: [stop(name)] })),
        ...servers.map(({ name, isStandalone }) => ({
          key: name,
          id: `odd ${name}`,
          title: name,
          parts: [...(isStandalone ? [] : [stop(name)]), ...refill(name)],
        })),
      ]
    },
  })
}
