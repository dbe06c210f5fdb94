// Searches a series of saved states without reading them all. A store has tens of thousands, and few of them differ from
// their neighbours. The callers cache what they read.

/**
 * Yields the last and the first of `count` indexes, and those on either side of each change, newest first.
 * `isUnchanged` must be true only if nothing has changed anywhere between its two indexes.
 */
export async function* listChanges(
  count: number,
  isUnchanged: (from: number, to: number) => Promise<boolean>,
): AsyncGenerator<number> {
  async function* listBefore(from: number, to: number): AsyncGenerator<number> {
    if (to - from < 2 || (await isUnchanged(from, to))) return yield from
    const middle = Math.floor((from + to) / 2)
    yield* listBefore(middle, to)
    yield* listBefore(from, middle)
  }
  if (count > 0) yield count - 1
  if (count > 1) yield* listBefore(0, count - 1)
}

/**
 * A setting may come and go between two states that agree. So kdr also reads states that show no change: all of the
 * last few, and earlier ones at gaps of up to this share of their distance from the last. That is about 50 of 10,000.
 */
const MAX_GAP_SHARE = 1 / 4

/** Like `listChanges`, for a value that may return to what it was. `describe` gives that value at an index. */
export const sampleChanges = (count: number, describe: (at: number) => Promise<string>): AsyncGenerator<number> =>
  listChanges(
    count,
    async (from, to) =>
      to - from <= (count - 1 - to) * MAX_GAP_SHARE && (await describe(from)) === (await describe(to)),
  )

/** Returns the index of the last of `count` items that passes the test, or -1. The items that fail must come last. */
export const findLastPassing = async (count: number, test: (at: number) => Promise<boolean>): Promise<number> => {
  let [passing, failing] = [-1, count]
  // The steps back double until an item passes. Then the range is halved.
  for (let step = 1; passing + 1 < failing; step *= 2) {
    const at = passing < 0 ? Math.max(0, failing - step) : Math.floor((passing + failing) / 2)
    if (await test(at)) passing = at
    else failing = at
  }
  return passing
}
