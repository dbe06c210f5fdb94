// Checks what a recovery of one cluster needs: kdr must see the platform, the brokers, the quorum and every topic, and
// must get the lock. Of Schema Registry and Kafka Connect it checks whether kdr can see them, not whether they are
// healthy.
//
// These checks are part of `kdr doctor`. Most of them judge a survey. The platform is what runs the servers:
// Kubernetes, Docker, hosts with systemd, or local processes.

import { formatResumeWithLock } from '../../../backup/runs/sharing.ts'
import { compact } from '../../../collections.ts'
import { errorMessage } from '../../../errors.ts'
import { getBrokerStatus, listExpiredCertificates } from '../../../judgement/brokers/status.ts'
import { adviseOnZooKeeperAddress, lacksZooKeeperAddress } from '../../../judgement/diagnosis/missing-settings.ts'
import { joinTruncated } from '../../../judgement/findings.ts'
import { findClusterMismatch, findUnfollowedQuorum } from '../../../judgement/quorum/identity.ts'
import { findUnknownRoles } from '../../../judgement/unknown-roles.ts'
import { advise, asNext, kdr, kdrNext, type Message, namesCommand } from '../../../model/advice.ts'
import {
  BACKUP_CAPABILITIES,
  CAPABILITY_NAMES,
  type Capability,
  describeLacks,
  findLack,
  isManagedService,
  RESTORE_CAPABILITIES,
} from '../../../model/capabilities.ts'
import { shellQuote } from '../../../model/escaping.ts'
import { toEvidence } from '../../../model/evidence.ts'
import { isKnownTrue, isUnknownBecause, type Known, valueForDisplay, valueOrSafeChoice } from '../../../model/known.ts'
import type { ClusterNode, PlatformKind } from '../../../model/node.ts'
import { isQuorumHidden, type Survey } from '../../../model/survey.ts'
import type { World } from '../../../operations/world.ts'
import { formatInstant, plural } from '../../../units.ts'
import type { Invocation } from '../../invocation.ts'
import { findTeamOfRun } from '../../run/team-deps.ts'
import { openRunHistory, type TeamView } from '../../run/team-history.ts'
import { checkDeclaredLogin } from './login.ts'
import { type DoctorFinding, defineDoctorCheck } from './machine.ts'
import { checkPlatformPermissions, checkRecoveryAcls } from './permissions.ts'
import { checkOperatorVersion, checkPlatformAccess, checkVolumesOutlast } from './platform.ts'

const PLATFORM_ACCESS_HINTS: Readonly<Record<PlatformKind, string>> = {
  process: 'check the state file, and whether this user may read the processes',
  docker: 'check that the engine answers (docker info), and DOCKER_HOST or the context',
  hosts: 'check that ssh reaches the hosts without a password, and systemctl there shows the services',
  kubernetes: 'check the context and the API server, and whether kdr may list pods',
  simulated: 'a simulated cluster needs no fix',
}

/** The Kubernetes operator that restarts this node itself; null if kdr sees none. */
const findRestartingOperator = ({ owner }: ClusterNode): string | null =>
  owner.known && owner.value?.reconciles === 'restart' ? owner.value.name : null

const PLATFORM = defineDoctorCheck('platform', 'Platform', 'required')

/**
 * Checks that kdr knows the workload of each node, such as its StatefulSet. Nodes that a Kubernetes operator restarts
 * are left out.
 */
const checkNodeWorkloads = (nodes: readonly ClusterNode[]): DoctorFinding => {
  const running = nodes.filter(({ state }) => state.known && state.value === 'running').length
  if (nodes.length === 0)
    return PLATFORM.unknown('kdr found no node', 'check platform of the cluster in the configuration')
  const summary = `kdr sees ${plural(nodes.length, 'node')}; ${running} of them run`
  const unknownWorkload = nodes
    .filter((node) => findRestartingOperator(node) === null)
    .flatMap(({ workload }) => (workload.known ? [] : [workload]))[0]
  if (unknownWorkload === undefined) return PLATFORM.pass(toEvidence(nodes.length, 'node'), summary)
  return PLATFORM.unknown(
    `${summary}; ${unknownWorkload.why}`,
    unknownWorkload.hint ?? 'check that kdr may read their StatefulSets or Deployments',
  )
}

/** Reports the operators for whose nodes kdr can only print commands. It recovers the nodes that have `operator` itself. */
const checkOperators = (all: readonly ClusterNode[]): readonly DoctorFinding[] => {
  const supported = all.flatMap(({ operator }) => operator?.name ?? [])
  const nodes = all.filter((node) => !supported.includes(findRestartingOperator(node) ?? ''))
  return [...new Set(nodes.flatMap((node) => findRestartingOperator(node) ?? []))].map((name) => {
    const nodeNames = nodes.filter((node) => findRestartingOperator(node) === name).map((node) => node.name)
    const detail =
      `${name} restarts ${joinTruncated(nodeNames)} itself: ` +
      `kdr diagnoses these nodes and prints the commands that make ${name} restart them`
    return defineDoctorCheck('operator', 'Operator', 'optional').fail(detail)
  })
}

const checkRolesKnown = (survey: Survey): readonly DoctorFinding[] => {
  const roles = findUnknownRoles(survey)
  const check = defineDoctorCheck('roles', 'Roles of the nodes', 'required')
  return roles === null ? [] : [check.unknown(roles.why, [`${roles.advice}:`, ...roles.lines].join('\n'))]
}

export const checkPlatformVisible = ({ members, target }: Survey): readonly DoctorFinding[] =>
  members.known
    ? [checkNodeWorkloads(members.value), ...checkOperators(members.value)]
    : [PLATFORM.unknown(members.why, members.hint ?? PLATFORM_ACCESS_HINTS[target.platform])]

/**
 * Checks whether a managed service offers the requests that backups and restores need. Returns no finding for Apache
 * Kafka.
 */
const checkCapabilities = (survey: Survey): readonly DoctorFinding[] => {
  if (!isManagedService(survey)) return []
  const check = defineDoctorCheck('capabilities', 'Requests for backups and restores', 'required')
  const restoreLacks = describeLacks(survey, RESTORE_CAPABILITIES)
  const impossibleTasks = describeLacks(survey, BACKUP_CAPABILITIES).length > 0 ? 'back up or restore' : 'restore'
  const otherLacks = (Object.keys(CAPABILITY_NAMES) as Capability[])
    .filter((capability) => !RESTORE_CAPABILITIES.includes(capability) && findLack(survey, capability) !== null)
    .map((capability) => CAPABILITY_NAMES[capability])

  return compact([
    restoreLacks.length === 0
      ? check.pass(toEvidence(RESTORE_CAPABILITIES.length, 'capability'), 'this service offers them')
      : check.fail(
          `kdr cannot ${impossibleTasks} here: ${restoreLacks.join('; ')}`,
          'ask its vendor for these requests',
        ),
    otherLacks.length > 0 &&
      defineDoctorCheck('not-offered', 'Not offered by this service', 'optional').skip(otherLacks.join(', ')),
  ])
}

const NETWORK_HINT = 'and the network between kdr and it'

/** Checks that kdr can see the Schema Registry. Returns no finding if the cluster has none. */
const checkRegistryVisible = ({ registry }: Survey): readonly DoctorFinding[] => {
  const check = defineDoctorCheck('schema-registry', 'Schema Registry', 'required')
  const fix = `check schemaRegistry of the cluster: its URLs, login and certificates, ${NETWORK_HINT}`
  if (!registry.known) return [check.unknown(registry.why, registry.hint ?? fix)]
  if (registry.value === null) return []

  const { instances, leader } = registry.value
  for (const { url, reads } of instances)
    if (!reads.known)
      return [check.unknown(`kdr could not check whether ${url} answers: ${reads.why}`, reads.hint ?? fix)]

  const groupFix = 'let kdr describe the consumer group of the Schema Registry: see below'
  if (!leader.known)
    return [check.unknown(`kdr could not see which instance is the leader: ${leader.why}`, leader.hint ?? groupFix)]

  const answering = instances.filter(({ reads }) => reads.known && reads.value).length
  const summary = `${answering} of ${instances.length} answer`
  // Instances that are down fail only an optional check, because a recovery can repair them.
  if (answering < instances.length) return [{ ...check.fail(summary, kdr('diagnose')), required: false }]
  return [check.pass(toEvidence(answering, 'instance'), summary, fix)]
}

const checkConnectVisible = ({ connect }: Survey): readonly DoctorFinding[] => {
  const check = defineDoctorCheck('connect', 'Kafka Connect', 'required')
  const fix = `check connect of the cluster, ${NETWORK_HINT}`
  if (!connect.known) return [check.unknown(connect.why, connect.hint ?? fix)]
  const workers = connect.value ?? []
  for (const { member, connectors } of workers)
    if (!connectors.known)
      return [check.unknown(`kdr could not see the connectors of ${member}: ${connectors.why}`, connectors.hint ?? fix)]
  return workers.length === 0
    ? []
    : [check.pass(toEvidence(workers.length, 'worker'), plural(workers.length, 'worker answers', 'workers answer'))]
}

export const checkServicesVisible = (survey: Survey): readonly DoctorFinding[] => [
  ...checkRegistryVisible(survey),
  ...checkConnectVisible(survey),
]

/**
 * Returns the advice for brokers that do not answer. A TLS or login error has a more exact hint, which is preferred.
 */
const adviseOnConnection = ({ clusterId }: Survey): Message =>
  clusterId.known || clusterId.hint === undefined || namesCommand(clusterId.hint, 'doctor')
    ? 'check kafka.bootstrap, TLS and SASL of the cluster, and the network between kdr and the brokers'
    : clusterId.hint

/**
 * Checks that kdr reaches every running broker, because a recovery cannot work otherwise. A broker that is down only
 * fails an optional check: a recovery repairs it.
 */
export const checkBrokersReachable = (survey: Survey): readonly DoctorFinding[] => {
  const { brokers } = survey
  const check = defineDoctorCheck('brokers', 'Brokers', 'required')
  const fix = adviseOnConnection(survey)
  if (!brokers.known) return [check.unknown(brokers.why, fix)]

  const unresponsive = brokers.value
    .filter(({ reachable }) => !isKnownTrue(reachable))
    .map(({ id }) => getBrokerStatus(survey, id))
  const answering = brokers.value.length - unresponsive.length
  const summary = `${answering} of ${brokers.value.length} answer`
  // A broker that does not answer is either known to be down, or has the status `unknown`: it may be running where kdr
  // cannot reach it.
  const unreached = unresponsive.filter(({ status }) => status === 'unknown').map(({ because }) => because)
  const why = unreached.length === 0 ? '' : `; ${joinTruncated(unreached, 3)}`
  const expired = listExpiredCertificates(
    survey,
    valueForDisplay(survey.brokers, []).map(({ id }) => id),
  ).map((id) => getBrokerStatus(survey, id).because)

  if (expired.length > 0)
    return [
      check.fail(
        `${summary}; ${joinTruncated(expired, 3)}`,
        advise`renew the certificate, then restart that broker: ${kdr('diagnose')} prints the command`,
      ),
    ]
  if (answering === 0) return [check.fail(`${summary}${why}`, fix)]
  if (unreached.length > 0) return [check.unknown(`${summary}${why}`, fix)]

  const reached = toEvidence(answering, 'broker')
  if (unresponsive.length === 0) return [check.pass(reached, summary)]
  const down = unresponsive.map(({ because }) => because)

  return [
    check.pass(reached, `kdr reaches every broker that is up: ${summary}`),
    defineDoctorCheck('brokers-up', 'Every broker up', 'optional').fail(joinTruncated(down, 3), kdr('diagnose')),
  ]
}

/** Checks that kdr sees ZooKeeper or the KRaft controllers, that they have quorum, and that they are this cluster's. */
export const checkQuorumVisible = (survey: Survey): DoctorFinding => {
  const { coordination } = survey
  if (isQuorumHidden(survey))
    return defineDoctorCheck('quorum', 'Metadata quorum', 'optional').skip('this service does not show it')

  const serversFix = lacksZooKeeperAddress(survey)
    ? adviseOnZooKeeperAddress(survey)
    : 'if the cluster has ZooKeeper, set zookeeper.servers; else check that a broker answers'
  if (!coordination.known)
    return defineDoctorCheck('quorum', 'Metadata quorum', 'required').unknown(coordination.why, serversFix)

  const view = coordination.value
  const check = defineDoctorCheck('quorum', view.kind === 'zookeeper' ? 'ZooKeeper' : 'Controller quorum', 'required')
  const fix = advise`${kdrNext('diagnose')} says which node is missing`
  if (!view.quorum.known)
    return check.unknown(
      view.quorum.why,
      view.kind === 'kraft' && isUnknownBecause(view.quorum, 'refused')
        ? 'give kdr a login that has DESCRIBE on the cluster'
        : fix,
    )
  if (!view.quorum.value) return check.fail('lost its quorum', fix)

  const [mismatch, doubt] = [findClusterMismatch(survey, null), findUnfollowedQuorum(survey)]
  if (mismatch !== null) return check.fail(mismatch, advise`restart no broker: ${kdr('diagnose')} says what to do`)
  if (doubt !== null) return check.unknown(doubt, kdr('diagnose'))

  // Without a node as evidence, the finding is unknown.
  const nodes = view.kind === 'zookeeper' ? view.servers : valueOrSafeChoice(view.voters, [])
  return check.pass(toEvidence(nodes.length, 'node'), 'has quorum', fix)
}

/** Advises another login only if Kafka hides topics or refuses a request. Without an authorizer it does neither. */
export const checkTopicsVisible = ({ partitions }: Survey): DoctorFinding => {
  const check = defineDoctorCheck('permission', 'Permission to see every topic', 'required')
  const fix =
    'give kdr a login that has DESCRIBE on all topics and on the cluster: ' +
    'kdr could not protect the last replica of a hidden topic'
  if (!partitions.known) {
    const lacksPermission = partitions.code === 'hidden-topics' || partitions.code === 'refused'
    return check.unknown(partitions.why, lacksPermission ? fix : 'mend the checks of the brokers and the quorum first')
  }
  const { topics, size } = partitions.value
  return check.pass(
    toEvidence(1, 'list of topics'),
    `${plural(topics.length, 'topic')}, ${plural(size, 'partition')}; the list is complete, by ${partitions.by}`,
  )
}

const checkClusterIdVisible = (clusterId: Known<string>): DoctorFinding => {
  const check = defineDoctorCheck('cluster-id', 'Cluster id', 'required')
  return clusterId.known
    ? check.pass(toEvidence(1, 'cluster id'), clusterId.value)
    : check.unknown(clusterId.why, kdr('diagnose'))
}

/** Says whom the lock stops. `view` is that of the store in which runs are shared, if there is one. */
export const describeFreeLock = (covers: string, view: TeamView | undefined): string => {
  if (view === undefined) return `free; it covers ${covers}`
  const shared = `it covers every kdr that shares its runs in ${view.team.where}`
  if (view.problem === null) return `free; ${shared}`
  const doubt = `kdr may have missed a lock there (${view.problem.message})`
  return `${shared}, but ${doubt}. Without that store, it is free, and covers ${covers}`
}

const checkLockIsFree = async (invocation: Invocation, world: World, { target }: Survey): Promise<DoctorFinding> => {
  const check = defineDoctorCheck('lock', 'Lock', 'required')
  if (target.identity === '')
    return check.unknown(
      'kdr could not identify the cluster, so it could not look for its lock',
      PLATFORM_ACCESS_HINTS[target.platform],
    )

  // If runs are shared through a backup store, the lock also covers the kdr of colleagues. `team` describes that store.
  // Its errors are ignored here, because the store has a check of its own.
  const team = findTeamOfRun(invocation, world, undefined, () => {})
  const history = await openRunHistory(invocation, { also: team })
  // Reading the lock can fail: on Kubernetes it is a Lease, for which kdr may lack the permission.
  const lockState = await history.inspectLock(world.lock, target).catch(errorMessage)
  if (typeof lockState === 'string')
    return check.unknown(lockState, 'let kdr read its Lease: the missing Role above has the permission')

  const view = history.views.find((each) => each.team.folder === team?.folder)
  if (lockState === null) return check.pass(toEvidence(1, 'lock'), describeFreeLock(world.lock.covers, view))

  const { run, user, host, pid, since } = lockState.holder
  const holder = `held by run ${run} (${user}@${host}, pid ${pid}, since ${formatInstant(since)})`
  const resume = formatResumeWithLock(run, lockState)
  const takeOver = advise`${asNext(resume)}, or start a new run with --take-over ${shellQuote(run)}`
  if (lockState.alive === 'unknown')
    return check.unknown(`${holder}; kdr cannot see from here whether that run still works`, takeOver)
  if (lockState.alive) return check.fail(`${holder}; that run is still working`, `wait for that run, or ask ${user}`)
  return check.fail(`${holder}; the process of that run is gone`, takeOver)
}

/** Runs all checks of kdr's access to the cluster, and returns their findings in the order of the report. */
export const checkClusterAccess = async (
  invocation: Invocation,
  world: World,
  survey: Survey,
): Promise<readonly DoctorFinding[]> => {
  const { signal } = invocation.interruption
  const platformPermissions = await checkPlatformPermissions(world, signal)
  const kafkaPermissions = await checkRecoveryAcls(
    world,
    survey,
    world.ports.clock.deadline(world.surveyTimeout, signal),
  )

  return [
    ...(world.settings.platform.kind === 'none'
      ? [
          PLATFORM.skip(
            isManagedService(survey)
              ? 'the service runs the brokers: kdr starts and stops none'
              : 'not configured: kdr starts and stops no node',
          ),
        ]
      : checkPlatformVisible(survey)),
    ...checkRolesKnown(survey),
    ...checkCapabilities(survey),
    ...platformPermissions,
    ...(await checkDeclaredLogin(world.ports.platform, signal)),
    ...(await checkPlatformAccess(world.ports.platform, signal)),
    ...(await checkOperatorVersion(world.ports.platform, survey, signal)),
    ...(await checkVolumesOutlast(world.ports.platform, survey, signal)),
    ...checkBrokersReachable(survey),
    checkQuorumVisible(survey),
    ...checkServicesVisible(survey),
    checkClusterIdVisible(survey.clusterId),
    checkTopicsVisible(survey),
    kafkaPermissions,
    await checkLockIsFree(invocation, world, survey),
  ]
}
