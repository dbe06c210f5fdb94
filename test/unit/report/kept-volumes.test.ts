// The report of a recovery from kept volumes begins with the deletion, and has the run that kept them.
import { expect, it } from 'vitest'
import { createFileRunStore } from '../../../src/adapters/system/run-store.ts'
import { listOtherJournals, listRunSummaries } from '../../../src/report/history.ts'
import { buildIncidentReport } from '../../../src/report/report.ts'
import { makeRunStarted, writeRunJournal } from '../../helpers/runs.ts'
import { createTestFolder } from '../../helpers/temp-folder.ts'

const RECOVERY = '20261201-030200-zookeeper-c'

it('the report of a recovery names the deletion, and only the run that has kept its own volumes', () => {
  const store = createFileRunStore(createTestFolder('runs'))
  const keep = (run: string, namespace: string, volume: string) => {
    const options = { namespace, claims: [{ claim: 'data-kafka-0', volume, reclaim: 'Delete' }], command: null }
    writeRunJournal(store, run, [makeRunStarted(run, { scenario: 'keep-volumes', options })])
  }
  keep('20261201-030000-keep-volumes-a', 'other', 'pvc-other')
  keep('20261201-030100-keep-volumes-b', 'kafka', 'pvc-own')
  const target = { bindings: [{ claim: 'data-kafka-0', volume: 'pvc-own' }] }
  const step = 'create-missing-sets'
  writeRunJournal(store, RECOVERY, [
    makeRunStarted(RECOVERY, { scenario: 'zookeeper' }),
    {
      type: 'step.intent',
      step,
      key: step,
      effect: 'change',
      target,
      preview: { sentence: 'bind', changes: [], commands: [] },
    },
  ])

  const all = listRunSummaries(store)
  const [own] = all.filter(({ run }) => run === RECOVERY)
  if (own === undefined) throw new Error('the recovery has no journal')
  const report = buildIncidentReport({
    ...{ run: RECOVERY, lines: own.lines, incidentRuns: listOtherJournals(own, all), finished: null },
    ...{ torn: false, broken: null, unreadable: null, detected: null, earlier: null, next: null },
  })
  expect(report.runs.map(({ run }) => run)).toEqual(['20261201-030100-keep-volumes-b', RECOVERY])
  expect(report.cause.text).toBe('Namespace kafka was deleted')
})
