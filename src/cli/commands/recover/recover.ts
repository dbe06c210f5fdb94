// kdr recover <scenario>: runs the recovery, or its dry run.
import { resolve } from 'node:path'
import { InvalidArgumentError } from 'commander'
import { parseSchemaManifest } from '../../../backup/format/schema-manifest.ts'
import { compact } from '../../../collections.ts'
import { type ExitName, usageError } from '../../../errors.ts'
import { shellQuote } from '../../../model/escaping.ts'
import { replayZooKeeperFiles } from '../../../model/zookeeper-data.ts'
import { ALL_SCENARIOS } from '../../../scenarios/index.ts'
import type { RecoveryOptions, Scenario, ScenarioFlag } from '../../../scenarios/scenario.ts'
import {
  APPROVAL_FLAGS,
  CLUSTER_FLAGS,
  collectRepeated,
  DRY_RUN_FLAG,
  parseBrokerIdFlag,
  parseTimeFlag,
  STORE_FLAG,
  STREAMING_FORMATS,
} from '../../flags.ts'
import { defineCommand, type InvocationOf } from '../../invocation.ts'
import { parseForcedGuards, parseGrants } from '../../run/approval.ts'
import {
  buildScenarioOptions,
  openScenarioReport,
  resolveScenario,
  validateScenarioFlags,
  withScenarioRunbook,
} from '../../run/scenario.ts'
import { buildRehearsalDeps, buildRunDeps, openRunSession } from '../../run/session.ts'
import type { Terminal } from '../../terminal.ts'
import { openLocalFileReader, openWorld } from '../../wiring/world.ts'

/** Reads everything that kdr itself prints after `--gone`: broker ids, names of nodes and volumes, data directories. */
const parseGoneFlag = (value: string): readonly (number | string)[] =>
  value.split(',').map((each) => {
    if (/^\d+$/.test(each)) return parseBrokerIdFlag(each)
    if (/^(?:\/.+|[\w.][\w.-]*)$/.test(each)) return each
    throw new InvalidArgumentError(
      'Write broker ids, as 3,4; ' +
        'for complete-loss also names of nodes and data directories, as 3,zookeeper-1,/data/kafka.',
    )
  })

/** The meaning of the flag in each scenario that takes it. */
const formatFlagHelp = (flag: ScenarioFlag): string =>
  ALL_SCENARIOS.flatMap(({ id, flags }) => (flags[flag] === undefined ? [] : [`${id}: ${flags[flag]}`])).join('. ')

const formatScenarioHelp = ({ id, alias, title }: Scenario): readonly string[] =>
  compact([`  ${id.padEnd(17)}${title}`, alias && `  ${alias.padEnd(17)}the same as ${id}`])

export const spec = defineCommand({
  arguments: { name: 'topic: the name of the topic' },
  flags: {
    '--broker <id>': { help: formatFlagHelp('broker'), parse: parseBrokerIdFlag },
    '--gone <ids>': { help: formatFlagHelp('gone'), parse: parseGoneFlag },
    '--schemas <file>': formatFlagHelp('schemas'),
    '--snapshot <paths>': formatFlagHelp('snapshot'),
    '--backup <name>': formatFlagHelp('backup'),
    '--to-time <time>': { help: formatFlagHelp('toTime'), parse: parseTimeFlag },
    '--deployment <path>': { help: formatFlagHelp('deployment'), parse: collectRepeated },
    '--group <name>': formatFlagHelp('group'),
    '--store <where>': `${STORE_FLAG['--store <where>']}. ${formatFlagHelp('store')}`,
    ...DRY_RUN_FLAG,
    ...APPROVAL_FLAGS,
    ...CLUSTER_FLAGS,
  },
  moreHelp: () => ['', 'Scenarios:', ...ALL_SCENARIOS.flatMap(formatScenarioHelp)].join('\n'),
  examples: [
    'kdr recover single-broker --cluster prod --dry-run',
    'kdr recover single-broker --cluster prod --broker 2',
    'kdr recover multi-broker --cluster prod',
    'kdr recover complete-loss --cluster prod --dry-run',
    'kdr recover topic orders --bootstrap kafka1:9092 --store /var/kafka-backups',
    'kdr recover topic orders --cluster prod --to-time 2026-11-23T03:15:00Z',
    'kdr recover offsets --group billing --cluster prod',
    'kdr recover single-broker --cluster prod --non-interactive --allow restart,change,stop ' +
      '--confirm prod --output ndjson',
  ],
  formats: STREAMING_FORMATS,
})

export type RecoverInvocation = InvocationOf<typeof spec>

/**
 * Reads the `--schemas` file before the survey, so that a wrong file fails at once. The run keeps its path and digest.
 * Throws `file-unreadable`, `bad-manifest`.
 */
const readSchemasFlag = async (named: string | undefined, terminal: Terminal): Promise<RecoveryOptions['schemas']> => {
  if (named === undefined) return null
  const path = resolve(named)
  const files = await openLocalFileReader()
  const text = await files.read(path)
  const { missing } = parseSchemaManifest(text, path)
  if (missing.length > 0) terminal.err(`note: ${path} is incomplete: ${missing.join('; ')}`)
  return { path, sha256: await files.digest(text) }
}

/** The same for `--snapshot`: one path, or several separated by commas. Throws `file-unreadable`, `bad-snapshot`. */
const readSnapshotFlag = async (named: string | undefined): Promise<RecoveryOptions['snapshot']> => {
  if (named === undefined) return null
  const paths = named.split(',').map((path) => resolve(path))
  const { files, sha256 } = await (await openLocalFileReader()).readZooKeeperFiles(paths)
  replayZooKeeperFiles(files)
  return { paths, sha256 }
}

export const run = async (invocation: RecoverInvocation): Promise<ExitName> => {
  const { dryRun = false, schemas, snapshot } = invocation.options
  const entry = resolveScenario(invocation.args[0])
  // Checks the flags before the survey, so that a typing error fails at once.
  validateScenarioFlags(entry, invocation.options)
  const [, name] = invocation.args
  if (name !== undefined && entry.subject !== 'topic')
    throw usageError(
      `${entry.id} takes no name, but got ${name}`,
      entry.subject === 'group' ? `kdr recover ${entry.id} --group ${shellQuote(name)}` : 'kdr recover --help',
    )
  const data = entry.subject && {
    data: (await import('../../run/data-recovery.ts')).buildDataOptions(invocation, entry),
  }
  parseForcedGuards(invocation)
  parseGrants(invocation)
  const files = {
    schemas: await readSchemasFlag(schemas, invocation.terminal),
    snapshot: await readSnapshotFlag(snapshot),
  }
  const world = await openWorld(invocation, dryRun ? 'read' : 'write')
  if (world.settings.platform.kind === 'none' && entry.subject === undefined)
    return (await import('../show.ts')).printManualRecovery(invocation, world, entry).finally(() => world.close())
  const report = await openScenarioReport(invocation, entry)
  const session = await openRunSession(invocation, world, dryRun, report)
  try {
    const rebuild =
      entry.rebuilds === true
        ? { rebuild: await (await import('./rebuild-options.ts')).buildRebuildOptions(invocation, world) }
        : {}
    const options = buildScenarioOptions(world.settings, invocation.options, { ...files, ...rebuild, ...data })
    return await withScenarioRunbook(invocation, world, { entry, options }, async (scenario) => {
      if (dryRun) {
        const { rehearse } = await import('../../../engine/rehearsal.ts')
        return session.finish(await rehearse(buildRehearsalDeps(invocation, world, session, scenario, options)))
      }
      const { startRun } = await import('../../../engine/runner.ts')
      const result = await startRun(
        await buildRunDeps(invocation, world, session, { scenario, options, need: entry.need(options) }),
      )
      return session.finish(report?.applyStatus(result) ?? result)
    })
  } finally {
    session.close()
    await world.close()
  }
}
