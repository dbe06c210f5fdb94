// The flags that kdr backup restore and kdr recover complete-loss share, and their conversion to restore options.
import { DEFAULT_RESTORE_OPTIONS } from '../../../../backup/restore/options.ts'
import { omitUndefined } from '../../../../collections.ts'
import { usageError } from '../../../../errors.ts'
import type { RestoreChoices } from '../../../../operations/requests.ts'
import type { Instant } from '../../../../units.ts'
import { type CommonOptions, collectRepeated, createIntegerParser, type OptionsOf } from '../../../flags.ts'
import type { Invocation } from '../../../invocation.ts'
import { IN_CLUSTER_FLAGS, parseWorkersFlag } from '../../../jobs/job-spec.ts'
import { readRestoreSettings } from '../../../wiring/backup-store.ts'
import { parseRateFlag } from '../flags.ts'

export const LOAD_FLAGS = {
  '--first <glob>': {
    help: 'restore and open matching topics before the others (repeatable; else restore.first of the configuration)',
    parse: collectRepeated,
  },
  '--exclude-topic <glob>': {
    help: 'leave the records of these topics for a later restore (repeatable)',
    parse: collectRepeated,
  },
  '--offsets <how>': {
    help: 'auto (the default): keep the offsets if possible; mapped: new offsets, and translated offsets for the groups',
    choices: ['auto', 'mapped'],
  },
  '--replication-factor <n>': {
    help: 'replicas of each restored topic (default: as in the backup)',
    parse: createIntegerParser(1, 32_767),
  },
  '--rate <bytes>': { help: 'write at most this much a second, as 50MB', parse: parseRateFlag },
  '--allow-gaps': 'if archives of the chain are missing, restore the records of the remaining ones',
  '--verify-first': 'read every byte of the backup before the first change, even if it was verified within 7 days',
} as const

export const LOAD_POD_FLAGS = {
  ...IN_CLUSTER_FLAGS,
  '--in-cluster':
    'load the records on Kubernetes beside the brokers, in a Job; the store is a bucket or a shared volume claim',
  '--workers <n>': {
    help: 'with --in-cluster: number of pods that load the records (default: 1)',
    parse: parseWorkersFlag,
  },
} as const

/** The shared flags. None has a `default`, because kdr recover must see which of them the operator has given. */
export const RESTORE_FLAGS = { ...LOAD_FLAGS, ...LOAD_POD_FLAGS } as const

export const RESTORE_FLAG_NAMES = Object.keys(RESTORE_FLAGS).map((syntax) => syntax.replace(/ .*/, ''))

/** The parsed flags. Each command declares the last three itself, with its own help text. */
type RestoreFlagValues = CommonOptions &
  OptionsOf<typeof RESTORE_FLAGS> & {
    readonly toTime?: Instant
    readonly retainedOnly?: boolean
    readonly restorePurged?: boolean
  }

/** Turns the flags into the options of a restore, without its store and its backup. */
export const readRestoreFlags = (invocation: Invocation<RestoreFlagValues>): RestoreChoices => {
  const { workers = 1, image = null, secret = null, claim = null, runAs, cpuLimit, mesh } = invocation.options
  const { toTime, offsets, replicationFactor, rate, excludeTopic, inCluster } = invocation.options
  const { retainedOnly = false, restorePurged = false } = invocation.options
  if (retainedOnly && restorePurged)
    throw usageError('--restore-purged and --retained-only contradict each other', 'use one of them')
  const first = invocation.options.first ?? readRestoreSettings(invocation).first
  return {
    topics: [],
    ...DEFAULT_RESTORE_OPTIONS,
    ...omitUndefined({ toTime, offsets, replicationFactor, bytesPerSecond: rate, excludeTopics: excludeTopic }),
    ...(first.length > 0 && { first }),
    retainedOnly: !restorePurged,
    acceptsEmptied: retainedOnly,
    ...(invocation.options.allowGaps && { allowGaps: true as const }),
    ...(invocation.options.verifyFirst && { verifyFirst: true as const }),
    ...(inCluster && { pods: { workers, image, secret, claim, ...omitUndefined({ runAs, cpuLimit, mesh }) } }),
  }
}
