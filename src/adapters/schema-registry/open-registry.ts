// The schema registry port over Confluent's REST API, version 1 as of 7.5. Confluent's error codes become kdr's.
// Responses are checked strictly: an unexpected shape is an error, never a default.
import * as v from 'valibot'
import { KdrError } from '../../errors.ts'
import { pickSchemaExtras } from '../../model/schema-records.ts'
import { CANARY_SUBJECT_PREFIX, type SchemaVersion } from '../../model/schema-registry.ts'
import type { SchemaRegistryProbe, SchemaRegistryReader, SchemaRegistryWriter, SchemaText } from '../../ports/services.ts'
import { type HttpConnection, type HttpResponse, sendHttpRequest } from '../http/client.ts'

interface RegistryRequest {
  readonly method: 'GET' | 'PUT' | 'POST' | 'DELETE'
  readonly path: string
  readonly body?: unknown
}

/** The registry answers a change only once Kafka has stored it, and Kafka may be busy after a disaster. */
const WRITE_TIMEOUT_MS = 15_000

const MEDIA_TYPE = 'application/vnd.schemaregistry.v1+json'

const parseJsonBody = (baseUrl: string, { status, text }: HttpResponse): unknown => {
  try {
    return text === '' ? null : JSON.parse(text)
  } catch {
    throw new KdrError(`${baseUrl} answers ${status} without JSON: it may not be a schema registry`, { code: `registry-${status}` })
  }
}

const toRegistryError = (baseUrl: string, { method, path }: RegistryRequest, status: number, value: unknown): KdrError => {
  const body = typeof value === 'object' && value !== null ? (value as { error_code?: unknown; message?: unknown }) : {}
  const code = typeof body.error_code === 'number' ? body.error_code : status
  const message = `${baseUrl} answers ${method} ${path} with ${code}${typeof body.message === 'string' ? `: ${body.message}` : ''}`
  if (status === 401 || status === 403) {
    return new KdrError(message, { code: 'registry-unauthorized', hint: 'check schemaRegistry.auth of the cluster in the configuration' })
  }
  return new KdrError(message, { code: `registry-${code}` })
}

/** For errors, see the port; throws the signal's reason once it is aborted. */
const sendRegistryRequest = async (baseUrl: string, request: RegistryRequest, connection: HttpConnection, signal: AbortSignal): Promise<unknown> => {
  const { method, path, body } = request
  const httpRequest = { method, path, accept: `${MEDIA_TYPE}, application/json`, ...(body === undefined ? {} : { body: { type: MEDIA_TYPE, json: body } }) }
  const withTimeout = { ...connection, timeout: method === 'GET' ? connection.timeout : Math.max(connection.timeout, WRITE_TIMEOUT_MS) }
  const response = await sendHttpRequest('registry', baseUrl, httpRequest, withTimeout, signal)
  // A redirect is an error like any other: kdr does not follow it.
  if (response.status >= 200 && response.status < 300) return parseJsonBody(baseUrl, response)
  let value: unknown = null
  try {
    value = parseJsonBody(baseUrl, response)
  } catch {
    // The status alone is enough.
  }
  throw toRegistryError(baseUrl, request, response.status, value)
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
const RegisteredVersionSchema = v.object({ subject: v.string(), version: v.number(), id: v.number(), ...SCHEMA_TEXT_FIELDS })
const SchemaTextSchema = v.object(SCHEMA_TEXT_FIELDS)
const NamesSchema = v.array(v.string())
const NumbersSchema = v.array(v.number())

const validateResponse = <T extends v.GenericSchema>(what: string, schema: T, value: unknown): v.InferOutput<T> => {
  const parsed = v.safeParse(schema, value)
  if (parsed.success) return parsed.output
  throw new KdrError(`the answer to ${what} has an unknown format: ${v.getDotPath(parsed.issues[0]) ?? ''} ${parsed.issues[0].message}`, {
    code: 'registry-failed',
  })
}

const encodeSubject = (subject: string): string => encodeURIComponent(subject)
const getKdrErrorCode = (error: unknown): string => (error instanceof KdrError ? error.code : '')

/** Codes for "not found": 40401 subject, 40402 version, 40403 schema, 40408 and 40409 no level or mode of the subject's own. */
const withFallback = async <T, U>(codes: readonly string[], attempt: Promise<T>, fallback: U): Promise<T | U> => {
  try {
    return await attempt
  } catch (error) {
    if (codes.includes(getKdrErrorCode(error))) return fallback
    throw error
  }
}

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

type SendRegistryRequest = (baseUrl: string, request: RegistryRequest, signal: AbortSignal) => Promise<unknown>

const readSetting = async (
  send: SendRegistryRequest,
  baseUrl: string,
  kind: 'config' | 'mode',
  subject: string | null,
  signal: AbortSignal,
): Promise<string | null> => {
  const path = subject === null ? `/${kind}` : `/${kind}/${encodeSubject(subject)}`
  const response = await withFallback(['registry-40401', 'registry-40408', 'registry-40409'], send(baseUrl, { method: 'GET', path }, signal), null)
  if (response === null) return null
  const key = kind === 'config' ? 'compatibilityLevel' : 'mode'
  const value = validateResponse(path, v.record(v.string(), v.unknown()), response)[key]
  if (typeof value === 'string') return value
  throw new KdrError(`${path} of ${baseUrl} has no ${key}`, { code: 'registry-failed' })
}

type ListedSchemaVersion = Omit<SchemaVersion, 'deleted'>

const toListedVersion = (found: v.InferOutput<typeof RegisteredVersionSchema>): ListedSchemaVersion => ({
  subject: found.subject,
  version: found.version,
  id: found.id,
  ...toSchemaText(found),
  ...pickSchemaExtras(found),
})

/** Versions in a page: newer registries return 1000 at most, whatever the limit (schema.search.max.limit). */
const PAGE_SIZE = 500

/** Reads pages until one has nothing new: a registry without paging returns everything each time. */
const listAllVersions = async (
  send: SendRegistryRequest,
  baseUrl: string,
  deleted: boolean,
  signal: AbortSignal,
): Promise<readonly ListedSchemaVersion[] | null> => {
  const all = new Map<string, ListedSchemaVersion>()
  for (;;) {
    const path = `/schemas?deleted=${deleted}&latestOnly=false&offset=${all.size}&limit=${PAGE_SIZE}`
    const page = await withFallback(['registry-404', 'registry-405'], send(baseUrl, { method: 'GET', path }, signal), null)
    if (page === null) return null
    const before = all.size
    for (const found of validateResponse('/schemas', v.array(RegisteredVersionSchema), page))
      all.set(JSON.stringify([found.subject, found.version]), toListedVersion(found))
    if (all.size === before) return [...all.values()]
  }
}

const createReader = (send: SendRegistryRequest): SchemaRegistryReader => ({
  subjects: async (baseUrl, { deleted }, signal) =>
    validateResponse('/subjects', NamesSchema, await send(baseUrl, { method: 'GET', path: `/subjects${deleted ? '?deleted=true' : ''}` }, signal)),
  list: (baseUrl, { deleted }, signal) => listAllVersions(send, baseUrl, deleted, signal),
  versions: async (baseUrl, subject, { deleted }, signal) => {
    const path = `/subjects/${encodeSubject(subject)}/versions${deleted ? '?deleted=true' : ''}`
    const found = await withFallback(['registry-40401'], send(baseUrl, { method: 'GET', path }, signal), [])
    return [...validateResponse(path, NumbersSchema, found)].sort((a, b) => a - b)
  },
  schema: async (baseUrl, subject, version, signal) => {
    const path = `/subjects/${encodeSubject(subject)}/versions/${version}?deleted=true`
    return toListedVersion(validateResponse(path, RegisteredVersionSchema, await send(baseUrl, { method: 'GET', path }, signal)))
  },
  byId: async (baseUrl, id, signal) => {
    const path = `/schemas/ids/${id}`
    const found = await withFallback(['registry-40403'], send(baseUrl, { method: 'GET', path }, signal), null)
    return found === null ? null : toSchemaText(validateResponse(path, SchemaTextSchema, found))
  },
  config: (baseUrl, subject, signal) => readSetting(send, baseUrl, 'config', subject, signal),
  mode: (baseUrl, subject, signal) => readSetting(send, baseUrl, 'mode', subject, signal),
  compatible: async (baseUrl, subject, schema, signal) => {
    const path = `/compatibility/subjects/${encodeSubject(subject)}/versions/latest`
    const response = await send(baseUrl, { method: 'POST', path, body: toRequestBody(schema) }, signal)
    return validateResponse(path, v.object({ is_compatible: v.boolean() }), response).is_compatible
  },
})

const createWriter = (send: SendRegistryRequest): SchemaRegistryWriter => ({
  setMode: async (baseUrl, subject, mode, signal) => {
    await send(baseUrl, { method: 'PUT', path: subject === null ? '/mode' : `/mode/${encodeSubject(subject)}`, body: { mode } }, signal)
  },
  setConfig: async (baseUrl, subject, level, signal) => {
    await send(baseUrl, { method: 'PUT', path: subject === null ? '/config' : `/config/${encodeSubject(subject)}`, body: { compatibility: level } }, signal)
  },
  importVersion: async (baseUrl, { subject, version, id, ...schema }, signal) => {
    const path = `/subjects/${encodeSubject(subject)}/versions`
    const response = await send(baseUrl, { method: 'POST', path, body: { ...toRequestBody(schema), ...pickSchemaExtras({ ...schema }), version, id } }, signal)
    const given = validateResponse(path, v.object({ id: v.number() }), response).id
    if (given !== id)
      throw new KdrError(`${baseUrl} gave ${subject} ${version} the id ${given} instead of ${id}`, {
        code: 'registry-other-id',
        hint: 'this registry does not keep ids on import. Stop here: consumers would decode records with wrong schemas',
      })
  },
  deleteVersion: async (baseUrl, subject, version, signal) => {
    await send(baseUrl, { method: 'DELETE', path: `/subjects/${encodeSubject(subject)}/versions/${version}` }, signal)
  },
})

const requireCanarySubject = (subject: string): void => {
  if (!subject.startsWith(CANARY_SUBJECT_PREFIX))
    throw new KdrError(`subject ${subject} is not kdr's own: a probe may only change subjects that start with ${CANARY_SUBJECT_PREFIX}`, {
      code: 'not-a-canary',
    })
}

const NOT_FOUND_CODES = ['registry-40401', 'registry-40402', 'registry-40404', 'registry-40408']

const createProbe = (send: SendRegistryRequest): SchemaRegistryProbe => ({
  register: async (baseUrl, subject, schema, signal) => {
    requireCanarySubject(subject)
    const path = `/subjects/${encodeSubject(subject)}/versions`
    return validateResponse(path, v.object({ id: v.number() }), await send(baseUrl, { method: 'POST', path, body: toRequestBody(schema) }, signal)).id
  },
  configure: async (baseUrl, subject, level, signal) => {
    requireCanarySubject(subject)
    await send(baseUrl, { method: 'PUT', path: `/config/${encodeSubject(subject)}`, body: { compatibility: level } }, signal)
  },
  remove: async (baseUrl, subject, signal) => {
    requireCanarySubject(subject)
    await withFallback(NOT_FOUND_CODES, send(baseUrl, { method: 'DELETE', path: `/config/${encodeSubject(subject)}` }, signal), null)
    await withFallback(NOT_FOUND_CODES, send(baseUrl, { method: 'DELETE', path: `/subjects/${encodeSubject(subject)}` }, signal), null)
    await withFallback(NOT_FOUND_CODES, send(baseUrl, { method: 'DELETE', path: `/subjects/${encodeSubject(subject)}?permanent=true` }, signal), null)
  },
})

/** Connects only when called, and keeps no connection. */
export const openSchemaRegistry = (connection: HttpConnection): SchemaRegistryReader & SchemaRegistryWriter & SchemaRegistryProbe => {
  const send: SendRegistryRequest = (baseUrl, request, signal) => sendRegistryRequest(baseUrl, request, connection, signal)
  return { ...createReader(send), ...createWriter(send), ...createProbe(send) }
}
