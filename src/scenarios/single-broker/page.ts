// Holds the instructions that `kdr show single-broker` prints for doing each step of steps.ts by hand.

import { nameCommand } from '../../model/kdr-command.ts'
import {
  checkBrokerDisks,
  electPreferredLeadersByHand,
  inspectClusterByHand,
  readLogs,
  startBroker,
  stopBroker,
  verifyCluster,
  waitForReplicas,
} from '../shared/by-hand/shared.ts'
import { mayRunOn, type PageSite } from '../shared/by-hand/site.ts'
import { kdrLine, nameStep, type PageTexts } from '../shared/by-hand/text.ts'
import { SINGLE_BROKER_STEPS } from './steps.ts'

export const writeSingleBrokerPage = (site: PageSite): PageTexts<typeof SINGLE_BROKER_STEPS> => {
  const [{ id, node }] = site.failedBrokers
  const recover = kdrLine('recover', 'single-broker', '--broker', id, '--if-needed')
  const stop = stopBroker(site)

  return {
    'check-cluster': {
      why: 'These steps are safe only if one broker is down, and the other brokers and the quorum work.',
      actions: inspectClusterByHand(site),
      workedIf: `only broker ${id} is missing, and the quorum has a leader. Otherwise \`${nameCommand('diagnose')}\` names the right page.`,
    },
    'find-cause': {
      why: 'A restart does not cure every failure, and it may replace the log that shows the cause.',
      actions: [
        { text: 'Read the end of its log, and keep a copy:', commands: readLogs(site, node) },
        {
          text:
            'Repair the cause first if the log says `Address already in use`, `OutOfMemoryError` or ' +
            '`InconsistentClusterIdException`, or if its pod is Pending. If it is loading or recovering logs, wait. ' +
            'After `No space left on device`, use another page:',
          commands: [kdrLine('show', 'disk-full', '--broker', id)],
        },
      ],
      workedIf: 'you have repaired the cause, or the process was only killed or hangs.',
    },
    'stop-broker': {
      ...stop,
      actions: [
        mayRunOn(site, 'docker') && {
          text:
            'If its container runs but has lost its network, reconnect it instead of stopping it. ' +
            `Then go to ${nameStep(SINGLE_BROKER_STEPS, 'wait-for-replicas')}:`,
          commands: site.reconnect(node),
        },
        ...stop.actions,
      ],
    },
    'check-disks': checkBrokerDisks(site, recover),
    'start-broker': startBroker(site, recover),
    'wait-for-replicas': waitForReplicas(site),
    verify: verifyCluster(site, electPreferredLeadersByHand(site)),
  }
}
