// The diagnosis when the metadata quorum (ZooKeeper or KRaft controllers) is lost, was recreated, or lacks a node.

import { nobodyLooked } from '../../judgement/diagnosis/absent.ts'
import { few } from '../../judgement/diagnosis/evidence.ts'
import { leftBehind } from '../../judgement/diagnosis/left-behind.ts'
import { type Answer, beside, type Facts, fails, holds, membersWith, NO_SPARE, type Row, unseen } from '../../judgement/diagnosis/rows.ts'
import { doubtOfMetadata, forgottenHint, forgottenMetadata, RESTART_NO_BROKER, servingBrokers, unprovenMetadata } from '../../judgement/quorum/quorum-memory.ts'
import { isKnownFalse, isKnownTrue, type Known } from '../../model/known.ts'
import { type QuorumView, takesPart } from '../../model/kraft.ts'
import type { Member } from '../../model/member.ts'
import type { Survey } from '../../model/survey.ts'

const seenClusterId = (survey: Survey): Known<string | null> =>
  survey.coordination.known && survey.coordination.value.kind === 'zookeeper' && survey.coordination.value.clusterId.known
    ? survey.coordination.value.clusterId
    : survey.clusterId

const DO_NOT = [
  'do not stop or restart brokers: they still serve from their caches, but cannot start without the quorum',
  'do not start several empty nodes of the quorum: they elect each other, and the data is lost',
  'do not trust the metadata that brokers report: it comes from a frozen cache',
]

/** The current cluster.id differs from the one on the brokers' disks or in the last snapshot: the metadata was lost and recreated (4c). */
export const metadataLost: Row = {
  layer: 'quorum',
  verdict: 'zookeeper',
  doNot: DO_NOT,
  ask: ({ survey, context, status }) => {
    const word = 'zookeeper'
    if (survey.coordination.known && isKnownFalse(survey.coordination.value.quorum))
      return fails(word, 'no quorum serves another cluster.id', survey.coordination.by)
    const current = seenClusterId(survey)
    const anyUp = [...status.values()].some((seen) => seen.status === 'up')
    // No broker runs, and no pod mounts their disks. A recovery looks at the disks first and then compares them.
    if (!anyUp && nobodyLooked(membersWith(survey, 'broker') ?? []))
      return fails(word, 'no broker is up, and kdr has not looked at their disks yet', survey.members.by)
    const volumes = (membersWith(survey, 'broker') ?? []).flatMap((member) => member.volumes)
    const stored = volumes.flatMap((volume) => (volume.clusterId.known && volume.clusterId.value !== null ? [volume.clusterId] : []))
    if (!current.known) {
      // No broker is up to report the current cluster.id, so nothing contradicts the disks.
      if (!anyUp && stored.length > 0 && allDown(status)) return fails(word, 'no broker is up with another cluster.id than the disks', survey.members.by)
      return unseen(`the current cluster.id: ${current.why}`)
    }
    const { value } = current
    if (value === null) {
      const [own] = stored
      return own === undefined
        ? unseen("the cluster.id on the brokers' disks: ZooKeeper has none")
        : { ...holds(word, `ZooKeeper has no cluster.id, but the brokers' disks belong to ${own.value}: the metadata is lost`, current.by), final: true }
    }
    const expected = context.expectedClusterId ?? null
    if (expected !== null && expected !== current.value)
      return { ...holds(word, `cluster.id is ${current.value}, but it was ${expected}`, current.by), final: true }
    if (stored.some((id) => id.value === current.value)) return fails(word, `cluster.id ${current.value} is the one on the brokers' disks`, current.by)
    if (anyUp && survey.clusterId.known) return fails(word, `brokers serve with cluster.id ${current.value}, and the quorum has no other`, current.by)
    const other = stored[0]
    if (other !== undefined) return { ...holds(word, `cluster.id is ${current.value}, but the brokers' disks belong to ${other.value}`, other.by), final: true }
    return unseen("the cluster.id on the brokers' disks")
  },
}

/** The quorum has a leader and the right cluster.id, but not the metadata: its nodes started on empty disks. */
export const metadataForgotten: Row = {
  layer: 'quorum',
  verdict: 'zookeeper',
  doNot: RESTART_NO_BROKER,
  ask: ({ survey }) => {
    const forgotten = forgottenMetadata(survey)
    if (forgotten !== null) return { ...holds('zookeeper', forgotten, survey.coordination.by), advice: forgottenHint(survey) }
    const unproven = unprovenMetadata(survey)
    return unproven === null ? beside : unseen(`whether the controllers know this cluster: ${unproven}`)
  },
}

/** `healthy` needs proof that the quorum knows every broker that serves. A broker that is cut off from the controllers still answers. */
export const brokerDetached: Row = {
  layer: 'quorum',
  verdict: 'at-risk',
  serves: true,
  doNot: [NO_SPARE],
  ask: ({ survey }) => {
    const doubt = doubtOfMetadata(survey)
    if (doubt !== null) return unseen(doubt)
    const { length } = servingBrokers(survey)
    const isEmpty = survey.partitions.known && survey.partitions.value.size === 0
    const open = isEmpty ? { open: 'whether topics were lost: the cluster has none. A survey or a backup from before shows it: kdr assess' } : {}
    return length === 0
      ? beside
      : {
          ...fails('zookeeper', `the quorum knows the ${length === 1 ? 'broker that serves' : `${length} brokers that serve`}`, survey.coordination.by),
          ...open,
        }
  },
}

const allDown = (status: Facts['status']): boolean => status.size > 0 && [...status.values()].every((seen) => seen.status === 'down' || seen.status === 'hung')

const runs = (member: Member): boolean | null => (member.state.known ? member.state.value === 'running' : null)

/** The metadata quorum (ZooKeeper or KRaft) is lost. The brokers' answers do not count: without a quorum they come from a frozen cache. */
export const quorumDown: Row = {
  layer: 'quorum',
  verdict: 'zookeeper',
  doNot: DO_NOT,
  ask: ({ survey, status, absent }) => {
    if (!survey.coordination.known) return unseen(`the metadata quorum: ${survey.coordination.why}`)
    const view = survey.coordination.value
    const what = view.kind === 'zookeeper' ? 'ZooKeeper quorum' : 'controller quorum'
    if (isKnownTrue(view.quorum)) return fails('zookeeper', `there is a ${what}`, view.quorum.by)
    if (view.quorum.known) {
      const members = membersWith(survey, view.kind === 'zookeeper' ? 'zookeeper' : 'controller') ?? []
      const intact = members.filter(({ volumes }) => volumes.some(({ state }) => state.known && state.value === 'intact')).map(({ name }) => name)
      const blank =
        members.length > 0 &&
        members.every((member) => member.volumes.length > 0 && member.volumes.every(({ state }) => state.known && state.value !== 'intact'))
      const data = blank ? ', and all its data is gone' : intact.length > 0 ? `; the data of ${few(intact)} is intact` : ''
      return { ...holds('zookeeper', `the ${what} is lost${data}`, view.quorum.by), final: blank }
    }
    // When every broker is down, none can report the KRaft quorum. The running controller processes then count.
    const controllers = membersWith(survey, 'controller') ?? []
    const running = controllers.filter((member) => runs(member) === true).length
    if (view.kind === 'kraft' && (allDown(status) || (status.size === 0 && absent.length > 0)) && running > controllers.length / 2)
      return fails('zookeeper', `${running} of ${controllers.length} controllers run; no broker is up to report their quorum`, survey.members.by)
    return unseen(`the ${what}: ${view.quorum.why}`)
  },
}

/** There is a quorum, but one of its nodes is down: repair it before any other restart. */
export const nodeDown: Row = {
  layer: 'quorum',
  verdict: 'at-risk',
  serves: true,
  doNot: [NO_SPARE],
  ask: ({ survey }) => {
    if (!survey.coordination.known) return unseen(`the metadata quorum: ${survey.coordination.why}`)
    const view = survey.coordination.value
    if (isKnownFalse(view.quorum)) return beside
    if (view.kind === 'zookeeper') {
      const left = leftBehind(survey)
      const servers = view.servers.filter(({ member }) => !left.has(member))
      const blind = servers.filter((server) => !server.mode.known)
      const down = servers.filter((server) => server.mode.known && server.mode.value === 'not-serving')
      if (down.length > 0) return holds('at-risk', `there is a quorum, but ${few(down.map((server) => server.member))} does not serve`, survey.coordination.by)
      if (blind.length > 0 || servers.length === 0) return unseen(`whether ${few(blind.map((server) => server.member)) || 'every ZooKeeper server'} serves`)
      return fails('at-risk', `all ${servers.length} ZooKeeper servers serve`, survey.coordination.by)
    }
    return controllerDown(survey, view)
  },
}

/** A combined node is also a broker: the brokers' rows report it, and its recovery is that of a broker. */
const controllerDown = (survey: Survey, view: QuorumView): Answer => {
  const all = membersWith(survey, 'controller')
  if (all === null) return unseen('whether every controller runs')
  const left = leftBehind(survey)
  const controllers = all.filter((member) => !member.roles.includes('broker') && !left.has(member.name))
  const down = controllers.filter((member) => runs(member) === false)
  if (down.length > 0) return holds('at-risk', `there is a controller quorum, but ${few(down.map((member) => member.name))} does not run`, survey.members.by)
  const blind = controllers.filter((member) => runs(member) === null)
  if (blind.length > 0) return unseen(`whether ${few(blind.map((member) => member.name))} runs`)
  if (!view.voters.known) return unseen(`the voters: ${view.voters.why}`)
  const combined = new Set(
    all.flatMap(({ roles, id, state }) => (roles.includes('broker') && id.known && !(state.known && state.value === 'running') ? [id.value] : [])),
  )
  const voters = view.voters.value.filter(({ id }) => !combined.has(id)).map((voter) => ({ id: voter.id, lives: takesPart(view, voter) }))
  const silent = voters.filter(({ lives }) => lives === false)
  if (silent.length > 0)
    return holds('at-risk', `there is a controller quorum, but voter ${few(silent.map(({ id }) => id))} does not fetch from the leader`, view.voters.by)
  const unheard = voters.filter(({ lives }) => lives === null)
  if (unheard.length > 0) return unseen(`whether voter ${few(unheard.map(({ id }) => id))} takes part: the leader was elected a moment ago`)
  return fails('at-risk', `all ${view.voters.value.length} voters take part`, view.voters.by)
}
