// The operation `verify`: checks that a cluster works. The checks write test records, and kdr records every change in
// a journal first. So a verification is run by the same engine as a recovery, but it never asks a question.
import { findMemberlessGroups } from '../backup/memberless-groups.ts'
import type { EventSink } from '../engine/events.ts'
import type { Approver } from '../engine/interaction.ts'
import { createReceipt } from '../engine/step.ts'
import { KdrError } from '../errors.ts'
import type { StoreEvidence } from '../judgement/store-evidence.ts'
import { advise, kdr } from '../model/advice.ts'
import type { Survey } from '../model/survey.ts'
import type { WriteTest } from '../model/write-test.ts'
import type { RunLock } from '../ports/run-store.ts'
import type { MetricsReader } from '../ports/services.ts'
import type { MemberlessGroupFinder } from '../scenarios/verify/application.ts'
import {
  DEFAULT_VERIFY_THRESHOLDS,
  getVerifyStepId,
  type VerifyOptions,
  type VerifyPartReport,
} from '../scenarios/verify/report.ts'
import { buildVerifyRunbook } from '../scenarios/verify/runbook.ts'
import { buildWriteTestRunbook } from '../scenarios/verify/writes.ts'
import { findStore } from './backups.ts'
import type { OperationPorts } from './ports.ts'
import type { KnownRuns } from './requests.ts'
import { performRun } from './run.ts'
import type { LocalState, World } from './world.ts'

export interface VerifyRequest extends Pick<VerifyOptions, 'parts' | 'schemas' | 'baseline' | 'load'> {
  readonly metrics: MetricsReader | null
  /** Returns the runs and locks that kdr knows now. */
  readonly readRuns: () => Promise<KnownRuns>
}

/** The engine requires an approver, but no step of a verification asks for approval. */
export const NEVER_ASKED_APPROVER: Approver = { ask: () => Promise.reject(new Error('a verification asks nothing')) }

/**
 * Returns a stand-in for the cluster's lock. It fails if a recovery is running, but takes no lock itself, so that a
 * verification never blocks a recovery. This is safe, because a verification writes only to test topics of its own.
 */
const createReadOnlyLock = (
  lock: RunLock,
  readRuns: VerifyRequest['readRuns'],
  actor: LocalState['actor'],
): RunLock => ({
  covers: lock.covers,
  inspect: (target) => lock.inspect(target),
  acquire: async (target, run) => {
    // If the lock cannot be read, verify anyway, because a verification cannot harm a recovery.
    const history = await readRuns()
    const lockState = await history.inspectLock(lock, target).catch(() => null)
    if (lockState?.alive === true)
      throw new KdrError(`run ${lockState.holder.run} works on ${target.cluster}`, {
        code: 'locked',
        exit: 'locked',
        hint: advise`wait for it: ${kdr('runs', 'show', lockState.holder.run, '--follow')}`,
      })
    return { holder: { ...actor, run, processStart: '', since: 0, fence: 0 }, check: () => {}, release: async () => {} }
  },
})

const createMemberlessFinder =
  ({ stores }: OperationPorts, { name }: World): MemberlessGroupFinder =>
  async (groups, signal) => {
    const chosen = findStore(stores)
    if (chosen === null) return []
    return chosen.withoutOutageWait().use((store) => findMemberlessGroups(store, name, groups, signal))
  }

/** Runs one verification. The returned `parts` are fewer than requested if it ended early. */
export const verify = async ({ metrics, readRuns, ...choices }: VerifyRequest, ports: OperationPorts) => {
  const parts: VerifyPartReport[] = []
  const ids = choices.parts.map(getVerifyStepId)
  const onEvent: EventSink = (event) => {
    if (event.type === 'step.settled' && ids.includes(event.step)) parts.push(event.target as VerifyPartReport)
  }

  let compared = null as { readonly survey: Survey; readonly store: StoreEvidence | null } | null
  const result = await performRun<VerifyOptions>(ports, { onEvent }, async (scope) => {
    const world = scope.keep(await ports.openWorld('write'))
    const { rebuild, thresholds, platform } = world.settings
    const configured = Object.entries(thresholds).filter(([, value]) => value !== undefined)
    const compare = async (survey: Survey) => {
      const store = await ports.compareWithStore(world, survey, ports.interrupt.signal)
      compared = { survey, store }
      return store
    }
    return {
      world: { ...world, lock: createReadOnlyLock(world.lock, readRuns, ports.localState.actor) },
      session: await scope.openSession(world, { kind: 'verification' }),
      runbook: buildVerifyRunbook(metrics, world.ports.kafka, compare, createMemberlessFinder(ports, world)),
      options: {
        ...choices,
        thresholds: { ...DEFAULT_VERIFY_THRESHOLDS, ...Object.fromEntries(configured) },
        platform: platform.kind !== 'none',
        applications: rebuild?.applications ?? [],
        event: rebuild?.event ?? null,
      },
      need: null,
      skipsBaseline: true,
    }
  })
  return { result, parts, compared }
}

/**
 * Tests writes on the cluster that `survey` has just shown to be healthy. The run takes no survey of its own. Throws if
 * it ends before the test has a result.
 */
export const verifyWrites = async (
  { survey, readRuns }: Pick<VerifyRequest, 'readRuns'> & { readonly survey: Survey },
  ports: OperationPorts,
): Promise<WriteTest> => {
  const receipt = createReceipt<WriteTest>()
  const { why, exit, hint } = await performRun<object>(ports, {}, async (scope) => {
    const world = scope.keep(await ports.openWorld('write'))
    const lock = createReadOnlyLock(world.lock, readRuns, ports.localState.actor)
    return {
      world: { ...world, lock, observe: async () => survey },
      session: await scope.openSession(world, { kind: 'verification' }),
      runbook: buildWriteTestRunbook(receipt),
      options: {},
      need: null,
      skipsBaseline: true,
    }
  })
  ports.interrupt.signal.throwIfAborted()
  if (receipt.value !== undefined) return receipt.value
  throw new KdrError(why, { code: 'not-verified', exit, ...(hint !== null && { hint }) })
}
