// kdr backup restore NAME retention: sets the retention of topics back to the values in the backup. It loads no
// records.
//
// The recovery from a complete loss turns retention off, so that Kafka does not delete old records as soon as they are
// restored. If it was left off for some topics, this command turns it on again.
import type { RestoreOptions } from '../../../../backup/restore/options.ts'
import { type ExitName, usageError } from '../../../../errors.ts'
import { getRestoreFlag, listRestoreOptions } from '../../../../model/restore-flags.ts'
import { buildRetentionRunbook } from '../../../../scenarios/restore-retention.ts'
import { type ApprovalOptions, toFlagName } from '../../../flags.ts'
import type { Invocation } from '../../../invocation.ts'
import { buildRehearsalDeps, buildRunDeps, openRunSession } from '../../../run/session.ts'
import type { ResumedRun } from '../../../run/team-deps.ts'
import { createLazyArchiveSource } from '../../../wiring/backup-store.ts'
import { withWorld } from '../../../wiring/world.ts'

/**
 * Throws a usage error if a flag for loading records was given, because it would have no effect here. In particular,
 * the operator might wrongly expect --exclude-topic to protect a topic from retention.
 */
export const rejectLoadFlags = (given: object): void => {
  const loadFlags = listRestoreOptions(({ needsLoad }) => needsLoad).map(getRestoreFlag)
  const stray = Object.keys(given)
    .map(toFlagName)
    .find((flag) => loadFlags.includes(flag))
  if (stray !== undefined)
    throw usageError(`${stray} does not apply to retention, which loads no records`, 'choose the topics with --topic')
}

/** Restores the retention settings, as a new run, a dry run, or the resume of an earlier run. */
export const runRetentionRestore = (
  invocation: Invocation<ApprovalOptions & { readonly dryRun?: boolean }>,
  options: RestoreOptions,
  resumed?: ResumedRun,
): Promise<ExitName> => {
  const { dryRun = false } = invocation.options
  return withWorld(invocation, dryRun ? 'read' : 'write', async (world) => {
    const session = await openRunSession(invocation, world, dryRun)
    const source = createLazyArchiveSource(invocation, options.store)
    const scenario = buildRetentionRunbook(source)

    try {
      if (dryRun) {
        const { rehearse } = await import('../../../../engine/rehearsal.ts')
        return session.finish(await rehearse(buildRehearsalDeps(invocation, world, session, scenario, options)))
      }
      session.recall(resumed?.past.lines ?? [])
      const { executeRun } = await import('../../../../engine/runner.ts')
      // `look`: check only for read access to the platform, such as Kubernetes, before the run.
      const deps = await buildRunDeps(invocation, world, session, { scenario, options, need: 'look', resumed })
      return session.finish(await executeRun(deps, resumed?.past.run))
    } finally {
      session.close()
      await source.close()
    }
  })
}
