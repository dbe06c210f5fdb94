// One episode: clients write, the faults of a plan strike, an operator types `kdr recover`, and the judge decides.
import { createSeededRandom } from '../../src/adapters/simulated/clock.ts'
import { compact, groupBy, unique } from '../../src/collections.ts'
import type { RunEvent } from '../../src/engine/events.ts'
import { errorMessage } from '../../src/errors.ts'
import { formatPartition } from '../../src/model/partitions.ts'
import type { Clock } from '../../src/ports/clock.ts'
import { poll } from '../../src/ports/retry.ts'
import { type Instant, type Millis, seconds } from '../../src/units.ts'
import { type ChaosClients, startClients } from './clients.ts'
import type { ChaosCluster, ExtraFlags, RecoverResult } from './cluster.ts'
import { type ChaosFaults, prepareFaults } from './faults.ts'
import { formatStatedLoss, type IncidentFacts, judgeIncident, listRunEndings } from './judge.ts'
import { IncidentLedger } from './ledger.ts'
import { ALL_NODES, type PlanStep, parsePlan } from './plan.ts'

/** Brokers write their checkpoint every 5 s. */
const WARM_UP_MS = seconds(6)
const MAX_COMMANDS = 6

interface EpisodeResult extends IncidentFacts {
  readonly problems: readonly string[]
  /** One line for people: what the operator did, and the loss by kdr and by the ledger. */
  readonly summary: string
}

type Log = (line: string) => void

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

/** A replica in the ISR can still have other records than its leader. */
const listDiverged = async ({ ports, readDisks }: ChaosCluster, prefix: string): Promise<readonly string[]> => {
  const { partitions } = await ports.kafka.metadata(ports.clock.deadline(seconds(30)))
  const logs = new Map(readDisks().map(({ broker, partition, records }) => [`${broker} ${partition}`, records.join()]))
  return [...partitions.rows()]
    .filter(({ topic }) => topic.startsWith(prefix))
    .filter((row) => unique(row.replicas.map((broker) => logs.get(`${broker} ${formatPartition(row)}`))).length > 1)
    .map((row) => `the replicas of ${formatPartition(row)} differ`)
}

/** Plays the step after its delay, but before the first verification: later, it would begin another incident. */
const scheduleDuringRun = (clock: Clock, step: PlanStep, play: (step: PlanStep) => Promise<void>) => {
  const hurry = new AbortController()
  let played: Promise<void> | undefined
  return {
    onEvent: (event: RunEvent): void => {
      const isDue = event.type === 'run.finished' || (event.type === 'step.started' && event.step === 'verify-recovery')
      if (event.type === 'step.acted' && /start|stop/.test(event.step))
        played ??= clock
          .sleep(step.delay ?? 0, hurry.signal)
          .catch(() => {})
          .then(() => play(step))
      else if (isDue && played !== undefined) hurry.abort()
    },
    settle: () => played,
  }
}

const addAdvisedFlags = (flags: ExtraFlags, advice: string): ExtraFlags => ({
  acceptLoss: unique([...flags.acceptLoss, ...(advice.match(/(?<=--accept-loss )[\w.-]+:[\d,-]*\d/g) ?? [])]),
  takeOver: /--take-over ([\w-]+)/.exec(advice)?.[1] ?? flags.takeOver,
})

/**
 * Types `kdr recover` again only after a kill of kdr, after the repair of a machine, or with a grant that kdr has asked
 * for. Never forces a guard.
 */
const operate = async (cluster: ChaosCluster, faults: ChaosFaults, onEvent: (event: RunEvent) => void, log: Log) => {
  const events: RunEvent[] = []
  const actions: string[] = []
  let flags: ExtraFlags = { acceptLoss: [], takeOver: null }
  const respond = async ({ end, diagnosis }: RecoverResult): Promise<string | null> => {
    const last = listRunEndings(events).at(-1)
    const advice = ['run-stopped', 'no-progress', 'killed'].includes(end) ? `${last?.why}\n${last?.hint}` : diagnosis
    const repaired = await faults.repair(advice)
    if (repaired !== null) return repaired
    const before = flags
    flags = addAdvisedFlags(flags, advice)
    if (flags.takeOver !== before.takeOver) return 'took the lock'
    if (flags.acceptLoss.length > before.acceptLoss.length) return 'accepted a loss'
    return end === 'killed' ? 'typed it again' : null
  }
  for (let commands = 1; ; commands += 1) {
    const result = await cluster.recover(flags, (event) => {
      events.push(event)
      for (const line of compact([describeEvent(event)])) log(line)
      onEvent(event)
    })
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

/** If the cluster ends healthy, another episode can follow on it. */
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
  const clients = await startClients(cluster, ledger, prefix)
  let release = (): unknown => null
  try {
    const before = await waitForHealth(cluster, clients, seconds(120))
    if (before.length > 0) throw new Error(`broken before any fault: ${before.join(', ')}`)
    const faults = await prepareFaults(cluster, ledger, clients, steps, createSeededRandom(seed, 'faults'))
    release = faults.release
    const play = (step: PlanStep) => faults.play(step).then(() => log(step.text))
    await clock.sleep(WARM_UP_MS)
    for (const step of steps) if (step.delay === null) await play(step)
    ledger.handOver()
    for (const [name, copies] of groupBy(cluster.readDisks(), ({ partition }) => partition))
      if (name.startsWith(prefix))
        log(
          `${name} end/checkpoint: ${copies.map((each) => `b${each.broker} ${each.end}/${each.highWatermark}`).join(', ')}`,
        )

    const during = steps.filter(({ delay }) => delay !== null).map((step) => scheduleDuringRun(clock, step, play))
    const result = await operate(cluster, faults, (event) => during.map(({ onEvent }) => onEvent(event)), log)
    await Promise.all(during.map(({ settle }) => settle()))

    const broken = [...(await waitForHealth(cluster, clients, result.end === 'healthy' ? seconds(40) : 0))]
    await clients.stop()
    const balance = ledger.balance(broken.length === 0 ? await clients.readAll() : undefined)
    if (broken.length === 0)
      broken.push(...(await waitForEmpty(clock, seconds(10), () => listDiverged(cluster, `${prefix}.`))))
    if (broken.length === 0) await clients.remove()
    const facts = { events: result.events, balance, broken }
    const problems = [...judgeIncident(facts), ...judgeCommand(result, facts)]
    return { ...facts, problems, summary: summarize(result.actions, facts) }
  } finally {
    await release()
    await clients.stop()
  }
}
