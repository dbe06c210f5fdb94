// "Did you mean": finds the known word that is nearest to a mistyped one.
import { distance } from 'fastest-levenshtein'

/**
 * Returns the candidate that is nearest to the word, or undefined if none is near. A candidate is near if it starts
 * with the word, or differs in at most 2 letters. A long one may differ in a third of its letters.
 */
export const findNearestWord = (word: string, candidates: readonly string[]): string | undefined => {
  const typed = word.toLowerCase()
  // A prefix counts as half an edit, so that only an exact match beats it.
  const countEdits = (candidate: string) =>
    candidate.startsWith(typed) && typed.length > 1 ? 0.5 : distance(typed, candidate)
  return candidates
    .map((candidate) => ({ candidate, edits: countEdits(candidate.toLowerCase()) }))
    .filter(
      ({ candidate, edits }) => edits <= Math.max(2, Math.floor(candidate.length / 3)) && edits < candidate.length,
    )
    .sort((a, b) => a.edits - b.edits)[0]?.candidate
}

/** Returns ` (did you mean x?)`, or an empty text if no candidate is near. */
export const formatDidYouMean = (word: string, candidates: readonly string[]): string => {
  const near = findNearestWord(word, candidates)
  return near === undefined ? '' : ` (did you mean ${near}?)`
}

const sortLetters = (word: string): string => [...word].sort().join('')

/** Whether `typed` is `meant` with one wrong letter (two in a long word), or with its letters in another order. */
export const isTypingError = (typed: string, meant: string): boolean =>
  distance(typed, meant) <= (meant.replace(/^-+/, '').length >= 8 ? 2 : 1) || sortLetters(typed) === sortLetters(meant)
