// Runbook page 4: the ZooKeeper ensemble (in KRaft clusters the controller quorum) is lost, or has lost a node.
import { quorumLost } from '../../survey/project-broken.ts'
import { minutes } from '../../units.ts'
import type { Scenario } from '../scenario.ts'
import { brokerDetached, metadataForgotten, metadataLost, nodeDown, quorumDown } from './diagnosis.ts'

export const zookeeper: Scenario = {
  id: 'zookeeper',
  title: 'ZooKeeper ensemble or KRaft controller quorum failure',
  verdict: 'zookeeper',
  symptoms: [
    'ZooKeeper servers, or KRaft controllers, are down or do not serve',
    'Brokers still answer, but elect no leaders and create no topics',
    'A restarted broker does not come back',
  ],
  objectives: { rto: minutes(30), rpoRecords: 0 },
  flags: { snapshot: "a copy of one ZooKeeper server's data, if every ZooKeeper disk is empty: folders or .tar.gz files, separated by commas" },
  diagnosis: [metadataLost, metadataForgotten, quorumDown, nodeDown, brokerDetached],
  example: (now) => quorumLost(now),
  need: ({ snapshot }) => (snapshot === null ? 'recover' : 'restore'),
  drill: {
    faults: {
      'stop-zookeeper': {},
      'stop-controllers': {},
      'kill-zookeeper': { verdict: 'at-risk' },
      'kill-controller': { verdict: 'at-risk' },
      'wipe-controller': { verdict: 'at-risk', refusedOn: ['process', 'simulated'] },
      'wipe-zookeeper-majority': {},
      'wipe-controller-majority': { outcome: 'refused' },
      'lose-zookeeper': { outcome: 'refused' },
    },
    usual: 'stop-zookeeper',
    kraft: 'stop-controllers',
  },
  steps: async () => (await import('./steps.ts')).steps,
}
