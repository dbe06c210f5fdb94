// A loss is proven by the state of every disk, or by the operator's word if a disk cannot be read: never by missing
// information.
import { describe, expect, it } from 'vitest'
import { classifyCompleteLoss } from '../../../../src/judgement/loss/complete-loss.ts'
import type { UnusedVolume } from '../../../../src/model/rebuild.ts'
import type { Survey } from '../../../../src/model/survey.ts'
import { diagnoseCluster } from '../../../../src/scenarios/shared/diagnose.ts'
import { valueOr } from '../../../helpers/facts.ts'
import {
  asKnown,
  changeNode,
  changeVolume,
  listUnknownVariants,
  makeHealthySurvey,
  UNKNOWN_VALUE,
} from '../../../helpers/survey.ts'

const NOBODY = { gone: [], goneNodes: [] }
const NODES = ['zk1', 'zk2', 'zk3', 'kafka1', 'kafka2', 'kafka3']

const stopped = (survey: Survey, name: string): Survey =>
  changeNode(survey, name, { state: asKnown('stopped'), uid: asKnown(null), startedAt: asKnown(null) })

const lostCluster = (): Survey => {
  const empty = NODES.reduce(
    (survey, name) => stopped(changeVolume(survey, name, { state: asKnown('blank'), clusterId: asKnown(null) }), name),
    makeHealthySurvey(),
  )
  return {
    ...empty,
    brokers: empty.brokers.known
      ? asKnown(
          empty.brokers.value.map((broker) => ({
            ...broker,
            registered: UNKNOWN_VALUE,
            reachable: asKnown(false),
            incarnation: UNKNOWN_VALUE,
          })),
        )
      : empty.brokers,
    coordination: UNKNOWN_VALUE,
    partitions: UNKNOWN_VALUE,
    clusterId: UNKNOWN_VALUE,
    applications: asKnown([]),
    volumes: asKnown([]),
    deployment: asKnown({ source: 'the start scripts', digest: 'a', changes: [] }),
  }
}

const loose = (state: UnusedVolume['state']): Survey => ({
  ...lostCluster(),
  volumes: asKnown([
    { name: 'pv-7', what: 'Released, formerly of volume claim data-kafka-0', state, giveBack: 'kubectl patch pv pv-7' },
  ]),
})

describe("the complete loss of a cluster's data", () => {
  it('is proven if every disk is empty or gone', () => {
    expect(classifyCompleteLoss(lostCluster(), NOBODY)).toMatchObject({ state: 'lost' })
    expect(classifyCompleteLoss({ ...lostCluster(), members: asKnown([]) }, NOBODY)).toMatchObject({
      state: 'lost',
      because: 'no node and no volume is left',
    })
  })

  it('says on Kubernetes that a volume without a claimRef is not seen', () => {
    const now = { ...lostCluster(), members: asKnown([]) }
    const { because } = classifyCompleteLoss({ ...now, target: { ...now.target, platform: 'kubernetes' } }, NOBODY)
    expect(because).toBe('no node and no volume is left; kdr knows a volume only by its claimRef')
  })

  it('does not advise to free a kept volume whose claim has another one by now', () => {
    const [claim, [name = '']] = ['data-kafka-0', NODES]
    const backing = { claim, phase: 'Bound', volume: 'pv-8', reclaim: 'Delete', node: null }
    const now = changeVolume(lostCluster(), name, { backing })
    const kept = { name: 'pv-7', claim, what: 'Released', state: asKnown('intact' as const), giveBack: 'kubectl patch' }
    expect(classifyCompleteLoss({ ...now, volumes: asKnown([kept]) }, NOBODY)).toMatchObject({
      state: 'kept',
      instead: expect.stringMatching(/^volume claim data-kafka-0 has another volume.*delete their new volume claims/s),
    })
  })

  it.each(NODES)('is not proven if %s has its data, or may have it', (name) => {
    const data = changeVolume(lostCluster(), name, { state: asKnown('intact') })
    expect(classifyCompleteLoss(stopped(data, name), { gone: [1, 2, 3], goneNodes: NODES })).toMatchObject({
      state: 'kept',
      because: expect.stringContaining(name),
    })
    const hidden = stopped(changeVolume(lostCluster(), name, { state: UNKNOWN_VALUE }), name)
    expect(classifyCompleteLoss(hidden, NOBODY)).toMatchObject({
      state: 'unseen',
      instead: expect.stringMatching(/kdr recover complete-loss --gone \w+/),
    })
    expect(classifyCompleteLoss(hidden, { gone: [], goneNodes: [name] })).toMatchObject({ state: 'lost' })
  })

  it('is not proven while an unused volume may have data', () => {
    expect(classifyCompleteLoss(loose(asKnown('intact')), { gone: [], goneNodes: ['pv-7'] })).toMatchObject({
      state: 'kept',
      instead: expect.stringContaining('kubectl patch pv pv-7'),
    })
    expect(classifyCompleteLoss(loose(UNKNOWN_VALUE), NOBODY)).toMatchObject({
      state: 'unseen',
      instead: expect.stringContaining('--gone pv-7'),
    })
    expect(classifyCompleteLoss(loose(UNKNOWN_VALUE), { gone: [], goneNodes: ['pv-7'] })).toMatchObject({
      state: 'lost',
    })
    expect(classifyCompleteLoss(loose(asKnown('blank')), NOBODY)).toMatchObject({ state: 'lost' })
  })

  it('is diagnosed, with the advice to name the backup store, if nothing is left of the cluster but an unused volume', () => {
    const [volume] = valueOr(loose(UNKNOWN_VALUE).volumes, [])
    const volumes = asKnown([{ ...(volume as UnusedVolume), outlivedCluster: true as const }])
    const gone = { ...lostCluster(), members: asKnown([]), brokers: asKnown([]), volumes }
    expect(classifyCompleteLoss(gone, NOBODY)).toMatchObject({
      state: 'unseen',
      instead: expect.stringMatching(/^add --store/),
    })
    expect(diagnoseCluster(gone)).toMatchObject({
      verdict: 'complete-loss',
      because: expect.stringContaining('pv-7'),
      next: expect.arrayContaining(['recover', 'complete-loss']),
    })
  })

  it('is never proven by values that could not be read', () => {
    const parts = listUnknownVariants(lostCluster()).filter(
      ({ path }) => /^(members|volumes)$|\.state$/.test(path) && !/members\[\d\]\.state/.test(path),
    )
    expect(parts.length).toBeGreaterThan(6)
    for (const { path, survey } of parts) expect(classifyCompleteLoss(survey, NOBODY).state, path).toBe('unseen')
    for (const kind of ['zookeeper', 'kraft', 'combined'] as const) {
      const well = { ...makeHealthySurvey(kind), volumes: asKnown([]), applications: asKnown([]) }
      for (const { path, survey } of listUnknownVariants(well))
        expect(['kept', 'unseen'], `${kind} ${path}`).toContain(classifyCompleteLoss(survey, NOBODY).state)
    }
  })
})
