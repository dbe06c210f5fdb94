// A store in memory, for tests of the archive format. It behaves like a folder.
import { KdrError } from '../../src/errors.ts'
import type { BackupStore } from '../../src/ports/backup-store.ts'

export interface MemoryStore extends BackupStore {
  readonly objects: Map<string, Buffer>
  /** The names of the objects that a lifecycle rule has moved to an archive class. */
  readonly archived: Set<string>
}

export const createMemoryStore = (options: { readonly partLimit?: number } = {}): MemoryStore => {
  const objects = new Map<string, Buffer>()
  const leased = new Set<string>()
  const archived = new Set<string>()
  const describe = (name: string, bytes: number) => ({
    name,
    bytes,
    modified: 0,
    ...(archived.has(name) && { archived: { storageClass: 'GLACIER', isThawing: false } }),
  })
  const getObject = (name: string): Buffer => {
    if (archived.has(name)) throw new KdrError(`${name} is archived`, { code: 'object-archived' })
    const bytes = objects.get(name)
    if (bytes === undefined)
      throw new KdrError(`memory has no ${name}`, { code: 'no-such-object', exit: 'noSuchStore' })
    return bytes
  }
  const slice = (name: string, start: number, end: number): Buffer => {
    const bytes = getObject(name)
    if (end > bytes.length) throw new KdrError(`${name} ends before byte ${end}`, { code: 'store-failed' })
    return Buffer.from(bytes.subarray(start, end))
  }
  return {
    ...options,
    objects,
    archived,
    location: 'memory',
    async *list({ prefix = '', after = '' }) {
      for (const [name, { length }] of [...objects].sort(([a], [b]) => (a < b ? -1 : 1)))
        if (name > after && name.startsWith(prefix) && !name.includes('/', prefix.lastIndexOf('/') + 1))
          yield describe(name, length)
    },
    head: async (name) => {
      const bytes = objects.get(name)
      return bytes === undefined ? null : describe(name, bytes.length)
    },
    read: async (name, { start, end }, signal, into) => {
      signal.throwIfAborted()
      const bytes = slice(name, start, end)
      if (into === undefined || into.length < bytes.length) return bytes
      into.set(bytes)
      return into.subarray(0, bytes.length)
    },
    async *stream(name, range, signal) {
      const bytes = range === null ? slice(name, 0, getObject(name).length) : slice(name, range.start, range.end)
      // Copies the chunk: the port allows the caller to reuse its memory.
      const chunk = Buffer.alloc(10_007)
      for (let at = 0; at < bytes.length; at += chunk.length) {
        signal.throwIfAborted()
        yield chunk.subarray(0, bytes.copy(chunk, 0, at, at + chunk.length))
      }
    },
    put: async (name, source, signal) => {
      const chunks: Buffer[] = []
      for await (const chunk of source) {
        signal.throwIfAborted()
        chunks.push(Buffer.from(chunk))
      }
      if (objects.has(name))
        throw new KdrError(`memory has ${name} already`, { code: 'object-exists', exit: 'refused' })
      objects.set(name, Buffer.concat(chunks))
      return { bytes: objects.get(name)?.length ?? 0 }
    },
    remove: async (names) => {
      for (const name of names) objects.delete(name)
    },
    removeUnfinished: async () => 0,
    lease: async (key) => {
      leased.add(key)
      return { check: async () => {}, release: async () => void leased.delete(key) }
    },
    isLeased: async (key) => leased.has(key),
    lock: async () => ({ release: async () => {} }),
    close: async () => {},
  }
}
