// Breaks a disposable cluster on purpose. For labs only.
import { KdrError } from '../errors.ts'
import type { PlatformKind } from '../model/node.ts'

/** Faults for every kind of cluster, with what happens. */
const COMMON_FAULT_TEXTS = {
  'kill-broker': 'one broker is killed',
  'hang-broker': 'one broker runs but does not answer',
  'wipe-broker': 'one broker is killed and its disk emptied',
  'stop-broker': 'one broker is shut down',
  'kill-two': 'two brokers are killed at once',
  'stop-zookeeper': 'every ZooKeeper node is killed',
  'stop-controllers': 'every controller is killed; of combined nodes, a majority',
  'kill-zookeeper': 'one ZooKeeper node is killed, the others still serve',
  'kill-controller': 'one controller is killed, the others still serve',
  'wipe-controller': 'one controller is killed and its disk emptied',
  'wipe-zookeeper-majority': 'every ZooKeeper node is killed, and every disk except the first is emptied',
  'wipe-controller-majority': 'every controller is killed, and every disk except the first is emptied',
  'lose-zookeeper': 'every ZooKeeper node is killed, and every disk is emptied',
  'lose-isr': 'the ISR shrinks to one broker, whose disk is then lost',
  'isr-apart': 'one broker falls behind, the others are killed, and only the first comes back',
} as const
const REGISTRY_FAULT_TEXTS = {
  'stop-registry': 'every Schema Registry is stopped',
  'kill-registry': 'one Schema Registry is killed',
  'lose-schemas': 'the topic with the schemas is deleted',
  'schemas-leaderless': 'the topic with the schemas has one replica, and its broker is killed',
} as const
const TOTAL_LOSS_FAULT_TEXTS = { 'lose-everything': 'every broker, controller, ZooKeeper node and Schema Registry is killed, and every disk is lost' } as const
/** Only for brokers that can get a separate disk, which is then really full. */
const DISK_FAULT_TEXTS = { 'fill-disk': 'the disk of one broker is full, and the broker dies of it' } as const
/** Only for nodes of a StatefulSet. */
const STATEFULSET_FAULT_TEXTS = { 'scale-to-zero': 'all brokers except one are killed, then the StatefulSet is scaled to 0' } as const
/** Only for containers. */
const CONTAINER_FAULT_TEXTS = {
  'pause-broker': 'one container is paused',
  'disconnect-broker': 'one container loses its networks',
  'remove-broker': 'one container is removed with its volumes',
  'oom-broker': 'the kernel kills one broker because memory runs out',
} as const

export const FAULT_DESCRIPTIONS = {
  ...COMMON_FAULT_TEXTS,
  ...TOTAL_LOSS_FAULT_TEXTS,
  ...REGISTRY_FAULT_TEXTS,
  ...DISK_FAULT_TEXTS,
  ...STATEFULSET_FAULT_TEXTS,
  ...CONTAINER_FAULT_TEXTS,
} as const
export type Fault = keyof typeof FAULT_DESCRIPTIONS

const listFaultNames = <Name extends Fault>(faults: Readonly<Record<Name, string>>): readonly Name[] => Object.keys(faults) as Name[]
export const COMMON_FAULTS = listFaultNames(COMMON_FAULT_TEXTS)
export const REGISTRY_FAULTS = listFaultNames(REGISTRY_FAULT_TEXTS)
export const DISK_FAULTS = listFaultNames(DISK_FAULT_TEXTS)
export const STATEFULSET_FAULTS = listFaultNames(STATEFULSET_FAULT_TEXTS)
export const ALL_FAULTS = listFaultNames(FAULT_DESCRIPTIONS)

/** The first process of a pod ignores SIGSTOP from inside, and a StatefulSet restarts a killed pod before the next action. */
const FAULTS_IMPOSSIBLE_IN_PODS: readonly Fault[] = ['hang-broker', 'lose-isr', 'isr-apart']

export const FAULTS_BY_PLATFORM: Readonly<Record<Exclude<PlatformKind, 'simulated' | 'hosts'>, readonly Fault[]>> = {
  process: [...COMMON_FAULTS, ...listFaultNames(TOTAL_LOSS_FAULT_TEXTS), ...REGISTRY_FAULTS, ...DISK_FAULTS],
  docker: [...COMMON_FAULTS, ...listFaultNames(TOTAL_LOSS_FAULT_TEXTS), ...REGISTRY_FAULTS, ...DISK_FAULTS, ...listFaultNames(CONTAINER_FAULT_TEXTS)],
  kubernetes: [
    ...COMMON_FAULTS.filter((fault) => !FAULTS_IMPOSSIBLE_IN_PODS.includes(fault)),
    ...listFaultNames(TOTAL_LOSS_FAULT_TEXTS),
    ...REGISTRY_FAULTS,
    ...DISK_FAULTS,
    ...STATEFULSET_FAULTS,
  ],
}

/** This cluster cannot have the fault, or not now: nothing was broken. */
export const impossibleFaultError = (message: string, code: string): KdrError => new KdrError(message, { code, exit: 'usage' })

export interface FaultInjector {
  /** The possible faults of this cluster. Others throw `not-on-this-platform`. */
  readonly supported: readonly Fault[]
  /** Returns the affected nodes. `broker` is an id; without it the lab chooses one. */
  inject(fault: Fault, options: { readonly broker?: number }, signal: AbortSignal): Promise<readonly string[]>
  /** Scales up again what a fault has scaled down and no run has recovered. Omitted: no fault scales here. */
  restore?(signal: AbortSignal): Promise<void>
}
