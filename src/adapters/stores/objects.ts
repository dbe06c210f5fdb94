// The rules for objects that all stores share: valid names, and reading the source of an upload.
// A name that cannot lead out of a folder is also safe in a bucket. Names with a leading dot belong to the store
// itself: locks and incomplete files.
import { KdrError } from '../../errors.ts'

/** Leaves room in the longest file name for the endings of temporary files. */
const MAX_NAME_LENGTH = 220

// biome-ignore lint/suspicious/noControlCharactersInRegex: the expression must find them
const FORBIDDEN_CHAR_PATTERN = /[\u0000-\u001f\u007f\\]/

const isValidNamePart = (part: string): boolean => part !== '' && !part.startsWith('.') && part.length <= MAX_NAME_LENGTH && !FORBIDDEN_CHAR_PATTERN.test(part)

/** Whether the store lists an object with this name. */
export const isValidObjectName = (name: string): boolean => name.split('/').every(isValidNamePart)

/** Throws `bad-object-name` (exit 2). */
export const requireObjectName = (name: string): string => {
  if (isValidObjectName(name)) return name
  throw new KdrError(`${JSON.stringify(name)} cannot be the name of an object in a backup store`, {
    code: 'bad-object-name',
    exit: 'usage',
    hint: 'use the name as kdr backup list shows it',
  })
}

const nextOrAbort = <T>(iterator: AsyncIterator<T>, signal: AbortSignal): Promise<IteratorResult<T>> =>
  new Promise((resolve, reject) => {
    const abort = () => reject(signal.reason)
    signal.addEventListener('abort', abort, { once: true })
    iterator
      .next()
      .then(resolve, reject)
      .finally(() => signal.removeEventListener('abort', abort))
  })

/**
 * The chunks of `source`. Throws the signal's reason once it is aborted, without waiting for the source: a source that hangs must not keep a half-written
 * object open.
 */
export async function* iterateUntilAborted<T>(source: AsyncIterable<T>, signal: AbortSignal): AsyncGenerator<T> {
  signal.throwIfAborted()
  const iterator = source[Symbol.asyncIterator]()
  let ended = false
  try {
    for (;;) {
      const { done, value } = await nextOrAbort(iterator, signal)
      ended = done === true
      if (done === true) return
      yield value
      signal.throwIfAborted()
    }
  } finally {
    // Tells a stuck source to end, but does not wait for it.
    const closing = ended ? undefined : iterator.return?.()
    if (closing !== undefined && !signal.aborted) await closing
    else closing?.catch(() => {})
  }
}
