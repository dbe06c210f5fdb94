// Topic and User Operators for the simulation. They undo what their resources do not declare, and retention deletes old
// records. kdr reads the resources through the Strimzi adapter's own functions; the operators here do not use those.
import {
  ANNOTATE_ARGUMENTS,
  type KafkaTopicResource,
  planManagedPatch,
  toDeclaredTopics,
} from '../../src/adapters/kubernetes/strimzi/topics.ts'
import { forecastUserOperator, type KafkaUserResource } from '../../src/adapters/kubernetes/strimzi/users.ts'
import type { SimCluster } from '../../src/adapters/simulated/cluster.ts'
import { assignRoundRobin, createSimTopic } from '../../src/adapters/simulated/controller.ts'
import type { DeclaredTopics } from '../../src/model/contents.ts'
import type { DeclarationReader, PlatformWriter } from '../../src/ports/platform.ts'
import { days, seconds } from '../../src/units.ts'
import { FIRST_TIMESTAMP } from './restore-setup.ts'
import type { Simulation } from './simulation.ts'

const TURN_MS = seconds(20)
/** How long the Topic Operator needs for a changed resource. */
const REACTION_MS = seconds(3)

interface SimKafkaTopic {
  readonly name: string
  readonly topic: string
  readonly partitions: number
  config: Record<string, string | number>
  annotations: Record<string, string>
  condition: 'Ready' | 'Unmanaged' | null
}

export class SimOperators {
  readonly topics: SimKafkaTopic[] = []
  readonly users: KafkaUserResource[] = []
  state: DeclaredTopics['state'] = 'running'
  /** What kdr reads in the Kafka resource. */
  ignored: RegExp | null = null
  /** What the User Operator really leaves alone. */
  spared: RegExp | null = null
  isForbidden = false
  /** The time of every record. */
  writtenAt = FIRST_TIMESTAMP
  readonly #cluster: SimCluster

  constructor(simulation: Simulation) {
    this.#cluster = simulation.state
    const turn = () => {
      if (this.state === 'running') {
        for (const topic of this.topics) this.#reconcileTopic(topic)
        this.#reconcileUsers()
      }
      this.#expireRecords()
      this.#cluster.time.after(TURN_MS, turn)
    }
    this.#cluster.time.after(TURN_MS, turn)
    this.attach(simulation)
  }

  declare(topic: string, partitions: number, config: SimKafkaTopic['config'], annotations = {}): this {
    const resource = { name: `${topic}-resource`, topic, partitions, config, annotations, condition: null }
    this.topics.push(resource)
    this.#reconcileTopic(resource)
    return this
  }

  listAnnotations(): Record<string, readonly string[]> {
    return Object.fromEntries(this.topics.map(({ topic, annotations }) => [topic, Object.keys(annotations)]))
  }

  /** Gives the ports of this process life the declarations. */
  attach(simulation: Simulation): Simulation {
    const request = async () => {
      await simulation.clock.sleep(10)
      if (this.isForbidden) throw new Error('cannot list kafkatopics: forbidden')
    }
    const declarations: DeclarationReader = {
      topics: async () => {
        await request()
        const annotate = 'kubectl annotate kafkatopic'
        return {
          operator: 'the Topic Operator',
          kind: 'KafkaTopic',
          state: this.state,
          interval: TURN_MS,
          topics: toDeclaredTopics(this.topics.map(toResource)),
          commands: {
            manage: [annotate, ANNOTATE_ARGUMENTS.manage],
            unmanage: [annotate, ANNOTATE_ARGUMENTS.unmanage],
          },
        }
      },
      forecastAccess: async (access) => {
        await request()
        const { users, ignored } = this
        const rules = { apiVersion: 'kafka.strimzi.io/v1', cluster: 'c', namespace: 'n', managesAcls: true }
        const forecast = forecastUserOperator({ ...rules, users, ignored }, access)
        return { operator: 'the User Operator', ...forecast, turn: TURN_MS + 1000, applyCommand: 'kubectl apply -f' }
      },
    }
    const setTopicsManaged: PlatformWriter['setTopicsManaged'] = async (names, managed) => {
      for (const topic of this.topics.filter(({ name }) => names.includes(name))) {
        await request()
        const merged = Object.entries({ ...topic.annotations, ...planManagedPatch(toResource(topic), managed) })
        topic.annotations = Object.fromEntries(merged.flatMap(([key, value]) => (value === null ? [] : [[key, value]])))
        this.#cluster.time.after(REACTION_MS, () => this.state === 'running' && this.#reconcileTopic(topic))
      }
    }
    Object.assign(simulation.ports.platform, { declarations })
    Object.assign(simulation.write.platform, { setTopicsManaged })
    return simulation
  }

  #reconcileTopic(resource: SimKafkaTopic): void {
    const cluster = this.#cluster
    const live = cluster.brokers.map(({ id }) => id).filter((id) => cluster.isLive(id))
    if (live.length < 3) return
    resource.condition = resource.annotations['strimzi.io/managed'] === 'false' ? 'Unmanaged' : 'Ready'
    if (resource.condition === 'Unmanaged') return
    const { topic: name, partitions, config } = resource
    if (!cluster.topics.has(name))
      createSimTopic(cluster, { name, assignments: assignRoundRobin(live, partitions, 3, 0), configs: {} })
    const configs = cluster.topics.get(name)?.configs
    configs?.clear()
    for (const [key, value] of Object.entries(config)) configs?.set(key, String(value))
  }

  #reconcileUsers(): void {
    const { acls, quotas } = this.#cluster.security
    const keeps = (user: string) =>
      this.spared?.test(user) || this.users.some(({ metadata }) => metadata.name === user.replace('CN=', ''))
    for (const [key, { principal }] of acls ?? []) if (!keeps(principal.slice('User:'.length))) acls?.delete(key)
    for (const [key, { entity }] of quotas)
      if (entity.length === 1 && entity[0]?.type === 'user' && !keeps(entity[0].name ?? '')) quotas.delete(key)
  }

  #expireRecords(): void {
    const cluster = this.#cluster
    for (const { topic } of this.topics) {
      const { configs, partitions = [] } = cluster.topics.get(topic) ?? {}
      const retention = Number(configs?.get('retention.ms') ?? days(7))
      const age = cluster.time.begins + cluster.time.now() - this.writtenAt
      if (retention < 0 || retention > age || configs?.get('cleanup.policy') === 'compact') continue
      for (const partition of partitions)
        for (const log of partition.replicas.map((id) => cluster.getLog(id, partition)))
          log.startAt(log.end, cluster.now)
    }
  }
}

const toResource = ({ name, topic, config, annotations, condition }: SimKafkaTopic): KafkaTopicResource => ({
  apiVersion: 'kafka.strimzi.io/v1',
  kind: 'KafkaTopic',
  metadata: { name, annotations },
  spec: { topicName: topic, config },
  status: { conditions: condition === null ? [] : [{ type: condition, status: 'True' }] },
})
