// Reads a stored JSON file by its schema and its checksum. The first wrong field is the reason why the whole text does not count.
import * as v from 'valibot'
import type { KdrError } from '../../errors.ts'
import { CHECKSUM_MISMATCH, matchesChecksum, splitChecksum } from '../../model/checksum.ts'

/** Makes the error for a file from the reason. */
export type Broken = (why: string) => KdrError

/** The hint for a file that people may edit. */
export const hintFor = (why: string, hint: string): string =>
  why === CHECKSUM_MISMATCH ? 'use an undamaged copy; if you edited the file on purpose, delete its field "checksum"' : hint

/** Accepts a byte-order mark. Throws `broken` with the reason. */
export const readJson = (text: string, broken: Broken): unknown => {
  try {
    return JSON.parse(text.replace(/^\uFEFF/, ''))
  } catch {
    throw broken('it is not JSON')
  }
}

/** Throws `broken` with the first wrong field. */
export const checkShape = <Shape extends v.GenericSchema>(shape: Shape, json: unknown, broken: Broken): v.InferOutput<Shape> => {
  const parsed = v.safeParse(shape, json, { abortEarly: true })
  if (parsed.success) return parsed.output
  const [issue] = parsed.issues
  const path = v.getDotPath(issue) ?? 'the file'
  throw broken(issue.input === undefined ? `${path} is missing` : `${path}: ${issue.message}`)
}

/** Throws `broken` with the reason. */
export const parseJson = <Shape extends v.GenericSchema>(shape: Shape, text: string, broken: Broken): v.InferOutput<Shape> => {
  const stored = splitChecksum(readJson(text, broken))
  const value = checkShape(shape, stored.content, broken)
  if (!matchesChecksum(stored)) throw broken(CHECKSUM_MISMATCH)
  return value
}
