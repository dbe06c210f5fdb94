// A recovery that kdr advises, as data. Code decides by this data. Only this file knows the words of its command.
import type { AdvisedCommand } from '../message.ts'
import { omitFlags } from './kdr-command.ts'

export interface Recovery {
  readonly scenario: string
  /** null: the run finds its brokers itself. */
  readonly broker: number | null
  /** If the failure has ended by then, the run only releases the nodes that kdr keeps stopped, and verifies. */
  readonly ifNeeded?: boolean
  /** The platform's name for the cluster. */
  readonly cluster?: string
}

/** Whether this is the repair of a slow broker, which moves leaderships and touches no node. */
export const needsOnlyKafka = ({
  scenario,
  broker,
}: {
  readonly scenario: string
  readonly broker: unknown
}): boolean => scenario === 'partitions' && broker != null

/** Returns the arguments after `kdr recover` or `kdr show`. */
export const listRecoveryArguments = ({ scenario, broker, ifNeeded, cluster }: Recovery): readonly string[] => [
  scenario,
  ...(broker === null ? [] : ['--broker', `${broker}`]),
  ...(ifNeeded ? ['--if-needed'] : []),
  ...(cluster ? ['--cluster', cluster] : []),
]

/** Returns the two fields of a diagnosis that name its recovery. */
export const nameRecovery = (recovery: Recovery | null) => ({
  recovery,
  next: recovery === null ? [] : ['recover', ...listRecoveryArguments(recovery)],
})

export const NO_RECOVERY = nameRecovery(null)

/** The words of `kdr recover` without a scenario, which chooses its recoveries itself. */
export const PLAIN_RECOVER_WORDS: readonly string[] = ['recover']

/**
 * Decodes the advice of a run, which journals store as words. Its `scenario` may be an alias. `isPlain` is false if a
 * person must decide on a further flag, such as --gone, or fill in the broker.
 */
export const decodeRecovery = (command?: AdvisedCommand | null): (Recovery & { readonly isPlain: boolean }) | null => {
  const words = command?.words ?? []
  const [name, scenario = '', ...flags] = omitFlags(words, ['--cluster', '--broker'])
  if (name !== 'recover') return null
  const broker = words.includes('--broker') ? Number(words[words.indexOf('--broker') + 1]) : null
  return { scenario, broker, isPlain: flags.every((flag) => flag === '--if-needed') && !Number.isNaN(broker) }
}
