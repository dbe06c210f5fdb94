// What Kafka does with a broker whose disk takes no more writes: the broker keeps its registration and its leaderships,
// and only the other brokers show that it hangs.
import { beforeAll, describe, expect, it } from 'vitest'
import { hasCode } from '../../src/errors.ts'
import { findBrokerById, STANDARD_ASPECTS } from '../../src/model/survey.ts'
import type { TopicPartition } from '../../src/ports/kafka.ts'
import { createSurveyTaker } from '../../src/survey/observe.ts'
import { minutes, seconds } from '../../src/units.ts'
import { makeKeyedRecord, readAllValues } from './kafka.contract.ts'
import {
  type ClusterSubject,
  eventually,
  healCluster,
  newDeadline,
  readBrokerNode,
  readMetadata,
  readPartitionRow,
  requireKnown,
  waitForUnregistered,
} from './subject.ts'

const TOPIC = '__kdr_stalled'
const [LED, FOLLOWED] = [
  { topic: TOPIC, partition: 0 },
  { topic: TOPIC, partition: 1 },
]

export interface StallableSubject extends ClusterSubject {
  /** Stalls the disk of broker 2, or ends that. */
  readonly stallDisk: (isStalled: boolean) => Promise<void> | void
  /** Returns a producer with connections of its own. A broker handles only one request of a connection at a time. */
  readonly openProducer: () => ClusterSubject['write']['probe']
}

const tryWrite = (subject: ClusterSubject, at: TopicPartition, text: string, producer = subject.write.probe) =>
  producer.produce(at, [makeKeyedRecord(text)], newDeadline(subject, seconds(3))).then(
    () => true,
    () => false,
  )

const readBroker2 = async (subject: ClusterSubject) => {
  const settings = { endpoints: subject.endpoints, zookeeper: subject.zookeeperServers, deadline: seconds(30) }
  const survey = createSurveyTaker(subject.ports, settings)
  return findBrokerById(await survey(STANDARD_ASPECTS, null, newDeadline(subject, minutes(2))), 2)
}

/** `checkStopped` runs while the broker is stopped and its disk still stalls. */
export const describeStalledDiskContract = (
  name: string,
  setUp: () => Promise<StallableSubject>,
  checkStopped: (subject: ClusterSubject) => Promise<void> = async () => {},
): void => {
  describe(`${name}: a broker with a stalled disk`, () => {
    let subject: StallableSubject
    beforeAll(async () => {
      subject = await setUp()
      await healCluster(subject)
      const assignments = [
        [2, 1, 3],
        [1, 2, 3],
      ]
      await subject.write.probe.createTopic(TOPIC, assignments, { 'min.insync.replicas': '2' }, newDeadline(subject))
      await eventually(subject, 'a first write', () => tryWrite(subject, LED, 'before'))
    })

    it('falls silent, and leaves the ISR of a partition that another broker leads', async () => {
      await subject.stallDisk(true)
      // Each client that waits for the disk takes one of the broker's request threads.
      await eventually(subject, 'broker 2 is silent and out of sync', async () => {
        const [isWritten] = await Promise.all([
          tryWrite(subject, LED, 'stuck', subject.openProducer()),
          tryWrite(subject, FOLLOWED, 'x', subject.openProducer()),
        ])
        expect(isWritten).toBe(false)
        const [, ping] = await subject.ports.kafka.ping(subject.endpoints, newDeadline(subject))
        return ping?.timedOut === true && !(await readPartitionRow(subject, TOPIC, 1)).isr.includes(2)
      })
      await eventually(subject, 'a write without broker 2', () => tryWrite(subject, FOLLOWED, 'y'))
    })

    it('stays registered and leads long after its session would have ended', async () => {
      expect((await readMetadata(subject)).brokers.map(({ id }) => id)).toContain(2)
      expect(await readPartitionRow(subject, TOPIC)).toMatchObject({ leader: 2, isr: [2, 1, 3] })
      expect(requireKnown((await readBrokerNode(subject, 2)).state)).toBe('running')
      expect((await readBroker2(subject))?.droppedBy).toContain(1)
    })

    it('loses its leaderships when it is stopped, although it finishes no shutdown', async () => {
      const { name: node, uid } = await readBrokerNode(subject, 2)
      const began = subject.ports.clock.monotonic()
      await subject.write.platform
        .stop({ name: node, uid: requireKnown(uid) }, { grace: seconds(10) }, newDeadline(subject, minutes(2)))
        .catch((error: unknown) => {
          // A thread that waits for the disk outlives SIGKILL.
          if (!hasCode(error, 'not-stopped')) throw error
        })
      expect(subject.ports.clock.monotonic() - began).toBeGreaterThanOrEqual(seconds(10))
      await waitForUnregistered(subject, 2)
      await eventually(subject, 'a write to the new leader', () => tryWrite(subject, LED, 'after'))
      expect(requireKnown((await readBrokerNode(subject, 2)).state)).toBe('stopped')
      await checkStopped(subject)
    })

    it('rejoins once the disk works, and no acknowledged record is lost', async () => {
      await subject.stallDisk(false)
      await eventually(subject, 'the old process has gone', async () => {
        const { state, waiting } = await readBrokerNode(subject, 2)
        return requireKnown(state) === 'stopped' && requireKnown(waiting) === null
      })
      await healCluster(subject)
      expect(await readAllValues(subject, LED)).toEqual(expect.arrayContaining(['before', 'after']))
    })
  })
}
