// Checks what a recovery of one cluster needs: kdr must see the platform, the brokers, the quorum and every topic, and must get
// the lock.

import { wordsOf } from '../../../errors.ts'
import { few } from '../../../judgement/diagnosis/evidence.ts'
import { brokerStatus } from '../../../judgement/diagnosis/status.ts'
import { identityProblem } from '../../../judgement/quorum/quorum-identity.ts'
import { unprovenMetadata } from '../../../judgement/quorum/quorum-memory.ts'
import { examined } from '../../../model/evidence.ts'
import { isKnownTrue, type Known, valueOr } from '../../../model/known.ts'
import { shellWord } from '../../../model/shell-word.ts'
import type { Survey } from '../../../model/survey.ts'
import { formatInstant } from '../../../units.ts'
import type { Invocation } from '../../invocation.ts'
import { permissionFindings } from '../../run/platform-permissions.ts'
import type { World } from '../../wiring/open-world.ts'
import { kafkaRights } from './kafka-permissions.ts'
import { type Finding, finding, passOn, type Result } from './machine.ts'
import { platformFindings, REACH } from './platform.ts'
import { serviceFindings } from './services.ts'

/** A recovery repairs brokers that are down. It cannot work with a broker that runs and that kdr does not reach. */
export const brokerFindings = (survey: Survey): readonly Finding[] => {
  const { brokers: seen } = survey
  const title = 'Brokers'
  const fix = 'check kafka.bootstrap, TLS and SASL of the cluster, and the network between kdr and the brokers'
  if (!seen.known) return [finding('brokers', title, true, 'UNKNOWN', seen.why, fix)]
  const silent = seen.value.filter(({ reachable }) => !isKnownTrue(reachable)).map(({ id }) => brokerStatus(survey, id))
  const answering = seen.value.length - silent.length
  const words = `${answering} of ${seen.value.length} answer`
  const unreached = silent.filter(({ status }) => status === 'unknown').map(({ because }) => because)
  const why = unreached.length === 0 ? '' : `; ${few(unreached, 3)}`
  if (why.includes('certificate has expired'))
    return [finding('brokers', title, true, 'FAIL', `${words}${why}`, 'renew the certificate, then restart that broker')]
  if (answering === 0 || unreached.length > 0) return [finding('brokers', title, true, answering === 0 ? 'FAIL' : 'UNKNOWN', `${words}${why}`, fix)]
  const reached = passOn(examined(answering, 'broker'))
  if (silent.length === 0) return [finding('brokers', title, true, reached, words)]
  const down = silent.map(({ because }) => because)
  return [
    finding('brokers', title, true, reached, `kdr reaches every broker that is up: ${words}`),
    finding('brokers-up', 'Every broker up', false, 'FAIL', few(down, 3), 'kdr diagnose'),
  ]
}

export const quorumFinding = (survey: Survey): Finding => {
  const { coordination } = survey
  if (!coordination.known)
    return finding(
      'quorum',
      'Metadata quorum',
      true,
      'UNKNOWN',
      coordination.why,
      'if the cluster has ZooKeeper, set zookeeper.servers; else check that a broker answers',
    )
  const view = coordination.value
  const title = view.kind === 'zookeeper' ? 'ZooKeeper' : 'Controller quorum'
  const fix = 'kdr diagnose says which node is missing'
  if (!view.quorum.known) return finding('quorum', title, true, 'UNKNOWN', view.quorum.why, fix)
  if (!view.quorum.value) return finding('quorum', title, true, 'FAIL', 'lost its quorum', fix)
  const [other, unproven] = [identityProblem(survey, null), unprovenMetadata(survey)]
  if (other !== null) return finding('quorum', title, true, 'FAIL', other, 'restart no broker: kdr diagnose says what to do')
  if (unproven !== null) return finding('quorum', title, true, 'UNKNOWN', unproven, 'kdr diagnose')
  const nodes = view.kind === 'zookeeper' ? view.servers : valueOr(view.voters, [])
  return finding('quorum', title, true, passOn(examined(nodes.length, 'node')), 'has quorum', fix)
}

const permission = ({ partitions }: Survey): Finding => {
  const title = 'Permission to see every topic'
  const fix = 'grant DESCRIBE on all topics and on the cluster to the principal: kdr could not protect the last replica of a hidden topic'
  return partitions.known
    ? finding(
        'permission',
        title,
        true,
        passOn(examined(1, 'list of topics')),
        `${partitions.value.topics.length} topics, ${partitions.value.size} partitions; the list is complete, by ${partitions.by}`,
      )
    : finding('permission', title, true, 'UNKNOWN', partitions.why, fix)
}

const identity = (clusterId: Known<string>): Finding =>
  clusterId.known
    ? finding('cluster-id', 'Cluster id', true, passOn(examined(1, 'cluster id')), clusterId.value)
    : finding('cluster-id', 'Cluster id', true, 'UNKNOWN', clusterId.why, 'kdr diagnose')

const lock = async (world: World, survey: Survey): Promise<Finding> => {
  if (survey.target.identity === '')
    return finding('lock', 'Lock', true, 'UNKNOWN', 'kdr could not identify the cluster, so it could not look for its lock', REACH[survey.target.platform])
  const title = 'Lock'
  // kdr's role may not allow it to read the Lease.
  const held = await world.lock.inspect(survey.target).catch((thrown: unknown) => wordsOf(thrown))
  if (typeof held === 'string') return finding('lock', title, true, 'UNKNOWN', held, 'let kdr read its Lease: the missing Role above has the permission')
  if (held === null) return finding('lock', title, true, passOn(examined(1, 'lock')), `free; it covers ${world.lock.covers}`)
  const { holder, alive } = held
  const state =
    alive === 'unknown' ? 'kdr cannot see from here whether that run still works' : alive ? 'that run is still working' : 'the process of that run is gone'
  const result: Result = alive === 'unknown' ? 'UNKNOWN' : 'FAIL'
  const fix =
    alive === true
      ? `wait for that run, or ask ${holder.user}`
      : `kdr runs resume ${shellWord(holder.run)}, or start a new run with --take-over ${shellWord(holder.run)}`
  return finding(
    'lock',
    title,
    true,
    result,
    `held by run ${holder.run} (${holder.user}@${holder.host}, pid ${holder.pid}, since ${formatInstant(holder.since)}); ${state}`,
    fix,
  )
}

export const clusterFindings = async (invocation: Invocation, world: World, survey: Survey): Promise<readonly Finding[]> => {
  const { signal } = invocation.interruption
  const allowed = await permissionFindings(world, signal)
  const onKafka = await kafkaRights(world, survey, world.ports.clock.deadline(world.within, signal))
  return [
    ...platformFindings(survey),
    ...allowed,
    ...brokerFindings(survey),
    quorumFinding(survey),
    ...serviceFindings(survey),
    identity(survey.clusterId),
    permission(survey),
    onKafka,
    await lock(world, survey),
  ]
}
