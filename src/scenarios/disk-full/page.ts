// Holds the instructions that `kdr show disk-full` prints for doing each step of steps.ts by hand.
import {
  checkBrokerDisks,
  electPreferredLeadersByHand,
  inspectClusterByHand,
  startBroker,
  stopBroker,
  verifyCluster,
  waitForReplicas,
} from '../shared/by-hand/shared.ts'
import { mayRunOn, type PageSite } from '../shared/by-hand/site.ts'
import { kdrLine, nameStep, type PageTexts } from '../shared/by-hand/text.ts'
import { DISK_FULL_STEPS } from './steps.ts'

const GROW_CLAIM = `-p '{"spec":{"resources":{"requests":{"storage":"NEW_SIZE"}}}}'`
const MOVE = '{"version":1,"partitions":[{"topic":"TOPIC","partition":PARTITION,"replicas":[NEW_BROKER_IDS]}]}'

export const writeDiskFullPage = (site: PageSite): PageTexts<typeof DISK_FULL_STEPS> => {
  const [{ id, node, dataDirs, claims }] = site.failedBrokers
  const recover = kdrLine('recover', 'disk-full', '--broker', id)
  const measureDisk = site.exec(node, 'df', '-h', ...dataDirs)
  const reassign = (action: string) =>
    site.kafka('kafka-reassign-partitions', [action, '--reassignment-json-file', '/dev/stdin'], [MOVE])
  const stopText = stopBroker(site)

  return {
    'check-cluster': {
      why: 'A broker with a full disk exits again after each restart. Find out what fills the disk before you change it.',
      actions: [
        ...inspectClusterByHand(site),
        {
          text: 'Measure the disk, and read the log. If the container does not run, the dry run shows what fills the disk:',
          commands: [...measureDisk, ...site.logs(node), kdrLine('recover', 'disk-full', '--broker', id, '--dry-run')],
        },
      ],
      workedIf: `only the disk of broker ${id} is full, and the quorum has a leader.`,
    },
    'free-space': {
      why: 'The broker needs free space to recover its logs and to copy the records that it has missed.',
      actions: [
        {
          text: "Grow the disk, or remove files that are not Kafka's, such as heap dumps and old application logs.",
          warning: 'Never delete segments or partition folders by hand: they may be the last copy of their records.',
          commands: [],
        },
        mayRunOn(site, 'kubernetes') && {
          text: 'On Kubernetes, grow the volume claim of the full disk. Its StorageClass must allow expansion:',
          commands: site.cli({ kubernetes: claims.map((claim) => `patch pvc ${claim} ${GROW_CLAIM}`) }),
        },
        {
          text: 'Only kdr removes the files that Kafka has already marked as deleted. It also does the other steps:',
          commands: [recover],
        },
      ],
      workedIf: 'the disk has room for the records that were written since the failure, and at least 1 GiB.',
      check: measureDisk,
    },
    'stop-broker': {
      ...stopText,
      actions: [
        {
          text:
            'A broker that serves and has lost no log directory needs no restart: ' +
            `go to ${nameStep(DISK_FULL_STEPS, 'move-replicas')}.`,
          commands: [],
        },
        ...stopText.actions,
      ],
    },
    'check-disks': checkBrokerDisks(site, recover),
    'start-broker': startBroker(site, recover),
    'move-replicas': {
      why: 'A disk that is still over 80 % full fills up again. Skip this step if it has more room.',
      actions: [
        {
          text: 'List the sizes of the replicas on each broker, and the reassignments that are running:',
          commands: [site.kafka('kafka-log-dirs', ['--describe']), site.kafka('kafka-reassign-partitions', ['--list'])],
        },
        {
          text: `Move a large replica. NEW_BROKER_IDS are the partition's replicas, with another broker in place of ${id}:`,
          warning:
            'Keep the number of replicas, and choose a broker that has room. ' +
            'Move one partition at a time, and none that is being reassigned.',
          commands: [reassign('--execute')],
        },
      ],
      workedIf: 'no reassignment is running, and the disk is less than 80 % full.',
      check: [site.kafka('kafka-reassign-partitions', ['--list']), ...measureDisk],
    },
    'wait-for-replicas': waitForReplicas(site),
    verify: verifyCluster(site, electPreferredLeadersByHand(site)),
  }
}
