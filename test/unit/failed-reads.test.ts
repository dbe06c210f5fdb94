// No failed read becomes an empty answer. A handler that turns any error into an empty collection or `false` makes
// "kdr could not see" look like "there is none". Pass the error on, make it unknown with `toKnown`, or name the errors
// that prove an absence with `onCode`.
import { readdirSync, readFileSync } from 'node:fs'
import path from 'node:path'
import { expect, it } from 'vitest'

const SRC = path.join(import.meta.dirname, '..', '..', 'src')

const HANDLER = String.raw`(?:\.catch\(|\b(?:unlessAborted|onKdrError)\([^(),]+,|\.then\([^;]{0,120}?,)\s*`
const EMPTY = String.raw`\[\]|false|new (?:Map|Set)\(\)|\(\{(?: \w+: \[\] )?\}\)`
const EMPTY_ANSWER_PATTERN = new RegExp(String.raw`${HANDLER}\([^()]*\) =>\s*(?:${EMPTY})\s*[,)]`, 'g')

const countEmptyAnswers = (source: string): number => source.match(EMPTY_ANSWER_PATTERN)?.length ?? 0

/** The places where nothing takes the empty answer for a fact: by reason, a file for each handler. */
const HARMLESS: Readonly<Record<string, readonly string[]>> = {
  'The result says which answers are missing.': [
    'backup/create/consumer-groups.ts',
    'steps/checks/affected-groups.ts',
    'steps/replicas/log-starts.ts',
    'steps/quorum/evidence.ts',
  ],
  'The empty answer means "not proven", and kdr then takes the careful way.': [
    'adapters/docker/identity/container-evidence.ts',
    'adapters/docker/volumes.ts',
    'adapters/kafka/admin/metadata.ts',
    'adapters/kafka/admin/share-groups.ts',
    'adapters/kubernetes/read/own-settings.ts',
    'adapters/process/volumes.ts',
    ...Array(3).fill('backup/create/watch-logs.ts'),
    ...Array(3).fill('operations/resets/compare.ts'),
    'operations/recover/choose-backup.ts',
    'steps/partitions/election-records.ts',
    'steps/replicas/replica-disks.ts',
    'steps/replicas/saved-replicas.ts',
    'steps/partitions/start-empty.ts',
    'survey/aborted-tails.ts',
    'survey/mirror/mirror-topics.ts',
  ],
  'Another source or a later read has the same fact.': [
    ...Array(2).fill('adapters/docker/identity/identifier.ts'),
    'adapters/kubernetes/disks/disk-pod.ts',
    'adapters/process/process-table.ts',
    'cli/commands/backup/create/setup.ts',
    'cli/wiring/saved-nodes.ts',
    'cli/wiring/sightings.ts',
    'operations/recover/rebuild-options.ts',
    'steps/disks/damaged-files.ts',
  ],
  'It is only for an estimate, a detail of a message, or a warning of an error that would show later.': [
    'adapters/kafka/admin/brokers.ts',
    'adapters/log-dir/disk-usage.ts',
    'backup/create/end-offsets.ts',
    'backup/create/fetcher.ts',
    'cli/commands/completion.ts',
    'operations/permissions.ts',
    'steps/restore/deleted-topics.ts',
  ],
  'The question is whether the call succeeds.': [
    'backup/restore/shard-lease.ts',
    'backup/runs/sharing.ts',
    ...Array(2).fill('cli/wiring/cluster-addresses.ts'),
    'drill/prepare.ts',
  ],
}

it('finds each form of a handler that gives an empty answer', () => {
  const forms = [
    'read().catch(() => [])',
    'read().catch(\n  (error: unknown) => new Map(),\n)',
    'read().catch(unlessAborted(signal, () => false))',
    'read().then((all) => all, () => [])',
  ]
  expect(forms.map(countEmptyAnswers)).toEqual([1, 1, 1, 1])
  expect(countEmptyAnswers("read().catch(onCode([], 'ENOENT'))")).toBe(0)
})

it('has such handlers only where they are known to be harmless', () => {
  // A lab polls its own servers until they answer.
  const files = readdirSync(SRC, { recursive: true, encoding: 'utf8' }).filter((file) => /^(?!lab\/).*\.ts$/.test(file))
  const found = files.flatMap((file) => Array(countEmptyAnswers(readFileSync(path.join(SRC, file), 'utf8'))).fill(file))
  expect(found.sort()).toEqual(Object.values(HARMLESS).flat().sort())
})
