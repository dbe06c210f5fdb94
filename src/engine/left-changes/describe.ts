// Gives each change that a run has left its sentence, and the commands that take it back. Where a command of the
// platform would skip a guard, as the start of a node would, the command is one of kdr.

import { joinTruncated } from '../../collections.ts'
import { kdr, type Message } from '../../model/advice.ts'
import { formatManageCommand } from '../../model/contents.ts'
import { shellQuote } from '../../model/escaping.ts'
import { formatAlterConfigCommand } from '../../model/kafka-tools.ts'
import { valueForDisplay } from '../../model/known.ts'
import {
  CLEANER_BACKOFF,
  type DescribedChange,
  formatRetentionReturn,
  type LeftChange,
  type LeftKind,
  type TemporaryChange,
} from '../../model/left-changes.ts'
import { buildQuotaArgs } from '../../model/quotas.ts'
import type { Survey } from '../../model/survey.ts'
import { describeOpenedNames } from '../../model/verdict.ts'
import { formatKubectl, type PlatformCommands } from '../../ports/platform.ts'
import { THROTTLE_KEYS } from '../../survey/replica-details.ts'
import { findRaisedBackoff, findUnblock } from './check.ts'

type Commands = Pick<PlatformCommands, 'kafka' | 'cli'>
const NO_COMMANDS: Commands = { kafka: () => '' }

export interface DescriptionSources {
  /** The survey of the check, or null if there is none. */
  readonly survey: Survey | null
  /** Null if kdr could not open the cluster. Every command is then the diagnosis. */
  readonly commands: Commands | null
  readonly findFolder?: (run: string) => string
  /** Whether a run was given up, so that no command may resume or abandon it. */
  readonly isAbandoned?: (run: string) => boolean
}

interface Context extends DescriptionSources {
  readonly commands: Commands
  /** The names of the items, shortened. */
  readonly names: string
  /** `is` or `are`, to follow the names. */
  readonly are: string
  /** The run, unless it was abandoned. */
  readonly openRun: string | null
}

interface Description {
  readonly what: string
  readonly commands: readonly Message[]
  /** What the commands do, or when to run them, as the words before a colon. */
  readonly undo?: string
}

const MAX_NAMED_LEFT_ITEMS = 5
const GIVE_UP = 'To give the restore up'

const alterTopic = ({ commands }: Context, name: string, settings: Readonly<Record<string, string | null>>) =>
  formatAlterConfigCommand(commands, { type: 'topic', name }, settings)

const formatAssignment = (commands: Commands, partitions: readonly object[]) =>
  commands.kafka('kafka-reassign-partitions', ['--execute', '--reassignment-json-file', '/dev/stdin'], {
    version: 1,
    partitions,
  })

const DESCRIPTIONS: { readonly [Kind in LeftKind]: (change: TemporaryChange<Kind>, context: Context) => Description } =
  {
    'deleted-sets': ({ items, run }, { names, commands, findFolder, openRun }) => {
      const paths = items.map(({ file }) => (run && findFolder ? `${findFolder(run)}/${file}` : file))
      return {
        what: `StatefulSet ${names} may be DELETED: kdr was cut off while it recreated it from ${paths.join(', ')}`,
        undo: 'To create it',
        commands: openRun
          ? [kdr('runs', 'resume', openRun)]
          : paths.map((path) => formatKubectl(commands, `create -f ${shellQuote(path)}`)),
      }
    },
    'deleted-topics': ({ items }, { names, are, openRun }) => ({
      what: `${names} ${are} deleted, and not restored yet`,
      undo: 'To restore',
      commands: openRun ? [kdr('runs', 'resume', openRun)] : items.map(({ name }) => kdr('recover', 'topic', name)),
    }),
    'blocked-topics': ({ items }, context) => ({
      what: `${context.names} ${context.are} closed to producers: kdr has set max.message.bytes=0 for a deletion`,
      undo: context.openRun ? 'A resume ends that. To allow writes now' : 'To allow writes',
      commands: items.flatMap(({ name }) => {
        const lift = context.survey && findUnblock(context.survey, name)
        return lift ? [alterTopic(context, name, lift)] : []
      }),
    }),
    'stopped-nodes': (_, { names, are }) => ({
      what: `${names} ${are} still stopped`,
      undo: 'To check and start',
      commands: [kdr('recover')],
    }),
    'stopped-applications': ({ items, run }, { are, openRun }) => {
      const names = items.map(({ name, replicas }) => (replicas === 1 ? name : `${name} (${replicas} instances)`))
      return {
        what: `application${items.length === 1 ? '' : 's'} ${joinTruncated(names, MAX_NAMED_LEFT_ITEMS)} ${are} still stopped`,
        undo: openRun ? `A resume starts them. ${GIVE_UP} instead` : 'To start them, once they may use the topics',
        // A command of the platform would ignore their order, and leave kdr's marks and Docker's restart policy.
        commands: run === null ? [] : [kdr('runs', 'abandon', run, '--start-applications')],
      }
    },
    'paused-operator': (_, { survey }) => {
      const operators = (survey ? valueForDisplay(survey.members, []) : []).flatMap(({ operator }) => operator ?? [])
      const [operator] = operators
      // The end of the pause would start the held nodes, without their guards.
      const isHarmless = operator !== undefined && operators.every(({ heldDown }) => heldDown === null)
      return {
        what: `kdr has paused ${operator?.resource ?? 'the Kubernetes operator'}`,
        undo: 'To end the pause, once no run works',
        commands: [isHarmless ? operator.commands.unpause : kdr('recover')],
      }
    },
    'parallel-sets': ({ items }, { names, commands }) => ({
      what: `StatefulSet ${names} has podManagementPolicy Parallel instead of OrderedReady`,
      undo: 'Once every pod runs',
      commands: items.map(({ name }) =>
        [
          `${formatKubectl(commands, `get statefulset ${name} -o yaml`)} > ${name}.yaml`,
          formatKubectl(commands, `delete statefulset ${name} --cascade=orphan`),
          `sed 's/podManagementPolicy: Parallel/podManagementPolicy: OrderedReady/' ${name}.yaml | ${formatKubectl(commands, 'create -f -')}`,
        ].join(' && '),
      ),
    }),
    'loading-topics': ({ items }, context) => ({
      what: `${context.names} ${context.are} not fully restored, and left out of backups`,
      undo: context.openRun ? GIVE_UP : 'To set the usual settings, which may delete old records',
      commands: context.openRun
        ? [kdr('runs', 'abandon', context.openRun)]
        : items.flatMap(({ name, settings }) => (settings === null ? [] : [alterTopic(context, name, settings)])),
    }),
    fence: ({ items }, { openRun }) => {
      const ofType = (wanted: string) => items.flatMap(({ name, type }) => (type === wanted ? [name] : []))
      const names = describeOpenedNames({ topics: ofType('topic'), groups: ofType('group') }, MAX_NAMED_LEFT_ITEMS)
      return {
        what: `DENY ACLs keep clients out of ${names}. Some producers drop refused records`,
        undo: openRun ? GIVE_UP : 'The next rebuild removes them',
        commands: [openRun ? kdr('runs', 'abandon', openRun) : kdr('recover', 'complete-loss')],
      }
    },
    'suspended-retention': (_, { names }) => ({
      what: `the retention of ${names} is off`,
      undo: 'To turn it on, which deletes the older records',
      commands: [formatRetentionReturn()],
    }),
    'unmanaged-topics': ({ items }, { names, survey }) => {
      const declared = survey?.declarations ? valueForDisplay(survey.declarations, null) : null
      return {
        what: `kdr has left ${names} unmanaged for a restore, without a retention`,
        undo: `Once the restore has ended, this lets ${declared?.operator ?? 'the operator'} set the declared retention, which may delete restored records`,
        commands: declared
          ? [
              formatManageCommand(
                declared,
                'manage',
                items.map(({ name }) => name),
              ),
            ]
          : [],
      }
    },
    'postponed-quotas': ({ items }, { names, commands }) => ({
      what: `quotas that would throttle the load are not set: ${names}`,
      undo: 'To set them',
      commands: items.map(({ quota }) => commands.kafka('kafka-configs', buildQuotaArgs(quota, 'set'))),
    }),
    throttles: ({ items }, { commands }) => ({
      what: `replication is throttled on ${joinTruncated(
        items.map(({ type, name }) => `${type} ${name}`),
        MAX_NAMED_LEFT_ITEMS,
      )}`,
      undo: 'Once no replica moves',
      commands: items.map((item) =>
        formatAlterConfigCommand(
          commands,
          item,
          Object.fromEntries(THROTTLE_KEYS[item.type].map((key) => [key, item.before[key] ?? null])),
        ),
      ),
    }),
    'unclean-election-off': ({ items }, context) => ({
      what: `unclean election is off for ${context.names}`,
      undo: 'It loses records. To allow it again, once every broker is back',
      commands: items.map(({ name }) => alterTopic(context, name, { 'unclean.leader.election.enable': 'true' })),
    }),
    'changed-replicas': ({ items }, { names, commands }) => {
      const partitions = items.flatMap(({ topic, partition, replicas }) =>
        replicas ? [{ topic, partition, replicas }] : [],
      )
      const isShorter = items.some(({ temporary, replicas }) => temporary.length < (replicas?.length ?? 0))
      return {
        what: isShorter ? `kdr has removed a replica of ${names}` : `the replicas of ${names} are in another order`,
        commands: partitions.length === 0 ? [] : [formatAssignment(commands, partitions)],
      }
    },
    'moved-leaders': ({ items }, { names, commands }) => {
      const broker = `broker ${items[0]?.temporary.at(-1)}`
      const orders = items.map(({ topic, partition, replicas }) => ({ topic, partition, replicas }))
      return {
        what: `kdr has moved the leaderships of ${names} off slow ${broker}`,
        undo: `To give them back once ${broker} is fast again`,
        commands: [
          formatAssignment(commands, orders),
          commands.kafka(
            'kafka-leader-election',
            ['--election-type', 'preferred', '--path-to-json-file', '/dev/stdin'],
            {
              version: 1,
              partitions: items.map(({ topic, partition }) => ({ topic, partition })),
            },
          ),
        ],
      }
    },
    'cleaner-backoff': ({ items }, { names, survey, commands }) => ({
      what: `${CLEANER_BACKOFF.key} of broker ${names} is 1 ms higher`,
      commands: items.flatMap(({ name }) => {
        const raised = survey && valueForDisplay(findRaisedBackoff(survey, name), null)
        if (raised === null) return []
        const before = String(raised - 1) === CLEANER_BACKOFF.defaultValue ? null : String(raised - 1)
        return [formatAlterConfigCommand(commands, { type: 'broker', name }, { [CLEANER_BACKOFF.key]: before })]
      }),
    }),
    'import-mode': ({ items }) => ({
      what: 'the Schema Registry is in mode IMPORT, so clients cannot register schemas',
      undo: 'Only once every schema is back, or new schemas get the ids of lost ones',
      commands: items.map(
        ({ name, mode }) =>
          `curl -X PUT -H 'Content-Type: application/vnd.schemaregistry.v1+json' --data ${shellQuote(JSON.stringify({ mode }))} ${shellQuote(`${name}/mode`)}`,
      ),
    }),
    'write-block': (_, { names }) => ({ what: `the fence refuses writes to ${names}`, commands: [] }),
    'stopped-mirror': () => ({ what: 'the mirror that copies to it is stopped', commands: [] }),
  }

/** Only the opposite move takes a change of a move back. By hand, both clusters could end up taking writes. */
const placeInMove = (description: Description, { side, move }: TemporaryChange): Description => {
  if (move === undefined) return description
  const isFailback = move.kind === 'failback'
  return {
    what: `on the ${(side === 'source') === isFailback ? 'standby' : 'primary'}, ${description.what}`,
    undo: 'To go back',
    commands: [isFailback ? kdr('failover', move.pair, '--planned') : kdr('failback', move.pair)],
  }
}

/** Describes the changes that are, or may be, still there. */
export const describeLeftChanges = (
  left: readonly LeftChange[],
  sources: DescriptionSources,
): readonly DescribedChange[] =>
  left
    .filter(({ state }) => state !== 'gone')
    .map((change) => {
      const { kind, items, run } = change
      const context = {
        ...sources,
        commands: sources.commands ?? NO_COMMANDS,
        names: joinTruncated(
          items.map(({ name }) => name),
          MAX_NAMED_LEFT_ITEMS,
        ),
        are: items.length === 1 ? 'is' : 'are',
        openRun: run === null || sources.isAbandoned?.(run) ? null : run,
      }
      const { what, commands, undo = 'To undo it' } = placeInMove(DESCRIPTIONS[kind](change as never, context), change)
      const [command] = commands
      return command === undefined || sources.commands === null
        ? { ...change, what, undo: 'To look again', command: kdr('diagnose'), commands: [kdr('diagnose')] }
        : { ...change, what, undo, command, commands }
    })
