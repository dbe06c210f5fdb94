// Loads all of kdr's code into memory before a recovery begins. kdr is bundled into many files, called parts, which are
// normally imported on demand. An upgrade replaces these files by others with new names. Without the preload, upgrading
// kdr during a recovery would make it fail half-way.
import { readdirSync, readFileSync } from 'node:fs'
import { type LoadFnOutput, type ResolveFnOutput, registerHooks } from 'node:module'
import { crc32c } from '../../model/batches/batch.ts'
import { findMissingLibraries } from '../../model/batches/native-libraries.ts'
import { IS_BUNDLED } from '../../version.ts'

/**
 * Reads the text of every part, and gives it to Node later if the file is gone. This is faster than importing all
 * parts, which takes half a second.
 */
const keepPartTexts = (): void => {
  const folder = new URL('../parts/', import.meta.url)
  const urls = readdirSync(folder).flatMap((name) => (name.endsWith('.js') ? [new URL(name, folder)] : []))
  const texts = new Map(urls.map((url) => [url.href, readFileSync(url)]))

  const withFallbackToKept =
    <Context extends object, Result>(answer: (url: string, source: Buffer) => Result) =>
    (name: string, context: Context & { parentURL?: string | undefined }, next: (name: string) => Result) => {
      try {
        return next(name)
      } catch (error) {
        const url = URL.parse(name, context.parentURL)?.href ?? name
        const source = texts.get(url)
        if (source === undefined) throw error
        return { ...answer(url, source), shortCircuit: true }
      }
    }

  registerHooks({
    resolve: withFallbackToKept((url): ResolveFnOutput => ({ url, format: 'module' })),
    load: withFallbackToKept((_, source): LoadFnOutput => ({ source, format: 'module' })),
  })
}

let isPreloaded = false

/** Loads the native libraries and all parts of the bundle. Calling it again does no harm. */
export const preloadAllModules = (): void => {
  // Every run needs checksums, so this call throws if their library is missing.
  crc32c(new Uint8Array())
  // A missing codec stops only a run that needs it.
  findMissingLibraries()
  if (!IS_BUNDLED || isPreloaded) return
  keepPartTexts()
  isPreloaded = true
}
