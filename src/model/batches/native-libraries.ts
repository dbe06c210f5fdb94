// Loads the npm packages with binaries that kdr needs for checksums and compression. npm installs only the binaries
// for its own platform, so a copy of kdr from another machine, or one installed with --omit=optional, may lack them.
import { createRequire } from 'node:module'
import { MissingLibraryError } from '../../errors.ts'

// build.mjs accepts only these literal calls.
const NATIVE_LIBRARIES = {
  '@node-rs/crc32': { purpose: 'checksums', load: () => createRequire(import.meta.url)('@node-rs/crc32') },
  '@toondepauw/node-zstd': { purpose: 'zstd', load: () => createRequire(import.meta.url)('@toondepauw/node-zstd') },
  'lz4-napi': { purpose: 'lz4', load: () => createRequire(import.meta.url)('lz4-napi') },
  snappy: { purpose: 'snappy', load: () => createRequire(import.meta.url)('snappy') },
}

type NativePackage = keyof typeof NATIVE_LIBRARIES

export const NATIVE_PACKAGES = Object.keys(NATIVE_LIBRARIES) as readonly NativePackage[]

const loaded = new Map<NativePackage, unknown>()

/** Returns the exports of the package. Throws MissingLibraryError. */
export const loadNativeLibrary = (name: NativePackage): unknown => {
  const { purpose, load } = NATIVE_LIBRARIES[name]
  try {
    if (!loaded.has(name)) loaded.set(name, load())
    return loaded.get(name)
  } catch (cause) {
    const message = `kdr cannot load its library for ${purpose}: the npm package ${name} has no binary for this machine`
    throw new MissingLibraryError(message, { cause })
  }
}

/** Loads all libraries now, instead of on first use. Returns the errors of those that do not load. */
export const findMissingLibraries = (): readonly MissingLibraryError[] =>
  NATIVE_PACKAGES.flatMap((name) => {
    try {
      loadNativeLibrary(name)
      return []
    } catch (error) {
      return [error as MissingLibraryError]
    }
  })
