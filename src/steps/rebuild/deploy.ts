// Rebuilds a lost cluster from its deployment files, and waits until the new quorum has a leader and every broker is
// registered.
//
// A survey's part `refusal` says whether the brokers reject kdr's login (see refused-login.ts). That has nothing to do
// with the refusal of a guard.

import { compact, omitUndefined } from '../../collections.ts'
import {
  act,
  type Decision,
  decide,
  type Guard,
  type Task,
  type TaskProgress,
  type WriteTaskSpec,
  waitFor,
} from '../../engine/task.ts'
import { KdrError } from '../../errors.ts'
import { isBrokerUp } from '../../judgement/brokers/status.ts'
import { buildRefusal, buildUnknownRefusal, joinTruncated } from '../../judgement/findings.ts'
import { defineGuard } from '../../judgement/guards/define.ts'
import { rebuiltEnsembleGuard } from '../../judgement/guards/zookeeper-disk.ts'
import { classifyCompleteLoss, type DeclaredLosses, listDataNodes } from '../../judgement/loss/complete-loss.ts'
import { getQuorumStatus } from '../../judgement/quorum/status.ts'
import { awaitNodes } from '../../judgement/starts/outlook.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { explainUnread, hasFacts, listUnmatchedBrokerNodes } from '../../model/facts.ts'
import { isKnownAs, valueForDisplay } from '../../model/known.ts'
import { describeMove, formatLocation, type PlatformLocation } from '../../model/location.ts'
import { isScaleDownLeftover } from '../../model/node.ts'
import type { DeploymentPlan } from '../../model/rebuild.ts'
import type { Survey } from '../../model/survey.ts'
import type { FollowUp } from '../../model/verdict.ts'
import type { ReadWorld, WriteWorld } from '../../ports/world.ts'
import { projectRebuiltCluster } from '../../survey/projection-disasters.ts'
import { type Instant, minutes, plural, seconds } from '../../units.ts'
import { warnOfPodReplacement } from '../nodes.ts'
import { applyRefusal, trackRefusal } from './refused-login.ts'

interface ApplyDeploymentTarget extends Pick<DeploymentPlan, 'source' | 'digest'> {
  /** Where kdr deploys, in words. The journals of older versions lack this field. */
  readonly location: string | null
  /** The folder of a compose project, and what to know if it is a new one. Older journals lack these fields. */
  readonly folder: string | null
  readonly moved: string | null
  /** The objects that kdr creates. `changes` has the existing objects that it changes. */
  readonly creations: readonly string[]
  readonly changes: readonly string[]
  /** The changes in the format of `diff`, followed by a line for each object that kdr skips. */
  readonly diff: readonly string[]
  /** Things for the operator to do afterwards. The journals of older versions lack this field. */
  readonly followUps: readonly Pick<FollowUp, 'text' | 'command'>[]
}

/**
 * Refuses while old data may be left. Brokers with old disks would find none of their topics in a new quorum, and the
 * last copies would be lost.
 */
const noOldDataGuard = (declared: DeclaredLosses): Guard<ApplyDeploymentTarget> =>
  defineGuard({
    name: 'OLD-DATA',
    needs: [],
    check: (now) => {
      const verdict = classifyCompleteLoss(now, declared)
      // `instead` advises what to do in place of a rebuild. It is null if no data is left.
      if (verdict.instead === null) return null
      const refuse = verdict.state === 'unseen' ? buildUnknownRefusal : buildRefusal
      return refuse('OLD-DATA', verdict.because, [], verdict.instead)
    },
  })

const checkClusterBuilt = (now: Survey): TaskProgress => {
  if (!hasFacts(now, 'members')) return { state: 'unknown', detail: explainUnread(now, 'members').unknown }
  const nodes = listDataNodes(now)
  const running = nodes.filter(({ state }) => isKnownAs(state, 'running')).length
  const measure = { done: running, total: nodes.length, unit: 'nodes' }
  const detail = `${running} of ${plural(nodes.length, 'node')} run`
  if (nodes.length === 0 || running < nodes.length) return { state: 'not-started', detail, measure }
  if (!now.deployment.known)
    return { state: 'unknown', detail: `${detail}; the remaining changes could not be read: ${now.deployment.why}` }

  // Even if all nodes run, the deployment may be unfinished. It is done only when the platform lists no more changes.
  const [pendingChange] = now.deployment.value.changes
  return pendingChange === undefined
    ? { state: 'done', detail, measure }
    : { state: 'not-started', detail: `${detail}; still missing: ${pendingChange.what}`, measure }
}

const checkBrokersRegistered = (now: Survey): TaskProgress => {
  if (!hasFacts(now, 'brokers', 'members'))
    return { state: 'unknown', detail: explainUnread(now, 'brokers', 'members').unknown }
  const ids = now.brokers.value.map(({ id }) => id)
  const notUp = ids.filter((id) => !isBrokerUp(now, id))
  // These broker nodes are on the platform, but kdr cannot match them to a broker id yet.
  const unmatched = listUnmatchedBrokerNodes(now)
  const total = ids.length + unmatched.length
  const measure = { done: ids.length - notUp.length, total, unit: 'brokers' }
  if (total > 0 && measure.done === total)
    return { state: 'done', detail: `all ${plural(total, 'broker')} are registered and answer`, measure, routine: true }

  const missing = joinTruncated([...notUp, ...unmatched]) || 'all of them'
  return {
    state: 'under-way',
    detail: `${measure.done} of ${plural(total, 'broker')} registered; not yet: ${missing}`,
    measure,
  }
}

/**
 * Returns a function that the platform calls during the deployment, to learn whether every broker is registered. The
 * function throws after the first Ctrl-C, and if the brokers keep refusing kdr's login. A resumed run continues the
 * wait.
 */
const createRegistrationPoll = (world: WriteWorld): (() => Promise<boolean>) => {
  let refusedSince: Instant | null = null
  return async () => {
    world.interruptSignal.throwIfAborted()
    const now = await world.survey(['members', 'brokers', 'coordination', 'refusal'])
    refusedSince = trackRefusal(now, refusedSince)

    const { state, fatalReason, repair, ...progress } = applyRefusal(checkBrokersRegistered(now), now, refusedSince)
    if (fatalReason !== undefined)
      throw new KdrError(fatalReason, { code: 'authentication-failed', ...omitUndefined({ hint: repair }) })
    world.reportProgress(progress)
    return state === 'done'
  }
}

export const applyDeployment = (
  files: readonly string[],
  declared: DeclaredLosses,
  movedFrom?: PlatformLocation,
): Task =>
  buildDeployTask(files, [...declared.goneNodes, ...declared.gone.map(String)], {
    movedFrom,
    id: 'apply-deployment',
    title: 'Build the cluster again from its deployment files',
    why: 'Every node starts on a new, empty disk. Together they form one new cluster.',
    guards: [noOldDataGuard(declared)],
  })

/** All places belong in the sentence of the question, because a small screen leaves details out. */
const describeDestination = (
  { location, folder, moved }: Pick<ApplyDeploymentTarget, 'location' | 'folder' | 'moved'>,
  movedFrom?: PlatformLocation,
): string =>
  compact([
    Boolean(location) && `, in ${location}`,
    Boolean(folder) && `, folder ${folder}`,
    Boolean(moved) && `; ${moved}`,
    movedFrom && `; ${describeMove(movedFrom)}`,
  ]).join('')

/** Builds a task that applies deployment files. `lost` names what the operator has declared gone for good. */
export const buildDeployTask = (
  files: readonly string[],
  lost: readonly string[],
  {
    movedFrom,
    ...spec
  }: { readonly movedFrom: PlatformLocation | undefined } & Pick<
    WriteTaskSpec<ApplyDeploymentTarget>,
    'id' | 'title' | 'why' | 'guards'
  >,
): Task =>
  act<ApplyDeploymentTarget>({
    ...spec,
    guards: [...spec.guards, rebuiltEnsembleGuard()],
    brief: true,
    effect: 'change',
    aspects: ['members', 'volumes', 'deployment'],
    budget: { expected: minutes(3), deadline: minutes(30) },
    resolve: async (world) => {
      const { deployment, target } = await world.survey()
      if (!deployment.known)
        return {
          unknown: `the changes of the deployment could not be read: ${deployment.why}`,
          hint: deployment.hint ?? 'name its files: --deployment PATH',
        }

      const { source, digest, changes, skipped, folder, followUps = [] } = deployment.value
      if (changes.length === 0) {
        const unchecked = skipped === undefined ? '' : `; not checked: ${skipped.join('; ')}`
        return { nothing: `the cluster already matches ${source}${unchecked}` }
      }

      const diff = [...changes.flatMap((change) => change.diff), ...(skipped ?? []).map((each) => `skip ${each}`)]
      const listChanges = (kind: 'create' | 'change') =>
        changes.flatMap(({ what, change }) => (change === kind ? [`${change} ${what}`] : []))
      return {
        target: {
          source,
          digest,
          creations: listChanges('create'),
          changes: listChanges('change'),
          diff,
          followUps: folder?.moved ? [{ text: folder.moved, command: null }, ...followUps] : followUps,
          folder: folder?.path ?? null,
          moved: folder?.moved ?? null,
          location: target.location ? formatLocation(target.location) : null,
        },
      }
    },
    preview: ({ source, creations, changes, diff, ...place }) => ({
      sentence: `apply ${source}: ${compact([creations.length > 0 && `create ${plural(creations.length, 'resource')}`, changes.length > 0 && `change ${plural(changes.length, 'resource')}`]).join(', ')}${describeDestination(place, movedFrom)}`,
      // List the objects by name, so that the operator can spot a wrong namespace, or an empty volume in place of an
      // external one.
      changes: compact([
        creations.length > 0 && creations.join(', ').replaceAll(', create ', ', '),
        ...changes,
        ...diff,
      ]),
    }),
    // A rebuild deletes the pod sets of a Kubernetes operator, and their pods with them.
    warnings: (now) => {
      const operated = valueForDisplay(now.members, []).filter(({ operator }) => operator !== undefined)
      return warnOfPodReplacement(
        now,
        operated.map(({ name }) => name),
      )
    },
    act: async (world, { digest }, signal) => {
      const report = (detail: string): void => {
        world.interruptSignal.throwIfAborted()
        world.reportProgress({ detail })
      }
      const { run, stallTimeout, confirmLock } = world
      await world.change.platform.builder?.deploy(
        files,
        { digest, lost, registered: createRegistrationPoll(world), report, run, stallTimeout, confirmLock },
        signal,
      )
    },
    expect: projectRebuiltCluster,
    done: checkClusterBuilt,
    followUps: ({ followUps = [] }) => followUps,
  })

const checkQuorumElected = (now: Survey): TaskProgress => {
  const quorum = getQuorumStatus(now)
  if (!quorum.known) return { state: 'unknown', detail: `the quorum could not be read: ${quorum.why}` }
  const { hasQuorum, members, synced } = quorum.value
  const notServing = members.filter(({ serves }) => serves !== true).map(({ name }) => name)
  const measure = { done: members.length - notServing.length, total: members.length, unit: 'nodes of the quorum' }
  if (hasQuorum !== true) return { state: 'under-way', detail: 'no majority has a leader yet', measure }
  if (notServing.length > 0 || !synced)
    return {
      state: 'under-way',
      detail: `a leader is elected; ${joinTruncated(notServing) || 'a follower'} is not in sync yet`,
      measure,
    }

  return {
    state: 'done',
    detail: `a leader is elected, and all ${members.length} nodes of the quorum are in sync`,
    measure,
    routine: true,
  }
}

interface NewNodes {
  readonly nodes: number
  /** Since when the brokers have rejected kdr's login, if they do. */
  readonly refusedSince?: Instant | null
}

const trackRejectedLogin = (now: Survey, target: NewNodes): NewNodes => ({
  ...target,
  refusedSince: trackRefusal(now, target.refusedSince ?? null),
})

/** The waits themselves report nodes that kdr cannot read. */
const listNewNodes = (now: Survey) =>
  hasFacts(now, 'members') ? listDataNodes(now).filter((node) => !isScaleDownLeftover(node)) : []

const countNewNodes = async (world: ReadWorld) => {
  const now = await world.survey()
  return hasFacts(now, 'members') ? { target: { nodes: listDataNodes(now).length } } : explainUnread(now, 'members')
}

/** Builds the task that waits until a majority follows one leader. Running processes alone prove nothing. */
export const waitForNewQuorum = (): Task =>
  waitFor<NewNodes>({
    id: 'await-election',
    awaits: awaitNodes((_, now) =>
      listNewNodes(now)
        .filter(({ roles }) => roles.join() !== 'broker')
        .map(({ name }) => name),
    ),
    waitsFor: 'every-node',
    title: 'Wait until the new quorum has elected a leader',
    why: 'Kafka can create nothing without a quorum. A node that runs or answers does not prove that there is one.',
    aspects: ['members', 'coordination', 'refusal'],
    budget: { expected: seconds(30), deadline: minutes(10) },
    resolve: countNewNodes,
    preview: (_, commands) => ({ sentence: 'wait until a majority follows one leader', commands: [commands.list()] }),
    track: trackRejectedLogin,
    done: (now, { refusedSince = null }) => applyRefusal(checkQuorumElected(now), now, refusedSince),
  })

export const waitForNewBrokers = (): Task =>
  waitFor<NewNodes>({
    id: 'await-built-brokers',
    awaits: awaitNodes((_, now) => listNewNodes(now).map(({ name }) => name)),
    isMainCheck: () => true,
    waitsFor: 'every-node',
    title: 'Wait until every broker is registered',
    why: 'kdr creates topics with replicas on all brokers. A broker that comes later would get none.',
    aspects: ['members', 'brokers', 'coordination', 'refusal'],
    budget: { expected: minutes(1), deadline: minutes(20) },
    resolve: countNewNodes,
    preview: (_, commands) => ({
      sentence: 'wait until every broker is registered and answers',
      commands: [commands.kafka('kafka-broker-api-versions', [])],
    }),
    track: trackRejectedLogin,
    done: (now, { refusedSince = null }) => applyRefusal(checkBrokersRegistered(now), now, refusedSince),
  })

export const recordNewBrokers = (): Decision<{ readonly brokers: readonly number[] }> =>
  decide<{ readonly brokers: readonly number[] }>({
    id: 'note-brokers',
    title: 'Record the brokers of the new cluster',
    why: 'A test record must pass through each of them, now and at the end.',
    budget: { expected: seconds(3) },
    resolve: async (world) => {
      const { brokers } = await world.survey()
      if (!brokers.known) return { unknown: `the brokers could not be read: ${brokers.why}` }
      return { target: { brokers: brokers.value.map(({ id }) => id) } }
    },
    preview: ({ brokers }) => `the new cluster has ${nameBrokers(brokers)}`,
    isRoutine: () => true,
    summary: ({ brokers }) => nameBrokers(brokers),
  })
