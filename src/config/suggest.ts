// "Did you mean": finds the known word that is nearest to a mistyped one.

/** Returns the Levenshtein distance: how many letters must be inserted, deleted or replaced to turn `a` into `b`. */
const computeEditDistance = (a: string, b: string): number => {
  let previousRow = Array.from({ length: b.length + 1 }, (_, index) => index)
  for (let i = 1; i <= a.length; i += 1) {
    const row = [i]
    for (let j = 1; j <= b.length; j += 1) {
      const withReplacement = (previousRow[j - 1] ?? 0) + (a[i - 1] === b[j - 1] ? 0 : 1)
      row.push(Math.min((previousRow[j] ?? 0) + 1, (row[j - 1] ?? 0) + 1, withReplacement))
    }
    previousRow = row
  }
  return previousRow[b.length] ?? 0
}

/**
 * Returns the candidate that is nearest to the word, or undefined if none is near. A candidate is near if it starts
 * with the word, or differs in at most 2 letters. A long one may differ in a third of its letters.
 */
export const findNearestWord = (word: string, candidates: readonly string[]): string | undefined => {
  const typed = word.toLowerCase()
  // A prefix counts as half an edit, so that only an exact match beats it.
  const countEdits = (candidate: string) =>
    candidate.startsWith(typed) && typed.length > 1 ? 0.5 : computeEditDistance(typed, candidate)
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
  computeEditDistance(typed, meant) <= (meant.replace(/^-+/, '').length >= 8 ? 2 : 1) ||
  sortLetters(typed) === sortLetters(meant)
