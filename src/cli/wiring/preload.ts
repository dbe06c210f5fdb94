// Loads all of kdr's code into memory before a recovery begins. kdr is bundled into many files, called parts, which are
// normally imported on demand. An upgrade replaces these files by others with new names. Without the preload, upgrading
// kdr during a recovery would make it fail half-way.
import { readdirSync, readFileSync } from 'node:fs'
import nodeModule from 'node:module'
import { crc32c } from '../../model/batches/batch.ts'
import { findMissingLibraries } from '../../model/batches/native-libraries.ts'

type PartImport = () => Promise<unknown>
/**
 * `kdrParts` lists every `import()` of the parts loaded so far, except those of commands. build.mjs fills it. It is
 * undefined when kdr runs from its source, as in tests.
 */
type BundleGlobals = { readonly kdrParts?: PartImport[] }

type ModuleHook = (
  name: string,
  context: { readonly parentURL?: string },
  next: (name: string, context: object) => object,
) => object
type RegisterHooks = (hooks: { readonly resolve: ModuleHook; readonly load: ModuleHook }) => void

/** `registerHooks` exists since Node 22.15, so the types for Node 20 lack it. */
const { registerHooks } = nodeModule as { readonly registerHooks?: RegisterHooks }

/**
 * Reads the text of every part, and gives it to Node later if the file is gone. This is faster than importing all
 * parts, which takes half a second.
 */
const keepPartTexts = (register: RegisterHooks): void => {
  const folder = new URL('../parts/', import.meta.url)
  const urls = readdirSync(folder).flatMap((name) => (name.endsWith('.js') ? [new URL(name, folder)] : []))
  const texts = new Map(urls.map((url) => [url.href, readFileSync(url)]))

  const withFallbackToKept =
    (answer: (url: string, source: Buffer) => object): ModuleHook =>
    (name, context, next) => {
      try {
        return next(name, context)
      } catch (error) {
        const url = URL.parse(name, context.parentURL)?.href ?? name
        const source = texts.get(url)
        if (source === undefined) throw error
        return { ...answer(url, source), format: 'module', shortCircuit: true }
      }
    }

  register({ resolve: withFallbackToKept((url) => ({ url })), load: withFallbackToKept((_, source) => ({ source })) })
}

/**
 * Imports every part, including those that a loaded part adds to the list. A failure is ignored here, and shows when
 * the part is used.
 */
const importAllParts = async (parts: readonly PartImport[]): Promise<void> => {
  for (let loaded = 0; loaded < parts.length; ) {
    const next = parts.slice(loaded)
    loaded = parts.length
    await Promise.allSettled(next.map((load) => load()))
  }
}

let isPreloaded = false

/** Loads the native libraries and all parts of the bundle. Calling it again does no harm. */
export const preloadAllModules = async (): Promise<void> => {
  // Every run needs checksums, so this call throws if their library is missing.
  crc32c(new Uint8Array())
  // A missing codec stops only a run that needs it.
  findMissingLibraries()
  const parts = (globalThis as BundleGlobals).kdrParts
  if (parts === undefined || isPreloaded) return
  if (registerHooks === undefined) await importAllParts(parts)
  else keepPartTexts(registerHooks)
  isPreloaded = true
}

/** Preloads a part that build.mjs leaves out of the list, once kdr knows that it will need it. */
export const addPreloadedPart = (load: PartImport): void => {
  const parts = (globalThis as BundleGlobals).kdrParts
  if (parts === undefined || registerHooks !== undefined || parts.includes(load)) return
  parts.push(load)
  if (isPreloaded) void importAllParts(parts)
}
