// Waiting for promises: against a signal, several at a time, or later than they begin.

/** Marks a promise that is awaited later, or never: its rejection before that must not end the process. */
export const awaitedLater = <T>(work: Promise<T>): Promise<T> => {
  work.catch(() => {})
  return work
}

/** The result of the work, or the signal's reason as soon as it is aborted, even if a port ignores the signal. The work itself is not undone. */
export const raceAbort = <T>(work: Promise<T>, signal: AbortSignal): Promise<T> =>
  new Promise((resolve, reject) => {
    const onAbort = () => reject(signal.reason)
    if (signal.aborted) onAbort()
    else signal.addEventListener('abort', onAbort, { once: true })
    work.then(resolve, reject).finally(() => signal.removeEventListener('abort', onAbort))
  })

/** The results in the order of the items. A thousand requests must not be open at once. */
export const mapConcurrently = async <T, U>(items: readonly T[], concurrency: number, work: (item: T) => Promise<U>): Promise<readonly U[]> => {
  const results = new Array<U>(items.length)
  let next = 0
  const worker = async (): Promise<void> => {
    while (next < items.length) {
      const at = next++
      results[at] = await work(items[at] as T)
    }
  }
  await Promise.all(Array.from({ length: Math.min(concurrency, items.length) }, worker))
  return results
}
