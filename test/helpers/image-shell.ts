// Shells that have only the programs of a minimal Kafka image. None has gzip, tar, awk or find.
import { existsSync, symlinkSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import type { TestContext } from 'vitest'
import { openLocalShell } from '../../src/adapters/log-dir/data-files.ts'
import type { DiskShell } from '../../src/adapters/log-dir/shell.ts'
import { createTestFolder } from './temp-folder.ts'

/** The bases of Confluent's and Strimzi's images, and of apache/kafka-native. */
export const IMAGE_KINDS = ['ubi-micro', 'busybox'] as const

const PROGRAMS =
  'sh cat chown date dd df dirname du env grep head id ls mkdir mv rm rmdir sed sha256sum sort stat sync tail touch tr wc'

export const findProgram = (name: string): string | undefined =>
  process.env['PATH']
    ?.split(delimiter)
    .map((dir) => join(dir, name))
    .find(existsSync)

/** Opens such a shell on this machine, or skips the test if the machine lacks the programs. */
export const openImageShell = (
  kind: (typeof IMAGE_KINDS)[number],
  { skip, signal }: TestContext,
  without: readonly string[] = [],
): DiskShell => {
  if (process.platform !== 'linux') skip('needs the programs of Linux')
  const bin = createTestFolder('bin')
  for (const name of PROGRAMS.split(' ').filter((each) => !without.includes(each))) {
    const source = kind === 'busybox' ? kind : name.replace(/^sh$/, 'bash')
    symlinkSync(findProgram(source) ?? skip(`needs ${source}`), join(bin, name))
  }
  return (argv, input) => openLocalShell(signal)(['env', '-i', `PATH=${bin}`, ...argv], input)
}
