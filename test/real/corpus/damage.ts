// Ways to damage an archive: a flipped bit, a truncated end, swapped or missing entries.
import { execFileSync } from 'node:child_process'
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import type { ArchiveManifest } from '../../../src/backup/format/manifest.ts'

/** Copies these backups into the folder `to`, and returns it. */
export const copyBackups = (store: string, to: string, names: readonly string[]): string => {
  mkdirSync(to, { recursive: true })
  for (const name of names)
    for (const ending of ['.tar.gz', '.manifest.json'])
      cpSync(path.join(store, name + ending), path.join(to, name + ending))
  return to
}

export const flipBit = (file: string, at: number): void => {
  const bytes = readFileSync(file)
  bytes[at] = (bytes[at] ?? 0) ^ (1 << (at % 8))
  writeFileSync(file, bytes)
}

export const truncateFile = (file: string, at: number): void => writeFileSync(file, readFileSync(file).subarray(0, at))

/** Uses plain tar, so the last manifest in the archive wins. */
export const extractManifest = (store: string, name: string): ArchiveManifest => {
  const folder = mkdtempSync(path.join(tmpdir(), 'kdr-manifest-'))
  try {
    execFileSync('tar', ['-xzf', path.join(store, `${name}.tar.gz`), '-C', folder, 'backup-manifest.json'])
    return JSON.parse(readFileSync(path.join(folder, 'backup-manifest.json'), 'utf8')) as ArchiveManifest
  } finally {
    rmSync(folder, { recursive: true })
  }
}

/** Swaps two segments, each intact, and returns their paths. */
export const swapSegments = (store: string, name: string): readonly [string, string] => {
  const file = path.join(store, `${name}.tar.gz`)
  const bytes = readFileSync(file)
  const [first, second] = extractManifest(store, name)
    .entries.filter((entry) => entry.path.startsWith('data/'))
    .slice(0, 2)
  if (first === undefined || second === undefined) throw new Error(`${name} has no two segments`)
  const [a, b] = [
    bytes.subarray(first.offset, first.offset + first.length),
    bytes.subarray(second.offset, second.offset + second.length),
  ]
  const between = bytes.subarray(first.offset + first.length, second.offset)
  writeFileSync(
    file,
    Buffer.concat([bytes.subarray(0, first.offset), b, between, a, bytes.subarray(second.offset + second.length)]),
  )
  return [first.path, second.path]
}

/** The other entries stay intact. */
export const removeArchiveEntry = (store: string, name: string, entry: string): void => {
  const file = path.join(store, `${name}.tar.gz`)
  const bytes = readFileSync(file)
  const found = extractManifest(store, name).entries.find((one) => one.path === entry)
  if (found === undefined) throw new Error(`${name} has no ${entry}`)
  writeFileSync(file, Buffer.concat([bytes.subarray(0, found.offset), bytes.subarray(found.offset + found.length)]))
}
