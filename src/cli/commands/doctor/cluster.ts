// Checks what a recovery of one cluster needs: kdr must see the platform, the brokers, the quorum and every topic, and
// must get the lock. Of Schema Registry and Kafka Connect it checks whether kdr can see them, not whether they are
// healthy.
import { errorMessage } from '../../../errors.ts'
import { getBrokerStatus } from '../../../judgement/brokers/status.ts'
import { joinTruncated } from '../../../judgement/findings.ts'
import { findClusterMismatch, findUnfollowedQuorum } from '../../../judgement/quorum/identity.ts'
import { shellQuote } from '../../../model/escaping.ts'
import { toEvidence } from '../../../model/evidence.ts'
import { isKnownTrue, type Known, valueOr } from '../../../model/known.ts'
import type { ClusterNode, PlatformKind } from '../../../model/node.ts'
import type { Survey } from '../../../model/survey.ts'
import { formatInstant, plural } from '../../../units.ts'
import type { Invocation } from '../../invocation.ts'
import type { World } from '../../wiring/world.ts'
import { buildFinding, type DoctorFinding, type DoctorResult, passIfExamined } from './machine.ts'
import { checkPlatformPermissions, checkRecoveryAcls } from './permissions.ts'

const PLATFORM_ACCESS_HINTS: Readonly<Record<PlatformKind, string>> = {
  process: 'check the state file, and whether this user may read the processes',
  docker: 'check that the engine answers (docker info), and DOCKER_HOST or the context',
  hosts: 'check that ssh reaches the hosts without a password, and systemctl there shows the services',
  kubernetes: 'check the context and the API server (kubectl cluster-info), and whether kdr may list pods',
  simulated: 'a simulated cluster needs no fix',
}

/** The Kubernetes operator that restarts this node itself; null if kdr sees none. */
const findRestartingOperator = ({ owner }: ClusterNode): string | null => (owner.known && owner.value?.minds === 'restart' ? owner.value.name : null)

/** Checks whether kdr knows what recreates each node. Nodes that an operator restarts are left out. */
const checkNodeWorkloads = (nodes: readonly ClusterNode[]): DoctorFinding => {
  const running = nodes.filter(({ state }) => state.known && state.value === 'running').length
  if (nodes.length === 0)
    return buildFinding('platform', 'Platform', true, 'UNKNOWN', 'kdr found no node', 'check platform of the cluster in the configuration')
  const summary = `kdr sees ${plural(nodes.length, 'node')}; ${running} of them run`
  const unknownWorkload = nodes.filter((node) => findRestartingOperator(node) === null).flatMap(({ workload }) => (workload.known ? [] : [workload]))[0]
  return unknownWorkload === undefined
    ? buildFinding('platform', 'Platform', true, passIfExamined(toEvidence(nodes.length, 'node')), summary)
    : buildFinding(
        'platform',
        'Platform',
        true,
        'UNKNOWN',
        `${summary}; ${unknownWorkload.why}`,
        unknownWorkload.hint ?? 'check that kdr may read their StatefulSets or Deployments',
      )
}

const checkOperators = (nodes: readonly ClusterNode[]): readonly DoctorFinding[] =>
  [...new Set(nodes.flatMap((node) => findRestartingOperator(node) ?? []))].map((name) => {
    const own = nodes.filter((node) => findRestartingOperator(node) === name).map((node) => node.name)
    const detail = `${name} restarts ${joinTruncated(own)} itself: kdr diagnoses these nodes and prints the commands that make ${name} restart them`
    return buildFinding('operator', 'Operator', false, 'FAIL', detail)
  })

export const checkPlatformVisible = ({ members, target }: Survey): readonly DoctorFinding[] =>
  members.known
    ? [checkNodeWorkloads(members.value), ...checkOperators(members.value)]
    : [buildFinding('platform', 'Platform', true, 'UNKNOWN', members.why, PLATFORM_ACCESS_HINTS[target.platform])]

const NETWORK_HINT = 'and the network between kdr and it'

/** Empty if the cluster has no Schema Registry. */
const checkRegistryVisible = ({ registry: seen }: Survey): readonly DoctorFinding[] => {
  const [id, title] = ['schema-registry', 'Schema Registry']
  const fix = `check schemaRegistry of the cluster: its URLs, login and certificates, ${NETWORK_HINT}`
  if (!seen.known) return [buildFinding(id, title, true, 'UNKNOWN', seen.why, seen.hint ?? fix)]
  if (seen.value === null) return []
  const { instances, leader } = seen.value
  for (const { url, reads } of instances)
    if (!reads.known) return [buildFinding(id, title, true, 'UNKNOWN', `kdr could not check whether ${url} answers: ${reads.why}`, reads.hint ?? fix)]
  if (!leader.known)
    return [
      buildFinding(
        id,
        title,
        true,
        'UNKNOWN',
        `kdr could not see which instance is the leader: ${leader.why}`,
        leader.hint ?? 'let kdr describe the consumer group of the Schema Registry: see below',
      ),
    ]
  const answering = instances.filter(({ reads }) => reads.known && reads.value).length
  const summary = `${answering} of ${instances.length} answer`
  // A recovery repairs instances that are down.
  if (answering < instances.length) return [buildFinding(id, title, false, 'FAIL', summary, 'kdr diagnose')]
  return [buildFinding(id, title, true, passIfExamined(toEvidence(answering, 'instance')), summary, fix)]
}

const checkConnectVisible = ({ connect: seen }: Survey): readonly DoctorFinding[] => {
  const [id, title] = ['connect', 'Kafka Connect']
  const fix = `check connect of the cluster, ${NETWORK_HINT}`
  if (!seen.known) return [buildFinding(id, title, true, 'UNKNOWN', seen.why, seen.hint ?? fix)]
  const workers = seen.value ?? []
  for (const { member, connectors } of workers)
    if (!connectors.known)
      return [buildFinding(id, title, true, 'UNKNOWN', `kdr could not see the connectors of ${member}: ${connectors.why}`, connectors.hint ?? fix)]
  return workers.length === 0 ? [] : [buildFinding(id, title, true, passIfExamined(toEvidence(workers.length, 'worker')), `${workers.length} workers answer`)]
}

export const checkServicesVisible = (survey: Survey): readonly DoctorFinding[] => [...checkRegistryVisible(survey), ...checkConnectVisible(survey)]

/** A recovery repairs brokers that are down. It cannot work with a broker that runs and that kdr does not reach. */
export const checkBrokersReachable = (survey: Survey): readonly DoctorFinding[] => {
  const { brokers: seen } = survey
  const title = 'Brokers'
  const fix = 'check kafka.bootstrap, TLS and SASL of the cluster, and the network between kdr and the brokers'
  if (!seen.known) return [buildFinding('brokers', title, true, 'UNKNOWN', seen.why, fix)]
  const silent = seen.value.filter(({ reachable }) => !isKnownTrue(reachable)).map(({ id }) => getBrokerStatus(survey, id))
  const answering = seen.value.length - silent.length
  const summary = `${answering} of ${seen.value.length} answer`
  const unreached = silent.filter(({ status }) => status === 'unknown').map(({ because }) => because)
  const why = unreached.length === 0 ? '' : `; ${joinTruncated(unreached, 3)}`
  if (why.includes('certificate has expired'))
    return [buildFinding('brokers', title, true, 'FAIL', `${summary}${why}`, 'renew the certificate, then restart that broker')]
  if (answering === 0 || unreached.length > 0) return [buildFinding('brokers', title, true, answering === 0 ? 'FAIL' : 'UNKNOWN', `${summary}${why}`, fix)]
  const reached = passIfExamined(toEvidence(answering, 'broker'))
  if (silent.length === 0) return [buildFinding('brokers', title, true, reached, summary)]
  const down = silent.map(({ because }) => because)
  return [
    buildFinding('brokers', title, true, reached, `kdr reaches every broker that is up: ${summary}`),
    buildFinding('brokers-up', 'Every broker up', false, 'FAIL', joinTruncated(down, 3), 'kdr diagnose'),
  ]
}

export const checkQuorumVisible = (survey: Survey): DoctorFinding => {
  const { coordination } = survey
  if (!coordination.known)
    return buildFinding(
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
  if (!view.quorum.known) return buildFinding('quorum', title, true, 'UNKNOWN', view.quorum.why, fix)
  if (!view.quorum.value) return buildFinding('quorum', title, true, 'FAIL', 'lost its quorum', fix)
  const [other, unproven] = [findClusterMismatch(survey, null), findUnfollowedQuorum(survey)]
  if (other !== null) return buildFinding('quorum', title, true, 'FAIL', other, 'restart no broker: kdr diagnose says what to do')
  if (unproven !== null) return buildFinding('quorum', title, true, 'UNKNOWN', unproven, 'kdr diagnose')
  const nodes = view.kind === 'zookeeper' ? view.servers : valueOr(view.voters, [])
  return buildFinding('quorum', title, true, passIfExamined(toEvidence(nodes.length, 'node')), 'has quorum', fix)
}

const checkTopicsVisible = ({ partitions }: Survey): DoctorFinding => {
  const title = 'Permission to see every topic'
  const fix = 'grant DESCRIBE on all topics and on the cluster to the principal: kdr could not protect the last replica of a hidden topic'
  return partitions.known
    ? buildFinding(
        'permission',
        title,
        true,
        passIfExamined(toEvidence(1, 'list of topics')),
        `${partitions.value.topics.length} topics, ${partitions.value.size} partitions; the list is complete, by ${partitions.by}`,
      )
    : buildFinding('permission', title, true, 'UNKNOWN', partitions.why, fix)
}

const checkClusterIdVisible = (clusterId: Known<string>): DoctorFinding =>
  clusterId.known
    ? buildFinding('cluster-id', 'Cluster id', true, passIfExamined(toEvidence(1, 'cluster id')), clusterId.value)
    : buildFinding('cluster-id', 'Cluster id', true, 'UNKNOWN', clusterId.why, 'kdr diagnose')

const checkLockIsFree = async (world: World, survey: Survey): Promise<DoctorFinding> => {
  if (survey.target.identity === '')
    return buildFinding(
      'lock',
      'Lock',
      true,
      'UNKNOWN',
      'kdr could not identify the cluster, so it could not look for its lock',
      PLATFORM_ACCESS_HINTS[survey.target.platform],
    )
  const title = 'Lock'
  // kdr's role may not allow it to read the Lease.
  const held = await world.lock.inspect(survey.target).catch((error: unknown) => errorMessage(error))
  if (typeof held === 'string') return buildFinding('lock', title, true, 'UNKNOWN', held, 'let kdr read its Lease: the missing Role above has the permission')
  if (held === null) return buildFinding('lock', title, true, passIfExamined(toEvidence(1, 'lock')), `free; it covers ${world.lock.covers}`)
  const { holder, alive } = held
  const state =
    alive === 'unknown' ? 'kdr cannot see from here whether that run still works' : alive ? 'that run is still working' : 'the process of that run is gone'
  const result: DoctorResult = alive === 'unknown' ? 'UNKNOWN' : 'FAIL'
  const fix =
    alive === true
      ? `wait for that run, or ask ${holder.user}`
      : `kdr runs resume ${shellQuote(holder.run)}, or start a new run with --take-over ${shellQuote(holder.run)}`
  return buildFinding(
    'lock',
    title,
    true,
    result,
    `held by run ${holder.run} (${holder.user}@${holder.host}, pid ${holder.pid}, since ${formatInstant(holder.since)}); ${state}`,
    fix,
  )
}

export const checkClusterAccess = async (invocation: Invocation, world: World, survey: Survey): Promise<readonly DoctorFinding[]> => {
  const { signal } = invocation.interruption
  const allowed = await checkPlatformPermissions(world, signal)
  const onKafka = await checkRecoveryAcls(world, survey, world.ports.clock.deadline(world.surveyTimeout, signal))
  return [
    ...checkPlatformVisible(survey),
    ...allowed,
    ...checkBrokersReachable(survey),
    checkQuorumVisible(survey),
    ...checkServicesVisible(survey),
    checkClusterIdVisible(survey.clusterId),
    checkTopicsVisible(survey),
    onKafka,
    await checkLockIsFree(world, survey),
  ]
}
