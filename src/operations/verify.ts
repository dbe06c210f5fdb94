// The operation `verify`: checks that a cluster works. The checks write test records, and kdr records every change in
// a journal first. So a verification is run by the same engine as a recovery, but it never asks a question.
import { findMemberlessGroups } from '../backup/store/memberless-groups.ts'
import type { EventSink } from '../engine/events.ts'
import type { Approver } from '../engine/interaction.ts'
import { createReceipt } from '../engine/task.ts'
import { KdrError } from '../errors.ts'
import { advise, kdr } from '../model/advice.ts'
import type { Survey } from '../model/survey.ts'
import type { WriteTest } from '../model/write-test.ts'
import type { RunLock } from '../ports/run-store.ts'
import type { MetricsReader } from '../ports/services.ts'
import type { ClusterFindings } from '../scenarios/shared/diagnose.ts'
import type { MemberlessGroupFinder } from '../scenarios/verify/application.ts'
import {
  DEFAULT_VERIFY_THRESHOLDS,
  getVerifyTaskId,
  type VerifyOptions,
  type VerifyPartReport,
} from '../scenarios/verify/report.ts'
import { buildVerifyRunbook } from '../scenarios/verify/runbook.ts'
import { buildWriteTestRunbook } from '../scenarios/verify/writes.ts'
import { findStore } from './backups.ts'
import { diagnose } from './diagnose/diagnose.ts'
import type { OperationPorts } from './ports.ts'
import { performRun } from './run.ts'
import { createUnheldLock, type World } from './world.ts'

export interface VerifyRequest extends Pick<VerifyOptions, 'parts' | 'schemas' | 'baseline' | 'load'> {
  readonly metrics: MetricsReader | null
}

/** The engine requires an approver, but no step of a verification asks for approval. */
export const NEVER_ASKED_APPROVER: Approver = { ask: () => Promise.reject(new Error('a verification asks nothing')) }

/**
 * Returns a stand-in for the cluster's lock. It fails if a recovery is running, but takes no lock itself, so that a
 * verification never blocks a recovery. This is safe, because a verification writes only to test topics of its own.
 */
const createReadOnlyLock = (lock: RunLock, { readRuns, localState: { actor } }: OperationPorts): RunLock => ({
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
    return createUnheldLock(actor, run)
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
export const runVerification = async ({ metrics, ...choices }: VerifyRequest, ports: OperationPorts) => {
  const parts: VerifyPartReport[] = []
  const ids = choices.parts.map(getVerifyTaskId)
  const onEvent: EventSink = (event) => {
    if (event.type === 'step.settled' && ids.includes(event.step)) parts.push(event.target as VerifyPartReport)
  }

  let findings = null as ClusterFindings | null
  const result = await performRun<VerifyOptions>(ports, { onEvent }, async (scope) => {
    const world = scope.keep(await ports.openWorld('write'))
    const { rebuild, thresholds, platform } = world.settings
    const configured = Object.entries(thresholds).filter(([, value]) => value !== undefined)
    const diagnoseSurvey = async (survey: Survey) => {
      const skipsClients = !choices.parts.includes('system')
      findings = await diagnose(
        { world, survey, signal: ports.interrupt.signal, skipsClients, needsStore: true },
        ports,
      )
      return findings
    }
    return {
      world: { ...world, lock: createReadOnlyLock(world.lock, ports) },
      session: await scope.openSession(world, { kind: 'verification' }),
      runbook: buildVerifyRunbook(metrics, world.ports.kafka, diagnoseSurvey, createMemberlessFinder(ports, world)),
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
  return { result, parts, findings }
}

/**
 * Tests writes on the cluster that `survey` has just shown to be healthy. The run takes no survey of its own. Throws if
 * it ends before the test has a result.
 */
export const verifyWrites = async (survey: Survey, ports: OperationPorts): Promise<WriteTest> => {
  const receipt = createReceipt<WriteTest>()
  const { why, exit, hint } = await performRun<object>(ports, {}, async (scope) => {
    const world = scope.keep(await ports.openWorld('write'))
    const lock = createReadOnlyLock(world.lock, ports)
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
