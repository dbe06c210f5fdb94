// Every broker is up, but clients cannot work: kdr names each such state with its repair, or unknown if it could not be
// read.
import { describe, expect, it } from 'vitest'
import type { OpenTransaction, Survey } from '../../../src/model/survey.ts'
import { diagnoseCluster } from '../../../src/scenarios/shared/diagnose.ts'
import {
  asKnown,
  changeBroker,
  changeNode,
  changeRows,
  changeVolume,
  makeHealthySurvey,
  makeRow,
  makeTable,
  makeTopic,
  UNKNOWN_VALUE,
  withDeadBroker,
} from '../../helpers/survey.ts'

const failedDir = (path: string) =>
  asKnown([{ path, error: 'KAFKA_STORAGE_ERROR', usableBytes: null, totalBytes: null }])
const offsets = (change: Parameters<typeof makeTopic>[1], replicas: readonly number[]): Survey => ({
  ...makeHealthySurvey(),
  partitions: makeTable([makeTopic('__consumer_offsets', change)], [makeRow('__consumer_offsets', 0, replicas)]),
})
const open = (change: Partial<OpenTransaction>): Survey => ({
  ...makeHealthySurvey(),
  transactions: asKnown([{ partition: 'my-orders-3', producerId: 7n, openSince: 10n, state: 'Ongoing', ...change }]),
})
/** As a replica list names it, and no node runs it. */
const decommissioned = (survey: Survey, id: number): Survey => ({
  ...changeBroker(withDeadBroker(survey, id), id, { member: UNKNOWN_VALUE }),
  members: survey.members.known
    ? asKnown(survey.members.value.filter(({ name }) => name !== `kafka${id}`))
    : UNKNOWN_VALUE,
})

describe('the diagnosis of a cluster whose brokers are all up', () => {
  it('names a broker whose advertised address clients cannot reach, and that address', () => {
    const { verdict, brokers, because, instead, doNot } = diagnoseCluster(
      changeBroker(makeHealthySurvey(), 2, { advertised: asKnown(false), endpoint: '127.0.0.1:9' }),
    )
    expect({ verdict, brokers }).toEqual({ verdict: 'at-risk', brokers: [2] })
    expect(because).toMatch(/broker 2 advertises 127.0.0.1:9[\s\S]*partitions that it leads/)
    expect(instead).toMatch(/advertised.listeners of broker 2/)
    expect(doNot.join()).toMatch(/preferred leaders/)
  })

  it('advises repairing a failed log directory, and restarting the broker once the directory is back', () => {
    const lost = changeBroker(makeHealthySurvey(), 2, { logDirs: failedDir('/var/lib/kafka/kafka2/data') })
    expect(diagnoseCluster(lost)).toMatchObject({
      verdict: 'at-risk',
      brokers: [2],
      next: ['recover', 'single-broker', '--broker', '2', '--if-needed', '--cluster', 'lab'],
    })
    expect(diagnoseCluster(lost).doNot.join()).not.toMatch(/a broker:/)
    for (const state of [asKnown('gone' as const), UNKNOWN_VALUE]) {
      const { next, instead } = diagnoseCluster(changeVolume(lost, 'kafka2', { state }))
      expect(next).toEqual([])
      expect(instead).toMatch(/repair or replace[\s\S]*kdr recover single-broker --broker 2/)
    }
  })

  it('does not advise a restart that a safety check would refuse, and names the partition that blocks it', () => {
    const lost = changeBroker(makeHealthySurvey(), 2, { logDirs: failedDir('/var/lib/kafka/kafka2') })
    const { next, instead } = diagnoseCluster({
      ...lost,
      partitions: makeTable([makeTopic('solo', { minIsr: asKnown(1) })], [makeRow('solo', 0, [2])]),
    })
    expect(next).toEqual([])
    expect(instead).toMatch(/restart broker 2 by hand[\s\S]*solo-0/)
  })

  it('says that groups cannot commit if __consumer_offsets has fewer replicas than its min ISR', () => {
    expect(diagnoseCluster(offsets({}, [1]))).toMatchObject({
      verdict: 'at-risk',
      because: expect.stringMatching(/1 partition refuses every write[\s\S]*cannot join or commit/),
    })
    expect(diagnoseCluster(offsets({ minIsrCapped: true }, [1])).verdict).toBe('healthy')
  })

  it('reports a hanging transaction with the command that aborts it in its partition', () => {
    expect(diagnoseCluster(open({ hangs: false })).verdict).toBe('healthy')
    expect(diagnoseCluster(open({ hangs: true }))).toMatchObject({
      verdict: 'at-risk',
      instead: expect.stringContaining('--topic my-orders --partition 3 --start-offset 10'),
    })
  })

  it.each([
    [
      'the advertised address',
      changeBroker(makeHealthySurvey(), 2, { advertised: UNKNOWN_VALUE }),
      /whether clients reach broker 2/,
    ],
    [
      'the log directories',
      changeBroker(makeHealthySurvey(), 2, { logDirs: UNKNOWN_VALUE }),
      /log directories of broker 2/,
    ],
    ['min ISR', offsets({ minIsr: UNKNOWN_VALUE }, [1, 2]), /min.insync.replicas of __consumer_offsets/],
    ['the transactions', { ...makeHealthySurvey(), transactions: UNKNOWN_VALUE }, /hanging transactions/],
    ['the coordinator of a transaction', open({ hangs: 'unclear' }), /DESCRIBE its transactional id/],
  ])('is unknown if %s could not be read', (_, survey, because) => {
    expect(diagnoseCluster(survey)).toMatchObject({ verdict: 'unknown', because: expect.stringMatching(because) })
  })

  it('reports a known problem even if other values could not be read', () => {
    expect(
      diagnoseCluster(changeBroker({ ...offsets({}, [1]), transactions: UNKNOWN_VALUE }, 1, { logDirs: UNKNOWN_VALUE }))
        .verdict,
    ).toBe('at-risk')
  })
})

it('the diagnosis advises the multi-broker recovery, which compares the replicas on disk, if the only dead broker last led a partition whose ISR and ELR are empty', () => {
  const crashed = { leader: -1, isr: [], elr: [], lastKnownElr: [2] }
  const survey = changeRows(withDeadBroker(makeHealthySurvey('kraft'), 2), (one) =>
    one.partition === 0 ? { ...one, ...crashed } : one,
  )
  expect(diagnoseCluster(survey)).toMatchObject({
    verdict: 'single-broker',
    brokers: [2],
    next: ['recover', 'multi-broker', '--if-needed', '--cluster', 'lab'],
  })
})

describe('the diagnosis of values that could not be read', () => {
  const unresolved = (survey: Survey, id: number): Survey =>
    changeBroker(survey, id, {
      reachable: {
        known: false,
        why: `k:909${id} is silent: getaddrinfo ENOTFOUND k`,
        by: 'test',
        hint: 'check the name',
      },
    })

  it('states the reason only once if several brokers are unreadable for the same reason, and gives its hint', () => {
    const { verdict, because, instead } = diagnoseCluster([1, 2, 3].reduce(unresolved, makeHealthySurvey()))
    expect({ verdict, because, instead }).toEqual({
      verdict: 'unknown',
      because: 'not known: kdr cannot tell whether brokers 1, 2, 3 serve: getaddrinfo ENOTFOUND k',
      instead: 'check the name',
    })
  })

  it('passes on the hint about credentials if a broker refused the login', () => {
    const partitions = {
      known: false,
      why: 'a:1 refused the login',
      by: 'Metadata',
      hint: 'Check the user, the password and the SASL mechanism.',
    } as const
    expect(diagnoseCluster({ ...makeHealthySurvey(), partitions }).instead).toBe(partitions.hint)
  })
})

describe('the diagnosis of a broker whose pod, container or service no longer exists', () => {
  it('advises declaring the broker permanently lost with --gone, instead of restarting it', () => {
    expect(diagnoseCluster(decommissioned(makeHealthySurvey(), 3))).toMatchObject({
      verdict: 'single-broker',
      brokers: [3],
      next: [],
    })
    expect(diagnoseCluster(decommissioned(makeHealthySurvey(), 3)).instead).toMatch(/kdr recover multi-broker --gone 3/)
    const two = decommissioned(decommissioned(makeHealthySurvey('zookeeper', 5), 4), 5)
    expect(diagnoseCluster(two).instead).toMatch(/kdr recover multi-broker --gone 4,5 /)
  })

  it("points to the log of the operator that should create the broker's pod", () => {
    const strimzi = { name: 'Strimzi', reconciles: 'restart', instead: '', pause: null } as const
    const run = ['kafka1', 'kafka2'].reduce(
      (now, name) => changeNode(now, name, { owner: asKnown(strimzi) }),
      decommissioned(makeHealthySurvey(), 3),
    )
    expect(diagnoseCluster(run).instead).toMatch(
      /^Strimzi has to create the pod of broker 3: its log .*kdr recover multi-broker --gone 3/,
    )
  })

  it('still advises the multi-broker recovery for another broker that is dead', () => {
    expect(diagnoseCluster(withDeadBroker(decommissioned(makeHealthySurvey(), 3), 2))).toMatchObject({
      verdict: 'multi-broker',
      brokers: [2],
      because: expect.stringMatching(/1 of 2 brokers is not up \(2\); no node runs broker 3/),
      next: ['recover', 'multi-broker', '--if-needed', '--cluster', 'lab'],
    })
  })

  it('does not advise declaring the broker lost with --gone while a node with an unknown id may be that broker', () => {
    const loose = changeBroker(withDeadBroker(makeHealthySurvey(), 3), 3, { member: UNKNOWN_VALUE })
    expect(diagnoseCluster(loose).instead ?? '').not.toMatch(/--gone/)
  })
})
