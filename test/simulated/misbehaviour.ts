// What may go wrong in addition to the injected disaster. Everything is off by default, and either scripted (`times`)
// or random by the seed (`probability`), so that the engine meets the problems of real clusters.
import type { SeededRandom } from '../../src/adapters/simulated/clock.ts'
import type { SimHooks } from '../../src/adapters/simulated/state.ts'
import type { Millis } from '../../src/units.ts'

interface FaultChance {
  /** 0 to 1; default: 1. */
  readonly probability?: number
  /** The highest number of times; once when neither is given. */
  readonly times?: number
}

export interface MisbehaviourOptions {
  /** Names of port calls that never answer, such as `kafka.metadata`: only a deadline ends them. */
  readonly hang?: readonly (FaultChance & { readonly call: string })[]
  /** A start takes longer by this, or by a random time up to this. */
  readonly slowStart?: FaultChance & { readonly by: Millis; readonly isRandom?: true }
  /** A broker exits again this long after its start. */
  readonly exitAfterStart?: FaultChance & { readonly after: Millis; readonly broker?: number }
  /** A replica needs longer by this to catch up. */
  readonly slowCatchUp?: FaultChance & { readonly by: Millis }
  /** A healthy broker does not answer a ping in time. */
  readonly silentPing?: FaultChance
  /** An open transaction that no coordinator knows, as after a lost marker. */
  readonly hangingTransaction?: { readonly topic: string; readonly partition: number }
  /** The platform cannot read the nodes' own configuration files. */
  readonly unseenFiles?: true
  /** The platform may not list the replicas on the disks of these brokers. */
  readonly hiddenDisks?: readonly number[]
  /** kdr may not describe these topics, so Metadata leaves them out. */
  readonly hiddenTopics?: readonly string[]
  /** Settings in every broker's own file. */
  readonly files?: Readonly<Record<string, string>>
  /** Further settings in the files of single nodes, by the name of the node. */
  readonly nodeFiles?: SimHooks['nodeFiles']
  /** This broker runs on without its log directory: it answers, but its replicas never come back. */
  readonly failedDir?: { readonly broker: number }
  /** The quorum's nodes do not reach each other: when the leader is gone, all others run, but none leads. */
  readonly noElection?: true
  /**
   * After the next election, ZooKeeper's state of this partition is this many leader epochs old, because
   * it comes from a server that had fallen behind.
   */
  readonly recordBehind?: { readonly topic: string; readonly partition: number; readonly by: number }
}

/** Returns a function that says whether the fault happens this time, at most `times` times. */
const createTrigger = (chance: FaultChance | undefined, random: SeededRandom): (() => boolean) => {
  if (chance === undefined) return () => false
  let left = chance.times ?? (chance.probability === undefined ? 1 : Number.POSITIVE_INFINITY)
  return () => {
    if (left <= 0 || random.next() >= (chance.probability ?? 1)) return false
    left -= 1
    return true
  }
}

export const createMisbehaviour = (faults: MisbehaviourOptions, random: SeededRandom): Partial<SimHooks> => {
  const hangs = (faults.hang ?? []).map((hang) => ({ call: hang.call, drawn: createTrigger(hang, random) }))
  const slowStart = createTrigger(faults.slowStart, random)
  const slowCatchUp = createTrigger(faults.slowCatchUp, random)
  const exits = createTrigger(faults.exitAfterStart, random)
  const silent = createTrigger(faults.silentPing, random)
  return {
    hangs: (call) => hangs.some((hang) => hang.call === call && hang.drawn()),
    startDelay: () => {
      if (faults.slowStart === undefined || !slowStart()) return 0
      return faults.slowStart.isRandom ? random.between(0, faults.slowStart.by) : faults.slowStart.by
    },
    catchUpDelay: () => (slowCatchUp() ? (faults.slowCatchUp?.by ?? 0) : 0),
    exitAfter: (broker) => {
      const exit = faults.exitAfterStart
      if (exit === undefined || (exit.broker !== undefined && exit.broker !== broker)) return null
      return exits() ? exit.after : null
    },
    pingIsLost: () => silent(),
    showsFiles: faults.unseenFiles !== true,
    files: faults.files ?? {},
    nodeFiles: faults.nodeFiles ?? {},
    hasFailedDir: (broker) => faults.failedDir?.broker === broker,
    hidesDisk: (broker) => faults.hiddenDisks?.includes(broker) === true,
    hiddenTopics: faults.hiddenTopics ?? [],
    getStaleEpochs: (topic, partition) => {
      const { recordBehind: old } = faults
      return old?.topic === topic && old.partition === partition ? old.by : 0
    },
  }
}
