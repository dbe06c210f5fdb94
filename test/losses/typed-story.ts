// What the stories share in which an operator types kdr's commands: one broker, a store folder, and a diary.
import { vi } from 'vitest'
import { deleteSimTopic } from '../../src/adapters/simulated/controller.ts'
import { hours, type Millis } from '../../src/units.ts'
import type { useCommandLine } from '../simulated/command-line.ts'
import { listStoryTopics, StoryCluster } from './cluster.ts'

export type CommandLine = ReturnType<ReturnType<typeof useCommandLine>>
export type CommandResult = Awaited<ReturnType<CommandLine['kdr']>>

export const GRANTS = '--allow restart,change,stop,delete,lose-data --confirm prod --accept-loss all'
const FIRST_DAY = Date.UTC(2026, 0, 15, 3)

const deployBroker = ({ deploy }: CommandLine, seed: number, begins: number) => {
  const deployed = deploy({ seed, begins, mode: 'kraft', ids: [1], combined: 1, topics: listStoryTopics({}) })
  // kdr neither resumes the runs of a simulated cluster, nor reports what they have left.
  const identity = async () => ({ platform: 'process', cluster: 'prod', identity: 'story' })
  Object.assign(deployed.ports.platform, { identity })
  return { ...deployed, clock: deployed.ports.clock }
}

/** Ends a story at the first demand that kdr has failed. */
class FailedDemand extends Error {}

export abstract class TypedStory {
  readonly cluster: StoryCluster<ReturnType<typeof deployBroker>>
  readonly commandLine: CommandLine
  readonly #diary: string[] = []
  readonly #reached = new Set<string>()
  #lastScreen = ''

  constructor(seed: number, commandLine: CommandLine) {
    this.commandLine = commandLine
    this.cluster = new StoryCluster(seed, deployBroker(commandLine, seed, FIRST_DAY))
  }

  get state() {
    return this.cluster.simulation.state
  }

  get now(): number {
    return this.cluster.simulation.clock.now()
  }

  wait(duration: Millis): Promise<void> {
    return this.cluster.simulation.clock.sleep(duration)
  }

  tell(kind: string, detail = ''): void {
    this.#reached.add(kind)
    this.#diary.push(`${new Date(this.now).toISOString().slice(8, 19)} ${kind} ${detail}`)
  }

  /** `rule` is the same in every story, and `detail` says how this one has broken it. */
  demand(holds: boolean, rule: string, detail: unknown = ''): void {
    if (!holds) throw new FailedDemand(`${rule}: ${detail}`)
  }

  /** Runs a command. The machine's date follows the simulation, so that a story is the same on every day. */
  async kdr(line: string, until?: RegExp): Promise<CommandResult> {
    vi.setSystemTime(this.now)
    const result = await this.commandLine.kdr(line, 'laptop', until).finally(() => vi.useRealTimers())
    this.#diary.push(`    $ kdr ${line.replace(` ${GRANTS}`, '')}: exit ${result.code}`)
    this.#lastScreen = result.screen
    return result
  }

  /** Runs a command that must end with one of these codes. */
  async run(line: string, codes: readonly number[] = [0]): Promise<CommandResult> {
    const result = await this.kdr(line)
    this.demand(
      codes.includes(result.code),
      `kdr ${line.split(' ', 2).join(' ')} exits ${codes.join(' or ')}`,
      result.code,
    )
    return result
  }

  readValues(topic: string): readonly string[] {
    return this.cluster.readAll(topic).map(({ value }) => value)
  }

  deleteTopic(name: string): void {
    deleteSimTopic(this.state, name)
  }

  /** Puts an empty cluster with a new id at the old address. Its nodes have been running for an hour. */
  async redeploy(): Promise<void> {
    await this.wait(hours(2))
    const seed = this.cluster.random.between(1, 2 ** 30)
    this.cluster.simulation = deployBroker(this.commandLine, seed, this.now)
  }

  protected abstract playSteps(): Promise<void>

  async play() {
    const problem = await this.playSteps().then(
      () => null,
      (error: unknown) => {
        if (error instanceof FailedDemand) return error.message
        throw error
      },
    )
    return { problem, reached: this.#reached, diary: [...this.#diary, this.#lastScreen].join('\n') }
  }
}
