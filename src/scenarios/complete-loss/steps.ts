// Lists the numbered steps of the recovery from a complete loss, in which the disks are lost too. kdr proves the loss
// of every volume, verifies the backup before it creates anything, and starts the applications only when the cluster
// has its data again. If every volume has survived, kdr only checks, deploys, waits and verifies.
import { defineNumberedSteps } from '../../engine/outline.ts'
import { LOOK, VERIFY } from '../shared/phases.ts'
import type { CompleteLossTasks } from './tasks.ts'

const CLUSTER = { id: 'infrastructure', title: 'Rebuild the cluster' }
const DATA = { id: 'data', title: 'Restore the data from the backup' }
const SERVICES = { id: 'services', title: 'Start the services again' }

const step = defineNumberedSteps<Partial<CompleteLossTasks>>()

export const COMPLETE_LOSS_STEPS = [
  step('check-loss', 'Check what is left of the cluster', LOOK, (t) => [t.checkLoss]),
  step('choose-backup', 'Choose and verify the backup', LOOK, (t) => [t.chooseBackup, t.checkCoverage]),
  step('accept-loss', 'Accept the loss since the backup', LOOK, (t) => [t.acceptLoss]),

  step('stop-applications', 'Stop the applications', CLUSTER, (t) => [t.findApplications, t.stopApplications]),
  step('deploy-cluster', 'Deploy the cluster', CLUSTER, (t) => [t.setOldDisksAside, t.deploy]),
  step('wait-for-cluster', 'Wait for the quorum and the brokers', CLUSTER, (t) => [
    t.waitForQuorum,
    t.waitForBrokers,
    t.keepClientsOut,
    t.checkNewCluster,
  ]),
  step('restore-settings', 'Restore users, ACLs, quotas and settings', CLUSTER, (t) => [
    t.planRestore,
    t.restoreUsersAndSettings,
  ]),

  step('create-topics', 'Create the topics', DATA, (t) => [t.planTopicOrder, t.createTopics]),
  step('restore-first-topics', 'Restore the topics that are needed first', DATA, (t) => [t.restoreFirstTopics]),
  step('restore-records', 'Restore the records', DATA, (t) => [t.loadRecords]),
  step('restore-groups', 'Restore the offsets of consumer groups', DATA, (t) => [t.restoreGroupOffsets]),
  step('open-topics', 'Verify the topics and open them to clients', DATA, (t) => [
    t.openTopics,
    t.repairWhatClientsUsedEarly,
    t.openRemainingTopics,
    t.finishRestore,
  ]),

  step('start-services', 'Start the services and the applications', SERVICES, (t) => [
    t.repairGroupOffsets,
    t.startSchemaRegistry,
    t.startConnect,
    t.startApplications,
    t.sendTestEvent,
  ]),
  step('verify', 'Verify the recovery', VERIFY, (t) => [t.verifyCluster, t.verifyApplications]),
]
