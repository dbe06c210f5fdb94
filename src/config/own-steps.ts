// Resolves the section `steps` of the configuration, in which a team adds its own commands, HTTP requests and manual
// tasks to kdr's recoveries. Each step gets its defaults and absolute paths. Its secrets are read only by its `prepare`
// function, so that a missing secret does not stop other commands.
import { createHash } from 'node:crypto'
import { isPlainObject, omitUndefined } from '../collections.ts'
import { usageError } from '../errors.ts'
import { shellQuote } from '../model/escaping.ts'
import { toCanonicalJson } from '../model/formats/checksum.ts'
import { type OwnCall, type OwnRequest, type OwnStep, RUN_ANCHOR } from '../model/own-steps.ts'
import { encodeBasicLogin } from '../model/secret-forms.ts'
import { minutes } from '../units.ts'
import { type ConfigRequest, getConfigBaseDir, type LoadedConfig } from './load.ts'
import { getOwnStepId, type OwnStepSection } from './own-step-schema.ts'
import { createReferenceResolver, type ReferenceResolver, resolveConfigPath } from './references.ts'
import type { SecretReference } from './schema.ts'

const DEFAULT_TIMEOUT_MS = { call: minutes(1), manual: minutes(15) }

export interface ConfiguredStep extends OwnStep {
  /** The path of the step in the configuration file, such as `clusters.prod.steps.2`. */
  readonly path: string
  /**
   * The section that contains the step, or null for a top-level step, which applies to all clusters and failover pairs.
   */
  readonly owner: 'clusters' | 'pairs' | null
  /** The scenarios in which the step runs, or null for all. */
  readonly scenarios: readonly string[] | null
  /** Whether the step also runs on labs. */
  readonly labs: boolean
}

type StepReferences = ReturnType<ReferenceResolver>
type RequestSection = NonNullable<OwnStepSection['http']>

/** Returns the values with each reference to a secret replaced by that secret. */
const readValues = (
  values: Readonly<Record<string, string | SecretReference>>,
  read: (name: string, reference: SecretReference) => string,
): Record<string, string> =>
  Object.fromEntries(
    Object.entries(values).map(([name, value]) => [name, typeof value === 'string' ? value : read(name, value)]),
  )

const isReference = (value: unknown): value is SecretReference =>
  isPlainObject(value) && Object.keys(value).length === 1 && typeof (value['env'] ?? value['file']) === 'string'

const readBodySecrets = (value: unknown, references: StepReferences): unknown => {
  if (isReference(value)) return references.secret('body', value)
  if (Array.isArray(value)) return value.map((item) => readBodySecrets(item, references))
  if (!isPlainObject(value)) return value
  return Object.fromEntries(Object.entries(value).map(([key, item]) => [key, readBodySecrets(item, references)]))
}

const prepareRequest = (
  { url, method = 'POST', headers = {}, token, auth, body, ...trust }: RequestSection,
  references: (key?: string) => StepReferences,
): OwnRequest => {
  const read = (key: string, reference: SecretReference): string => references().secret(key, reference).trim()
  const address = typeof url === 'string' ? url : read('url', url)
  if (!/^https?:\/\//i.test(address) || !URL.canParse(address))
    throw usageError('its url refers to a value that is no URL', 'set it to https://host/path', 'bad-reference')

  const user = auth && references('.auth').user(auth)
  const basic = user && `Basic ${encodeBasicLogin(user.username, user.password)}`
  return {
    method,
    url: address,
    headers: {
      ...omitUndefined({ authorization: token === undefined ? basic : `Bearer ${read('token', token)}` }),
      ...readValues(headers, (name, reference) => read(`headers.${name}`, reference)),
    },
    body: readBodySecrets(body, references()),
    ca: references().pem(trust).ca,
  }
}

const describeUrl = (url: RequestSection['url']): string => {
  if (typeof url !== 'string') return `the URL in ${'env' in url ? `$${url.env}` : url.file}`
  return url.replace(/\?.*/, '?…')
}

/** Resolves the command or the HTTP request of a step. `sentence` and `commands` describe it to the operator. */
const resolveCall = (
  { command = [], env = {}, http }: OwnStepSection,
  path: string,
  config: LoadedConfig,
  request: ConfigRequest,
): OwnCall => {
  const cwd = getConfigBaseDir(config, request.cwd)
  const resolver = createReferenceResolver(cwd, request)
  if (http !== undefined) {
    return {
      sentence: `send ${http.method ?? 'POST'} to ${describeUrl(http.url)}`,
      commands: [],
      prepare: () => prepareRequest(http, (key = '') => resolver(`${path}.http${key}`)),
    }
  }

  const [program = '', ...args] = command
  const line = command.map(shellQuote).join(' ')
  const argv = [program.includes('/') ? resolveConfigPath(program, cwd, config.home) : program, ...args]

  return {
    sentence: `run ${line}`,
    commands: [`(cd ${shellQuote(cwd)} && ${argv.map(shellQuote).join(' ')})`],
    prepare: () => ({ command: argv, cwd, env: readValues(env, resolver(`${path}.env`).secret) }),
  }
}

const resolveOwnStep = (
  section: OwnStepSection,
  path: string,
  config: LoadedConfig,
  request: ConfigRequest,
): Omit<ConfiguredStep, 'owner'> => {
  const { title, effect, manual, before, after, when = 'success', scenarios = null, labs = false } = section
  return {
    id: getOwnStepId(section),
    title,
    why: section.why ?? 'A step of your own, from the configuration.',
    effect,
    position: before === undefined ? 'after' : 'before',
    anchor: before ?? after ?? RUN_ANCHOR,
    // An older kdr had the task `stop-registry` right before `replay-schemas`. A step that still names it runs at that
    // place.
    ...((before ?? after) === 'stop-registry' && { position: 'before' as const, anchor: 'replay-schemas' }),
    when,
    // A notification is optional by default, so that its failure does not stop a recovery. After the run, there is no
    // recovery left to stop.
    optional: section.optional ?? (effect === 'notify' && manual === undefined && after !== RUN_ANCHOR),
    timeout: section.timeout ?? DEFAULT_TIMEOUT_MS[manual === undefined ? 'call' : 'manual'],
    // The hash lets a resumed run notice that the step's configuration has changed.
    digest: createHash('sha256').update(toCanonicalJson(section)).digest('hex').slice(0, 8),
    action: manual === undefined ? resolveCall(section, path, config, request) : { instruction: manual },
    path,
    scenarios,
    labs,
  }
}

/**
 * Returns the general steps, then those of the cluster or pair with this name. If `name` is null, it returns only the
 * general ones. If an earlier step has the same id, the later one gets its section as a prefix, as in
 * `clusters.silence`.
 */
export const resolveOwnSteps = (
  config: LoadedConfig,
  name: string | null,
  request: ConfigRequest,
  pair = name,
): readonly ConfiguredStep[] => {
  const { settings } = config
  const steps = ([null, 'clusters', 'pairs'] as const).flatMap((owner) => {
    const key = (owner === 'pairs' ? pair : name) ?? ''
    const sections = owner === null ? settings.steps : settings[owner]?.[key]?.steps
    const path = owner === null ? 'steps' : `${owner}.${key}.steps`
    return (sections ?? []).map((section, at) => ({
      ...resolveOwnStep(section, `${path}.${at}`, config, request),
      owner,
    }))
  })
  return steps.map((step, at) =>
    steps.slice(0, at).some(({ id }) => id === step.id) ? { ...step, id: `${step.owner}.${step.id}` } : step,
  )
}
