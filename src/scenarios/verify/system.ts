// Holds the part of `kdr verify` that checks the system: nodes, quorum, partitions, disks, and the services beside
// Kafka. The same checks judge every recovery.
//
// Tests such as the canary are called probes.

import { unique } from '../../collections.ts'
import type { Decision } from '../../engine/task.ts'
import { KdrError } from '../../errors.ts'
import { buildDiagnosisFacts, toCheckOutcome } from '../../judgement/diagnosis/rules.ts'
import { connectFailureRule } from '../../judgement/diagnosis/services.ts'
import {
  failCheck,
  type HealthCheck,
  isFailedOrUnknown,
  joinTruncated,
  unknownCheck,
} from '../../judgement/findings.ts'
import { checkClusterHealth, checkNodeHealth } from '../../judgement/health.ts'
import { describeSplit } from '../../judgement/quorum/split.ts'
import { getQuorumStatus } from '../../judgement/quorum/status.ts'
import { checkRegistryHealth } from '../../judgement/registry-health.ts'
import { applySoftDeletes, getRegistryView } from '../../judgement/schema-registry.ts'
import { advise, type Message } from '../../model/advice.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { isManagedService } from '../../model/capabilities.ts'
import { explainUnread, hasFacts, listAllBrokerIds, listNodesWithRole } from '../../model/facts.ts'
import { known, mapKnown, unknown } from '../../model/known.ts'
import type { SchemaKey } from '../../model/schema-registry.ts'
import { toSchemaKey } from '../../model/schemas/records.ts'
import { isQuorumHidden, STANDARD_ASPECTS, type Survey } from '../../model/survey.ts'
import type { KafkaReader } from '../../ports/kafka.ts'
import { poll } from '../../ports/retry.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { didCanaryPassBroker } from '../../steps/canary.ts'
import type { ProbeFailures } from '../../steps/checks/verify-probes.ts'
import { loadSchemaManifest } from '../../steps/registry/assess.ts'
import { seconds } from '../../units.ts'
import {
  buildVerifyTask,
  mergeVerifyChecks,
  skipVerifyCheck,
  toVerifyChecks,
  type VerifyChecks,
  type VerifyOptions,
  type VerifyPartReport,
  type VerifySetup,
} from './report.ts'

export type KafkaMetadataReader = Pick<KafkaReader, 'metadata' | 'quorum'>

const PROVEN_QUORUM_SOURCE = 'Metadata, after kdr has created a topic'

/**
 * Fills in the state of the quorum for a ZooKeeper cluster of which kdr reaches only the brokers. Brokers answer from
 * memory even if the quorum is lost, so their answers alone prove nothing. A successful canary does, because its topic
 * cannot be created without a quorum and a controller. Returns the survey unchanged if the quorum is already known, or
 * if the canary did not succeed.
 */
const inferQuorumFromCanary = async (now: Survey, kafka: KafkaMetadataReader, signal: AbortSignal): Promise<Survey> => {
  const { canary, coordination, brokers } = now
  const isQuorumKnown = coordination.known && coordination.value.quorum.known
  const isProven = canary.known && canary.value.problem === null && canary.value.received > 0
  if (isQuorumKnown || !isProven || isQuorumHidden(now)) return now
  // Controllers of KRaft answer for themselves.
  if ((await kafka.quorum(null, signal)) !== null) return now

  const view = await kafka.metadata(signal)
  const ids = view.brokers.map(({ id }) => id)
  const proven = <T>(value: T) => known(value, PROVEN_QUORUM_SOURCE)
  return {
    ...now,
    coordination: proven({
      kind: 'zookeeper',
      servers: [],
      quorum: proven(true),
      clusterId: proven(view.clusterId),
      brokerIds: proven(ids),
      controller: proven(view.controllerId < 0 ? null : view.controllerId),
      migrating: unknown('no ZooKeeper server is configured', 'configuration'),
    }),
    partitions: view.complete.known ? proven(view.partitions) : unknown(view.complete.why, view.complete.by),
    brokers: mapKnown(brokers, (all) =>
      all.map((broker) => ({ ...broker, registered: proven(ids.includes(broker.id)) })),
    ),
  }
}

/** Adds to an unknown check the reason why its probe did not run, which is more useful than "no result". */
const withUnknownReason = (check: HealthCheck, why: Message | undefined): HealthCheck =>
  check.result === 'UNKNOWN' && why !== undefined ? { ...check, detail: advise`not known: ${why}` } : check

/** Turns a failed canary into UNKNOWN if kdr may not write. It has then tested nothing, and the brokers may be well. */
const downgradeIfUnauthorized = ({ canary }: Survey, check: HealthCheck): HealthCheck =>
  check.id === 'canary' && check.result === 'FAIL' && canary.known && canary.value.denied === true
    ? { ...check, result: 'UNKNOWN', detail: advise`not known: ${check.detail}` }
    : check

const TOPIC_KEPT_NOTE = 'the topic of kdr stays, because these brokers do not delete topics'
/** Adds a note to the canary's check if kdr could not delete its topic. */
const withLeftoverNote = ({ canary }: Survey, check: HealthCheck): HealthCheck =>
  check.id === 'canary' && canary.known && canary.value.left === true
    ? { ...check, detail: advise`${check.detail}; ${TOPIC_KEPT_NOTE}` }
    : check

/** Fails the canary unless a record passed through every broker, even one that was not live when it was sent. */
const requireEveryBroker = (now: Survey, check: HealthCheck): HealthCheck => {
  // A managed service places the canary's partitions itself, so some brokers may lead none.
  if (check.id !== 'canary' || check.result !== 'PASS' || isManagedService(now)) return check
  if (!hasFacts(now, 'brokers')) return { ...check, ...unknownCheck(explainUnread(now, 'brokers').unknown) }
  const untestedBrokers = listAllBrokerIds(now).filter((id) => !didCanaryPassBroker(now, id))
  if (untestedBrokers.length === 0) return check
  return { ...check, ...failCheck(`no canary record came back through ${nameBrokers(untestedBrokers)}`) }
}

/** Fails the quorum check for a split, or if a node runs but takes no part. The next failure would end the quorum. */
const requireEveryVoter = (now: Survey, check: HealthCheck): HealthCheck => {
  const [quorum, split] = [getQuorumStatus(now), describeSplit(now)]
  if (check.id === 'quorum' && split !== null) return { ...check, ...failCheck(split) }
  if (check.id !== 'quorum' || check.result !== 'PASS' || !quorum.known) return check
  const idle = quorum.value.members
    .filter(({ state, serves }) => state === 'running' && serves === false)
    .map(({ name }) => name)
  return idle.length === 0
    ? check
    : { ...check, result: 'FAIL', detail: `${joinTruncated(idle)} runs, but takes no part in the quorum` }
}

/** Checks the Schema Registry, if there is one. `expected` lists the schemas that it must have. */
const checkRegistryService = (
  now: Survey,
  expected: readonly SchemaKey[],
  probeFailures: ProbeFailures,
  { platform: hasPlatform, schemas }: Pick<VerifyOptions, 'platform' | 'schemas'>,
): VerifyChecks => {
  const view = getRegistryView(now)
  if (now.registry.known && view === null)
    return skipVerifyCheck(
      'Schema Registry',
      hasPlatform ? 'the cluster has none' : 'not configured: set schemaRegistry.urls',
    )
  // A schema that was soft-deleted after the list was saved does not count as lost.
  const current = view?.stored.known === true ? applySoftDeletes(expected, view.stored.value.keys) : expected
  // A baseline lists the schemas of the topic, also those that the registry hides from kdr's login.
  const mustServe = schemas === null ? [] : current
  const checks = checkRegistryHealth(now, current, { judgesRecords: true, mustServe }).map((check) =>
    check.id === 'registry-proof' ? withUnknownReason(check, probeFailures.get('probe-registry')) : check,
  )
  // kdr cannot read the stored schemas of a `standalone` registry, so it skips the checks that need them.
  if (view?.standalone !== true) return { checks, notChecked: [] }
  return {
    checks: checks.filter(({ id }) => id !== 'registry-schemas' && id !== 'registry-dependencies'),
    notChecked: [{ what: 'Stored schemas', why: 'kdr can read only those of Confluent Schema Registry' }],
  }
}

/** Lists the connectors that the Connect workers report. Returns null if no worker could tell. */
const listConnectorNames = ({ connect }: Survey): readonly string[] | null => {
  const reported = (connect.known ? (connect.value ?? []) : []).flatMap(({ connectors }) =>
    connectors.known ? [connectors.value] : [],
  )
  return reported.length === 0 ? null : unique(reported.flat().map(({ name }) => name)).sort()
}

/** Checks Kafka Connect, if there is one. `expected` lists the connectors that an earlier verification has saved. */
const checkConnectService = (now: Survey, hasPlatform: boolean, expected: readonly string[]): VerifyChecks => {
  if (now.connect.known) {
    const workers = now.connect.value
    if (workers === null) return skipVerifyCheck('Kafka Connect', 'connect.urls is empty in the configuration')
    const hasNoNode = hasFacts(now, 'members') ? listNodesWithRole(now, 'connect').length === 0 : !hasPlatform
    if (workers.length === 0 && hasNoNode)
      return skipVerifyCheck('Kafka Connect', hasPlatform ? 'the cluster has none' : 'not configured: set connect.urls')
  }

  const answer = connectFailureRule.evaluate(buildDiagnosisFacts(now, {}))
  const present = listConnectorNames(now)
  const missing = present === null ? [] : expected.filter((name) => !present.includes(name))
  // If the diagnosis finds no failure of Connect (`holds` is false), a missing connector still fails the check.
  const outcome =
    answer.holds === false && missing.length > 0
      ? failCheck(`the baseline also has ${joinTruncated(missing)}`)
      : toCheckOutcome(answer)
  return toVerifyChecks({
    id: 'connect',
    title: 'Every connector and every task runs',
    source: answer.evidence[0]?.source ?? 'Connect',
    ...outcome,
  })
}

/** Runs all checks of the system on one survey. `expected` lists the schemas that the registry must have. */
const checkSystem = (
  now: Survey,
  { thresholds, platform, baseline, schemas }: VerifyOptions,
  expected: readonly SchemaKey[],
  probeFailures: ProbeFailures,
): VerifyChecks => {
  const nodes = platform
    ? toVerifyChecks(...checkNodeHealth(now, thresholds.uptime))
    : skipVerifyCheck('Nodes', 'kdr reaches only Kafka here: set platform in the configuration')
  const kafka = checkClusterHealth(now, thresholds).map((check) =>
    check.id === 'canary' || check.id === 'canary-time'
      ? withLeftoverNote(
          now,
          downgradeIfUnauthorized(now, requireEveryBroker(now, withUnknownReason(check, probeFailures.get('canary')))),
        )
      : requireEveryVoter(now, check),
  )
  const services = [
    checkRegistryService(now, expected, probeFailures, { platform, schemas }),
    checkConnectService(now, platform, baseline?.connectors ?? []),
  ]
  return mergeVerifyChecks(nodes, toVerifyChecks(...kafka), ...services)
}

// The system is checked up to three times, and only problems that last count. Right after a probe, its topic is still
// being deleted, and a busy broker may answer late.

const MAX_SYSTEM_CHECK_ATTEMPTS = 3
const SYSTEM_CHECK_RETRY_INTERVAL_MS = seconds(2)
const QUORUM_PROOF_TIMEOUT_MS = seconds(20)

/** The schemas of the operator's manifest, or those that an earlier verification has kept. */
const loadExpectedSchemas = async (
  world: ReadWorld,
  { schemas, baseline }: VerifyOptions,
): Promise<readonly SchemaKey[]> => {
  if (schemas === null) return baseline?.schemas ?? []
  const manifest = await loadSchemaManifest(world, schemas)
  if ('blocked' in manifest) throw new KdrError(manifest.blocked, { code: 'bad-manifest', exit: 'usage' })
  return manifest.versions.map(toSchemaKey)
}

/** Builds the step that judges the system, and records which schemas and connectors the cluster has. */
export const verifySystem = (
  options: VerifySetup,
  kafka: KafkaMetadataReader,
  probeFailures: ProbeFailures,
): Decision<VerifyPartReport> =>
  buildVerifyTask('system', options, {
    title: 'Check nodes, quorum, partitions, disks and services',
    why: 'Every pod can be ready while partitions lack replicas, tasks have failed, or a disk is almost full.',
    budget: { expected: seconds(10) },
    judge: async (world) => {
      const expected = await loadExpectedSchemas(world, options)
      const judgeOnce = async () => {
        const survey = await world.survey([...STANDARD_ASPECTS, 'schemas', 'first-records'])
        const now = options.platform
          ? survey
          : await inferQuorumFromCanary(survey, kafka, world.clock.deadline(QUORUM_PROOF_TIMEOUT_MS)).catch(
              () => survey,
            )
        const stored = getRegistryView(now)?.stored
        const inventory = {
          schemas: stored?.known === true ? stored.value.keys : null,
          connectors: listConnectorNames(now),
        }
        return { now, ...checkSystem(now, options, expected, probeFailures), inventory }
      }
      return poll(world.clock, judgeOnce, {
        until: ({ checks }) => !checks.some(isFailedOrUnknown),
        every: SYSTEM_CHECK_RETRY_INTERVAL_MS,
        attempts: MAX_SYSTEM_CHECK_ATTEMPTS,
      })
    },
  })
