// Holds the instructions that `kdr show partitions` prints for doing each step of steps.ts by hand.
import { formatAlterConfigCommand } from '../../model/kafka-tools.ts'
import { THROTTLE_KEYS } from '../../survey/replica-details.ts'
import {
  electPreferredLeadersByHand,
  formatFindHangingCommands,
  formatListBrokersCommand,
  formatListPartitionsCommand,
  verifyCluster,
} from '../shared/by-hand/shared.ts'
import type { PageSite } from '../shared/by-hand/site.ts'
import { kdrLine, type PageTexts } from '../shared/by-hand/text.ts'
import type { PARTITIONS_STEPS } from './steps.ts'

export const writePartitionsPage = (site: PageSite): PageTexts<typeof PARTITIONS_STEPS> => {
  const recover = kdrLine('recover', 'partitions')
  const underReplicated = formatListPartitionsCommand(site, 'under-replicated')
  const noThrottle = Object.fromEntries(THROTTLE_KEYS.broker.map((key) => [key, null]))

  return {
    'check-partitions': {
      why: 'Every broker serves, so a restart is rarely the cure. Each cause has a repair of its own.',
      actions: [
        {
          text: 'List the brokers, and the partitions whose replicas lag:',
          commands: [formatListBrokersCommand(site), underReplicated],
        },
        { text: 'Ask each broker for hanging transactions:', commands: formatFindHangingCommands(site) },
        {
          text: "Let kdr search the brokers' logs for failed fetchers, damaged copies and dead log cleaners:",
          commands: [kdrLine('diagnose')],
        },
      ],
      workedIf: 'every broker is registered, and you know why each partition is stuck.',
    },
    'abort-transactions': {
      why: 'Consumers with `read_committed` cannot read past a hanging transaction. Skip this step if there is none.',
      actions: [
        {
          text: 'Only kdr checks whether the producer may have committed the transaction. It asks before it aborts:',
          warning: 'Do not abort by hand. If the transaction was committed, its records are lost for these consumers.',
          commands: [recover],
        },
      ],
      workedIf: 'each broker prints only the header of the table.',
      check: formatFindHangingCommands(site),
    },
    'restart-cleaners': {
      why: 'Without its log cleaner, a broker compacts nothing and its disk fills up. Skip this step if none is dead.',
      actions: [
        {
          text: 'kdr restarts the cleaner by changing one of its settings and changing it back. The broker keeps running:',
          commands: [recover],
        },
      ],
      workedIf: 'the diagnosis names no dead cleaner. A cleaner that dies again has met a damaged segment.',
      check: [kdrLine('diagnose')],
    },
    'repair-replicas': {
      why: 'A replica stays behind if a throttle was left over, if a copy is damaged, or if its fetcher has given up.',
      actions: [
        {
          text: 'List the running reassignments, and the throttles of the brokers:',
          commands: [
            site.kafka('kafka-reassign-partitions', ['--list']),
            site.kafka('kafka-configs', ['--describe', '--entity-type', 'brokers']),
          ],
        },
        {
          text: 'Remove the throttle of each broker that has one:',
          warning: 'Leave it while a reassignment is running: the copy could then take all bandwidth from the clients.',
          commands: [formatAlterConfigCommand(site, { type: 'broker', name: 'BROKER_ID' }, noThrottle)],
        },
        {
          text: 'Only kdr checks that another replica is intact before it has a damaged one fetched again:',
          warning: "Do not delete a replica's folder by hand. It may have records that the leader lacks.",
          commands: [recover],
        },
        {
          text: 'If a broker stays slow, put it last in the replicas of its partitions, and elect their leaders. kdr does both:',
          commands: [kdrLine('recover', 'partitions', '--broker', 'BROKER_ID')],
        },
      ],
      workedIf: 'no partition is under-replicated.',
      check: [underReplicated],
    },
    verify: verifyCluster(site, electPreferredLeadersByHand(site)),
  }
}
