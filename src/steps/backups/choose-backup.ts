// Opens the whole backup chain and checks every link before kdr decides anything.
import { backupStatus } from '../../backup/format/manifest.ts'
import type { RestoreOptions } from '../../backup/restore/options.ts'
import { type Decision, decide } from '../../engine/step.ts'
import { shellWord } from '../../model/shell-word.ts'
import { hours, plural, seconds } from '../../units.ts'
import type { Chosen, Restoring } from './restoring.ts'

export const chooseBackup = (options: RestoreOptions, open: Restoring['open']): Decision<Chosen> =>
  decide<Chosen>({
    id: 'choose-backup',
    ...(options.pods === undefined
      ? { title: 'Read the whole backup', why: 'kdr refuses a chain with a missing backup or a damaged byte before it creates anything.' }
      : { title: 'Read the lists of the backup', why: 'kdr refuses a chain with a missing backup before it creates anything. Pods read the records.' }),
    effect: 'read',
    aspects: [],
    budget: { expected: seconds(5), deadline: hours(24) },
    resolve: async (world) => {
      const { archives, lossy } = await open(world, world.clock.deadline(hours(24)))
      const named = archives.at(-1)
      if (named === undefined) return { blocked: `${options.name} is empty` }
      if (lossy !== null && !options.acceptLossy)
        return { blocked: `${options.name} is not a complete copy: ${lossy}`, hint: 'to restore what it has, run the command again with --lossy' }
      if (options.toTime !== null && Number.isNaN(options.toTime)) return { blocked: '--to-time is not a valid time' }
      const broken = archives.flatMap(({ manifest }) => (manifest.status === 'complete' ? [] : manifest.incomplete.map((why) => `${manifest.name}: ${why}`)))
      return {
        target: {
          name: named.manifest.name,
          archives: archives.map(({ sidecar }) => ({ name: sidecar.name, sha256: sidecar.manifest.sha256 })),
          status: archives.every(({ manifest }) => manifest.status === 'complete') ? backupStatus(named.sidecar) : 'incomplete',
          incomplete: broken,
          lossy,
          date: named.manifest.backup_date,
        },
      }
    },
    preview: ({ archives }) => ({
      sentence: `restore from ${archives.map(({ name }) => name).join(', then ')}`,
      changes: [],
      commands: [`kdr backup show ${shellWord(options.name)}`],
    }),
    expect: (now) => now,
    done: (_, { archives, status, date, incomplete, lossy }) => ({
      state: 'done',
      detail: [
        `${plural(archives.length, 'archive')}, taken ${date}, ${status}`,
        ...incomplete.slice(0, 3),
        ...(lossy === null ? [] : [`LOSSY: ${lossy}`]),
      ].join('; '),
    }),
  })
