// The schema of the configuration section `steps`, in which a team adds its own steps to kdr's recoveries. Each step
// runs a command, sends an HTTP request, or asks the operator to do something. Texts can contain placeholders such as
// `{{cluster}}`, which the code calls facts.
import * as v from 'valibot'
import { nameCommand } from '../model/kdr-command.ts'
import { FACT_PLACEHOLDER_PATTERN, OWN_STEP_EFFECTS, OWN_STEP_ENDINGS, OWN_STEP_FACTS } from '../model/own-steps.ts'
import { hours } from '../units.ts'
import { formatDidYouMean } from './suggest.ts'
import {
  booleanSchema,
  checkForProblem,
  choiceSchema,
  commaListSchema,
  durationSchema,
  listOrSingleSchema,
  patternSchema,
  secretReferenceSchema,
  secretUrlSchema,
  strictObjectSchema,
  textSchema,
  trustEntries,
  userSchema,
} from './value-schemas.ts'

/** A text that is not trimmed and may be empty. Numbers are refused, because YAML would read 1.10 as 1.1. */
const exactTextSchema = v.pipe(
  v.string('expected text: put a number, true or false in quotes'),
  v.check((text) => !text.includes('\0'), 'expected text without \\0'),
)

const textOrSecretSchema = v.union(
  [secretReferenceSchema, exactTextSchema],
  'expected text, a number in quotes, or a reference: { env: NAME } or { file: PATH }',
)

const commandSchema = v.pipe(
  v.unknown(),
  v.check(
    (value) => typeof value !== 'string' || !/\s/.test(value.trim()),
    'expected a list, as [./switch-dns, standby]: kdr uses no shell; for one, write [sh, -c, LINE]',
  ),
  listOrSingleSchema(exactTextSchema, 'expected a program and its arguments'),
  v.check(([program = '']) => program.trim() !== '', 'expected a program'),
)

/**
 * The most values that a request's body may have. A few nested YAML aliases could otherwise expand beyond the memory.
 */
const MAX_BODY_VALUES = 10_000

/**
 * Describes the first problem with the placeholders in a text or in nested values, or returns null if there is none.
 */
const findUnknownPlaceholder = (content: unknown): string | null => {
  const values = [content]
  // The loop also visits the nested values that it appends.
  for (const value of values) {
    if (values.length > MAX_BODY_VALUES) return `has more than ${MAX_BODY_VALUES} values`
    for (const [key, each] of typeof value === 'object' && value !== null ? Object.entries(value) : []) {
      if (key.startsWith('{')) return 'has {{…}} without quotes, which YAML reads as keys: put the text in quotes'
      values.push(each)
    }
    for (const [, name = ''] of typeof value === 'string' ? value.matchAll(FACT_PLACEHOLDER_PATTERN) : [])
      if (!OWN_STEP_FACTS.some((fact) => fact === name))
        return `has an unknown {{…}}${formatDidYouMean(name, OWN_STEP_FACTS)}; kdr fills in ${OWN_STEP_FACTS.join(', ')}`
  }
  return null
}

const SECRET_HEADER_PATTERN = /authorization|cookie|token|secret|passw|api[-_]?key/i

const requestSchema = v.pipe(
  strictObjectSchema({
    url: secretUrlSchema,
    method: v.optional(choiceSchema(['POST', 'PUT', 'PATCH', 'DELETE', 'GET'])),
    headers: v.optional(
      v.record(
        v.pipe(v.string(), v.regex(/^[\w.-]+$/, 'expected the name of a header')),
        textOrSecretSchema,
        'expected names and values',
      ),
    ),
    token: v.optional(secretReferenceSchema),
    auth: v.optional(userSchema),
    body: v.optional(v.pipe(v.unknown(), checkForProblem(findUnknownPlaceholder))),
    ...trustEntries,
  }),
  checkForProblem(({ url, headers = {}, token, auth }) => {
    if (token !== undefined && auth !== undefined) return 'has both token and auth: remove one'
    if (typeof url === 'string' && url.includes('{{')) return 'has {{…}} in its url: kdr fills in facts only in body'
    const [plainSecret] = Object.entries(headers).filter(
      ([name, value]) => typeof value === 'string' && SECRET_HEADER_PATTERN.test(name),
    )
    return plainSecret === undefined
      ? null
      : `has a secret in the header ${plainSecret[0]}, which must be a reference: write { env: NAME } or { file: PATH }`
  }),
)

const nameSchema = (what: string) => v.pipe(textSchema(what), v.toLowerCase())

/** The value of `before` or `after`, which says where in a recovery the step runs. */
const anchorSchema = v.optional(
  nameSchema(`run, or the id of a phase or a step (${nameCommand('config steps')} lists them)`),
)

const stepKeysSchema = strictObjectSchema({
  title: v.pipe(textSchema('a title'), v.regex(/^.*$/, 'expected a title of one line')),
  id: v.optional(patternSchema(/^[\p{L}\p{N}][\p{L}\p{N}_.-]*$/u, 'expected an id of letters, digits and dashes')),
  before: anchorSchema,
  after: anchorSchema,
  when: v.optional(choiceSchema(OWN_STEP_ENDINGS)),
  scenarios: v.optional(
    v.pipe(
      commaListSchema(nameSchema('a scenario'), 'expected a list of scenarios'),
      v.minLength(1, 'expected at least one scenario; without this key, the step is for all'),
    ),
  ),
  labs: v.optional(booleanSchema),
  why: v.optional(textSchema('text')),
  effect: choiceSchema(OWN_STEP_EFFECTS),
  timeout: v.optional(
    v.pipe(
      durationSchema,
      v.check((limit) => limit >= 1000 && limit <= hours(24), 'expected 1s to 24h'),
    ),
  ),
  optional: v.optional(booleanSchema),
  command: v.optional(commandSchema),
  env: v.optional(
    v.record(
      v.pipe(v.string(), v.regex(/^[A-Za-z_]\w*$/, 'expected the name of a variable')),
      textOrSecretSchema,
      'expected names and values',
    ),
  ),
  http: v.optional(requestSchema),
  manual: v.optional(v.pipe(textSchema('an instruction'), checkForProblem<string>(findUnknownPlaceholder))),
})

export type OwnStepSection = v.InferOutput<typeof stepKeysSchema>

/** Returns the id of a step. By default it is the title in lower case, with dashes between its words. */
export const getOwnStepId = ({ id, title }: OwnStepSection): string =>
  id ?? (title.toLowerCase().match(/[\p{L}\p{N}]+/gu) ?? []).join('-')

const findStepProblem = (section: OwnStepSection): string | null => {
  const { before, after, when, command, http, manual, env } = section
  if ((before === undefined) === (after === undefined))
    return 'expected before or after, and only one of them, as before: run'
  if (when !== undefined && after !== 'run') return 'has when, which only a step with after: run uses'
  if ([command, http, manual].filter((action) => action !== undefined).length !== 1)
    return 'expected one of command, http, manual, and only one of them'
  if (env !== undefined && command === undefined) return 'has env, which only a command uses'
  const placeholder = command?.join(' ').match(new RegExp(`\\{\\{\\s*(${OWN_STEP_FACTS.join('|')})\\s*\\}\\}`))?.[1]
  if (placeholder !== undefined)
    return `has {{${placeholder}}} in its command, which kdr never fills in: read $KDR_${placeholder.toUpperCase()}`
  return getOwnStepId(section) === '' ? 'needs an id, because its title has no letters' : null
}

export const ownStepsSchema = v.pipe(
  v.array(v.pipe(stepKeysSchema, checkForProblem(findStepProblem)), 'expected a list of steps, each with a title'),
  checkForProblem((all) => {
    const ids = all.map(getOwnStepId)
    const duplicateIndex = ids.findIndex((id, index) => ids.indexOf(id) < index)
    return duplicateIndex < 0
      ? null
      : `has two steps with the same id or title: give steps.${duplicateIndex} an id of its own`
  }),
)
