// Causes the faults of a failover drill, such as the loss of the primary or of the mirror. The primary is `a`, and the
// standby is `b`.
import { systemClock } from '../../adapters/system/clock.ts'
import { advise, kdr } from '../../model/advice.ts'
import { LAB_MIRROR, type LabPair, type LabStandbyOptions } from '../../model/lab.ts'
import { impossibleFaultError, type PairFault } from '../../ports/faults.ts'
import { MIB, seconds } from '../../units.ts'
import {
  applyFaultAction,
  type FaultPlatform,
  type LabKafka,
  type LabKafkaAccess,
  nothingToBreakError,
  waitForFaultEffect,
  withLabKafka,
} from '../fault-targets.ts'
import { MIRROR_STATUS_TOPICS } from './mirror-settings.ts'
import { MIRRORED_HEARTBEATS } from './set-up.ts'

/** Returns the name of the lab, the primary or the standby, in which this fault must be caused. */
export const getPairFaultLab = ({ primary, standby }: LabPair, fault: PairFault): string =>
  fault === 'kill-primary' || fault === 'return-primary' ? primary : standby

/**
 * Makes the mirror's task fail, by making the standby refuse the next heartbeat as too large. That ends the copying of
 * every topic. The mirror resets the size limit every few seconds, so kdr sets it again until the task has failed.
 */
export const failMirrorTask = async (
  kafka: LabKafka,
  { mirror }: LabStandbyOptions,
  signal: AbortSignal,
): Promise<void> => {
  // The mirror reports the failure of a task in its status topic. Only records after the current end count.
  const statusPartition = { topic: MIRROR_STATUS_TOPICS[mirror], partition: 0 }
  const [end] = await kafka.offsets({ kind: 'high-watermark' }, [statusPartition], signal)
  if (end?.offset.known !== true) throw nothingToBreakError(`the standby has no topic ${statusPartition.topic}`)
  const startOffset = end.offset.value

  const setLimit = (bytes: string | null, callSignal: AbortSignal) =>
    kafka.alterConfigs({ type: 'topic', name: MIRRORED_HEARTBEATS.topic }, { 'max.message.bytes': bytes }, callSignal)
  const hasFailed = async () => {
    await setLimit('0', signal)
    const { records } = await kafka.fetch(statusPartition, startOffset, { maxBytes: MIB, maxWait: seconds(1) }, signal)
    return records.some(({ value }) => value?.includes('"FAILED"'))
  }
  try {
    await waitForFaultEffect("the failure of the mirror's task", hasFailed, signal)
  } finally {
    // This has a deadline of its own, so that the limit is also removed after Ctrl-C.
    await setLimit(null, systemClock.deadline(seconds(15)))
  }
}

/** Resolves when this many brokers serve, and every partition has a leader. */
export const waitForLabLeaders = (access: LabKafkaAccess, count: number, signal: AbortSignal): Promise<void> =>
  withLabKafka(access, (kafka) => {
    const hasLeaders = async () => {
      const { brokers, topics } = await kafka.topics(null, signal)
      return brokers.length === count && topics.every(({ partitions }) => partitions.every(({ leader }) => leader >= 0))
    }
    return waitForFaultEffect('the start of the brokers', () => hasLeaders().catch(() => false), signal)
  })

/** Causes a fault of a pair, and returns the names of the nodes that were hit. */
export const injectPairFault = async <Target extends { readonly name: string }>(
  platform: FaultPlatform<Target>,
  pair: LabPair | null,
  fault: PairFault,
): Promise<readonly string[]> => {
  const { cluster, signal } = platform
  if (pair === null)
    throw impossibleFaultError(
      advise`${cluster} has no standby: start a lab with one (${kdr('lab', 'up', '--with', 'standby')})`,
      'no-such-role',
    )

  const apply = async (
    action: 'kill' | 'start' | 'freeze' | 'thaw',
    targets: readonly Target[],
    messageIfNone: string,
  ) => {
    if (targets.length === 0) throw nothingToBreakError(messageIfNone)
    await Promise.all(targets.map((target) => applyFaultAction(platform, action, target)))
    return targets.map(({ name }) => name)
  }
  const listBrokers = async (stopped: boolean) =>
    (await platform.listBrokers()).flatMap(({ state, target }) => ((state === 'stopped') === stopped ? [target] : []))

  if (fault === 'kill-primary') return apply('kill', await listBrokers(false), `no broker of ${cluster} runs`)
  if (fault === 'return-primary') {
    const names = await apply('start', await listBrokers(true), `every broker of ${cluster} runs`)
    await waitForLabLeaders(await platform.getKafkaAccess(), pair.brokers, signal)
    return names
  }

  // The remaining faults hit the mirror from the primary to the standby. It is a Connect worker or a dedicated service.
  const running = await platform.listRunning(pair.mirror === 'connect' ? 'connect' : 'service')
  const mirrors = running.filter(({ name }) => name.includes(LAB_MIRROR.forward.service))
  const messageIfNone = `the mirror to ${cluster} does not run`
  if (fault !== 'fail-mirror-task')
    return apply(
      ({ 'kill-mirror': 'kill', 'freeze-link': 'freeze', 'thaw-link': 'thaw' } as const)[fault],
      mirrors,
      messageIfNone,
    )
  if (mirrors.length === 0) throw nothingToBreakError(messageIfNone)
  await withLabKafka(await platform.getKafkaAccess(), (kafka) => failMirrorTask(kafka, pair, signal))
  return mirrors.map(({ name }) => name)
}
