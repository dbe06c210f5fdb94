// Holds what the three parts of `kdr verify` share: the options, the report of each part, the commands with which a
// person can repeat each check, and the step that journals a part's report.

import { type Decision, decide } from '../../engine/task.ts'
import { listSizeOmissions } from '../../judgement/diagnosis/diagnose.ts'
import {
  computeOverallGrade,
  DEFAULT_HEALTH_THRESHOLDS,
  describeChecksWithGrade,
  type GradedCheck,
  type HealthThresholds,
} from '../../judgement/findings.ts'
import type { GroupLag, LoadTestResult, SpeedThresholds } from '../../judgement/performance.ts'
import { getRegistryView } from '../../judgement/schema-registry.ts'
import { advise, type Message } from '../../model/advice.ts'
import { shellQuote } from '../../model/escaping.ts'
import { DEFAULT_IGNORED_GROUPS } from '../../model/group-progress.ts'
import { listGroupTools } from '../../model/kafka-tools.ts'
import { valueForDisplay } from '../../model/known.ts'
import type { SchemaKey } from '../../model/schema-registry.ts'
import type { Survey } from '../../model/survey.ts'
import type { PlatformCommands } from '../../ports/platform.ts'
import type { ReadWorld } from '../../ports/world.ts'
import type { LoadTestLimits } from '../../steps/checks/verify-probes.ts'
import type { SchemaManifestFile } from '../../steps/registry/assess.ts'
import { type Millis, minutes, plural, seconds } from '../../units.ts'
import type { ClusterFindings } from '../shared/diagnose.ts'
import type { RebuildOptions } from '../shared/scenario.ts'
import { checkData } from './data.ts'
import { addDiagnosis, diagnoseLasting } from './diagnosis.ts'
import type { VerifyPart } from './id.ts'

interface VerifyThresholds extends HealthThresholds, SpeedThresholds {
  /** How long every node must have run without a restart. */
  readonly uptime: Millis
  /** The time between two samples of consumer lag. */
  readonly lagInterval: Millis
  /** Globs of groups whose lag does not matter. */
  readonly ignoreGroups: readonly string[]
  /** Globs of groups that work without members. */
  readonly memberlessGroups: readonly string[]
}

export const DEFAULT_VERIFY_THRESHOLDS: VerifyThresholds = {
  ...DEFAULT_HEALTH_THRESHOLDS,
  uptime: minutes(10),
  lagInterval: seconds(10),
  throughput: 0.8,
  slowdown: 1.5,
  // By default, ignore the groups that Kafka's console consumer makes up for each call and leaves behind.
  ignoreGroups: DEFAULT_IGNORED_GROUPS,
  memberlessGroups: [],
}

/**
 * The schemas and connectors that the healthy cluster had, and that a recovery must bring back. A field is null if it
 * is not known.
 */
interface ServiceInventory {
  readonly schemas: readonly SchemaKey[] | null
  /** Names of the connectors. */
  readonly connectors: readonly string[] | null
}

export interface VerifyOptions {
  readonly parts: readonly VerifyPart[]
  readonly thresholds: VerifyThresholds
  /** Whether kdr has a platform. Without one, it reaches only Kafka and sees no nodes. */
  readonly platform: boolean
  /** The manifest that the registry must match. */
  readonly schemas: SchemaManifestFile | null
  readonly applications: RebuildOptions['applications']
  readonly event: RebuildOptions['event']
  /** The results that an earlier verification has saved for comparison, or null if there are none. */
  readonly baseline: ({ readonly load: LoadTestResult } & ServiceInventory) | null
  /** The limits of the load test, or null if no load is sent. */
  readonly load: LoadTestLimits | null
}

export interface ReportedCheck extends GradedCheck {
  /** How a person would check the same. */
  readonly commands: readonly string[]
}

/** A check that does not apply, because the cluster lacks the service or it is not configured. It has no result. */
interface SkippedCheck {
  readonly what: string
  readonly why: string
}

export interface VerifyPartReport {
  readonly part: VerifyPart
  readonly checks: readonly ReportedCheck[]
  readonly notChecked: readonly SkippedCheck[]
  /** The schemas and connectors that the cluster has now. It is null except in the system part. */
  readonly inventory: ServiceInventory | null
  /** How far behind each consumer group is. It is empty except in the application part. */
  readonly groups: readonly GroupLag[]
  /** The result of the load test. It is null except in the performance part, and if no load was sent. */
  readonly load: LoadTestResult | null
}

// How a person would check the same, with the tools of Kafka and of the platform.

interface ManualCheckInput {
  readonly now: Survey
  readonly hasStreamsGroups?: boolean | undefined
  readonly commands: PlatformCommands
  readonly options: VerifyOptions
}

type ManualCheck = (input: ManualCheckInput) => readonly string[]

const kafkaToolCheck =
  (tool: string, ...args: readonly string[]): ManualCheck =>
  ({ commands }) => [commands.kafka(tool, args)]

const formatCurl = (url: string): string => `curl -i ${shellQuote(url)}`

const listNodesCheck: ManualCheck = ({ commands }) => [commands.list()]
const describeTopicsCheck = (...which: readonly string[]): ManualCheck =>
  kafkaToolCheck('kafka-topics', '--describe', ...which)
const registryCheck: ManualCheck = ({ now }) =>
  (getRegistryView(now)?.instances ?? []).map(({ url }) => formatCurl(`${url}/subjects`))
const quorumCheck: ManualCheck = ({ now, commands }) =>
  now.coordination.known && now.coordination.value.kind === 'kraft'
    ? [commands.kafka('kafka-metadata-quorum', ['describe', '--status'])]
    : [commands.kafka('zookeeper-shell', ['get', '/controller'])]
/** The topic that the commands for a test by hand create, write to, and delete. */
const MANUAL_TEST_TOPIC = 'test-by-hand'
const withTestTopic =
  (command: (commands: PlatformCommands) => string): ManualCheck =>
  ({ commands }) => [
    commands.kafka('kafka-topics', ['--create', '--if-not-exists', '--topic', MANUAL_TEST_TOPIC]),
    command(commands),
    commands.kafka('kafka-topics', ['--delete', '--topic', MANUAL_TEST_TOPIC]),
  ]
const canaryCheck = withTestTopic((commands) =>
  commands.kafka('kafka-console-producer', ['--topic', MANUAL_TEST_TOPIC, '--producer-property', 'acks=all'], ['test']),
)
const groupToolCheck =
  (...args: readonly string[]): ManualCheck =>
  ({ hasStreamsGroups = false, commands }) =>
    listGroupTools(hasStreamsGroups).map((tool) => commands.kafka(tool, args))
const groupsCheck = groupToolCheck('--describe', '--all-groups')
const PERF_TEST_ARGS = ['--num-records', '100000', '--record-size', '1024', '--throughput', '-1']
const loadCheck = withTestTopic((commands) =>
  commands.kafka('kafka-producer-perf-test', [
    '--topic',
    MANUAL_TEST_TOPIC,
    ...PERF_TEST_ARGS,
    '--producer-props',
    'acks=all',
  ]),
)

/** The commands with which a person can repeat each check, by the id of the check. */
const MANUAL_CHECKS: Readonly<Record<string, ManualCheck>> = {
  nodes: listNodesCheck,
  uptime: listNodesCheck,
  'brokers-registered': kafkaToolCheck('kafka-broker-api-versions'),
  'cluster-id': quorumCheck,
  quorum: quorumCheck,
  leaderless: describeTopicsCheck('--unavailable-partitions'),
  'under-min-isr': describeTopicsCheck('--under-min-isr-partitions'),
  'under-replicated': describeTopicsCheck('--under-replicated-partitions'),
  'internal-topics': describeTopicsCheck('--topic', '__consumer_offsets'),
  'leader-balance': describeTopicsCheck(),
  disk: kafkaToolCheck('kafka-log-dirs', '--describe'),
  'log-dirs': kafkaToolCheck('kafka-log-dirs', '--describe'),
  'log-starts': kafkaToolCheck('kafka-get-offsets', '--time', 'earliest'),
  advertised: kafkaToolCheck('kafka-broker-api-versions'),
  'restore-finished': (input) => [
    ...describeTopicsCheck('--topics-with-overrides')(input),
    ...kafkaToolCheck('kafka-acls', '--list')(input),
  ],
  'stored-data': describeTopicsCheck(),
  'orphaned-folders': describeTopicsCheck(),
  'registry-memory': registryCheck,
  canary: canaryCheck,
  'canary-time': canaryCheck,
  'registry-answers': registryCheck,
  'registry-dependencies': ({ now, commands }) => [
    commands.kafka('kafka-topics', ['--describe', '--topic', getRegistryView(now)?.topic ?? '_schemas']),
  ],
  'registry-schemas': registryCheck,
  'registry-proof': registryCheck,
  connect: ({ now }) =>
    (valueForDisplay(now.connect, null) ?? []).map(({ member: node }) =>
      formatCurl(`${node.startsWith('http') ? node : `http://${node}:8083`}/connectors?expand=status`),
    ),
  applications: ({ options }) => options.applications.flatMap(({ health }) => health).map(formatCurl),
  event: ({ options: { event } }) =>
    event === null ? [] : [`curl -i -H 'content-type: application/json' -d '{"id":"test-1"}' ${shellQuote(event.url)}`],
  'group-coordinators': groupsCheck,
  'group-offsets': groupsCheck,
  'group-state': groupToolCheck('--list', '--state'),
  lag: groupsCheck,
  services: listNodesCheck,
  throughput: loadCheck,
  latency: loadCheck,
}

export const listManualCommands = (id: string, input: ManualCheckInput): readonly string[] =>
  MANUAL_CHECKS[id]?.(input) ?? []

// Each part of the verification is one step whose result is journalled. So the journal has all checks with their
// evidence, and the command line prints them from there.

export interface VerifyChecks {
  readonly checks: readonly GradedCheck[]
  readonly notChecked: readonly SkippedCheck[]
}

export const toVerifyChecks = (...checks: readonly GradedCheck[]): VerifyChecks => ({ checks, notChecked: [] })
export const skipVerifyCheck = (what: string, why: string): VerifyChecks => ({
  checks: [],
  notChecked: [{ what, why }],
})
export const mergeVerifyChecks = (...parts: readonly VerifyChecks[]): VerifyChecks => ({
  checks: parts.flatMap(({ checks }) => checks),
  notChecked: parts.flatMap(({ notChecked }) => notChecked),
})

interface VerifyPartFindings extends VerifyChecks {
  readonly now: Survey
  readonly hasStreamsGroups?: boolean | undefined
  /** Commands for people, by the id of the check, where they depend on more than the survey. */
  readonly manualCommands?: ReadonlyMap<string, readonly string[]>
}

interface VerifyTaskSpec {
  readonly title: string
  readonly why: string
  readonly budget: { readonly expected: Millis; readonly deadline?: Millis }
  readonly judge: (
    world: ReadWorld,
  ) => Promise<VerifyPartFindings & Partial<Pick<VerifyPartReport, 'inventory' | 'groups' | 'load'>>>
}

export const summarizeChecks = (checks: readonly GradedCheck[]): Message => {
  const grade = computeOverallGrade(checks)
  const passed = checks.filter(({ result }) => result === 'PASS').length
  if (grade === 'PASS') return `${plural(passed, 'check')} passed`
  return advise`${grade}: ${describeChecksWithGrade(checks, grade) || 'there was nothing to check'}`
}

/** The id of the step that has the report of this part. */
export const getVerifyTaskId = (part: VerifyPart): string => `judge-${part}`

/** The options of a verification, and the operation that diagnoses its cluster. */
export interface VerifySetup extends VerifyOptions {
  readonly diagnose: (now: Survey) => Promise<ClusterFindings>
}

/** Builds the step of one part. It runs `judge`, adds the commands for a check by hand, and journals the report. */
export const buildVerifyTask = (
  part: VerifyPart,
  options: VerifySetup,
  { title, why, budget, judge }: VerifyTaskSpec,
): Decision<VerifyPartReport> =>
  decide<VerifyPartReport>({
    id: getVerifyTaskId(part),
    title,
    why,
    budget,
    resolve: async (world) => {
      const judged = await judge(world)
      const { now, checks, notChecked, manualCommands, inventory = null, groups = [], load = null } = judged
      const input = { now, commands: world.platform.commands, options, hasStreamsGroups: judged.hasStreamsGroups }
      const found = part === options.parts[0] ? await diagnoseLasting(world, options.diagnose, checks) : null
      const ofData = found === null ? [] : checkData(found)
      // The checks of the data belong to the system. Another part shows them only if they find something.
      const shown = ofData.filter(({ result }) => part === 'system' || (result !== 'PASS' && result !== 'NOT_CHECKED'))
      const all = [...checks, ...shown]
      const reported = (found && part === 'system' ? addDiagnosis(all, found) : all).map((check) => ({
        ...check,
        commands: manualCommands?.get(check.id) ?? listManualCommands(check.id, input),
      }))
      const omitted = found && part === 'system' ? listSizeOmissions(found.survey) : []
      return { target: { part, checks: reported, notChecked: [...notChecked, ...omitted], inventory, groups, load } }
    },
    preview: () => title.toLowerCase(),
    summary: ({ checks }) => summarizeChecks(checks),
  })

/** The checks whose title says everything when they pass. Other checks may add a measurement or a reservation. */
const ROUTINE_CHECK_IDS: ReadonlySet<string> = new Set([
  'nodes',
  'uptime',
  'brokers-registered',
  'cluster-id',
  'quorum',
  'leaderless',
  'under-min-isr',
  'under-replicated',
  'internal-topics',
  'leader-balance',
  'log-dirs',
  'advertised',
  'canary-time',
  'restore-finished',
  'registry-answers',
  'registry-dependencies',
  'services',
  'group-offsets',
  'group-state',
])

/** Whether the check has passed with nothing that the operator must know. */
export const isRoutineCheck = ({ id, result }: ReportedCheck): boolean => result === 'PASS' && ROUTINE_CHECK_IDS.has(id)
