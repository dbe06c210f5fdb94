// Loads all of kdr. An upgrade replaces kdr's files by others with new names, so a run that loaded a part later would
// end half-way.
import { crc32c } from '../../model/batches/batch.ts'
import { canCompressWith } from '../../model/batches/compression.ts'

/**
 * Every `import()` of the parts loaded so far. build.mjs fills the list; the source has none, and only tests run that.
 */
type BundleGlobals = { readonly kdrParts?: readonly (() => Promise<unknown>)[] }
/** The codecs whose packages have binaries: snappy and lz4. */
const NATIVE_CODEC_IDS = [2, 3]

export const preloadAllModules = async (): Promise<void> => {
  crc32c(new Uint8Array())
  NATIVE_CODEC_IDS.map(canCompressWith)
  const parts = (globalThis as BundleGlobals).kdrParts ?? []
  // A loaded part adds its own. One that cannot be loaded fails where it is needed.
  for (let loaded = 0; loaded < parts.length; ) {
    const next = parts.slice(loaded)
    loaded = parts.length
    await Promise.allSettled(next.map((load) => load()))
  }
}
