// What one kdr has found in its share of a backup, and the result that all shares have together. Pure.
import { KdrError } from '../../errors.ts'
import { claim, type Evidence, examined, type GoodNews } from '../../model/evidence.ts'
import type { Problem } from '../format/damage.ts'

/** Of several kdr that verify one backup. `index` counts from 0; that one also looks at what cannot be shared. */
export interface Share {
  readonly index: number
  readonly of: number
}

export const WHOLE: Share = { index: 0, of: 1 }

/** What was found at one place of an archive, which is a place in the order of its partitions; -1: in the metadata. */
export interface Found {
  readonly at: number
  readonly problems: readonly Problem[]
  readonly warnings: readonly Problem[]
}

/** Counts what was looked at, so that a gap between the shares shows. */
export interface Extent {
  readonly bytes: number
  readonly partitions: number
}

export interface Findings {
  readonly schema: 'kdr/verified-share/1'
  /** The chain, the full backup first, with the SHA-256 of each manifest; null where that is damaged. */
  readonly chain: readonly { readonly name: string; readonly sha256: string | null }[]
  /** Damaged files. With any of them, nothing else counts. */
  readonly files: readonly Problem[]
  /** Why the archives are no chain, if their files are good. */
  readonly broken: readonly Problem[]
  /** What is in each archive, then in the chain. */
  readonly contents: readonly (readonly Found[])[]
  /** What the backup lacks and says so. */
  readonly lacking: readonly Problem[]
  /** null at file level. */
  readonly records: number | null
  readonly seen: Extent
  readonly whole: Extent
}

export interface Verified {
  readonly name: string
  readonly level: 'file' | 'record'
  readonly outcome: GoodNews<'intact'> | 'incomplete' | 'corrupt'
  readonly links: readonly string[]
  readonly problems: readonly Problem[]
  readonly warnings: readonly Problem[]
  /** The number of decoded records; null at file level. */
  readonly records: number | null
}

const keyOf = ({ what, where }: Problem): string => JSON.stringify([where, what])

/** Several shares may have met the same problem. One share may say the same twice, as a single kdr would. */
const together = (lists: readonly (readonly Problem[])[]): readonly Problem[] => {
  const before = new Set<string>()
  const all: Problem[] = []
  for (const list of lists) {
    all.push(...list.filter((problem) => !before.has(keyOf(problem))))
    for (const problem of list) before.add(keyOf(problem))
  }
  return all
}

/** In the order of a single kdr. */
export const inOrder = (found: readonly Found[]): Omit<Found, 'at'> => {
  const sorted = [...found].sort((one, other) => one.at - other.at)
  return { problems: sorted.flatMap(({ problems }) => problems), warnings: sorted.flatMap(({ warnings }) => warnings) }
}

const sum = (values: readonly number[]): number => values.reduce((total, value) => total + value, 0)

/** The bytes that the shares have read. Throws `not-verified` unless they are those of one backup, and have all of it. */
const checkWhole = (shares: readonly Findings[]): Evidence => {
  const [first] = shares
  const same = shares.every(({ chain, whole }) => JSON.stringify([chain, whole]) === JSON.stringify([first?.chain, first?.whole]))
  const seen = { bytes: sum(shares.map((share) => share.seen.bytes)), partitions: sum(shares.map((share) => share.seen.partitions)) }
  const evidence = examined(seen.bytes, 'byte')
  if (evidence !== null && same && seen.bytes === first?.whole.bytes && seen.partitions === first.whole.partitions) return evidence
  throw new KdrError(same ? 'a part of the backup was not verified' : 'the backup changed while kdr verified it', {
    code: 'not-verified',
    exit: 'unknown',
    hint: 'verify it again, with the same version of kdr in every worker',
  })
}

/** `shares` in their order. Throws `not-verified`: then nothing is known of the backup. */
export const resultOf = (shares: readonly Findings[], level: Verified['level']): Verified => {
  const links = shares[0]?.chain.map(({ name }) => name) ?? []
  const about = { name: links.at(-1) ?? '', level, links }
  const files = together(shares.map((share) => share.files))
  const damage = files.length > 0 ? files : together(shares.map(({ broken }) => broken))
  if (damage.length > 0) return { ...about, outcome: 'corrupt', problems: damage, warnings: [], records: null }
  const evidence = checkWhole(shares)
  const contents = [...links, null].map((_, place) => inOrder(shares.flatMap((share) => share.contents[place] ?? [])))
  const problems = contents.flatMap((each) => each.problems)
  const lacking = shares.flatMap((share) => share.lacking)
  const undamaged = lacking.length > 0 ? 'incomplete' : claim('intact', evidence)
  return {
    ...about,
    outcome: problems.length > 0 ? 'corrupt' : undamaged,
    problems: [...problems, ...lacking],
    warnings: contents.flatMap((each) => each.warnings),
    records: level === 'file' ? null : sum(shares.map(({ records }) => records ?? 0)),
  }
}
