// The write test, which kdr makes before it calls a cluster or a registry healthy. In Kafka it is one round of the
// canary. In the Schema Registry, kdr writes a setting of its own subject through each instance, reads it back there,
// and removes it. It registers no schema, because that could take the id of a lost one.

import { compact, joinTruncated, pick } from '../../collections.ts'
import { type ActWorld, perform, type Receipt, type Task, type TaskResolution } from '../../engine/task.ts'
import { errorCode, errorMessage, hasCode, unlessAborted } from '../../errors.ts'
import { getRegistryView } from '../../judgement/schema-registry.ts'
import { listKnownValues } from '../../model/known.ts'
import { CANARY_SUBJECT_PREFIX, type RegistryInstance, type RegistryView } from '../../model/schema-registry.ts'
import type { Survey } from '../../model/survey.ts'
import { hasFailedWrite, type RegistryWriteOutcome, type WriteTest } from '../../model/write-test.ts'
import { poll, retry } from '../../ports/retry.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { type Millis, seconds } from '../../units.ts'
import { type CanaryTarget, planCanary, testBrokerWrites } from '../canary.ts'

/** Every test uses the same subject, so that the next one removes a setting that a failed one has left. */
const TEST_SUBJECT = `${CANARY_SUBJECT_PREFIX}writes`
/** Writes fail for some seconds whenever the instances elect a leader. */
const ELECTION_MS = seconds(10)

/** The registry's errors from 400 to 499: it works, and does not take this request from kdr. */
const isRegistryRefusal = (error: unknown): boolean => /^registry-(?:4\d+|unauthorized)$/.test(errorCode(error) ?? '')

const writeAndReadBack = async ({ registry, change, clock }: ActWorld, url: string, signal: AbortSignal) => {
  const readLevel = async () => (await registry.config(url, TEST_SUBJECT, signal))?.['compatibilityLevel']
  const level = (await readLevel()) === 'FULL' ? 'NONE' : 'FULL'
  await change.registry.configure(url, TEST_SUBJECT, level, signal)
  const found = await poll(clock, readLevel, {
    until: (each) => each === level,
    every: seconds(0.1),
    timeout: seconds(4),
    signal,
  })
  if (found !== level) throw new Error('the write was accepted, but has not arrived in the memory of this instance')
}

/** Repeats a write while the registry may be electing its leader. Karapace takes none for 5 s after an election. */
export const retryRegistryWrite = <T>(
  { clock, reportProgress }: ActWorld,
  write: () => Promise<T>,
  signal: AbortSignal,
  timeout: Millis = ELECTION_MS,
): Promise<T> =>
  retry(clock, write, {
    when: (error) => !isRegistryRefusal(error),
    every: seconds(1),
    timeout,
    signal,
    onWait: (error) => reportProgress({ detail: `the registry takes no write yet: ${errorMessage(error)}` }),
  })

export type TestedInstance = Pick<RegistryInstance, 'url' | 'member'>

/** Stops at the first instance that fails. The leader comes first, because its failure would fail all the others. */
export const testRegistryWrites = async (
  world: ActWorld,
  instances: readonly TestedInstance[],
  signal: AbortSignal,
  retryFor = ELECTION_MS,
): Promise<RegistryWriteOutcome> => {
  const attempt = (work: () => Promise<void>) => retryRegistryWrite(world, work, signal, retryFor)
  const judgeError = ({ url, member: node }: TestedInstance, error: unknown): RegistryWriteOutcome =>
    isRegistryRefusal(error)
      ? { result: 'not-tested', detail: errorMessage(error), node: null }
      : {
          result: 'failed',
          detail: `${node ?? url} takes no write: ${errorMessage(error)}`,
          node,
          ...(hasCode(error, 'registry-50003') && { isLeaderUnreached: true }),
        }

  const working: TestedInstance[] = []
  let problem: RegistryWriteOutcome | undefined
  for (const instance of instances) {
    const test = attempt(() => writeAndReadBack(world, instance.url, signal))
    problem = (await test.catch(unlessAborted(signal, (error) => judgeError(instance, error)))) ?? undefined
    if (problem) break
    working.push(instance)
  }
  // A failed clean-up is no failed write.
  const [first] = working
  const removal = first && attempt(() => world.change.registry.configure(first.url, TEST_SUBJECT, null, signal))
  const left = (await removal?.catch(unlessAborted(signal, (error) => `, but it stays: ${errorMessage(error)}`))) ?? ''
  if (problem) return problem
  return {
    result: 'passed',
    detail: `a test setting was written through ${joinTruncated(working.map(({ url, member }) => member ?? url))}${left}`,
    node: null,
  }
}

const findReasonToSkip = ({ standalone, instances }: RegistryView): string | null => {
  if (standalone) return 'kdr tests only the registry of Confluent, and Karapace'
  const mode = listKnownValues(instances.map((each) => each.mode)).find((each) => each !== 'READWRITE')
  return mode === undefined ? null : `the registry is in mode ${mode}`
}

interface WriteTestTarget {
  readonly canary: CanaryTarget
  readonly subject: string
  readonly instances: readonly TestedInstance[]
  readonly reasonToSkipRegistry: string | null
}

interface WriteTestSpec {
  readonly id: string
  /** What to test. With `registry`, kdr tests Kafka only after a failed write, to find out which is at fault. */
  readonly of: 'cluster' | 'registry'
  readonly receipt: Receipt<WriteTest>
  /** How long to repeat a write that the registry fails. By default, as long as an election takes. */
  readonly retryFor?: Millis
  /** Returns the instances to test, or the reason to test nothing. */
  readonly select: (
    now: Survey,
    world: ReadWorld,
  ) => readonly RegistryInstance[] | Exclude<TaskResolution<never>, { target: never }>
}

/** Says what the test has shown, with one sentence for each part. */
export const describeWriteTest = ({ kafka, registry }: WriteTest): readonly string[] =>
  Object.entries({ Kafka: kafka, 'Schema Registry': registry }).flatMap(([part, outcome]) =>
    outcome === null
      ? []
      : `${part}: ${outcome.result === 'not-tested' ? 'writes were not tested: ' : ''}${outcome.detail}`,
  )

/** Builds the task. A failed write does not fail it: the result is in `receipt`. */
export const testWrites = ({ id, of, receipt, retryFor, select }: WriteTestSpec): Task =>
  perform<WriteTestTarget, WriteTest>({
    id,
    title: 'Test a write',
    brief: true,
    why: 'A server can answer every read, and still take no write.',
    effect: 'probe',
    guards: [],
    budget: { expected: seconds(3), scalesWithCluster: true },
    receipt,
    resolve: async (world) => {
      const now = await world.survey()
      const selected = select(now, world)
      if (!('length' in selected)) return selected
      const canary = planCanary(now, world.clock, [], true)
      if (!('target' in canary)) return canary
      const view = getRegistryView(now)
      return {
        target: {
          canary: canary.target,
          subject: TEST_SUBJECT,
          instances: selected.map((each) => pick(each, ['url', 'member'])),
          reasonToSkipRegistry: view && findReasonToSkip(view),
        },
      }
    },
    preview: ({ canary, subject, instances }) => ({
      sentence: compact([
        of === 'cluster' && `send records through ${canary.topic}`,
        instances.length > 0 &&
          `write a setting of subject ${subject} at ${instances.map(({ url }) => url).join(', ')}`,
      ]).join(', and '),
      outcome: 'kdr changes only its own topic and subject, and deletes them at the end',
    }),
    act: async (world, { canary, instances, reasonToSkipRegistry }, signal) => {
      const testKafka = () => testBrokerWrites(world, canary, signal)
      const kafka = of === 'cluster' ? await testKafka() : null
      if (instances.length === 0 || kafka?.result === 'failed') return { kafka, registry: null }
      if (reasonToSkipRegistry !== null)
        return { kafka, registry: { result: 'not-tested', detail: reasonToSkipRegistry, node: null } }
      const registry = await testRegistryWrites(world, instances, signal, retryFor)
      return { kafka: kafka ?? (registry.result === 'failed' ? await testKafka() : null), registry }
    },
    summary: (result) =>
      describeWriteTest(
        of === 'registry' && result.kafka?.result !== 'failed' ? { ...result, kafka: null } : result,
      ).join('; '),
    warning: (result) => hasFailedWrite(result) && 'followed-up',
  })
