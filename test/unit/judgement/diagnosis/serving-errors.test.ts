// A broker that keeps denying a partition: the diagnosis names the file that its log complains of, and the cure.
import { expect, it } from 'vitest'
import { spellCommands } from '../../../../src/model/advice.ts'
import { diagnoseCluster } from '../../../../src/scenarios/shared/diagnose.ts'
import { findPartitionErrors } from '../../../../src/survey/logged-errors.ts'
import { changeNode, makeHealthySurvey, makeRow, makeTable, makeTopic } from '../../../helpers/survey.ts'

const toError = (message: string) => `[2026-01-15 03:00:00,000] ERROR ${message}`

const TOPIC_ID_ERROR =
  '[Broker id=1] Topic ID in memory: b3RoZXItY2x1c3Rlci1pZA does not match the topic ID for partition orders-0 ' +
  'received: Px9X1zHCTV6hvBHiO4xVrw. (state.change.logger)'

const diagnoseDenial = (error: string) => {
  const all = [toError(error), toError('Failed to report metrics')]
  const servingErrors = findPartitionErrors(all)
  const survey = changeNode(makeHealthySurvey('zookeeper', 1), 'kafka1', { ...(servingErrors && { servingErrors }) })
  return spellCommands(
    diagnoseCluster({
      ...survey,
      partitions: makeTable([makeTopic('orders')], [makeRow('orders', 0, [1])]),
      deniedPartitions: [{ partition: 'orders-0', leader: 1, error: 'NOT_LEADER_OR_FOLLOWER' }],
    }),
  )
}

it.each([
  ['partition.metadata', TOPIC_ID_ERROR, /^set topic_id in orders-0\/partition\.metadata to Px9X1zHCTV6hvBHiO4xVrw if/],
  [
    'leader-epoch-checkpoint',
    'Error while reading checkpoint file /data/orders-0/leader-epoch-checkpoint',
    /move that file out of the log directory/,
  ],
])('names %s and its cure, although another error is the last', (file, error, cure) => {
  const { because, instead } = diagnoseDenial(error)
  expect(because).toContain('no client can write or read there')
  expect(because).toContain(`orders-0/${file}`)
  expect(instead).toMatch(cure)
})

it('blames no file of another partition', () => {
  expect(diagnoseDenial(TOPIC_ID_ERROR.replace('orders-0', 'orders-1')).because).not.toContain('partition.metadata')
})

it('advises no further replica to a cluster with one broker', () => {
  expect(diagnoseDenial(TOPIC_ID_ERROR).instead).toMatch(/restart broker 1 by hand\. It is the only broker[^.]*$/)
})
