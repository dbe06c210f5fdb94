// The speed, the schemas and the connectors of a healthy cluster, kept on this machine for later verifications. The speed depends on where it is measured.
import { createHash } from 'node:crypto'
import fs from 'node:fs'
import { join } from 'node:path'
import * as v from 'valibot'
import { parseJson } from '../../../backup/format/parse-json.ts'
import { stateRoot } from '../../../config/load.ts'
import { KdrError, wordsOf } from '../../../errors.ts'
import { withChecksum } from '../../../model/checksum.ts'
import type { TargetIdentity } from '../../../model/member.ts'
import type { PartReport, VerifyOptions } from '../../../scenarios/verify/options.ts'
import { formatInstant, parseInstant } from '../../../units.ts'
import type { Invocation } from '../../invocation.ts'
import { writeWhole } from '../../output/whole-file.ts'

export type Baseline = NonNullable<VerifyOptions['baseline']>

const SCHEMA = 'kdr/baseline/1'

const File = v.object({
  schema: v.literal(SCHEMA),
  takenAt: v.pipe(
    v.string(),
    v.check((text) => !Number.isNaN(parseInstant(text))),
  ),
  bytesPerSecond: v.pipe(v.number(), v.minValue(1)),
  p99Millis: v.pipe(v.number(), v.minValue(0)),
  schemas: v.nullable(v.array(v.object({ subject: v.string(), version: v.number(), id: v.number(), deleted: v.boolean() }))),
  connectors: v.nullable(v.array(v.string())),
})

/** A cluster that was rebuilt elsewhere under the same name has another baseline. */
const pathOf = (env: Invocation['env'], { cluster, identity }: TargetIdentity): string => {
  const digest = createHash('sha256').update(identity).digest('hex').slice(0, 12)
  return join(stateRoot(env), 'baselines', `${cluster.replaceAll(/[^\w.-]/g, '_')}-${digest}.json`)
}

/** null: none was kept. Throws `bad-baseline`. */
export const readBaseline = (env: Invocation['env'], target: TargetIdentity): Baseline | null => {
  const path = pathOf(env, target)
  if (!fs.existsSync(path)) return null
  try {
    const { takenAt, bytesPerSecond, p99Millis, schemas, connectors } = parseJson(
      File,
      fs.readFileSync(path, 'utf8'),
      (why) => new KdrError(why, { code: 'bad-baseline' }),
    )
    return { load: { at: parseInstant(takenAt), bytesPerSecond, p99: p99Millis }, schemas, connectors }
  } catch (cause) {
    const hint = 'delete the file, then keep a new baseline: kdr verify --save-baseline'
    throw new KdrError(`the baseline ${path} cannot be read: ${wordsOf(cause)}`, { code: 'bad-baseline', exit: 'corrupt', hint, cause })
  }
}

/** Returns the path. */
export const writeBaseline = (env: Invocation['env'], target: TargetIdentity, { load, schemas, connectors }: Baseline): string => {
  const path = pathOf(env, target)
  fs.mkdirSync(join(path, '..'), { recursive: true, mode: 0o700 })
  const document = { schema: SCHEMA, takenAt: formatInstant(load.at), bytesPerSecond: load.bytesPerSecond, p99Millis: load.p99, schemas, connectors }
  writeWhole(path, `${JSON.stringify(withChecksum(document), null, 2)}\n`, true)
  return path
}

/** Keeps what a healthy cluster has shown. `before`: the old baseline, for what this verification did not look at. Returns what to tell. */
export const keepBaseline = (env: Invocation['env'], target: TargetIdentity, before: Baseline | null, parts: readonly PartReport[]): string => {
  const failed = parts.flatMap(({ checks }) => checks).find(({ id, result }) => result === 'FAIL' && id !== 'throughput' && id !== 'latency')
  if (failed !== undefined) return `No baseline kept, because a check has failed: ${failed.title}`
  const load = parts.find((part) => part.load !== null)?.load ?? null
  if (load === null) return 'No baseline kept, because the speed could not be measured'
  const now = parts.find(({ inventory }) => inventory !== null)?.inventory
  const kept = { schemas: now?.schemas ?? before?.schemas ?? null, connectors: now?.connectors ?? before?.connectors ?? null }
  return `Baseline kept in ${writeBaseline(env, target, { load, ...kept })}`
}
