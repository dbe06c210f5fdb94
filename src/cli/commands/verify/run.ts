// One verification as a run of the engine: its probes write, so each has an intent in the journal first. It asks nothing and stops for nothing.
import { loadConfig } from '../../../config/load.ts'
import type { EventSink } from '../../../engine/events.ts'
import type { Approver, RunDeps, RunResult } from '../../../engine/interaction.ts'
import { startRun } from '../../../engine/runner.ts'
import { KdrError } from '../../../errors.ts'
import { shellWord } from '../../../model/shell-word.ts'
import type { MetricsReader } from '../../../ports/metrics.ts'
import type { Lock } from '../../../ports/run-store.ts'
import { diagnose } from '../../../scenarios/diagnose.ts'
import { judgingStep } from '../../../scenarios/verify/judging.ts'
import type { PartReport, VerifyOptions } from '../../../scenarios/verify/options.ts'
import { verification } from '../../../scenarios/verify/runbook.ts'
import { seconds } from '../../../units.ts'
import type { Invocation } from '../../invocation.ts'
import type { Busy } from '../../output/busy.ts'
import { fanOut } from '../../output/renderer.ts'
import { stopDesk } from '../../run/prompter.ts'
import { configRequest } from '../../wiring/choose-cluster.ts'
import type { Keeping, World } from '../../wiring/open-world.ts'

const PACE = { poll: seconds(0.5), heartbeat: seconds(15) }

/** No step of a verification has an effect that needs an answer. */
const NOTHING_TO_ASK: Approver = {
  ask: async () => {
    throw new Error('a verification asks nothing')
  },
}

/**
 * A verification waits for a recovery, but never holds one up: it takes no lock. Its topics have names that other runs leave alone, or may
 * delete.
 */
const withoutLock = (lock: Lock, actor: Keeping['actor']): Lock => ({
  covers: lock.covers,
  inspect: (target) => lock.inspect(target),
  acquire: async (target, run) => {
    // Without permission to read the lock, kdr verifies anyway: it harms no recovery.
    const found = await lock.inspect(target).catch(() => null)
    if (found?.alive === true)
      throw new KdrError(`run ${found.holder.run} works on ${target.cluster}`, {
        code: 'locked',
        exit: 'locked',
        hint: `wait for it: kdr runs show ${shellWord(found.holder.run)} --follow`,
      })
    return { holder: { ...actor, run, processStart: '', since: 0, fence: 0 }, check: () => {}, release: async () => {} }
  },
})

export interface Verified {
  readonly result: RunResult
  /** Empty if the run ended before the first result. */
  readonly parts: readonly PartReport[]
}

interface Verifying {
  readonly world: World
  readonly keeping: Keeping
  readonly metrics: MetricsReader | null
  readonly options: VerifyOptions
  readonly busy: Busy
  /** Ends the run between two effects. */
  readonly signal: AbortSignal
}

export const verifyOnce = async (invocation: Invocation, { world, keeping, metrics, options, busy, signal }: Verifying): Promise<Verified> => {
  const { terminal, interruption } = invocation
  if (world.write === null) throw new Error('a verification needs a world with a write half')
  const parts: PartReport[] = []
  const ids = options.parts.map(judgingStep)
  let title = ''
  const follow: EventSink = (event) => {
    if (event.type === 'step.started') title = event.title
    if (event.type === 'step.started') busy.say(title)
    // A log needs no line for every sample.
    else if (event.type === 'step.progress' && terminal.live) busy.say(`${title}: ${event.detail}`)
    else if (event.type === 'step.settled' && ids.includes(event.step)) parts.push(event.target as PartReport)
  }
  const deps: RunDeps<VerifyOptions> = {
    scenario: verification(metrics, world.ports.kafka),
    options,
    ports: world.ports,
    observe: world.observe,
    diagnose,
    events: fanOut(interruption.watch, follow),
    interrupt: { signal, cause: () => interruption.cause() },
    redact: terminal.redact,
    actor: keeping.actor,
    force: [],
    write: world.write,
    store: keeping.store,
    lock: withoutLock(world.lock, keeping.actor),
    approver: NOTHING_TO_ASK,
    desk: stopDesk,
    mode: 'scripted',
    takeOver: null,
    config: world.kind === 'lab' ? null : loadConfig(configRequest(invocation)).path,
    clusterFlags: world.flags,
    pastRunsSeconds: [],
    pace: PACE,
    timeout: world.timeout,
  }
  return { result: await startRun(deps), parts }
}
