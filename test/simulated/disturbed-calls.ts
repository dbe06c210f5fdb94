// Disturbs one call to a port in the recovery of a scenario's usual fault, and compares the run with an undisturbed one.
import { compact } from '../../src/collections.ts'
import type { RunDeps } from '../../src/engine/interaction.ts'
import { isHarmlessEffect } from '../../src/engine/task.ts'
import { KdrError } from '../../src/errors.ts'
import { interceptRequests, type RequestInterceptor } from '../../src/ports/intercept.ts'
import { ALL_SCENARIOS } from '../../src/scenarios/index.ts'
import { seconds } from '../../src/units.ts'
import { parseAcl } from './authorizer.ts'
import { operate } from './operations.ts'
import type { Simulation } from './simulation.ts'
import { openUsualFault } from './usual-runs.ts'

export const FIVE_SCENARIOS = ['single-broker', 'multi-broker', 'zookeeper', 'schema-registry', 'complete-loss']

export const SEED = Number(process.env['KDR_SEED'] ?? 0)

type Disturbance = 'fails' | 'times out' | 'is silent for 60 s' | 'loses its answer'

interface Call {
  readonly task: string
  readonly name: string
  readonly isChange: boolean
}

export interface DisturbedCall extends Call {
  readonly index: number
  readonly how: Disturbance
  /** The number of tasks that make this call. Every survey repeats the common calls, and a rare one has its own code. */
  readonly tasks: number
}

/** A real adapter ends each request by itself, also one that its caller no longer waits for. */
const REQUEST_TIMEOUT_MS = seconds(30)

const noAnswer = () => new KdrError('the connection was reset', { code: 'broker-unreachable' })

const RIGHTS = {
  acls: [parseAcl('ALLOW User:app ALL TOPIC *')],
  users: [{ user: 'alice', mechanisms: [{ mechanism: 'SCRAM-SHA-512', iterations: 8192 }] }],
  quotas: [{ entity: [{ type: 'user', name: 'alice' }], values: { producer_byte_rate: 1_000_000 } }],
}

/** The changes that must happen exactly as often as in an undisturbed run. The others are judged by their result. */
const COUNTED_CHANGES = ['start', 'stop', 'scale', 'recreate', 'create-topic', 'delete-topic', 'move-aside', 'wipe']

const isOwnTopic = (name: string) => /^_*kdr/.test(name)

const describeEnd = ({ world, state: { topics, security } }: Simulation): readonly string[] => {
  const changes = world.effects.flatMap(({ by, what, target }) =>
    by === 'kdr' && COUNTED_CHANGES.includes(what) && !isOwnTopic(target) ? [`${what} ${target}`] : [],
  )
  return [
    ...changes.map((change) => `${change} ${changes.filter((other) => other === change).length} times`),
    ...[...topics.values()].flatMap(({ name, configs }) => (isOwnTopic(name) ? [] : `${name}: ${[...configs].sort()}`)),
    ...(security.acls?.keys() ?? []),
    ...security.quotas.keys(),
    ...security.passwords.keys(),
  ]
}

const play = async (id: string, disturbed?: DisturbedCall) => {
  const { simulation, deps } = await openUsualFault(ALL_SCENARIOS.find((each) => each.id === id)!, { rights: RIGHTS })
  const calls: Call[] = []
  let task = { id: '', isProbe: false }
  let silence = { port: '', until: 0 }
  const givenUp = new Map<string, string | undefined>()
  let isWriting = false
  let losesAnswer = false
  simulation.state.hooks.hangs = (name) => {
    const [port = ''] = name.split('.')
    const isChange = isWriting && !task.isProbe
    if (calls.push({ task: task.id, name, isChange }) - 1 !== disturbed?.index)
      return port === silence.port && simulation.clock.now() < silence.until && REQUEST_TIMEOUT_MS
    if (disturbed.how === 'fails') throw noAnswer()
    if (disturbed.how === 'is silent for 60 s') silence = { port, until: simulation.clock.now() + seconds(60) }
    losesAnswer = disturbed.how === 'loses its answer'
    return !losesAnswer && REQUEST_TIMEOUT_MS
  }
  // A simulated call asks the hook before its first `await`.
  const markWrite: RequestInterceptor = (send) => {
    isWriting = true
    losesAnswer = false
    const answer = send()
    isWriting = false
    return losesAnswer ? Promise.resolve(answer).then(() => Promise.reject(noAnswer())) : answer
  }
  const watched: RunDeps<unknown> = {
    ...deps,
    write: interceptRequests(deps.write, markWrite),
    events: (event) => {
      if (event.type === 'step.started') task = { id: event.step, isProbe: event.effect === 'probe' }
      // A later task starts a node that does not run, as the count of the starts shows.
      if (event.type === 'step.settled' && !isHarmlessEffect(event.effect) && !event.detail.includes('does not run'))
        givenUp.set(event.key, event.warning && event.detail)
    },
  }

  let result = await operate(watched)
  if (disturbed?.isChange && ['failed', 'unknown', 'stopped'].includes(result.exit)) {
    await simulation.clock.sleep(seconds(60))
    result = await operate(watched, result.run)
  }
  // A disturbance takes time, so the run may miss its RTO.
  const outcome = result.exit === 'breached' ? 'ok' : result.exit
  const ending = `${outcome}, ${result.rpoRecords} lost, ${simulation.world.lost().length} gone`
  return { calls, ending, facts: [...describeEnd(simulation), ...compact([...givenUp.values()])], why: result.why }
}

/** Lists each distinct call of each task with each disturbance. `seed` chooses among the repetitions of a call. */
export const planDisturbances = async (id: string, seed: number) => {
  const usual = await play(id)
  const repetitions = new Map<string, number[]>()
  // Calls before the first task are the first contact, which fails at once.
  for (const [index, { task, name }] of usual.calls.entries())
    if (task !== '') repetitions.set(`${task} ${name}`, [...(repetitions.get(`${task} ${name}`) ?? []), index])
  const cases = [...repetitions.values()].flatMap((indexes) => {
    const index = indexes[seed % indexes.length]!
    const call = usual.calls[index]!
    // A run does not wait a minute for a Kafka that has never answered it.
    const isFirstContact = call.task === usual.calls.find(({ task }) => task !== '')?.task
    const ways: Disturbance[] = isFirstContact ? ['fails', 'times out'] : ['fails', 'times out', 'is silent for 60 s']
    if (call.isChange) ways.push('loses its answer')
    const tasks = [...repetitions.keys()].filter((key) => key.endsWith(` ${call.name}`)).length
    return ways.map((how) => ({ ...call, index, how, tasks }))
  })
  /** Describes each of these runs that ends differently from the undisturbed one. */
  const listDifferences = async (chosen: readonly DisturbedCall[]): Promise<string[]> => {
    const differences: string[] = []
    for (const each of chosen) {
      const { ending, facts, why } = await play(id, each)
      const changed = [
        ...(ending === usual.ending ? [] : [`${ending}: ${why}`]),
        ...usual.facts.flatMap((fact) => (facts.includes(fact) ? [] : `not ${fact}`)),
        ...facts.filter((fact) => !usual.facts.includes(fact)),
      ]
      if (changed.length > 0)
        differences.push(`${each.task}: ${each.name} ${each.how}: ${changed.slice(0, 3).join('; ')}`)
    }
    return differences
  }
  return { cases, usualEnding: usual.ending, listDifferences }
}
