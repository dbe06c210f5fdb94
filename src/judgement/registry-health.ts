// Checks whether the schema registry is healthy, in addition to the checks of every cluster. UNKNOWN never becomes
// PASS.

import { compact } from '../collections.ts'
import { toEvidence } from '../model/evidence.ts'
import {
  describeSchemaVersion,
  type RecordSchemaCheck,
  type RegistryProbeResult,
  type RegistryView,
  type SchemaKey,
} from '../model/schema-registry.ts'
import type { Survey } from '../model/survey.ts'
import { plural } from '../units.ts'
import {
  type CheckOutcome,
  failCheck,
  type HealthCheck,
  joinTruncated,
  passCheck,
  skipCheck,
  unknownCheck,
} from './findings.ts'
import {
  describeRepeatedIds,
  describeStaleness,
  explainDifferingLists,
  findDependencyProblem,
  findRegistryLeaderProblem,
  getRegistryView,
  listLostSchemas,
  subtractSchemas,
} from './schema-registry.ts'

export const describeServingInstances = ({ instances: { length } }: RegistryView): string =>
  length === 1 ? 'the instance answers and leads' : `${length} instances answer, one of them leads`

const checkInstancesAnswer = (now: Survey): CheckOutcome => {
  const view = getRegistryView(now)
  if (view === null) return unknownCheck(now.registry.known ? 'no registry' : now.registry.why)
  const down = view.instances.filter(({ reads }) => reads.known && !reads.value).map(({ url }) => url)
  if (down.length > 0) return failCheck(`${joinTruncated(down)} does not answer`)

  const unreadable = view.instances.filter(({ reads }) => !reads.known).map(({ url }) => url)
  if (unreadable.length > 0 || view.instances.length === 0)
    return unknownCheck(joinTruncated(unreadable) || 'no instance')

  const problem = findRegistryLeaderProblem(view)
  if (!problem.known) return unknownCheck('the leader of the registry')
  if (problem.value !== null) return failCheck(problem.value)
  return passCheck(toEvidence(view.instances.length, 'instance'), describeServingInstances(view))
}

const judgeRegistryDependencies = (now: Survey): CheckOutcome => {
  const problem = findDependencyProblem(now)
  if (problem !== null) return problem.lacksData ? unknownCheck(problem.because) : failCheck(problem.because)
  const topic = getRegistryView(now)?.topic
  const rows = now.partitions.known && topic !== undefined ? [...now.partitions.value.rowsOf(topic)] : []
  const none = skipCheck('this registry has no topic that kdr knows')
  return passCheck(toEvidence(rows.length, 'partition'), 'the topic and the group of the registry are healthy', none)
}

interface RegistryHealthOptions {
  /** Whether undecodable records fail a check. A recovery cannot repair them, and reports them at its end instead. */
  readonly judgesRecords?: boolean
  /** Whether another step compares the schemas with a backup. */
  readonly hasBackup?: boolean
  /** The schemas that no instance may hide, such as the restored ones. By default, these are all of the topic. */
  readonly mustServe?: readonly SchemaKey[]
}

/** Checks that the topic has the expected schemas, and compares every instance with the topic. */
const checkSchemasComplete = (
  now: Survey,
  expected: readonly SchemaKey[],
  { hasBackup, mustServe, judgesRecords }: RegistryHealthOptions,
): CheckOutcome => {
  const view = getRegistryView(now)
  if (view === null) return unknownCheck('the registry')
  if (!view.stored.known) return unknownCheck(`${view.topic}: ${view.stored.why}`)

  const repeatedIds = judgesRecords ? describeRepeatedIds(view) : null
  if (repeatedIds !== null) return failCheck(repeatedIds)

  const stored = view.stored.value.keys
  const mayHide = subtractSchemas(stored, mustServe ?? stored)
  const differences: string[] = []
  for (const { url, held, behindPeers } of view.instances) {
    if (behindPeers) return failCheck(`${url} ${describeStaleness(view, behindPeers)}`)
    if (!held.known) return unknownCheck(`the schemas of ${url}: ${held.why}`)
    const differing = [...subtractSchemas(stored, held.value), ...subtractSchemas(held.value, stored)]
    const describe = (keys: readonly SchemaKey[]) =>
      `${url} and ${view.topic} differ in ${joinTruncated(keys.map(describeSchemaVersion), 3)}`
    const failing = mustServe
      ? [...subtractSchemas(stored, [...held.value, ...mayHide]), ...listLostSchemas(view, held.value)]
      : differing
    if (failing.length > 0) return failCheck(describe(failing))
    if (differing.length > 0) differences.push(describe(differing))
  }

  const missing = subtractSchemas(expected, stored)
  if (missing.length > 0)
    return failCheck(
      `${missing.length} of ${expected.length} are missing or have another text: ` +
        joinTruncated(missing.map(describeSchemaVersion), 3),
    )

  if (differences.length > 0) {
    const isTested = now.schemas.known && now.schemas.value.isReadBack === true
    const note = `${differences.join('; ')}. ${explainDifferingLists(isTested)}`
    return isTested ? passCheck(toEvidence(view.instances.length, 'instance'), note) : skipCheck(note)
  }

  const onEveryInstance = `the same on ${plural(view.instances.length, 'instance')}`
  const noList = hasBackup ? '' : '; kdr has no earlier list that shows whether one is missing'
  const text =
    expected.length > 0
      ? `all ${expected.length} expected schemas are there, ${onEveryInstance}`
      : `${plural(stored.length, 'schema')}${view.stored.value.isDenied ? '' : ` in ${view.topic}`}, ${onEveryInstance}${noList}`

  return passCheck(
    toEvidence(stored.length, 'schema'),
    text,
    skipCheck(`the registry has no schemas${hasBackup ? '' : ', and kdr has no earlier list of them'}`),
  )
}

/** Summarises which topics' sampled records could be decoded with their schemas, and which could not. */
export const describeRecordCheck = ({
  decoded,
  undecoded,
  undecodable,
  unread,
  skipped,
  byHeader,
}: RecordSchemaCheck): string =>
  compact([
    ...undecodable,
    ...unread,
    decoded.length === 0
      ? 'no record was tested against its schema'
      : `sampled records of ${plural(decoded.length, 'topic')} decode`,
    undecoded.length > 0 && `NOT decoded, only their schema ids were checked: ${joinTruncated(undecoded)}`,
    byHeader && `NOT checked, because a header names the schema: records of ${joinTruncated(byHeader)}`,
    skipped.length > 0 && `not read: ${joinTruncated(skipped)}`,
  ]).join('; ')

export const describeRegistryProbe = (result: RegistryProbeResult): string =>
  compact([
    result.hasWritten ? 'a write succeeded' : 'kdr tested no write',
    result.leftover,
    describeRecordCheck(result),
  ]).join('; ')

const checkRegistryProbe = ({ schemas }: Survey, { judgesRecords }: RegistryHealthOptions): CheckOutcome => {
  if (!schemas.known) return unknownCheck(schemas.why)
  const { problems, decoded, undecodable, unread } = schemas.value
  const text = describeRegistryProbe(schemas.value)
  // A write that has succeeded does not belong in the list of what was not checked.
  const unchecked = schemas.value.hasWritten ? describeRecordCheck(schemas.value) : text
  if (problems.length > 0) return failCheck([...undecodable, joinTruncated(problems, 3)].join('; '))
  if (undecodable.length + unread.length === 0)
    return passCheck(toEvidence(decoded.length, 'topic'), text, skipCheck(unchecked))
  if (!judgesRecords) return skipCheck('some records do not decode, or were not read')
  return undecodable.length > 0 ? failCheck(text) : unknownCheck(text)
}

/**
 * Runs the registry's checks. `expected` are the schemas that must be there: those of an export, or those that kdr
 * found before the recovery.
 */
export const checkRegistryHealth = (
  now: Survey,
  expected: readonly SchemaKey[],
  options: RegistryHealthOptions = {},
): readonly HealthCheck[] => [
  {
    id: 'registry-answers',
    title: 'Every registry instance answers and one leads',
    source: 'Schema Registry',
    ...checkInstancesAnswer(now),
  },
  {
    id: 'registry-dependencies',
    title: 'The topic and the group of the registry work',
    source: 'Metadata',
    ...judgeRegistryDependencies(now),
  },
  {
    id: 'registry-schemas',
    title: 'Every subject, version and id is there',
    source: 'Schema Registry, its topic',
    ...checkSchemasComplete(now, expected, options),
  },
  {
    id: 'registry-proof',
    title: 'The registry decodes, checks and writes schemas',
    source: 'probe',
    ...checkRegistryProbe(now, options),
  },
]
