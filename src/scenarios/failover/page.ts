// Holds the instructions that `kdr show` prints for a failover or a failback, for each step of steps.ts. A
// person cannot make these changes by hand, because a later failback needs the offsets that only kdr records. So the
// instructions start one run of kdr, and say how to check each of its steps.
import type { StepIdOf } from '../../engine/outline.ts'
import type { PairRunKind } from '../../model/pair/pair.ts'
import {
  formatDescribeGroupsCommand,
  formatListBrokersCommand,
  formatListPartitionsCommand,
  sendTestRecord,
} from '../shared/by-hand/shared.ts'
import type { PageSite } from '../shared/by-hand/site.ts'
import { continueRun, type KdrLine, kdrLine, nameStep, type PageTexts } from '../shared/by-hand/text.ts'
import { listPairSteps } from './steps.ts'

type PairSteps = ReturnType<typeof listPairSteps>

/** One cluster of the pair: its name, and a function that writes the command line of a Kafka tool for it. */
export interface PageSide extends Pick<PageSite, 'kafka'> {
  readonly cluster: string
}

export const MOVE_COMMANDS: Readonly<Record<PairRunKind, KdrLine>> = {
  failover: kdrLine('failover'),
  'failover-planned': kdrLine('failover', '--planned'),
  failback: kdrLine('failback'),
}

/** Returns the text of each step for a move of the clients from `source` to `target`. */
export const writePairPage = (kind: PairRunKind, source: PageSide, target: PageSide): PageTexts<PairSteps> => {
  const move = MOVE_COMMANDS[kind]
  // The operator starts kdr at the first step that changes something. Later steps refer back to that run.
  const firstChange: StepIdOf<PairSteps> = kind === 'failover' ? 'accept-loss' : 'prepare-target'
  const sameRun = continueRun(nameStep(listPairSteps(kind, target.cluster), firstChange), 'RUN')
  const startRun = {
    text: 'Only kdr can do this step and the later ones. It asks before each change:',
    warning:
      'Do not stop the mirror or move clients by hand. Both clusters could then take writes, ' +
      'and kdr would lack the offsets that the way back needs.',
    commands: [move],
  }
  const listOffsets = ({ kafka }: PageSide) => kafka('kafka-get-offsets', ['--topic', 'TOPIC'])
  const diagnose = ({ cluster }: PageSide): KdrLine => ({ ...kdrLine('diagnose'), cluster })

  return {
    'check-pair': {
      why:
        kind === 'failover'
          ? `If ${source.cluster} still works and only you cannot reach it, a failover lets both clusters take writes.`
          : 'A move without a loss needs two healthy clusters, and a mirror that works.',
      actions: [
        { text: 'Diagnose both clusters:', commands: [diagnose(source), diagnose(target)] },
        {
          text: `List the brokers of ${target.cluster}, and its partitions without a leader:`,
          commands: [formatListBrokersCommand(target), formatListPartitionsCommand(target, 'unavailable')],
        },
        { text: 'Read the plan:', commands: [{ words: [...move.words, '--dry-run'] }] },
      ],
      workedIf: `${target.cluster} is healthy, and the dry run exits 0.`,
    },
    'accept-loss': {
      why: `The records that the mirror has not copied are lost, unless the disks of ${source.cluster} come back.`,
      actions: [startRun],
      workedIf: 'you have read when the mirror last copied, and have accepted that loss.',
    },
    'prepare-target': {
      why: `Until the switch, only the mirror may write to ${target.cluster}, and nothing may copy its records back.`,
      actions: [startRun],
      workedIf: `kdr says that applications cannot write to ${target.cluster}.`,
    },
    'stop-mirror': {
      why: 'A mirror that keeps running appends old records after new ones, and overwrites the offsets of groups.',
      actions: [sameRun],
      workedIf: `the offsets of a mirrored topic on ${target.cluster} no longer change.`,
      check: [listOffsets(target)],
    },
    'fence-source': {
      why: `If ${source.cluster} comes back, clients that still know its address write records that no consumer reads.`,
      actions: [sameRun],
      workedIf: `${source.cluster} is stopped or refuses writes. If kdr cannot reach it, keep the clients away yourself.`,
    },
    'save-stranded': {
      why: `${target.cluster} may have records that never reached ${source.cluster}. They exist nowhere else.`,
      actions: [sameRun],
      workedIf: 'kdr names the verified archive of these records, or says that there are none.',
    },
    'reverse-mirror': {
      why: `${target.cluster} needs the records since the failover. A mirror that starts at offset 0 would copy all records twice.`,
      actions: [sameRun],
      workedIf: `the offsets of a busy topic on ${target.cluster} rise.`,
      check: [listOffsets(target)],
    },
    'catch-up': {
      why: 'Producers cannot write while the mirror copies the rest, so that rest must be small.',
      actions: [sameRun],
      workedIf: 'kdr says that the mirror has caught up.',
    },
    'drain-source': {
      why: `No record is lost only if ${source.cluster} takes no more writes, and the mirror has copied its last ones.`,
      actions: [sameRun, { text: 'Stop the consumers when kdr asks you to.', commands: [] }],
      workedIf: 'the offsets of a busy topic no longer change on either cluster. They need not be equal.',
      check: [listOffsets(source), listOffsets(target)],
    },
    'switch-sides': {
      why: 'A record has different offsets on the two clusters. Groups with untranslated offsets would skip records.',
      actions: [sameRun],
      workedIf: `the consumer groups have offsets on ${target.cluster}.`,
      check: [formatDescribeGroupsCommand(target)],
    },
    'redirect-clients': {
      why: 'kdr does not know how your clients find their cluster.',
      actions: [
        {
          text: `Point the clients to ${target.cluster}, by DNS or in their configuration, and restart them.`,
          warning:
            'Wait until kdr has switched sides. Empty the state.dir of each Kafka Streams instance before it starts.',
          commands: [],
        },
      ],
      workedIf: `the consumer groups have members on ${target.cluster}.`,
      check: [target.kafka('kafka-consumer-groups', ['--list', '--state'])],
    },
    verify: {
      why: 'Only a record that is written and read back shows that clients can work.',
      actions: [sendTestRecord(target)],
      workedIf: 'the consumer prints `hello`, and the lag of the consumer groups falls.',
      check: [formatDescribeGroupsCommand(target)],
    },
    'mirror-back': {
      why: `Without a mirror, the new records of ${target.cluster} have no second copy.`,
      actions: [sameRun],
      workedIf: `the offsets of a busy topic on ${source.cluster} rise again.`,
      check: [listOffsets(source)],
    },
    finish: {
      why: 'The next move begins from the record of this one.',
      actions: [sameRun, { text: 'Read the report:', commands: [kdrLine('runs', 'report', 'RUN')] }],
      workedIf: 'the run has ended as verified, and you have done what its last lines list.',
    },
  }
}
