// Checks whether kdr could still log in to Kafka after a complete loss, for `kdr doctor` and `kdr readiness`. A rebuilt
// cluster is empty, so a login that depends on stored users or ACLs would no longer work. This file tries the login
// (`rebuildLogin` of the configuration, or else the usual one) on the running cluster, and changes nothing.
import { errorMessage } from '../../errors.ts'
import { findOperator } from '../../judgement/operator.ts'
import {
  judgeRebuildLogin,
  type LoginFacts,
  type RebuildLoginVerdict,
  SAMPLE_NEW_TOPIC,
} from '../../judgement/rebuild-login.ts'
import { isManagedService } from '../../model/capabilities.ts'
import { hasFacts } from '../../model/facts.ts'
import { type Known, toUnknownCode } from '../../model/known.ts'
import type { Survey } from '../../model/survey.ts'
import type { World } from '../../operations/world.ts'
import type { AclOperations } from '../../ports/kafka-backup.ts'
import type { Invocation } from '../invocation.ts'
import { withWorld } from '../wiring/world.ts'

const requireOperations = (operations: Known<AclOperations> | undefined): AclOperations => {
  if (operations?.known === true) return operations.value
  throw new Error(operations?.why ?? 'the brokers did not report its permissions')
}

const readLoginFacts = async (
  { ports, settings, surveyTimeout }: World,
  interrupt: AbortSignal,
): Promise<LoginFacts> => {
  const signal = ports.clock.deadline(surveyTimeout, interrupt)
  const [acls, { principal, cluster, topics }] = await Promise.all([
    ports.backup.acls(signal),
    ports.backup.authorizedOperations([SAMPLE_NEW_TOPIC], [], signal),
  ])
  return {
    principal,
    mechanism: settings.sasl?.mechanism ?? null,
    acls,
    onCluster: requireOperations(cluster),
    onTopic: requireOperations(topics.get(SAMPLE_NEW_TOPIC)),
  }
}

/** Whether the cluster has no ACLs and accepts kdr without SASL. It then has no login that could be lost. */
const isOpenCluster = ({ acls, mechanism, onCluster }: LoginFacts): boolean =>
  mechanism === null && acls.known && acls.value.length === 0 && onCluster.has('ALTER')

/**
 * Checks whether the login of a rebuild would work on an empty cluster. Returns null if no broker answers, or if the
 * question does not arise: the cluster is open to everyone, a managed service keeps the logins, or a Kubernetes
 * operator creates them again.
 */
export const checkRebuildLogin = async (
  invocation: Invocation,
  world: World,
  survey: Survey,
): Promise<RebuildLoginVerdict | null> => {
  const { signal } = invocation.interruption
  const hasRebuildLogin = world.settings.withRebuildLogin !== undefined
  if (!survey.clusterId.known || isManagedService(survey)) return null
  if (hasFacts(survey, 'members') && findOperator(survey) !== null && !hasRebuildLogin) return null

  try {
    const facts = hasRebuildLogin
      ? await withWorld({ ...invocation, usesRebuildLogin: true }, 'read', (rebuildWorld) =>
          readLoginFacts(rebuildWorld, signal),
        )
      : await readLoginFacts(world, signal)
    return isOpenCluster(facts) && !hasRebuildLogin ? null : judgeRebuildLogin(facts, survey)
  } catch (error) {
    signal.throwIfAborted()
    const login = hasRebuildLogin ? 'rebuildLogin' : 'its login'
    return toUnknownCode(error) === 'login-refused'
      ? { state: 'lost', because: `the brokers refuse ${login} even now: ${errorMessage(error)}` }
      : { state: 'unknown', because: `kdr could not try ${login} on this machine: ${errorMessage(error)}` }
  }
}
