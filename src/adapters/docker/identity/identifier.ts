// Works out the roles and settings of the containers and services of one Compose project. It gathers evidence on each,
// such as its command line, settings file and disks, and lets `identifyNeighbours` decide. The evidence is cached for
// each start of a container, because a recovery reads the cluster's state every second.

import { compact } from '../../../collections.ts'
import { mapKnown, unknown } from '../../../model/known.ts'
import { NODE_ROLES, type SavedNode, type ServiceRoles } from '../../../model/node.ts'
import { raceAbort } from '../../../ports/async.ts'
import { type Millis, minutes, seconds } from '../../../units.ts'
import { hasKafkaRole } from '../../nodes/environment.ts'
import {
  CONTAINER_ID_PATTERN,
  hasAllSettings,
  isDataNode,
  type NodeIdentity,
  type RoleEvidence,
} from '../../nodes/identify.ts'
import { identifyNeighbours, type NodeCandidate } from '../../nodes/neighbours.ts'
import { toSavedNode } from '../../nodes/saved-node.ts'
import { systemClock } from '../../system/clock.ts'
import { type ComposeService, listVisibleServices } from '../compose.ts'
import {
  COMPOSE_PROJECT_LABEL,
  type DockerContainer,
  hasProcess,
  listComposeContainers,
  listDnsNames,
} from '../containers.ts'
import type { DockerEngine } from '../engine.ts'
import type { ContainerInventory } from '../inventory.ts'
import { findAbsentServices } from '../nodes.ts'
import type { ComposeSnapshot } from '../volumes.ts'
import { type GatheredEvidence, gatherContainerEvidence, mayRunServer } from './container-evidence.ts'
import { gatherServiceEvidence } from './service-evidence.ts'

export interface IdentitySettings {
  readonly roles?: ServiceRoles
  readonly bootstrap?: readonly string[]
  readonly requestTimeout?: Millis
  /** Reads what an earlier kdr has saved about the nodes in the backup store. */
  readonly readSavedNodes?: (signal: AbortSignal) => Promise<readonly SavedNode[]>
}

type ProjectParts = Pick<ComposeSnapshot, 'containers' | 'services'>
/** What is identified: a container, or a Compose service that has none. */
type Subject = DockerContainer | ComposeService

/** How long evidence is cached that may still change, because an entry script is running or someone edits a file. */
const EVIDENCE_TTL_MS = { starting: seconds(1), other: seconds(20) }
/** How long after its start a container counts as starting. */
const STARTING_MS = minutes(2)
const GATHER_TIMEOUT_MS = minutes(1)
/**
 * How long a caller waits for evidence, as a multiple of the request timeout. Evidence is `optional` if the variables
 * already show a node, and otherwise `needed`. A slow read goes on in the background, for the next caller.
 */
const WAIT_FACTORS = { optional: 0.75, needed: 2 }
const NO_SERVICES = unknown<readonly ComposeService[]>('they were not read', 'docker compose config')

const isContainer = (subject: Subject): subject is DockerContainer => 'inspected' in subject

const describeContainer = (container: DockerContainer) => {
  const { Config, Path, Args, Mounts, HostConfig } = container.inspected
  const mounts = Mounts.map(({ Destination, Name, Source }) => ({ path: Destination, source: Name ?? Source }))
  return {
    // A container that shares the network of another one has no host names of its own.
    hosts: HostConfig.NetworkMode?.startsWith('container:') ? [] : listDnsNames(container),
    launch: [Config.Image, Path, ...Args].join(' '),
    // Anonymous volumes prove nothing, because every container of the image gets them, even one that runs a tool.
    mounts: mounts.filter(({ source }) => !/^[0-9a-f]{64}$/.test(source)),
  }
}

const describeService = ({ service, name, hostname, networks, image, args, volumes, otherMounts }: ComposeService) => ({
  hosts: compact([service, name, hostname, ...[...networks.values()].flatMap(({ aliases }) => aliases)]).map((each) =>
    each.toLowerCase(),
  ),
  launch: [image, ...args].join(' '),
  mounts: [
    ...volumes.map(({ path, volume }) => ({ path, source: volume })),
    ...otherMounts.flatMap(({ path, source }) => (source === null ? [] : { path, source })),
  ],
})

/**
 * Converts a saved node to evidence. If its log directory was named after the old container's id, the new id is used.
 */
const toSavedEvidence = ({ roles, settings }: SavedNode, subject: Subject): RoleEvidence => {
  const rename = (name: string, value: string) =>
    isContainer(subject) && name === 'KAFKA_LOG_DIRS'
      ? value.replace(new RegExp(`(?<=logs-)${CONTAINER_ID_PATTERN.source}`), subject.inspected.Config.Hostname)
      : value
  return {
    roles,
    settings: new Map(Object.entries(settings).map(([name, value]) => [name, rename(name, value)])),
    by: 'a saved state',
  }
}

const isStarting = ({ startedAt }: DockerContainer): boolean => Date.now() - (startedAt ?? 0) < STARTING_MS

/** Returns how long the evidence may be cached. The complete settings of a running server last for its whole start. */
const computeTtl = (subject: Subject, { process, runsNoServer }: GatheredEvidence): Millis => {
  if (!isContainer(subject)) return EVIDENCE_TTL_MS.starting
  if (!hasProcess(subject)) return EVIDENCE_TTL_MS.other
  if (process?.isComplete && !runsNoServer) return Number.POSITIVE_INFINITY
  return isStarting(subject) ? EVIDENCE_TTL_MS.starting : EVIDENCE_TTL_MS.other
}

/**
 * Returns whether the evidence is too weak, so that kdr should look for a saved node: the roles and settings that an
 * earlier kdr has written to the backup store.
 */
const needsSavedNode = (subject: Subject, gathered: GatheredEvidence | null | undefined): boolean => {
  if (hasAllSettings(gathered?.process) || gathered?.isTool) return false
  if (!isContainer(subject) || subject.startedAt === null) return true
  return mayRunServer(subject) && (!gathered?.runsNoServer || isStarting(subject))
}

const withIdentity = <T extends Subject>(subject: T, identity: NodeIdentity | undefined): T =>
  identity === undefined ? subject : { ...subject, roles: identity.roles, env: identity.env, identity }

export class ProjectIdentifier {
  readonly #engine: DockerEngine
  readonly #settings: IdentitySettings
  readonly #closed = new AbortController()
  /** The cached evidence, by container name. The next two maps have the same keys. */
  readonly #gathered = new Map<string, { key: string; until: number; evidence: Promise<GatheredEvidence> }>()
  readonly #identities = new Map<string, NodeIdentity>()
  /**
   * The nodes that this process has fully identified. They are kept because a container shows less evidence while it is
   * being created or restarted.
   */
  readonly #remembered = new Map<string, SavedNode | null>()
  /** The saved nodes from the backup store, once kdr has asked for them. */
  #stored: Promise<readonly SavedNode[]> | undefined
  /** The services that `identify` was last given. */
  #services: ProjectParts['services'] = NO_SERVICES

  constructor(engine: DockerEngine, settings: IdentitySettings = {}) {
    this.#engine = engine
    this.#settings = settings
  }

  /**
   * Returns the containers and services with their roles and settings. It takes them as Docker and Compose describe
   * them.
   */
  async identify(
    containers: readonly DockerContainer[],
    signal: AbortSignal,
    services = this.#services,
  ): Promise<ProjectParts> {
    this.#services = services
    const subjects = [...containers, ...findAbsentServices(services, containers)]
    const gathered = await Promise.all(
      subjects.map((each) => this.#waitFor(this.#gather(each), isDataNode(each.roles) ? 'optional' : 'needed', signal)),
    )

    const stored = subjects.some((each, at) => needsSavedNode(each, gathered[at]))
      ? await this.#readStored(subjects, signal)
      : []
    const candidates = subjects.map((each, at) => this.#toCandidate(each, gathered[at] ?? { isTool: false }, stored))
    for (const [at, identity] of identifyNeighbours(candidates, this.#settings.bootstrap).entries()) {
      const subject = subjects[at] as Subject
      // `gathered[at]` is null if the wait for the evidence has timed out.
      const hasTimedOut =
        gathered[at] === null && !identity.sources.roles && isContainer(subject) && mayRunServer(subject)
      this.#identities.set(
        subject.name,
        hasTimedOut ? { ...identity, doubt: 'the engine did not show its process in time' } : identity,
      )
      if (hasAllSettings(gathered[at]?.process))
        this.#remembered.set(subject.name, toSavedNode(subject.name, identity, subject.env))
    }

    const ofService = ({ service }: ComposeService) =>
      this.#identities.get(subjects.find((each) => each.service === service)?.name ?? '')
    return {
      containers: this.#applyLast(containers),
      services: mapKnown(services, (all) => all.map((each) => withIdentity(each, ofService(each)))),
    }
  }

  /** Starts to gather evidence in the background, so that it is ready when the caller has read the Compose files. */
  prefetch(containers: readonly DockerContainer[]): void {
    for (const container of containers) void this.#gather(container)
  }

  /**
   * Wraps an inventory so that its containers have the roles that `identify` last gave them. Network connections use
   * this, because they must not wait for evidence.
   */
  decorate(inventory: ContainerInventory): ContainerInventory {
    const recent = () => {
      const all = inventory.recent()
      return all && this.#applyLast(all)
    }
    return { ...inventory, recent, update: async (signal) => this.#applyLast(await inventory.update(signal)) }
  }

  /** Gives the containers the identities that `identify` has last found. */
  #applyLast(containers: readonly DockerContainer[]): readonly DockerContainer[] {
    return containers.map((each) => withIdentity(each, this.#identities.get(each.name)))
  }

  /** Returns what must be saved about each identified node, by name. The value is null if its variables are enough. */
  listSeenNodes(): ReadonlyMap<string, SavedNode | null> {
    return this.#remembered
  }

  close(): void {
    this.#closed.abort()
  }

  /** Returns the evidence on a subject, from the cache if it is still valid. A failed read gives empty evidence. */
  #gather(subject: Subject): Promise<GatheredEvidence> {
    const key = isContainer(subject) ? `${subject.id} ${subject.startedAt} ${hasProcess(subject)}` : subject.definition
    const cached = this.#gathered.get(subject.name)
    if (cached?.key === key && performance.now() < cached.until) return cached.evidence

    const signal = AbortSignal.any([this.#closed.signal, systemClock.deadline(GATHER_TIMEOUT_MS)])
    const reading = isContainer(subject)
      ? gatherContainerEvidence(this.#engine, subject, signal)
      : gatherServiceEvidence(this.#engine, subject, signal)
    // The entry does not expire while the read is running, so that callers share it.
    const entry = { key, until: Number.POSITIVE_INFINITY, evidence: reading.catch(() => ({ isTool: false })) }
    void entry.evidence.then((evidence) => {
      entry.until = performance.now() + computeTtl(subject, evidence)
    })
    this.#gathered.set(subject.name, entry)
    return entry.evidence
  }

  /** Waits a limited time for `work`, and returns null if it is not done by then. */
  #waitFor<T>(work: Promise<T>, need: keyof typeof WAIT_FACTORS, signal: AbortSignal): Promise<T | null> {
    let timer: NodeJS.Timeout | undefined
    const timeout = new Promise<null>((resolve) => {
      timer = setTimeout(resolve, (this.#settings.requestTimeout ?? seconds(4)) * WAIT_FACTORS[need], null)
    })
    return raceAbort(Promise.race([work, timeout]), AbortSignal.any([signal])).finally(() => clearTimeout(timer))
  }

  /** Returns the saved nodes from the backup store. Only the first call waits for a store that does not answer. */
  async #readStored(subjects: readonly Subject[], signal: AbortSignal): Promise<readonly SavedNode[]> {
    const { readSavedNodes } = this.#settings
    if (this.#stored === undefined && readSavedNodes !== undefined) {
      const reading = readSavedNodes(this.#closed.signal).catch(() => [])
      const need = subjects.some(({ roles }) => hasKafkaRole(roles)) ? 'optional' : 'needed'
      this.#stored = this.#waitFor(reading, need, this.#closed.signal).then(
        (nodes) => nodes ?? [],
        () => [],
      )
      // An answer that comes after the wait is used by later calls.
      void reading.then(() => {
        this.#stored = reading
      })
    }
    return this.#stored === undefined ? [] : raceAbort(this.#stored, signal)
  }

  #toCandidate(subject: Subject, gathered: GatheredEvidence, stored: readonly SavedNode[]): NodeCandidate {
    const { name, service, env: variables } = subject
    const { isTool, runsNoServer = false, ...readings } = gathered
    const saved = this.#remembered.has(name) ? this.#remembered.get(name) : stored.find((each) => each.name === name)
    const configuredRoles = NODE_ROLES.filter((role) =>
      this.#settings.roles?.[role]?.some((each) => each === service || each === name),
    )
    const definition = listVisibleServices(this.#services).find((each) => each.service === service)
    const isOnHostNetwork = isContainer(subject)
      ? subject.inspected.HostConfig.NetworkMode === 'host'
      : subject.isOnHostNetwork
    return {
      ...(isContainer(subject) ? describeContainer(subject) : describeService(subject)),
      // The command is taken from the Compose files, so that it can be compared with that of a service without a
      // container.
      ...(definition && { launch: describeService(definition).launch }),
      name,
      isTool,
      runsNoServer,
      evidence: {
        ...readings,
        configuredRoles,
        saved: saved ? toSavedEvidence(saved, subject) : null,
        variables,
        ...(!isOnHostNetwork && { host: name }),
      },
    }
  }
}

/** One request that identifies a container may take this share of the time for the whole search. */
const SEARCH_REQUEST_SHARE = 0.25

interface KafkaComposeProject {
  readonly project: string
  /** Containers of brokers and controllers, running or not. */
  readonly containers: number
}

/** Returns the Compose projects that run Kafka. It connects to no broker. Throws the errors of `DockerEngine.call`. */
export const findKafkaProjects = async (
  engine: DockerEngine,
  searchTimeout: number,
  signal: AbortSignal,
): Promise<readonly KafkaComposeProject[]> => {
  const all = await listComposeContainers(engine, signal)
  const countNodes = (some: readonly DockerContainer[]) => some.filter(({ roles }) => hasKafkaRole(roles)).length
  const projects = Array.from(
    Map.groupBy(all, ({ labels }) => labels[COMPOSE_PROJECT_LABEL] ?? ''),
    async ([project, own]) => {
      // The slow identification is needed only if the variables show no Kafka node.
      if (countNodes(own) > 0) return { project, containers: countNodes(own) }
      const identifier = new ProjectIdentifier(engine, {
        requestTimeout: Math.round(searchTimeout * SEARCH_REQUEST_SHARE),
      })
      const { containers } = await identifier
        .identify(own.filter(mayRunServer), signal)
        .finally(() => identifier.close())
      return { project, containers: countNodes(containers) }
    },
  )
  return (await Promise.all(projects))
    .filter(({ containers }) => containers > 0)
    .sort((a, b) => a.project.localeCompare(b.project))
}
