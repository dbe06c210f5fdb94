// The checks of the system: nodes, quorum, partitions, disks, and the services beside Kafka. The same functions judge every recovery.

import { few } from '../../judgement/diagnosis/evidence.ts'
import { factsOf, outcomeOf } from '../../judgement/diagnosis/rows.ts'
import { connectFails } from '../../judgement/diagnosis/service-rows.ts'
import type { Check } from '../../judgement/health/check.ts'
import type { Graded } from '../../judgement/health/graded.ts'
import { checkHealth } from '../../judgement/health/health.ts'
import { checkNodes } from '../../judgement/health/nodes.ts'
import { agedBy, registryOf } from '../../judgement/health/registry.ts'
import { checkRegistryHealth } from '../../judgement/health/registry-health.ts'
import { quorumOf } from '../../judgement/quorum/quorum.ts'
import type { SchemaKey } from '../../model/schemas.ts'
import type { Survey } from '../../model/survey.ts'
import { canaryThrough } from '../../steps/checks/canary.ts'
import type { Unable } from '../../steps/checks/reported.ts'
import type { PartReport, VerifyOptions } from './options.ts'

interface Found {
  readonly checks: readonly Graded[]
  readonly notChecked: PartReport['notChecked']
}

/** The reason why a probe did not run says more than that it has no result. */
const explained = (check: Check, why: string | undefined): Check =>
  check.result === 'UNKNOWN' && why !== undefined ? { ...check, detail: `not known: ${why}` } : check

/** Without the permission to write, kdr has tested nothing: the brokers may be well. */
const unlessRefused = (check: Check): Check =>
  check.result === 'FAIL' && /AUTHORIZATION_FAILED/.test(check.detail) ? { ...check, result: 'UNKNOWN', detail: `not known: ${check.detail}` } : check

const STAYS = 'the topic of kdr stays, because these brokers do not delete topics'
const withRest = ({ canary }: Survey, check: Check): Check =>
  check.id === 'canary' && canary.known && canary.value.left === true ? { ...check, detail: `${check.detail}; ${STAYS}` } : check

/** Every broker must pass a record, also one that did not count as live when the canary was sent. */
const throughAll = (now: Survey, check: Check): Check => {
  const silent = (now.brokers.known ? now.brokers.value : []).map(({ id }) => id).filter((id) => !canaryThrough(now, id))
  return check.id !== 'canary' || check.result !== 'PASS' || silent.length === 0
    ? check
    : { ...check, result: 'FAIL', detail: `no canary record came back through broker ${few(silent)}` }
}

/** A node of the quorum may run and take no part in it: the next failure then ends the quorum. */
const withVoters = (now: Survey, check: Check): Check => {
  const quorum = quorumOf(now)
  if (check.id !== 'quorum' || check.result !== 'PASS' || !quorum.known) return check
  const idle = quorum.value.members.filter(({ state, serves }) => state === 'running' && serves === false).map(({ name }) => name)
  return idle.length === 0 ? check : { ...check, result: 'FAIL', detail: `${few(idle)} runs, but takes no part in the quorum` }
}

const NOT_CONFIGURED = 'not configured'

const registry = (now: Survey, expected: readonly SchemaKey[], unable: Unable, platform: boolean): Found => {
  const what = 'Schema Registry'
  const view = registryOf(now)
  if (now.registry.known && view === null)
    return { checks: [], notChecked: [{ what, why: platform ? 'the cluster has none' : `${NOT_CONFIGURED}: set schemaRegistry.urls` }] }
  const wanted = view?.stored.known === true ? agedBy(expected, view.stored.value.keys) : expected
  const checks = checkRegistryHealth(now, wanted).map((check) => (check.id === 'registry-proof' ? explained(check, unable.get('probe-registry')) : check))
  if (view?.standalone !== true) return { checks, notChecked: [] }
  return {
    checks: checks.filter(({ id }) => id !== 'registry-schemas' && id !== 'registry-dependencies'),
    notChecked: [{ what: 'Stored schemas', why: 'kdr can read only those of Confluent Schema Registry' }],
  }
}

/** Every worker lists all connectors of its group. null: none could tell. */
export const connectorsIn = ({ connect: seen }: Survey): readonly string[] | null => {
  const told = (seen.known ? (seen.value ?? []) : []).flatMap(({ connectors }) => (connectors.known ? [connectors.value] : []))
  return told.length === 0 ? null : [...new Set(told.flat().map(({ name }) => name))].sort()
}

const connect = (now: Survey, platform: boolean, expected: readonly string[]): Found => {
  const what = 'Kafka Connect'
  if (now.connect.known) {
    const workers = now.connect.value
    const expected = now.members.known && now.members.value.some(({ roles }) => roles.includes('connect'))
    if (workers === null) return { checks: [], notChecked: [{ what, why: 'connect.urls is empty in the configuration' }] }
    if (workers.length === 0 && !expected)
      return { checks: [], notChecked: [{ what, why: platform ? 'the cluster has none' : `${NOT_CONFIGURED}: set connect.urls` }] }
  }
  const answer = connectFails.ask(factsOf(now, {}))
  const { holds, evidence } = answer
  const row = { id: 'connect', title: 'Every connector and every task runs', source: evidence[0]?.source ?? 'Connect' }
  const there = connectorsIn(now)
  const missing = there === null ? [] : expected.filter((name) => !there.includes(name))
  if (holds === false && missing.length > 0) return { checks: [{ ...row, result: 'FAIL', detail: `the baseline also has ${few(missing)}` }], notChecked: [] }
  return { checks: [{ ...row, ...outcomeOf(answer) }], notChecked: [] }
}

/** `expected`: schemas that the registry must have. */
export const checkSystem = (now: Survey, { thresholds, platform, baseline }: VerifyOptions, expected: readonly SchemaKey[], unable: Unable): Found => {
  const nodes: Found = platform
    ? { checks: checkNodes(now, thresholds.uptime), notChecked: [] }
    : { checks: [], notChecked: [{ what: 'Nodes', why: 'kdr reaches only Kafka here: set platform in the configuration' }] }
  const kafka = checkHealth(now, thresholds).map((check) =>
    check.id.startsWith('canary') ? withRest(now, unlessRefused(throughAll(now, explained(check, unable.get('canary'))))) : withVoters(now, check),
  )
  const parts = [nodes, { checks: kafka, notChecked: [] }, registry(now, expected, unable, platform), connect(now, platform, baseline?.connectors ?? [])]
  return { checks: parts.flatMap(({ checks }) => checks), notChecked: parts.flatMap(({ notChecked }) => notChecked) }
}
