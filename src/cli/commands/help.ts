// kdr help [topic]: prints the help of a command, the list of exit codes, guards, faults or glossary words, or the
// meaning of one word, as in `kdr help isr`.
import type { Command } from 'commander'
import { formatDidYouMean } from '../../config/suggest.ts'
import { EXIT_CODES, type ExitName, usageError } from '../../errors.ts'
import { GUARDS } from '../../model/guards.ts'
import { ALL_FAULTS, FAULT_DESCRIPTIONS } from '../../ports/faults.ts'
import { findVariant, loadCommand } from '../command-loader.ts'
import { defineCommand, type Invocation } from '../invocation.ts'
import { formatFaultList } from '../output/faults.ts'
import { wrapText } from '../output/text.ts'

export const spec = defineCommand({ examples: ['kdr help recover complete-loss', 'kdr help guards', 'kdr help isr'] })

/** Each line has a word, its other spellings, and its meaning. */
export const GLOSSARY: readonly (readonly [readonly string[], string])[] = [
  [['aspect'], 'One part of a survey, such as the brokers or the disks. While kdr waits, it reads only some aspects.'],
  [['backup chain', 'chain'], 'A full backup and the incremental ones that continue it. A restore needs all of them.'],
  [
    ['backup manifest', 'manifest'],
    'The small file beside an archive that lists its contents. An archive without a manifest is not a backup.',
  ],
  [['bookmark'], "A consumer group's position, saved by kdr protect so that a failover can find it on the standby."],
  [['canary'], 'Records that kdr writes to a topic of its own and reads back, to prove that the cluster works.'],
  [
    ['controller'],
    'The node that elects leaders. In a cluster with ZooKeeper it is one of the brokers; ' +
      'with KRaft it is one of the controllers.',
  ],
  [
    ['crash loop'],
    'A node that exits after every start, while its platform keeps starting it. It counts as one outage.',
  ],
  [['cut'], 'The offsets at which a backup ends, or at which the logs of the standby ended at a failover.'],
  [['drill'], 'A rehearsal: kdr breaks a disposable cluster, recovers it as in an incident, and counts lost records.'],
  [
    ['effect'],
    'The worst that a change can do, shown in brackets and granted with --allow: ' +
      'restart, change, stop, delete, or lose-data if acknowledged records may be lost.',
  ],
  [
    ['elr', 'eligible leader replicas'],
    'Replicas that left the ISR but have every committed record (Kafka 4). They may lead without loss.',
  ],
  [
    ['fence'],
    'In a restore: DENY ACLs that keep clients out of a topic until it is restored. ' +
      'In a failover: ACLs or a setting that block writes to the idle cluster. ' +
      'With KRaft, a fenced broker is one from which the controllers get no heartbeats; it leads no partition. ' +
      'In a journal: a number that rises with each holder of the lock.',
  ],
  [['gate'], 'The question before a change. Without a terminal, --allow, --confirm and --accept-loss answer it.'],
  [
    ['guard'],
    'A check that runs right before a change and refuses it if records or the quorum would be in danger. ' +
      'See: kdr help guards.',
  ],
  [['high watermark'], 'The offset up to which every replica in sync has the records. Consumers read no further.'],
  [
    ['incident'],
    'The runs that one failure of a cluster has needed. They share one time and one count of lost records. ' +
      'An incident ends when kdr sees the cluster healthy, or after 24 h without a run.',
  ],
  [
    ['isr', 'in-sync replicas'],
    'The replicas of a partition that have all its committed records. One of them can become leader without loss.',
  ],
  [
    ['journal'],
    'The file in which a run writes each change before it makes it. kdr runs resume continues from this file.',
  ],
  [['kraft'], 'Kafka without ZooKeeper: its own controllers keep the metadata.'],
  [['lab'], 'A disposable Kafka cluster on this machine, for practice: kdr lab up.'],
  [
    ['last stable offset', 'lso'],
    'The offset before the oldest open transaction. Consumers with read_committed read no further.',
  ],
  [
    ['leader'],
    'The replica of a partition that takes all its writes. ' +
      'A partition without a leader can be neither written nor read.',
  ],
  [['log end offset', 'leo'], 'The offset that the next record of a replica will get.'],
  [
    ['min isr', 'min.insync.replicas'],
    'How many replicas in sync a write with acks=all needs. Below it, the partition refuses writes.',
  ],
  [['move'], 'A failover, planned or not, or a failback. It moves the clients to the other cluster of a pair.'],
  [
    ['node'],
    'A broker, controller, ZooKeeper server or service. A machine of Kubernetes is always called a Kubernetes node.',
  ],
  [['pair'], 'A primary cluster, its standby, and the mirror that copies records between them.'],
  [
    ['preferred leader'],
    'The first replica in the list of a partition. If it leads every partition, the load is even.',
  ],
  [['probe'], "A test or a read that needs no approval, because it changes only kdr's own topics, pods or containers."],
  [
    ['quorum'],
    'The majority of the ZooKeeper servers or KRaft controllers. ' +
      'Without it, no leader is elected and no topic changes.',
  ],
  [['receipt'], 'What a change has returned. The journal keeps it where kdr cannot see the result in the cluster.'],
  [['rpo'], 'Recovery point objective: how much may be lost, as a number of records or as a time.'],
  [['rto'], 'Recovery time objective: how long it may take from a failure until the recovery is verified.'],
  [['run'], 'One recovery, restore or failover, with an id and a journal. kdr runs list shows all runs.'],
  [
    ['saved state'],
    'A file with the offsets, topics and groups of a cluster, but no records. kdr assess counts losses against it. ' +
      'File names, JSON and the configuration call it a survey.',
  ],
  [['seed'], 'To set the offsets at which a mirror begins to copy.'],
  [['shortfall'], 'Something that a run did not bring back, such as the records in a gap of the backup.'],
  [
    ['stability interval'],
    'How long a cluster or a restarted node must stay healthy before kdr trusts it. The key is stability.interval.',
  ],
  [
    ['stage'],
    'The topics that a restore loads and opens to clients together. --first adds stages before the main one.',
  ],
  [
    ['step'],
    'One of the numbered parts of a recovery, as in [3/7]. ' +
      'A number means the same in kdr show, a dry run, the run and its report.',
  ],
  [['stranded records', 'stranded'], 'Records on the primary that had not reached the standby at a failover.'],
  [
    ['survey'],
    'One look at the whole cluster: nodes, disks, partitions and quorum. ' +
      'A part that kdr could not see is unknown, not healthy.',
  ],
  [['task'], 'One check or change inside a step. Its id is in the journal, and kdr config steps lists it.'],
  [
    ['unclean election', 'unclean leader election'],
    'The election of a replica that is not in sync. The records that it lacks are lost.',
  ],
  [
    ['under-replicated'],
    'A partition with fewer replicas in sync than it should have. It works, but it tolerates fewer failures.',
  ],
  [['witness'], 'A source of evidence about lost records, such as the disks of the brokers, a backup or a mirror.'],
]

interface HelpTopic {
  readonly lines: (columns: number) => readonly string[]
  readonly json: () => unknown
}

const listExitCodes = () => Object.entries(EXIT_CODES).map(([name, { code, means }]) => ({ code, name, means }))
const listDocumentedGuards = () => Object.entries(GUARDS).map(([id, guard]) => ({ id, ...guard }))
const listGlossary = () => GLOSSARY.map(([[word = '', ...also], means]) => ({ word, also, means }))

const INDENT = '    '

const formatForceHelp = (force: string): string => (force === 'yes' ? 'can be forced' : `can be forced: ${force}`)

const HELP_TOPICS: Readonly<Record<string, HelpTopic>> = {
  'exit-codes': {
    lines: (columns) =>
      listExitCodes().flatMap(({ code, means }) => wrapText(means, columns, `${String(code).padStart(3)}  `, '     ')),
    json: () => ({ schema: 'kdr/exit-codes/1', codes: listExitCodes() }),
  },
  guards: {
    lines: (columns) => [
      ...wrapText(
        'A guard checks the cluster again right before each change and refuses a change that would do harm. ' +
          '--force NAME overrides a guard that offers this.',
        columns,
      ),
      ...listDocumentedGuards().flatMap(({ id, name, refuses, force }) => [
        '',
        `  ${name}${id === name ? '' : ` (${id})`}`,
        ...wrapText(`refuses ${refuses}`, columns, INDENT, INDENT),
        ...(force === null ? [] : wrapText(formatForceHelp(force), columns, INDENT, INDENT)),
      ]),
    ],
    json: () => ({ schema: 'kdr/guards/1', guards: listDocumentedGuards() }),
  },
  faults: {
    lines: () => [
      'kdr lab break FAULT and kdr drill SCENARIO --fault FAULT cause these faults:',
      ...formatFaultList(ALL_FAULTS),
      '',
      'kdr drill SCENARIO --fault lists only those of one scenario.',
    ],
    json: () => ({
      schema: 'kdr/faults/1',
      faults: ALL_FAULTS.map((name) => ({ name, means: FAULT_DESCRIPTIONS[name] })),
    }),
  },
  words: {
    lines: (columns) =>
      listGlossary().flatMap(({ word, means }) => [`  ${word}`, ...wrapText(means, columns, INDENT, INDENT)]),
    json: () => ({ schema: 'kdr/words/1', words: listGlossary() }),
  },
}

/** Returns the meaning of a word as people type it, such as `ISR` or `min-isr`, or null for an unknown word. */
const explainTerm = (text: string, columns: number): readonly string[] | null => {
  const normalise = (word: string) => word.toLowerCase().replaceAll(/[\s_.-]+/g, ' ')
  const guard = listDocumentedGuards().find(({ id, name }) =>
    [id, name].some((word) => normalise(word) === normalise(text)),
  )
  const entry = GLOSSARY.find(([names]) => names.some((word) => normalise(word) === normalise(text)))
  if (entry !== undefined) return wrapText(`${entry[0][0]}: ${entry[1]}`, columns)
  return guard === undefined ? null : wrapText(`${guard.name}: a guard that refuses ${guard.refuses}`, columns)
}

/** Returns the command that the words name, such as `backup create`. Throws `usageError` if there is none. */
const findCommand = async (program: Command, words: readonly string[]): Promise<Command> => {
  let current = program
  for (const word of words) {
    const subcommand = current.commands.find((command) => command.name() === word)
    // The remaining words are arguments of the command: kdr help recover single-broker.
    if (subcommand === undefined && current.registeredArguments.length > 0) return findVariant(current, word) ?? current
    if (subcommand === undefined) {
      const known = [
        ...current.commands.map((command) => command.name()),
        ...(current === program ? Object.keys(HELP_TOPICS) : []),
      ]
      throw usageError(
        `no help on ${words.join(' ')}${formatDidYouMean(word, known)}`,
        'kdr help lists the commands; kdr help words lists the words',
      )
    }
    current = await loadCommand(subcommand)
  }
  return current
}

export const run = async ({ args, terminal, program }: Invocation): Promise<ExitName> => {
  const query = (args[0] ?? '').trim()
  const words = query.split(/\s+/).filter((word) => word !== '')
  const topic = Object.hasOwn(HELP_TOPICS, query) ? HELP_TOPICS[query] : undefined
  if (topic !== undefined) {
    if (terminal.format === 'json') terminal.json(topic.json())
    else terminal.out(...topic.lines(terminal.columns))
    return 'ok'
  }
  const isCommand = program.commands.some((command) => command.name() === words[0])
  const meaning = isCommand || query === '' ? null : explainTerm(query, terminal.columns)
  if (meaning === null) (await findCommand(program, words)).outputHelp()
  else terminal.out(...meaning)
  return 'ok'
}
