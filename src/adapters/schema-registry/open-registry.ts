// The client for a schema registry, using Confluent's REST API (version 1, as of 7.5). Confluent's error codes become
// kdr's codes, such as `registry-40401`. Responses are checked strictly: an unexpected shape is an error, never a
// default.
import * as v from 'valibot'
import { KdrError, onCode } from '../../errors.ts'
import {
  CANARY_SUBJECT_PREFIX,
  type SchemaVersion,
  type SubjectConfig,
  toVersionKey,
} from '../../model/schema-registry.ts'
import { pickSchemaExtras } from '../../model/schemas/records.ts'
import type {
  SchemaRegistryProbe,
  SchemaRegistryReader,
  SchemaRegistryWriter,
  SchemaText,
} from '../../ports/services.ts'
import { type HttpConnection, type HttpRequest, parseResponseJson, sendHttpRequest } from '../http/client.ts'

type RegistryRequest = Pick<HttpRequest, 'method' | 'path'> & { readonly body?: unknown }

/**
 * The timeout of a change. The registry answers only once Kafka has stored it, and Kafka may be busy after a disaster.
 */
const WRITE_TIMEOUT_MS = 15_000

const MEDIA_TYPE = 'application/vnd.schemaregistry.v1+json'

const toRegistryError = (
  baseUrl: string,
  { method, path }: RegistryRequest,
  status: number,
  value: unknown,
): KdrError => {
  const body = typeof value === 'object' && value !== null ? (value as { error_code?: unknown; message?: unknown }) : {}
  const code = typeof body.error_code === 'number' ? body.error_code : status
  const detail = typeof body.message === 'string' ? `: ${body.message}` : ''
  const message = `${baseUrl} answers ${method} ${path} with ${code}${detail}`
  const hint = 'check schemaRegistry.auth of the cluster in the configuration'
  if (status === 401 || status === 403) return new KdrError(message, { code: 'registry-unauthorized', hint })
  return new KdrError(message, { code: `registry-${code}` })
}

/**
 * Sends one request, and returns its JSON response. Throws an error whose code begins with `registry-`, or the signal's
 * reason.
 */
const sendRegistryRequest = async (
  baseUrl: string,
  request: RegistryRequest,
  connection: HttpConnection,
  signal: AbortSignal,
): Promise<unknown> => {
  const { method, path, body } = request
  const httpRequest = {
    method,
    path,
    accept: `${MEDIA_TYPE}, application/json`,
    ...(body === undefined ? {} : { body: { type: MEDIA_TYPE, json: body } }),
  }
  const withTimeout = {
    ...connection,
    timeout: method === 'GET' ? connection.timeout : Math.max(connection.timeout, WRITE_TIMEOUT_MS),
  }
  const { status, text } = await sendHttpRequest('registry', baseUrl, httpRequest, withTimeout, signal)
  // A redirect is an error like any other: kdr does not follow it.
  const value = text === '' ? null : parseResponseJson(text)
  if (status < 200 || status >= 300) throw toRegistryError(baseUrl, request, status, value)
  if (value !== undefined) return value
  throw new KdrError(`${baseUrl} answers ${status} without JSON: it may not be a schema registry`, {
    code: `registry-${status}`,
  })
}

const AVRO = 'AVRO'
const ReferenceSchema = v.object({ name: v.string(), subject: v.string(), version: v.number() })
const SCHEMA_TEXT_FIELDS = {
  schema: v.string(),
  schemaType: v.optional(v.nullable(v.string())),
  references: v.optional(v.nullable(v.array(ReferenceSchema))),
  metadata: v.optional(v.unknown()),
  ruleSet: v.optional(v.unknown()),
}
const RegisteredVersionSchema = v.object({
  subject: v.string(),
  version: v.number(),
  id: v.number(),
  ...SCHEMA_TEXT_FIELDS,
})
const SchemaTextSchema = v.object(SCHEMA_TEXT_FIELDS)
const IdSchema = v.object({ id: v.number() })

const validateResponse = <T extends v.GenericSchema>(what: string, schema: T, value: unknown): v.InferOutput<T> => {
  const parsed = v.safeParse(schema, value)
  if (parsed.success) return parsed.output
  const [issue] = parsed.issues
  throw new KdrError(`the answer to ${what} has an unknown format: ${v.getDotPath(issue) ?? ''} ${issue.message}`, {
    code: 'registry-failed',
  })
}

const getSubjectPath = (subject: string): string => `/subjects/${encodeURIComponent(subject)}`
const getSettingPath = (kind: 'config' | 'mode', subject: string | null): string =>
  subject === null ? `/${kind}` : `/${kind}/${encodeURIComponent(subject)}`

/**
 * Returns a handler for `catch` that gives `fallback` for the given "not found" codes. These are 40401 for a subject,
 * 40402 for a version and 40403 for a schema. 40408 and 40409 mean that the subject has no compatibility level or mode
 * of its own.
 */
const onNotFound = <T>(fallback: T, ...codes: readonly number[]) =>
  onCode(fallback, ...codes.map((code) => `registry-${code}` as const))

const toRequestBody = ({ type, schema, references }: SchemaText): Record<string, unknown> => ({
  schema,
  // Registries before 5.5 support only Avro and lack this field.
  ...(type === AVRO ? {} : { schemaType: type }),
  ...(references.length === 0 ? {} : { references }),
})

const toSchemaText = ({ schema, schemaType, references }: v.InferOutput<typeof SchemaTextSchema>): SchemaText => ({
  type: schemaType ?? AVRO,
  schema,
  references: references ?? [],
})

type SendRequest = (baseUrl: string, request: RegistryRequest, signal: AbortSignal) => Promise<unknown>

const readSetting = async (
  send: SendRequest,
  baseUrl: string,
  kind: 'config' | 'mode',
  subject: string | null,
  signal: AbortSignal,
): Promise<SubjectConfig | null> => {
  const path = getSettingPath(kind, subject)
  // Older versions of Karapace have no modes.
  const notSetCodes = [40401, 40408, 40409, ...(kind === 'mode' ? [404] : [])]
  const response = await send(baseUrl, { method: 'GET', path }, signal).catch(onNotFound(null, ...notSetCodes))
  return response === null ? null : validateResponse(path, v.record(v.string(), v.unknown()), response)
}

type ListedSchemaVersion = Omit<SchemaVersion, 'deleted'>

const toListedVersion = (found: v.InferOutput<typeof RegisteredVersionSchema>): ListedSchemaVersion => ({
  subject: found.subject,
  version: found.version,
  id: found.id,
  ...toSchemaText(found),
  ...pickSchemaExtras(found),
})

/**
 * The number of versions in a page. Newer registries return at most 1000, whatever the limit (schema.search.max.limit).
 */
const SCHEMA_VERSIONS_PER_PAGE = 500

/**
 * Lists all schema versions, or returns null if the registry lacks this request. It reads pages until one has nothing
 * new, because a registry without paging returns everything each time.
 */
const listAllVersions = async (
  send: SendRequest,
  baseUrl: string,
  query: string,
  signal: AbortSignal,
): Promise<readonly ListedSchemaVersion[] | null> => {
  const versions = new Map<string, ListedSchemaVersion>()
  for (;;) {
    const path = `/schemas?${query}&latestOnly=false&offset=${versions.size}&limit=${SCHEMA_VERSIONS_PER_PAGE}`
    const page = await send(baseUrl, { method: 'GET', path }, signal).catch(onNotFound(null, 404, 405))
    if (page === null) return null
    const previousCount = versions.size
    for (const found of validateResponse('/schemas', v.array(RegisteredVersionSchema), page))
      versions.set(toVersionKey(found), toListedVersion(found))
    if (versions.size === previousCount) return [...versions.values()]
  }
}

const createReader = (send: SendRequest): SchemaRegistryReader => ({
  subjects: async (baseUrl, { deleted }, signal) =>
    validateResponse(
      '/subjects',
      v.array(v.string()),
      await send(baseUrl, { method: 'GET', path: `/subjects${deleted ? '?deleted=true' : ''}` }, signal),
    ),
  list: async (baseUrl, { deleted }, signal) => {
    const all = await listAllVersions(send, baseUrl, `deleted=${deleted}&subjectPrefix=:*:`, signal)
    // A registry without contexts takes the wildcard `:*:` for a literal prefix and finds nothing, so ask again without
    // it.
    return all?.length === 0 ? listAllVersions(send, baseUrl, `deleted=${deleted}`, signal) : all
  },
  versions: async (baseUrl, subject, { deleted }, signal) => {
    const path = `${getSubjectPath(subject)}/versions${deleted ? '?deleted=true' : ''}`
    const found = await send(baseUrl, { method: 'GET', path }, signal).catch(onNotFound([], 40401))
    return validateResponse(path, v.array(v.number()), found).sort((a, b) => a - b)
  },
  schema: async (baseUrl, subject, version, signal) => {
    const path = `${getSubjectPath(subject)}/versions/${version}?deleted=true`
    return toListedVersion(
      validateResponse(path, RegisteredVersionSchema, await send(baseUrl, { method: 'GET', path }, signal)),
    )
  },
  byId: async (baseUrl, id, signal, context = '') => {
    const path = `/schemas/ids/${id}${context && `?subject=${encodeURIComponent(context)}`}`
    const found = await send(baseUrl, { method: 'GET', path }, signal).catch(onNotFound(null, 40403))
    return found === null ? null : toSchemaText(validateResponse(path, SchemaTextSchema, found))
  },
  config: (baseUrl, subject, signal) => readSetting(send, baseUrl, 'config', subject, signal),
  mode: async (baseUrl, subject, signal) => {
    const found = await readSetting(send, baseUrl, 'mode', subject, signal)
    return found && validateResponse('/mode', v.object({ mode: v.string() }), found).mode
  },
  compatible: async (baseUrl, subject, schema, signal) => {
    const path = `/compatibility${getSubjectPath(subject)}/versions/latest`
    const response = await send(baseUrl, { method: 'POST', path, body: toRequestBody(schema) }, signal)
    return validateResponse(path, v.object({ is_compatible: v.boolean() }), response).is_compatible
  },
})

/** Registers a schema under an id that the registry chooses, and returns that id. */
const postVersion = async (
  send: SendRequest,
  baseUrl: string,
  subject: string,
  schema: SchemaText,
  signal: AbortSignal,
) => {
  const path = `${getSubjectPath(subject)}/versions`
  const response = await send(baseUrl, { method: 'POST', path, body: toRequestBody(schema) }, signal)
  return validateResponse(path, IdSchema, response).id
}

const createWriter = (send: SendRequest): SchemaRegistryWriter => ({
  setMode: async (baseUrl, subject, mode, signal) => {
    await send(baseUrl, { method: 'PUT', path: getSettingPath('mode', subject), body: { mode } }, signal)
  },
  setConfig: async (baseUrl, subject, { compatibilityLevel: compatibility, ...fields }, signal) => {
    // The registry reports this field as `compatibilityLevel`, but accepts it only as `compatibility`.
    const body = { compatibility, ...fields }
    await send(baseUrl, { method: 'PUT', path: getSettingPath('config', subject), body }, signal)
  },
  importVersion: async (baseUrl, { subject, version, id, ...schema }, signal) => {
    const path = `${getSubjectPath(subject)}/versions`
    const response = await send(
      baseUrl,
      { method: 'POST', path, body: { ...toRequestBody(schema), ...pickSchemaExtras({ ...schema }), version, id } },
      signal,
    )
    const assignedId = validateResponse(path, IdSchema, response).id
    if (assignedId !== id)
      throw new KdrError(`${baseUrl} gave ${subject} ${version} the id ${assignedId} instead of ${id}`, {
        code: 'registry-other-id',
        hint: 'this registry does not keep ids on import. Stop here: consumers would decode records with wrong schemas',
      })
  },
  addVersion: async (baseUrl, subject, schema, signal) =>
    void (await postVersion(send, baseUrl, subject, schema, signal)),
  deleteVersion: async (baseUrl, subject, version, signal) => {
    await send(baseUrl, { method: 'DELETE', path: `${getSubjectPath(subject)}/versions/${version}` }, signal)
  },
})

/** Throws unless the subject is a canary. */
const requireCanarySubject = (subject: string): void => {
  if (subject.startsWith(CANARY_SUBJECT_PREFIX)) return
  throw new KdrError(
    `subject ${subject} is not kdr's own: a probe may only change subjects that start with ${CANARY_SUBJECT_PREFIX}`,
    { code: 'not-a-canary' },
  )
}

/** 40404 means that the subject is already soft-deleted. */
const deleteIfPresent = (send: SendRequest, baseUrl: string, path: string, signal: AbortSignal) =>
  send(baseUrl, { method: 'DELETE', path }, signal).catch(onNotFound(null, 40401, 40402, 40404, 40408))

const createProbe = (send: SendRequest): SchemaRegistryProbe => ({
  register: async (baseUrl, subject, schema, signal) => {
    requireCanarySubject(subject)
    return postVersion(send, baseUrl, subject, schema, signal)
  },
  configure: async (baseUrl, subject, level, signal) => {
    requireCanarySubject(subject)
    if (level === null) await deleteIfPresent(send, baseUrl, getSettingPath('config', subject), signal)
    else await createWriter(send).setConfig(baseUrl, subject, { compatibilityLevel: level }, signal)
  },
  remove: async (baseUrl, subject, signal) => {
    requireCanarySubject(subject)
    // A subject must be soft-deleted before it can be deleted permanently.
    for (const path of [
      getSettingPath('config', subject),
      getSubjectPath(subject),
      `${getSubjectPath(subject)}?permanent=true`,
    ])
      await deleteIfPresent(send, baseUrl, path, signal)
  },
})

/** Returns the client for schema registries. Each request opens a connection of its own. */
export const openSchemaRegistry = (
  connection: HttpConnection,
): SchemaRegistryReader & SchemaRegistryWriter & SchemaRegistryProbe => {
  const send: SendRequest = (baseUrl, request, signal) => sendRegistryRequest(baseUrl, request, connection, signal)
  return { ...createReader(send), ...createWriter(send), ...createProbe(send) }
}
