// The schema and the defaults of the section `pairs` of the configuration file. `fence` says how a failover keeps
// clients from writing to the idle cluster.
import * as v from 'valibot'
import { compact } from '../collections.ts'
import { DEFAULT_PAIR_SETTINGS, MIRROR_POLICIES, type MirrorControl, type PairSettings } from '../model/pair/pair.ts'
import { ownStepsSchema } from './own-step-schema.ts'
import {
  acceptInEditors,
  booleanSchema,
  choiceSchema,
  commaListSchema,
  durationSchema,
  patternSchema,
  shorthandSchema,
  strictObjectSchema,
  textSchema,
} from './value-schemas.ts'

const CLUSTERS_MESSAGE =
  "expected two different clusters by MirrorMaker's aliases, the primary first: { a: east, b: west }"
const MIRROR_MESSAGE = 'expected one of connect, service, or manual: true'
const WRITE_BLOCK_MESSAGE = 'expected size, stop, or { acl: [User:name] }'

const connectorsSchema = v.pipe(
  commaListSchema(textSchema('the name of a connector'), 'expected a list of connectors'),
  v.minLength(1, 'expected at least one connector'),
)
const serviceSchema = textSchema('the name of a service')

const mirrorSchema = v.pipe(
  v.unknown(),
  v.transform((value) => (value === 'manual' ? { manual: true } : value)),
  strictObjectSchema(
    {
      policy: v.optional(choiceSchema(MIRROR_POLICIES)),
      connect: v.optional(strictObjectSchema({ forward: connectorsSchema, reverse: v.optional(connectorsSchema) })),
      service: v.optional(
        shorthandSchema('forward', strictObjectSchema({ forward: serviceSchema, reverse: v.optional(serviceSchema) })),
      ),
      manual: v.optional(booleanSchema),
    },
    MIRROR_MESSAGE,
  ),
  v.check(({ connect, service, manual }) => compact([connect, service, manual]).length === 1, MIRROR_MESSAGE),
  v.check(
    ({ connect, service }) =>
      (service === undefined || service.forward !== service.reverse) &&
      !connect?.forward.some((name) => connect.reverse?.includes(name)),
    'names the same mirror for both directions: kdr must run one while the other is stopped',
  ),
  acceptInEditors({ type: ['object', 'string'], pattern: '^manual$' }),
)

const principalsSchema = v.pipe(
  // `User:*` is refused, because an ACL that denies everyone would also stop the mirror.
  v.array(patternSchema(/^\w+:(?!\*$)./, 'expected an application by name, as User:shop'), WRITE_BLOCK_MESSAGE),
  v.minLength(1, WRITE_BLOCK_MESSAGE),
)

const pairSchema = strictObjectSchema({
  clusters: v.pipe(
    // An alias must not consist only of digits: JavaScript sorts such keys first, and the order says which cluster is
    // the primary.
    v.record(
      v.pipe(v.string(), v.regex(/^(?!\d+$)[\w.-]+$/, 'expected an alias')),
      textSchema("a cluster's name"),
      CLUSTERS_MESSAGE,
    ),
    v.check((all) => Object.keys(all).length === 2 && new Set(Object.values(all)).size === 2, CLUSTERS_MESSAGE),
  ),
  mirror: mirrorSchema,
  bookmarks: v.optional(
    strictObjectSchema({
      every: v.optional(v.pipe(durationSchema, v.minValue(1000, 'expected at least 1s'))),
      keep: v.optional(durationSchema),
    }),
  ),
  // `size` sets max.message.bytes to 0, `acl` denies writes to these principals, and `stop` only stops the
  // applications.
  fence: v.optional(
    v.union([v.picklist(['size', 'stop']), strictObjectSchema({ acl: principalsSchema })], WRITE_BLOCK_MESSAGE),
  ),
  objectives: v.optional(strictObjectSchema({ rto: v.optional(durationSchema), rpo: v.optional(durationSchema) })),
  steps: v.optional(ownStepsSchema),
})

export const pairsSectionSchema = v.record(
  v.pipe(v.string(), v.regex(/^[A-Za-z0-9][\w.-]*$/, 'expected a name of letters, digits, dots, dashes')),
  pairSchema,
  'expected each pair below its name: pairs: { shop: { … } }',
)

type PairSection = v.InferOutput<typeof pairSchema>

/** Returns how kdr stops and starts one direction of the mirror, or null if that direction is not configured. */
const resolveControl = (
  { connect, service, manual }: PairSection['mirror'],
  direction: 'forward' | 'reverse',
): MirrorControl | null => {
  const [connectors, name] = [connect?.[direction], service?.[direction]]
  if (connectors !== undefined) return { kind: 'connect', connectors }
  if (name !== undefined) return { kind: 'service', name }
  return manual === true && direction === 'forward' ? { kind: 'manual' } : null
}

/** Turns a pair's section of the file into its settings, with the defaults filled in. */
export const resolvePairSettings = (name: string, section: PairSection): PairSettings => {
  const { clusters, mirror, bookmarks, fence = 'stop', objectives } = section
  const member = (index: number) => {
    const [alias = '', cluster = ''] = Object.entries(clusters)[index] ?? []
    return { alias, cluster }
  }
  const defaults = DEFAULT_PAIR_SETTINGS
  return {
    name,
    primary: member(0),
    standby: member(1),
    policy: mirror.policy ?? null,
    forward: resolveControl(mirror, 'forward') ?? { kind: 'manual' },
    reverse: resolveControl(mirror, 'reverse'),
    bookmarks: {
      every: bookmarks?.every ?? defaults.bookmarks.every,
      keep: bookmarks?.keep ?? defaults.bookmarks.keep,
    },
    // The code calls the key `fence` a write block, because a restore has a fence of another kind.
    writeBlock: typeof fence === 'string' ? { kind: fence } : { kind: 'acl', principals: fence.acl },
    objectives: { rto: objectives?.rto ?? defaults.objectives.rto, rpo: objectives?.rpo ?? defaults.objectives.rpo },
  }
}
