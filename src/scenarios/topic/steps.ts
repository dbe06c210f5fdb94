// Lists the numbered steps that recover one topic. kdr saves the records that the topic has now, and joins them with
// the old records from a backup into one backup in memory. The remaining steps restore that backup.
import { defineNumberedSteps } from '../../engine/outline.ts'
import { LOOK, VERIFY } from '../shared/phases.ts'
import type { TopicTasks } from './tasks.ts'

const DATA = { id: 'data', title: 'Restore the records' }
const FINISH = { id: 'finish', title: 'Settings and consumer groups' }

const step = defineNumberedSteps<TopicTasks>()

export const TOPIC_STEPS = [
  step('choose-backup', 'Check the topic and choose a backup', LOOK, (t) => [t.findIncident]),
  step('save-topic', 'Save the records that the topic has now', LOOK, (t) => [t.saveLiveTopic]),
  step('plan-restore', 'Check that the restore can work', LOOK, (t) => [
    t.combineRecords,
    t.checkTarget,
    t.findClients,
  ]),
  step('create-topic', 'Recreate the topic', DATA, (t) => [t.keepClientsOut, t.deleteTopic, t.createTopic]),
  step('restore-records', 'Restore the records', DATA, (t) => [t.loadRecords, t.compareRecords]),
  step('restore-groups', 'Restore its settings and consumer groups', FINISH, (t) => [
    t.restoreSettings,
    t.restoreGroupOffsets,
    t.restoreLastAcls,
    t.handBackToOperator,
  ]),
  step('verify', 'Verify the topic', VERIFY, (t) => [t.verify, t.openTopic, t.report]),
]
