import { describe, expect, it } from 'vitest'
import { wrapText } from '../../../../src/cli/output/text.ts'
import { classifyFailure } from '../../../../src/judgement/brokers/classify-failure.ts'
import { getBrokerStatus } from '../../../../src/judgement/brokers/status.ts'
import { strandedClaimsGuard } from '../../../../src/judgement/guards/stranded-claims.ts'
import { spellCommands } from '../../../../src/model/advice.ts'
import { type LogSignal, type ManualRepair, STRANDED_PHASE } from '../../../../src/model/node.ts'
import type { Survey } from '../../../../src/model/survey.ts'
import { diagnoseCluster } from '../../../../src/scenarios/shared/diagnose.ts'
import {
  asKnown,
  changeNode,
  changeQuorum,
  changeRows,
  changeVolume,
  makeHealthySurvey,
  makeLogSignals,
  UNKNOWN_VALUE,
  withDeadBroker,
} from '../../../helpers/survey.ts'

const dead = withDeadBroker(makeHealthySurvey('kraft'), 2)

describe('a manual repair that the platform adapter suggests for a failed node', () => {
  const command = `flux suspend helmrelease kafka && kubectl -n kafka patch statefulset kafka -p '{"spec":{}}'`
  const offer = (cause: ManualRepair['cause'], signals: readonly LogSignal['kind'][], now = dead) =>
    changeNode(now, 'kafka2', {
      repair: { cause, because: 'the cause', advice: 'do this', command },
      signals: makeLogSignals(...signals),
    })

  it.each([
    ['memory', []],
    ['heap', ['out-of-memory']],
    ['probe', ['log-recovery']],
    ['probe', ['fatal']],
    ['machine', []],
    ['cordon', []],
  ] as const)('is advised instead of a restart if the cause is: %s', (cause, signals) => {
    const { restart, instead } = classifyFailure(offer(cause, signals), 2)
    expect([restart, wrapText(spellCommands(instead ?? ''), 40)]).toEqual(['no', ['do this:', command]])
    expect(getBrokerStatus(offer(cause, signals), 2).because).toContain('the cause')
  })

  it('is not advised for the heap unless the broker log confirms that cause', () =>
    expect(classifyFailure(offer('heap', []), 2).restart).toBe('yes'))

  it.each([
    ['it waits for the quorum', offer('probe', [], changeQuorum(dead, { quorum: asKnown(false) }))],
    ['its log shows another cause', offer('probe', ['disk-full'])],
  ])('does not blame the probe that kills a broker if %s', (_, now) =>
    expect(getBrokerStatus(now, 2).because).not.toContain('the cause'),
  )

  it.each(['probe', 'cordon'] as const)('is not replaced by a rollback if the cause is: %s', (cause) => {
    const rollout = { revision: 'new', obstacle: null, command: 'rollout undo' } as const
    const diagnosis = diagnoseCluster(
      changeNode(offer(cause, ['fatal']), 'kafka2', { rollout, finishedRollout: rollout }),
    )
    expect(spellCommands(diagnosis.because)).toContain('the cause')
    expect(JSON.stringify(diagnosis)).not.toMatch(/roll ?back|rollout/)
  })

  it.each([
    ['machine', UNKNOWN_VALUE],
    ['memory', asKnown('stopped' as const)],
  ] as const)('is also advised for a failed controller if the cause is: %s', (cause, state) => {
    const voters = asKnown(
      [101, 102, 103].map((id) => ({
        id,
        logEndOffset: 1n,
        lastCaughtUpAgo: 0,
        lastFetchAgo: id === 103 ? 600_000 : 0,
      })),
    )
    const now = changeNode(changeQuorum(makeHealthySurvey('kraft'), { voters }), 'ctl3', {
      state,
      repair: { cause, because: 'the cause', advice: 'do this', command },
    })
    expect(diagnoseCluster(now)).toMatchObject({
      because: expect.stringContaining('the cause'),
      next: [],
      instead: `do this: ${command}`,
    })
  })

  it('is ignored for a broker that still serves', () =>
    expect(classifyFailure(offer('memory', [], makeHealthySurvey()), 2).kind).toBe('healthy'))
})

describe('a volume claim whose Kubernetes node is gone', () => {
  const backing = { claim: 'data-2', phase: STRANDED_PHASE, volume: 'pv', reclaim: 'Delete', node: 'node2' }
  const check = (now: Survey) =>
    strandedClaimsGuard().check(changeVolume(now, 'kafka2', { state: UNKNOWN_VALUE, backing }), {
      member: 'kafka2',
    })[0] ?? null

  it('is replaced while other replicas are in sync', () => expect(check(dead)).toBeNull())

  it.each(
    Object.entries({
      'its broker was the last in-sync replica': changeRows(dead, (row) => ({ ...row, isr: [2], leader: -1 })),
      'the last in-sync replica is down too': withDeadBroker(
        changeRows(dead, (row) => ({ ...row, isr: [3] })),
        3,
      ),
      'the partitions are unknown': { ...dead, partitions: UNKNOWN_VALUE },
      'there is no quorum': changeQuorum(dead, { quorum: asKnown(false) }),
    }),
  )('is not replaced if %s', (_, now) => expect(check(now)).toMatchObject({ guard: 'G2', force: null }))
})
