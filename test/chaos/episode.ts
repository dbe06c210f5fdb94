// One episode: clients write, the faults of a plan strike, an operator types `kdr recover`, and the judge decides.
import { createSeededRandom } from '../../src/adapters/simulated/clock.ts'
import { compact, unique } from '../../src/collections.ts'
import type { RunEvent } from '../../src/engine/events.ts'
import { errorMessage } from '../../src/errors.ts'
import { formatPartition, UNCLEAN_ELECTION_KEY } from '../../src/model/partitions.ts'
import type { Clock } from '../../src/ports/clock.ts'
import { poll } from '../../src/ports/retry.ts'
import { type Instant, type Millis, seconds } from '../../src/units.ts'
import { judgeAdvice, watchRuns } from './circles.ts'
import { type ChaosClients, startClients } from './clients.ts'
import type { ChaosCluster, ExtraFlags, RecoverHooks, RecoverResult } from './cluster.ts'
import { type ChaosFaults, prepareFaults } from './faults.ts'
import {
  formatStatedLoss,
  type IncidentFacts,
  judgeFalseAlarm,
  judgeHarms,
  judgeIncident,
  listRunEndings,
} from './judge.ts'
import { IncidentLedger, type StoredReplica, toTombstoneId } from './ledger.ts'
import { ALL_NODES, type PlanStep, parsePlan } from './plan.ts'

/** Brokers write their checkpoint every 5 s. */
const WARM_UP_MS = seconds(6)
const MAX_COMMANDS = 8

interface EpisodeResult extends IncidentFacts {
  readonly problems: readonly string[]
  /** One line for people: what the operator did, and the loss by kdr and by the ledger. */
  readonly summary: string
}

type Log = (line: string) => void

interface OperatorHooks extends RecoverHooks {
  readonly onRepair: () => void
}

const describeEvent = (event: RunEvent): string | null => {
  if (event.type === 'run.started') return `run ${event.scenario}`
  if (event.type === 'run.resumed') return 'run resumed'
  if (event.type === 'step.intent') return `  ${event.key}: ${event.preview.sentence}`
  if (event.type !== 'run.finished') return null
  return `  exit ${event.exitCode}, loss ${formatStatedLoss(event.verdict?.loss)}: ${event.why}; next: ${event.hint}`
}

const listBroken = async (cluster: ChaosCluster, clients: ChaosClients, since: Instant): Promise<readonly string[]> => {
  const { kafka, clock } = cluster.ports
  const states = await Promise.all(ALL_NODES.map(cluster.readState))
  const down = ALL_NODES.flatMap((node, at) => (states[at] === 'running' ? [] : `${node} is ${states[at]}`))
  if (down.length > 0) return down
  const degraded = await kafka.metadata(clock.deadline(seconds(10))).then(
    ({ partitions }) =>
      [...partitions.rows()]
        .filter(({ leader, isr, replicas }) => leader < 0 || isr.length < replicas.length)
        .map((row) => `${formatPartition(row)} lacks a replica`),
    (error) => [errorMessage(error)],
  )
  return [...degraded, ...clients.listSilent(since).map((name) => `${name} takes no writes`)]
}

const waitForEmpty = (clock: Clock, timeout: Millis, list: () => Promise<readonly string[]>) =>
  poll(clock, list, { until: ({ length }) => length === 0, every: 500, timeout })

const waitForHealth = (cluster: ChaosCluster, clients: ChaosClients, timeout: Millis) => {
  const since = cluster.ports.clock.now()
  return waitForEmpty(cluster.ports.clock, timeout, () => listBroken(cluster, clients, since))
}

/** Leaves out deleted values, because each broker compacts its log at another time, and records before the log start. */
const formatLog = ({ records }: StoredReplica, ledger: IncidentLedger): string =>
  records.filter((id) => !records.includes(toTombstoneId(id)) && !ledger.isGivenUp(id)).join()

/** A replica in the ISR can still have other records than its leader. */
const listDiverged = async (
  { ports, readDisks }: ChaosCluster,
  ledger: IncidentLedger,
  prefix: string,
): Promise<readonly string[]> => {
  const { partitions } = await ports.kafka.metadata(ports.clock.deadline(seconds(30)))
  const logs = new Map(
    readDisks().map((replica) => [`${replica.broker} ${replica.partition}`, formatLog(replica, ledger)]),
  )
  return [...partitions.rows()]
    .filter(({ topic }) => topic.startsWith(prefix))
    .filter((row) => unique(row.replicas.map((broker) => logs.get(`${broker} ${formatPartition(row)}`))).length > 1)
    .map((row) => `the replicas of ${formatPartition(row)} differ`)
}

/** Plays the step after its delay, but before the first verification: later, it would begin another incident. */
const scheduleDuringRun = (clock: Clock, delay: Millis, play: () => Promise<void>) => {
  const hurry = new AbortController()
  let played: Promise<void> | undefined
  return {
    onEvent: (event: RunEvent): void => {
      const isDue = event.type === 'run.finished' || (event.type === 'step.started' && event.step === 'verify-recovery')
      if (event.type === 'step.acted' && /start|stop/.test(event.step))
        played ??= clock
          .sleep(delay, hurry.signal)
          .catch(() => {})
          .then(play)
      else if (isDue && played !== undefined) hurry.abort()
    },
    settle: () => played,
  }
}

const addAdvisedFlags = (flags: ExtraFlags, advice: string): ExtraFlags => ({
  ...flags,
  acceptLoss: unique([...flags.acceptLoss, ...(advice.match(/(?<=--accept-loss )[\w.-]+:[\d,-]*\d/g) ?? [])]),
  takeOver: /--take-over ([\w-]+)/.exec(advice)?.[1] ?? flags.takeOver,
})

/**
 * Types `kdr recover` again only after a kill of kdr, after the repair of a machine or the network, or with a grant that
 * kdr has asked for. Never forces a guard. If kdr starts no run in a network partition, the operator tries
 * `kdr recover partitions`, because a command is easier than a search for the cause.
 */
const operate = async (cluster: ChaosCluster, faults: ChaosFaults, hooks: OperatorHooks, log: Log) => {
  const events: RunEvent[] = []
  const actions: string[] = []
  let flags: ExtraFlags = { acceptLoss: [], takeOver: null, repairsPartitions: false }
  const respond = async ({ end, diagnosis }: RecoverResult): Promise<string | null> => {
    const last = listRunEndings(events).at(-1)
    const advice = ['run-stopped', 'no-progress', 'killed'].includes(end) ? `${last?.why}\n${last?.hint}` : diagnosis
    const before = flags
    flags = {
      ...flags,
      repairsPartitions: faults.isPartitioned() && end === 'by-hand' && events.length === 0,
    }
    if (flags.repairsPartitions) return 'typed kdr recover partitions'

    const repaired = await faults.repair(advice)
    if (repaired !== null) {
      hooks.onRepair()
      return repaired
    }
    flags = addAdvisedFlags(flags, advice)
    if (flags.takeOver !== before.takeOver) return 'took the lock'
    if (flags.acceptLoss.length > before.acceptLoss.length) return 'accepted a loss'
    return end === 'killed' || before.repairsPartitions ? 'typed it again' : null
  }

  let { afterDiagnosis } = hooks
  const holdOnce = async (): Promise<void> => {
    const hold = afterDiagnosis
    afterDiagnosis = null
    await hold?.()
  }
  const onEvent = (event: RunEvent): void => {
    events.push(event)
    for (const line of compact([describeEvent(event)])) log(line)
    hooks.onEvent(event)
  }
  for (let commands = 1; ; commands += 1) {
    const result = await cluster.recover(flags, { onEvent, afterDiagnosis: afterDiagnosis && holdOnce })
    log(`kdr recover: ${result.end}, exit ${result.exitCode}: ${result.diagnosis}`)
    const action = result.end === 'healthy' || commands === MAX_COMMANDS ? null : await respond(result)
    if (action === null) return { ...result, events, actions }
    log(`the operator ${action}`)
    actions.push(action)
  }
}

const judgeCommand = ({ end, exitCode }: RecoverResult, { balance }: IncidentFacts): readonly string[] =>
  compact([
    end !== 'healthy' && `dead end: ${end}`,
    end === 'healthy' && exitCode !== 0 && exitCode !== 9 && `exit ${exitCode}, although it ended healthy`,
    exitCode === 0 && balance.lost.some(({ hasTrace }) => hasTrace) && 'false count: exit 0, but records are lost',
  ])

const summarize = (actions: readonly string[], { events, balance: { lost } }: IncidentFacts): string => {
  const endings = listRunEndings(events)
  return [
    `exits ${endings.map(({ exitCode }) => exitCode)}`,
    ...actions,
    `stated ${formatStatedLoss(endings.at(-1)?.verdict?.loss)}`,
    `lost ${lost.length} (${lost.filter(({ hasTrace }) => !hasTrace).length} without a trace)`,
  ].join('; ')
}

/** If the episode has no problems, another one can follow on the same cluster. */
export const playEpisode = async (
  cluster: ChaosCluster,
  seed: number,
  plan: string,
  print: Log,
): Promise<EpisodeResult> => {
  const { clock } = cluster.ports
  const [began, steps, prefix] = [clock.now(), parsePlan(plan), `s${seed}`]
  const log: Log = (line) => print(`${((clock.now() - began) / 1000).toFixed(0).padStart(4)} ${line}`)
  const ledger = new IncidentLedger(cluster.readDisks)
  const unclean = steps.find(({ action }) => action === 'unclean')
  if (unclean !== undefined) await cluster.configure(unclean.args, UNCLEAN_ELECTION_KEY, 'true')
  const clients = await startClients(cluster, ledger, prefix, steps)
  let release = (): unknown => null
  try {
    const before = await waitForHealth(cluster, clients, seconds(120))
    if (before.length > 0) throw new Error(`broken before any fault: ${before.join(', ')}`)
    const faults = await prepareFaults(cluster, ledger, clients, steps, createSeededRandom(seed, 'faults'), log)
    release = faults.release
    const runs = watchRuns(async () => (await Promise.all(ALL_NODES.map(cluster.readState))).join())
    const play = async (step: PlanStep): Promise<void> => {
      runs.noteChange()
      await faults.play(step)
      log(step.text)
    }
    await clock.sleep(WARM_UP_MS)
    for (const step of steps) if (step.delay === null) await play(step)
    ledger.handOver()
    for (const [name, copies] of Map.groupBy(cluster.readDisks(), ({ partition }) => partition))
      if (name.startsWith(prefix) || name.startsWith('__transaction_state'))
        log(
          `${name} end/checkpoint: ${copies.map((each) => `b${each.broker} ${each.end}/${each.highWatermark}`).join(', ')}`,
        )

    const during = steps.flatMap((step) =>
      typeof step.delay === 'number' ? scheduleDuringRun(clock, step.delay, () => play(step)) : [],
    )
    const late = steps.filter(({ delay }) => delay === 'diagnosed')
    const hooks: OperatorHooks = {
      onRepair: runs.noteChange,
      onEvent: (event) => {
        runs.onEvent(event)
        if (event.type === 'step.acted' || event.type === 'run.finished') ledger.checkReplicas()
        for (const { onEvent } of during) onEvent(event)
      },
      afterDiagnosis: late.length === 0 ? null : () => Promise.all(late.map(play)).then(faults.waitForRestarts),
    }
    const result = await operate(cluster, faults, hooks, log)
    await Promise.all(during.map(({ settle }) => settle()))
    ledger.checkReplicas()

    const broken = [...(await waitForHealth(cluster, clients, result.end === 'healthy' ? seconds(40) : 0))]
    await clients.stop()
    const readable = broken.length === 0 ? await clients.readAll() : undefined
    const balance = ledger.balance(readable)
    if (broken.length === 0)
      broken.push(...(await waitForEmpty(clock, seconds(10), () => listDiverged(cluster, ledger, `${prefix}.`))))

    const facts = { events: result.events, balance, broken }
    // With unclean election on, kdr rightly doubts a partition that no replica has served throughout.
    const mustLoseNothing = ledger.damaged.size === 0 && unclean === undefined && result.end === 'healthy'
    const problems = [
      ...judgeIncident(facts),
      ...judgeCommand(result, facts),
      ...judgeAdvice(await runs.list(), result.next),
      ...judgeHarms(ledger.listHarms(readable), await faults.listStoppedHealed()),
      ...(mustLoseNothing ? judgeFalseAlarm(result.events, result.exitCode) : []),
    ]
    // The logs of a failed episode stay for a look at them.
    if (problems.length === 0) await clients.remove()
    return { ...facts, problems, summary: summarize(result.actions, facts) }
  } finally {
    await release()
    await clients.stop()
  }
}
