// Finds the settings that make a node need unusually much of the resource that it has run out of. Such an error strikes
// whichever thread asks next, and the JVM may log no stack trace, so only the values can point to a setting.
import { OPEN_FILES_PATTERN } from '../model/failure-causes.ts'
import { MIB, minutes } from '../units.ts'

/** Settings by the end of their keys, with the least and the most that is ordinary. The first row that fits decides. */
type SizingRow = readonly [keys: RegExp, least: number, most: number]

/** Each thread has a stack and buffers, and many have sockets, so they count for every resource. */
const THREADS: SizingRow = [/(?:threads|threads\.per\.data\.dir|fetchers|thread\.pool\.size)$/, -1, 64]

const BUFFERS: readonly SizingRow[] = [
  [/(?:dedupe\.buffer\.size|socket\.request\.max\.bytes)$/, -1, 128 * MIB],
  [/(?:^|\.)fetch\.(?:response\.)?max\.bytes$/, -1, 55 * MIB],
  [/(?:buffer\.size|message\.max\.bytes)$/, -1, 16 * MIB],
  [/(?:queued\.max\.requests|cache\.slots|num\.samples|window\.num)$/, -1, 5000],
]

/** Each segment has open files and two memory maps. */
const SEGMENTS: readonly SizingRow[] = [
  [/segment\.bytes$/, 10 * MIB, Number.POSITIVE_INFINITY],
  [/log\.roll\.ms$/, minutes(10), Number.POSITIVE_INFINITY],
  [/index\.size\.max\.bytes$/, 1024, 100 * MIB],
]

const PARTITIONS: SizingRow = [/num\.partitions$/, -1, 500]

/** The first row whose error fits decides. */
const RESOURCES: readonly (readonly [name: string, error: RegExp, rows: readonly SizingRow[]])[] = [
  ['threads', /unable to create (?:new )?native thread/, [THREADS]],
  ['memory maps', /Map failed/, [THREADS, PARTITIONS, ...SEGMENTS]],
  ['open files', OPEN_FILES_PATTERN, [THREADS, PARTITIONS, ...SEGMENTS]],
  ['memory', /OutOfMemoryError|insufficient memory for the Java/, [THREADS, PARTITIONS, ...BUFFERS]],
]

/**
 * Returns the resource that `error` lacks with the unusual settings among `keys`, each as `key=value`, or null if there
 * is none. A setting whose value `getValue` lacks is left out, because every node sets some of these keys.
 */
export const findSizingSettings = (error: string, keys: readonly string[], getValue: (key: string) => string) => {
  const [resource, , rows = []] = RESOURCES.find(([, pattern]) => pattern.test(error)) ?? []
  const settings = keys.flatMap((key) => {
    const row = rows.find(([pattern]) => pattern.test(key))
    const value = row === undefined ? Number.NaN : Number.parseInt(getValue(key), 10)
    return row !== undefined && (value < row[1] || value > row[2]) ? `${key}=${getValue(key)}` : []
  })
  return settings.length === 0 ? null : { resource, settings }
}
