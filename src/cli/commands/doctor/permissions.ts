// The checks of `kdr doctor` for kdr's permissions: the Kafka ACLs for a repair, a backup and a restore, and the
// Kubernetes roles for a recovery and for running Jobs.
//
// A canary topic is a temporary topic with which kdr tests that records can be written and read.
import { isRestoredTopic } from '../../../backup/history/cluster-extents.ts'
import { isUserTopic } from '../../../backup/history/cluster-states.ts'
import { isSelectedForBackup } from '../../../backup/read/topic-selection.ts'
import {
  type AclGrant,
  adviseOnGrants,
  describeAclGrant,
  findPermissionGaps,
  groupIntoAclGrants,
  listRestorePermissions,
  type RequiredPermission,
} from '../../../backup/restore/permissions.ts'
import { compact, unique } from '../../../collections.ts'
import { errorMessage, KdrError } from '../../../errors.ts'
import { listMissingPermissions, renderMissingRoles } from '../../../judgement/kubernetes.ts'
import { isSharedPrincipal } from '../../../model/acl-advice.ts'
import { advise, kdr, kdrNext, type Message } from '../../../model/advice.ts'
import { isManagedService } from '../../../model/capabilities.ts'
import { OFFSETS_TOPIC } from '../../../model/contents.ts'
import { toEvidence } from '../../../model/evidence.ts'
import { nameCommand } from '../../../model/kdr-command.ts'
import { isKnownFalse, type Known, valueOrSafeChoice } from '../../../model/known.ts'
import { formatKubectlAt } from '../../../model/location.ts'
import { CANARY_TOPIC_PREFIX } from '../../../model/partitions.ts'
import type { Survey } from '../../../model/survey.ts'
import { canRunJobsWithout, filterNamespaced, formatMissingPermissions } from '../../../operations/permissions.ts'
import type { World } from '../../../operations/world.ts'
import type { KafkaProbe, KafkaReader, KafkaWriter } from '../../../ports/kafka.ts'
import type { AuthorizedOperations } from '../../../ports/kafka-backup.ts'
import type { RegistrySurveySettings } from '../../../survey/requests.ts'
import { plural } from '../../../units.ts'
import type { Invocation } from '../../invocation.ts'
import { BACKUP_SERVICE_ACCOUNT, KDR_POD_RESOURCES } from '../../jobs/job-spec.ts'
import { choosePodPolicy, describePodPolicy } from '../../jobs/pod-policy.ts'
import { openClusterJobRunner } from '../../wiring/world.ts'
import { type DoctorCheck, type DoctorFinding, defineDoctorCheck } from './machine.ts'

/**
 * The resource that an ACL is on. `own` means the topics that kdr creates and deletes itself, to check that records can
 * be written and read. `schemas` and `group` are the Schema Registry's topic and consumer group.
 */
type AclScope = 'cluster' | 'topics' | 'own' | 'schemas' | 'group'
type RequiredAcl = readonly [operation: string, on: AclScope]
type KafkaPortMethod = Exclude<
  keyof (KafkaReader & KafkaWriter & KafkaProbe),
  'capabilities' | 'ping' | 'metadataOffset' | 'close'
>

/**
 * The ACLs that each of kdr's Kafka methods needs, as the broker's KafkaApis and ControllerApis check them. The type
 * makes it a compile error to leave a method out.
 */
const ACLS_BY_METHOD: Readonly<Record<KafkaPortMethod, readonly RequiredAcl[]>> = {
  metadata: [['DESCRIBE', 'topics']],
  partialMetadata: [['DESCRIBE', 'topics']],
  brokerMetadata: [['DESCRIBE', 'topics']],
  logDirs: [['DESCRIBE', 'cluster']],
  quorum: [['DESCRIBE', 'cluster']],
  // Reads the controllers' metadata log, as brokers do.
  controllerMetadata: [['CLUSTER_ACTION', 'cluster']],
  offsets: [['DESCRIBE', 'topics']],
  owedAnswers: [['DESCRIBE', 'topics']],
  endOfEpoch: [['DESCRIBE', 'topics']],
  reassigning: [['DESCRIBE', 'cluster']],
  configs: [
    ['DESCRIBE_CONFIGS', 'topics'],
    ['DESCRIBE_CONFIGS', 'cluster'],
  ],
  topicConfigsOnNode: [['DESCRIBE_CONFIGS', 'topics']],
  // These permissions are optional: a recovery reports that one is missing, and goes on.
  producers: [],
  transactions: [],
  mayDescribeAllTransactions: [],
  fenceMarkers: [['DESCRIBE', 'cluster']],
  quotas: [['DESCRIBE_CONFIGS', 'cluster']],
  groups: [['DESCRIBE', 'cluster']],
  coordinatorGroups: [['DESCRIBE', 'cluster']],
  // This permission is optional: the diagnosis names the groups that it could not read, and goes on.
  committedOffsets: [],
  // This one is optional too: the diagnosis says that it has not checked the coordinators.
  coordinatorErrors: [],
  // A broker answers this before authentication.
  servers: [],
  describeGroup: [['DESCRIBE', 'group']],
  fetch: [
    ['READ', 'own'],
    ['READ', 'schemas'],
  ],
  append: [['WRITE', 'schemas']],
  electLeaders: [['ALTER', 'cluster']],
  alterConfigs: [
    ['ALTER_CONFIGS', 'topics'],
    ['ALTER_CONFIGS', 'cluster'],
  ],
  reassign: [['ALTER', 'cluster']],
  // Older brokers require CLUSTER_ACTION instead. kdr does not check that here; a recovery reports the broker's
  // refusal.
  abortTransaction: [['ALTER', 'cluster']],
  removeVoter: [['ALTER', 'cluster']],
  addVoter: [['ALTER', 'cluster']],
  createTopic: [['CREATE', 'own']],
  deleteTopic: [['DELETE', 'own']],
  produce: [['WRITE', 'own']],
}

const SAMPLE_CANARY_TOPIC = `${CANARY_TOPIC_PREFIX}000000000000`

const isZooKeeperMode = ({ coordination }: Survey): boolean =>
  coordination.known && coordination.value.kind === 'zookeeper'

type RegistryAclTargets = Pick<RegistrySurveySettings, 'topic' | 'group'>

const listSurveyedTopicNames = ({ partitions }: Survey): readonly string[] =>
  partitions.known ? partitions.value.topics.map(({ name }) => name) : []

/**
 * Lists the permissions that kdr needs on this cluster, each once. It leaves out:
 * - those for KRaft controllers in ZooKeeper mode
 * - those for a Schema Registry if there is none
 * - that for the registry's group until the offsets topic exists, because brokers cannot answer for it before
 * - those on the cluster resource for a managed service, which runs its brokers itself
 */
const listRequiredAcls = (survey: Survey, hasRegistry: boolean): readonly RequiredAcl[] => {
  const all = Object.values(ACLS_BY_METHOD).flat()
  const applies = {
    schemas: hasRegistry,
    group: hasRegistry && listSurveyedTopicNames(survey).includes(OFFSETS_TOPIC),
    cluster: !isManagedService(survey),
    topics: true,
    own: true,
  }
  const fits = ([operation, on]: RequiredAcl): boolean =>
    applies[on] && (operation !== 'CLUSTER_ACTION' || !isZooKeeperMode(survey))
  return all.filter(
    (acl, at) => fits(acl) && all.findIndex(([operation, on]) => operation === acl[0] && on === acl[1]) === at,
  )
}

const RESOURCE_BY_SCOPE = {
  cluster: 'CLUSTER',
  topics: 'TOPIC',
  own: 'TOPIC',
  schemas: 'TOPIC',
  group: 'GROUP',
} as const

/** Lists the permission once for each resource in its scope. */
const expandAcl = (
  [operation, on]: RequiredAcl,
  topics: readonly string[],
  { topic, group }: RegistryAclTargets,
): readonly RequiredPermission[] =>
  ({ cluster: [''], topics, own: [SAMPLE_CANARY_TOPIC], schemas: [topic], group: [group] })[on].map((name) => ({
    resource: RESOURCE_BY_SCOPE[on],
    name,
    operation,
    ...(operation === 'CREATE' && { orOnCluster: true }),
  }))

const groupByScope = (acls: readonly RequiredAcl[]) =>
  [...Map.groupBy(acls, ([, scope]) => scope)].map(([scope, group]) => ({
    scope,
    operations: group.map(([operation]) => operation),
  }))

const formatAcls = (acls: readonly RequiredAcl[], { topic, group }: RegistryAclTargets): string => {
  const names = {
    cluster: 'the cluster',
    topics: 'all topics',
    own: `topics ${CANARY_TOPIC_PREFIX}*`,
    schemas: `topic ${topic}`,
    group: `group ${group}`,
  }
  return groupByScope(acls)
    .map(({ scope, operations }) => `${operations.join(', ')} on ${names[scope]}`)
    .join('; ')
}

const toAclGrants = (acls: readonly RequiredAcl[], { topic, group }: RegistryAclTargets): readonly AclGrant[] => {
  const names = { cluster: '', topics: '*', own: CANARY_TOPIC_PREFIX, schemas: topic, group }
  return groupByScope(acls).map(({ scope, operations }) => ({
    resource: RESOURCE_BY_SCOPE[scope],
    names: [names[scope]],
    operations,
    ...(scope === 'own' && { isPrefixed: true }),
  }))
}

/** Stands for the topics and groups that have no ACL of their own. */
const NAME_WITHOUT_ACL = 'unnamed.kdr-doctor'

/**
 * Grants for all names also cover later topics and groups. But if kdr may use a name without ACLs, other clients may
 * rely on allow.everyone.if.no.acl.found, and an ACL for all names would lock them out. The grants then keep their names.
 */
const planGrants = (authorized: AuthorizedOperations, missing: readonly RequiredPermission[]): readonly AclGrant[] =>
  groupIntoAclGrants(
    missing.map((each) => {
      const isClosed = findPermissionGaps(authorized, [{ ...each, name: NAME_WITHOUT_ACL }]).missing.length > 0
      return isClosed ? { ...each, name: '*' } : each
    }),
  )

const formatGrantFix = (
  grants: readonly AclGrant[],
  principal: string | null,
  world: World,
  survey: Survey,
): string => {
  const { text, commands } = adviseOnGrants(grants, principal, world.ports.platform, survey.target.platform)
  return [text, ...commands].join('\n')
}

const explainUnasked = (check: DoctorCheck, error: unknown): DoctorFinding =>
  check.unknown(
    `could not ask: ${errorMessage(error)}`,
    advise`check that a broker answers, then run ${kdr('doctor')} again`,
  )

const explainUnreported = (check: DoctorCheck, permissions: string, survey: Survey): DoctorFinding =>
  isManagedService(survey)
    ? check.skip('this service does not report them')
    : check.unknown(`the brokers do not say whether kdr has ${permissions}`, 'ask the administrator of the ACLs')

/**
 * Returns why the cluster's policy (create.topic.policy.class.name) refuses kdr's test topic, although the ACLs allow
 * it. Returns null if the topic would be created, or if the brokers gave no answer.
 */
const findCanaryPolicyRefusal = async (
  { ports }: World,
  survey: Survey,
  signal: AbortSignal,
): Promise<string | null> => {
  const brokers = survey.brokers.known
    ? survey.brokers.value.filter(({ registered }) => registered.known && registered.value).length
    : 1
  const canary = {
    name: SAMPLE_CANARY_TOPIC,
    partitions: 1,
    // On a managed service, the topic gets the service's defaults.
    ...(isManagedService(survey)
      ? { replicationFactor: -1, configs: {} }
      : { replicationFactor: Math.max(1, Math.min(3, brokers)), configs: { 'min.insync.replicas': '1' } }),
  }
  try {
    return (await ports.backup.validateTopics([canary], signal)).get(SAMPLE_CANARY_TOPIC) ?? null
  } catch (error) {
    signal.throwIfAborted()
    if (error instanceof KdrError) return null
    throw error
  }
}

/** Asks the brokers which permissions kdr has. A cluster without an authorizer allows everything. */
export const checkRecoveryAcls = async (world: World, survey: Survey, signal: AbortSignal): Promise<DoctorFinding> => {
  const check = defineDoctorCheck('kafka-permission', 'Permissions on Kafka', 'required')
  // If the registry is unread, its own required check fails, and the configuration says which ACLs it needs.
  const surveyedRegistry = valueOrSafeChoice(survey.registry, null)
  const registry = surveyedRegistry ?? world.settings.schemaRegistry
  // A `standalone` registry, such as Apicurio, keeps its schemas in no topic that kdr knows, so it needs no ACLs here.
  const hasRegistry =
    surveyedRegistry === null ? world.settings.schemaRegistry.urls.length > 0 : surveyedRegistry.standalone !== true
  const topics = unique(
    compact([SAMPLE_CANARY_TOPIC, hasRegistry && registry.topic, ...listSurveyedTopicNames(survey)]),
  )
  let authorized: AuthorizedOperations

  try {
    authorized = await world.ports.backup.authorizedOperations(
      [...topics, NAME_WITHOUT_ACL],
      hasRegistry ? [registry.group] : [],
      signal,
    )
  } catch (error) {
    signal.throwIfAborted()
    if (!(error instanceof KdrError)) throw error
    return explainUnasked(check, error)
  }

  const acls = listRequiredAcls(survey, hasRegistry)
  const findGaps = (acl: RequiredAcl) => findPermissionGaps(authorized, expandAcl(acl, topics, registry))
  const missing = acls.filter((acl) => findGaps(acl).missing.length > 0)
  if (missing.length > 0) {
    const { principal } = authorized
    const onTopics = missing.filter(([, scope]) => scope === 'topics')
    const grants = [
      ...toAclGrants(
        missing.filter((acl) => !onTopics.includes(acl)),
        registry,
      ),
      ...planGrants(
        authorized,
        onTopics.flatMap((acl) => findGaps(acl).missing),
      ),
    ]
    return check.fail(
      `missing${isSharedPrincipal(principal) ? ` for ${principal}` : ''}: ${formatAcls(missing, registry)}`,
      formatGrantFix(grants, principal, world, survey),
    )
  }
  const unanswered = acls.filter((acl) => findGaps(acl).unknown.length > 0)
  if (unanswered.length > 0) return explainUnreported(check, formatAcls(unanswered, registry), survey)

  const refusal = await findCanaryPolicyRefusal(world, survey, signal)
  if (refusal === null)
    return check.pass(
      toEvidence(acls.length, 'permission'),
      `kdr has all ${acls.length} permissions that it needs to diagnose and repair the cluster`,
    )

  const fix = 'change the cluster policy for new topics (create.topic.policy.class.name) to accept them'
  return check.fail(
    `the cluster refuses topics named ${CANARY_TOPIC_PREFIX}*, and every recovery needs one for its checks: ${refusal}`,
    fix,
  )
}

/** Stands in for the topics of applications, if the cluster has none yet. */
const SAMPLE_TOPIC = 'kdr-doctor-sample'

/** Lists the permissions for the most that a restore or `kdr recover topic` may do to these topics and groups. */
const listFullRestorePermissions = (topics: readonly string[], groups: readonly string[], survey: Survey) => {
  const work = { creates: true, deletes: true, writes: true, reads: true, changesSettings: true }
  // A managed service grants no client permissions on the cluster.
  const onCluster = !isManagedService(survey)
  return listRestorePermissions({
    topics: (topics.some(isUserTopic) ? topics : [...topics, SAMPLE_TOPIC]).map((name) => ({ name, ...work })),
    groups,
    listsGroups: onCluster,
    createsAcls: onCluster,
    setsQuotas: onCluster,
  })
}

const MAX_LISTED_GRANTS = 5

const describePermissions = (permissions: readonly RequiredPermission[]): string => {
  const grants = groupIntoAclGrants(permissions).map(describeAclGrant)
  return compact([...grants.slice(0, MAX_LISTED_GRANTS), grants.length > MAX_LISTED_GRANTS && 'and more']).join('; ')
}

/**
 * Checks that kdr could restore every topic and group that the cluster has now. The check is optional, because a team
 * may give these permissions only to the login that it restores with.
 */
export const checkRestoreAcls = async (
  world: World,
  survey: Survey,
  interrupt: AbortSignal,
): Promise<DoctorFinding> => {
  const check = defineDoctorCheck('restore-rights', 'Permissions for a restore', 'optional')
  if (!survey.partitions.known) return check.unknown('kdr could not list the topics', 'mend the checks above first')

  const { backup, clock } = world.ports
  const signal = clock.deadline(world.surveyTimeout, interrupt)
  const topics = listSurveyedTopicNames(survey).filter((name) => isSelectedForBackup(name, []) && isRestoredTopic(name))
  try {
    const groups = await backup.groupNames(signal)
    const needs = listFullRestorePermissions(topics, groups, survey)
    const asked = unique(needs.flatMap(({ resource, name }) => (resource === 'TOPIC' ? name : [])))
    const authorized = await backup.authorizedOperations(
      [...asked, NAME_WITHOUT_ACL],
      [...groups, NAME_WITHOUT_ACL],
      signal,
    )
    const { missing, unknown } = findPermissionGaps(authorized, needs)
    if (missing.length > 0) {
      const grants = planGrants(authorized, missing)
      return check.fail(
        `a restore and ${nameCommand('recover')} topic would lack ${describePermissions(missing)}`,
        formatGrantFix(grants, authorized.principal, world, survey),
      )
    }
    if (unknown.length > 0) return explainUnreported(check, describePermissions(unknown), survey)
    return check.pass(
      toEvidence(needs.length, 'permission'),
      `kdr may restore the cluster's ${plural(topics.length, 'topic')} and ${plural(groups.length, 'consumer group')}`,
    )
  } catch (error) {
    interrupt.throwIfAborted()
    return explainUnasked(check, error)
  }
}

const { requests, limits } = KDR_POD_RESOURCES
const POD_NEEDS_TEXT =
  `each pod runs as service account ${BACKUP_SERVICE_ACCOUNT}, ` +
  `and asks for ${requests.cpu} CPU and ${requests.memory} of memory, at most ${limits.memory}`
const adviseInstallingWorkers = (): Message =>
  advise`${kdrNext('readiness', 'install', 'workers')} prints the account, its Role and a network policy`

/** Checks whether kdr may run Jobs on Kubernetes, and says what its pods need. Returns no finding elsewhere. */
export const checkJobPermissions = async (
  { env, interruption }: Invocation,
  { settings, ports, surveyTimeout }: World,
): Promise<readonly DoctorFinding[]> => {
  const jobs = await openClusterJobRunner(settings, env)
  if (jobs === null) return []
  const check = defineDoctorCheck('in-cluster', 'Backups and restores in the cluster (--in-cluster)', 'optional')

  try {
    const signal = ports.clock.deadline(surveyTimeout, interruption.signal)
    const [permissions, namespacePolicy] = await Promise.all([jobs.permissions(signal), jobs.policy(signal)])
    const needs = [POD_NEEDS_TEXT, ...describePodPolicy(choosePodPolicy({}, namespacePolicy))].join('; ')
    const missing = listMissingPermissions(permissions)
    const caveat = missing.length === 0 ? '' : ', but it cannot see those that other machines have started'
    if (canRunJobsWithout(missing))
      return [
        check.pass(
          toEvidence(permissions.length - missing.length, 'permission'),
          advise`kdr may run Jobs there${caveat}; ${needs}; ${adviseInstallingWorkers()}`,
        ),
      ]

    const fix = advise`for --in-cluster, ask an administrator to apply this Role and to bind it;
        ${adviseInstallingWorkers()}:\n${renderMissingRoles(missing).trimEnd()}`
    return [check.fail(`${formatMissingPermissions(missing)}; ${needs}`, fix)]
  } catch (error) {
    interruption.signal.throwIfAborted()
    if (!(error instanceof KdrError)) throw error
    return [check.unknown(`could not ask: ${error.message}`, error.hint ?? advise`run ${kdr('doctor')} again`)]
  } finally {
    jobs.close()
  }
}

/** Checks the permissions that a recovery needs on the platform. Returns no finding if it needs none. */
export const checkPlatformPermissions = async (
  { ports, location }: World,
  signal: AbortSignal,
): Promise<readonly DoctorFinding[]> => {
  const ask = (scope: 'everything' | 'operator') => ports.platform.permissions(scope, signal)
  const permissions = (await Promise.all([ask('everything'), ask('operator')])).flat()
  if (permissions.length === 0) return []

  const check = defineDoctorCheck('platform-permission', 'Permissions on the platform', 'required')
  const [first] = permissions
  if (first?.allowed.known === false && permissions.every(({ allowed }) => !allowed.known))
    return [
      check.unknown(
        `could not ask: ${first.allowed.why}`,
        advise`check that the API server answers, then run ${kdr('doctor')} again`,
      ),
    ]

  const missing = listMissingPermissions(permissions)
  // Only the permissions inside a namespace are required. The cluster-wide ones just let kdr see more.
  const missingRequired = filterNamespaced(missing)
  if (missing.length === 0)
    return [
      check.pass(
        toEvidence(permissions.length, 'permission'),
        `kdr has all ${permissions.length} permissions that a recovery needs`,
      ),
    ]

  const toFinding = missingRequired.some(({ allowed }) => isKnownFalse(allowed)) ? check.fail : check.unknown
  const where = missing.some(({ isForApplications }) => isForApplications) ? ' in the namespace of the Role' : ''
  const namespace = missingRequired[0]?.namespace
  const bind = formatKubectlAt(
    { location: { ...location, ...(namespace && { namespace }) } },
    'create rolebinding kdr-missing --role=kdr-missing',
  )
  const fix =
    `ask an administrator to apply this Role and to bind it to kdr's account${where} ` +
    `(${bind} --user=…, or --serviceaccount=…):\n` +
    renderMissingRoles(missing)
  return [{ ...toFinding(formatMissingPermissions(missing), fix), required: missingRequired.length > 0 }]
}

/** Checks the permissions for a backup by sending the same requests. A refused one would make a backup incomplete. */
export const checkBackupAcls = async (
  { ports, surveyTimeout }: World,
  interrupt: AbortSignal,
): Promise<DoctorFinding> => {
  const { backup, clock } = ports
  const signal = clock.deadline(surveyTimeout, interrupt)
  const tryRead = async <T>(what: string, ask: () => Promise<Known<T>>): Promise<string | null> => {
    try {
      const answer = await ask()
      return answer.known ? null : `${what}: ${answer.why}`
    } catch (error) {
      interrupt.throwIfAborted()
      return `${what}: ${errorMessage(error)}`
    }
  }

  const results = await Promise.all([
    tryRead('every topic', async () => (await backup.topics(null, signal)).complete),
    tryRead('ACLs', () => backup.acls(signal)),
    tryRead('quotas', () => backup.quotas(signal)),
    tryRead('SCRAM users', () => backup.scramUsers(signal)),
  ])

  const refusals = results.filter((why) => why !== null)
  const fix =
    'give kdr a login that has READ and DESCRIBE_CONFIGS on all topics, DESCRIBE on all groups, ' +
    'DESCRIBE and DESCRIBE_CONFIGS on the cluster'
  const check = defineDoctorCheck('backup-rights', 'Permissions for a backup', 'optional')
  if (refusals.length > 0) return check.fail(`kdr cannot see ${refusals.join('; ')}`, fix)

  return check.pass(
    toEvidence(results.length, 'list'),
    'kdr can see all topics, ACLs, quotas and users; only a backup shows whether it can read all records',
  )
}
