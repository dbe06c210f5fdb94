// The version, from package.json, the only place that has it. The build puts it into the bundle.
import manifest from '../package.json' with { type: 'json' }

export const VERSION = manifest.version

/** A hash of the source, which build.mjs puts here. Tests run the source without a build. */
declare const SOURCE_DIGEST: string | undefined

export const IS_BUNDLED = typeof SOURCE_DIGEST === 'string'

/** The version with its build, such as `0.10.0+3fa9c1d2`. Commits between two releases differ only in the build. */
export const BUILD_VERSION = `${VERSION}+${IS_BUNDLED ? SOURCE_DIGEST : 'unbuilt'}`
