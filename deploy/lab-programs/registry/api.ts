// Confluent's REST API v1, as of 7.5, for the lab's registry: its routes, the validation of requests as in Confluent's
// registry, and the shape of responses. Every instance answers reads from its store; only the leader writes.
import {
  invalidSchemaError,
  type LabRegistry,
  RestError,
  SCHEMA_TYPES,
  type SubmittedSchema,
  schemaNotFoundError,
  subjectNotFoundError,
  versionNotFoundError,
} from './registry.ts'
import {
  AVRO_TYPE,
  COMPATIBILITY_LEVELS,
  type DeletedFilter,
  type LabCompatibilityLevel,
  type LabRegistryMode,
  REGISTRY_MODES,
  type SchemaStore,
  type StoredReference,
  type StoredSchema,
  toContextPrefix,
} from './store.ts'

export interface ApiRequest {
  /** The path segments in place of the route's braces, decoded, in order. */
  readonly params: readonly string[]
  readonly query: URLSearchParams
  readonly body: Readonly<Record<string, unknown>>
}

const VALID_LEVELS_TEXT = 'none, backward, forward, full, backward_transitive, forward_transitive, and full_transitive'

const isQueryFlagSet = (query: URLSearchParams, name: string): boolean => query.get(name) === 'true'

const parseDeletedFilter = (query: URLSearchParams): DeletedFilter => {
  if (isQueryFlagSet(query, 'deletedOnly')) return 'only'
  return isQueryFlagSet(query, 'deleted') ? 'with' : 'without'
}

/** In `GET /schemas`, Karapace lists soft-deleted versions unless `deleted` is set (InMemoryDatabase.find_schemas). */
const parseListFilter = ({ flavour }: SchemaStore, query: URLSearchParams): DeletedFilter => {
  if (flavour === 'confluent') return parseDeletedFilter(query)
  return isQueryFlagSet(query, 'deleted') ? 'without' : 'with'
}

const parseVersion = (param: string | undefined): number | 'latest' => {
  if (param === 'latest' || param === '-1') return 'latest'
  const version = Number(param)
  if (Number.isInteger(version) && version > 0 && version < 2 ** 31) return version
  throw new RestError(
    42202,
    `The specified version '${param}' is not a valid version id. ` +
      'Allowed values are between [1, 2^31-1] and the string "latest"',
  )
}

const parseSchemaId = (param: string | undefined): number => {
  const id = Number(param)
  if (Number.isInteger(id)) return id
  throw new RestError(404, 'HTTP 404 Not Found')
}

const parseReferences = (value: unknown): readonly StoredReference[] =>
  (Array.isArray(value) ? value : []).map((each: Partial<StoredReference> | null) => ({
    name: String(each?.name ?? ''),
    subject: String(each?.subject ?? ''),
    version: Number(each?.version ?? -1),
  }))

const positiveOrNull = (value: unknown): number | null => (typeof value === 'number' && value > 0 ? value : null)

const parseSubmittedSchema = ({
  schema,
  schemaType,
  references,
  metadata,
  id,
  version,
}: ApiRequest['body']): SubmittedSchema => {
  if (typeof schema !== 'string') throw invalidSchemaError('Empty schema')
  return {
    schema,
    schemaType: typeof schemaType === 'string' ? schemaType : AVRO_TYPE,
    references: parseReferences(references),
    metadata,
    id: positiveOrNull(id),
    version: positiveOrNull(version),
  }
}

const parseLevel = ({ compatibility }: ApiRequest['body']): LabCompatibilityLevel => {
  const level = COMPATIBILITY_LEVELS.find((each) => each === String(compatibility).toUpperCase())
  if (level !== undefined) return level
  throw new RestError(42203, `Invalid compatibility level. Valid values are ${VALID_LEVELS_TEXT}`)
}

const parseMode = ({ mode }: ApiRequest['body']): LabRegistryMode => {
  const found = REGISTRY_MODES.find((each) => each === String(mode).toUpperCase())
  if (found !== undefined) return found
  throw new RestError(42204, `Invalid mode. Valid values are ${REGISTRY_MODES.join(', ')}`)
}

const toContentJson = ({ schemaType, references, metadata, schema }: StoredSchema): object => ({
  ...(schemaType === AVRO_TYPE ? {} : { schemaType }),
  ...(references.length === 0 ? {} : { references }),
  metadata,
  schema,
})
const toVersionJson = (stored: StoredSchema): object => ({
  subject: stored.subject,
  version: stored.version,
  id: stored.id,
  ...toContentJson(stored),
})

const requireVersion = (store: SchemaStore, { params, query }: ApiRequest): StoredSchema => {
  const deleted = isQueryFlagSet(query, 'deleted') ? 'with' : 'without'
  const [subject = '', param] = params
  const version = parseVersion(param)
  const found = store.version(subject, version, deleted)
  if (found !== null) return found
  throw store.versions(subject, deleted).length === 0 ? subjectNotFoundError(subject) : versionNotFoundError(version)
}

/** A subject without a context also finds the id under that name in another context. */
const requireSchemaById = (store: SchemaStore, { params, query }: ApiRequest): StoredSchema => {
  const [id, subject] = [parseSchemaId(params[0]), query.get('subject') ?? '']
  const own = store.findById(id, 'with', subject)
  const isNamed = (each: StoredSchema) => each.id === id && each.subject === toContextPrefix(each.subject) + subject
  const found =
    store.flavour === 'karapace'
      ? store.lastById.get(id)
      : (own.find(isNamed) ?? store.all('with').find(isNamed) ?? own[0])
  if (found === undefined) throw schemaNotFoundError(id)
  return found
}

const ALL_CONTEXTS = ':*:'

const matchesPrefix = (subject: string, prefix: string): boolean =>
  prefix.startsWith(ALL_CONTEXTS)
    ? subject.startsWith(toContextPrefix(subject) + prefix.slice(ALL_CONTEXTS.length))
    : toContextPrefix(subject) === toContextPrefix(prefix) && subject.startsWith(prefix.replace(/^:\.:/, ''))

export interface ApiRoute {
  readonly method: 'GET' | 'POST' | 'PUT' | 'DELETE'
  /** `{}` stands for one path segment. */
  readonly path: string
  /**
   * Set for writes, which the leader does one at a time. Any instance may give the answer of `local`, unless it is
   * null.
   */
  readonly write?: { readonly local: (request: ApiRequest) => unknown }
  readonly handle: (request: ApiRequest) => unknown
}

const buildSchemaRoutes = (store: SchemaStore): readonly ApiRoute[] => [
  { method: 'GET', path: '/schemas/types', handle: () => SCHEMA_TYPES },
  { method: 'GET', path: '/contexts', handle: () => [...store.contexts].sort() },
  {
    method: 'GET',
    path: '/schemas',
    handle: ({ query }) => {
      const deleted = parseListFilter(store, query)
      const all = store.all(deleted).filter(({ subject }) => matchesPrefix(subject, query.get('subjectPrefix') ?? ''))
      const latest = (each: StoredSchema) => store.version(each.subject, 'latest', deleted) === each
      const found = isQueryFlagSet(query, 'latestOnly') ? all.filter(latest) : all
      const [offset, limit] = [Number(query.get('offset') ?? 0), Number(query.get('limit') ?? -1)]
      return found.slice(offset, limit < 0 ? undefined : offset + limit).map(toVersionJson)
    },
  },
  {
    method: 'GET',
    path: '/schemas/ids/{}',
    handle: (request) => {
      const found = requireSchemaById(store, request)
      return {
        ...toContentJson(found),
        ...(isQueryFlagSet(request.query, 'fetchMaxId') && { maxId: store.maxId(found.subject) }),
      }
    },
  },
  {
    method: 'GET',
    path: '/schemas/ids/{}/schema',
    handle: (request) => JSON.parse(requireSchemaById(store, request).schema) as unknown,
  },
  {
    method: 'GET',
    path: '/schemas/ids/{}/subjects',
    handle: (request) => [
      ...new Set(
        store
          .findById(requireSchemaById(store, request).id, parseDeletedFilter(request.query))
          .map(({ subject }) => subject),
      ),
    ],
  },
  {
    method: 'GET',
    path: '/schemas/ids/{}/versions',
    handle: (request) =>
      store
        .findById(requireSchemaById(store, request).id, parseDeletedFilter(request.query))
        .map(({ subject, version }) => ({ subject, version })),
  },
]

const buildSubjectRoutes = (store: SchemaStore, registry: LabRegistry): readonly ApiRoute[] => [
  {
    method: 'GET',
    path: '/subjects',
    handle: ({ query }) =>
      store
        .subjects(parseDeletedFilter(query))
        .filter((subject) => matchesPrefix(subject, query.get('subjectPrefix') ?? ALL_CONTEXTS)),
  },
  {
    method: 'GET',
    path: '/subjects/{}/versions',
    handle: ({ params: [subject = ''], query }) => {
      const versions = store.versions(subject, parseDeletedFilter(query)).map(({ version }) => version)
      if (versions.length === 0) throw subjectNotFoundError(subject)
      return versions
    },
  },
  {
    method: 'GET',
    path: '/subjects/{}/versions/{}',
    handle: (request) => toVersionJson(requireVersion(store, request)),
  },
  {
    method: 'GET',
    path: '/subjects/{}/versions/{}/schema',
    handle: (request) => JSON.parse(requireVersion(store, request).schema) as unknown,
  },
  {
    method: 'GET',
    path: '/subjects/{}/versions/{}/referencedby',
    handle: (request) => {
      const { subject, version } = requireVersion(store, request)
      return store.referrers(subject, version)
    },
  },
  {
    method: 'POST',
    path: '/subjects/{}',
    handle: ({ params: [subject = ''], query, body }) => {
      const deleted = isQueryFlagSet(query, 'deleted') ? 'with' : 'without'
      if (store.versions(subject, deleted).length === 0) throw subjectNotFoundError(subject)
      const found = registry.lookUp(subject, parseSubmittedSchema(body), deleted)
      if (found === null) throw schemaNotFoundError(null)
      return toVersionJson(found)
    },
  },
  {
    method: 'POST',
    path: '/subjects/{}/versions',
    // Any instance may answer for a schema that already exists, so such an answer does not prove that writes work.
    write: {
      local: ({ params: [subject = ''], body }) => {
        const submitted = parseSubmittedSchema(body)
        const found = registry.lookUp(subject, submitted, 'without')
        return found !== null && submitted.version === null && (submitted.id ?? found.id) === found.id
          ? { id: found.id }
          : null
      },
    },
    handle: async ({ params: [subject = ''], body }) => {
      const submitted = parseSubmittedSchema(body)
      const id = await registry.register(subject, submitted)
      const stored = submitted.metadata == null ? null : registry.lookUp(subject, submitted, 'without')
      return { id, ...(stored && { version: stored.version, ...toContentJson(stored) }) }
    },
  },
  {
    method: 'DELETE',
    path: '/subjects/{}',
    write: { local: () => null },
    handle: ({ params: [subject = ''], query }) => registry.deleteSubject(subject, isQueryFlagSet(query, 'permanent')),
  },
  {
    method: 'DELETE',
    path: '/subjects/{}/versions/{}',
    write: { local: () => null },
    handle: ({ params: [subject = '', param], query }) =>
      registry.deleteVersion(subject, parseVersion(param), isQueryFlagSet(query, 'permanent')),
  },
]

const buildCompatibilityRoutes = (store: SchemaStore, registry: LabRegistry): readonly ApiRoute[] => {
  const against = (request: ApiRequest, earlier: readonly StoredSchema[]) => {
    const why = registry.incompatibilities(request.params[0] ?? '', parseSubmittedSchema(request.body), earlier)
    return { is_compatible: why.length === 0, ...(isQueryFlagSet(request.query, 'verbose') ? { messages: why } : {}) }
  }
  return [
    {
      method: 'POST',
      path: '/compatibility/subjects/{}/versions/{}',
      handle: (request) => {
        const [subject = '', param] = request.params
        const version = parseVersion(param)
        const found = store.version(subject, version, 'without')
        if (found === null && version !== 'latest') throw versionNotFoundError(version)
        return against(request, found === null ? [] : [found])
      },
    },
    {
      method: 'POST',
      path: '/compatibility/subjects/{}/versions',
      handle: (request) => against(request, store.versions(request.params[0] ?? '', 'without')),
    },
  ]
}

/** `path` alone is for the whole registry, a path below it for one subject. */
const buildConfigRoutes = (store: SchemaStore, registry: LabRegistry): readonly ApiRoute[] => {
  const put = async (subject: string | null, { body }: ApiRequest) => {
    const { compatibility, ...fields } = body
    const level = compatibility == null ? undefined : parseLevel(body)
    await registry.setConfig(subject, { ...fields, ...(level && { compatibilityLevel: level }) })
    return { ...fields, compatibility: level }
  }
  const read = (subject: string | null) => ({ compatibilityLevel: 'BACKWARD', ...store.config(subject) })
  const remove = async (subject: string | null) => {
    if (subject !== null && store.config(subject) === null) throw subjectNotFoundError(subject)
    const before = read(subject)
    await registry.setConfig(subject, null)
    return before
  }
  const write = { local: () => null }
  return [
    { method: 'GET', path: '/config', handle: () => read(null) },
    { method: 'PUT', path: '/config', write, handle: (request) => put(null, request) },
    { method: 'DELETE', path: '/config', write, handle: () => remove(null) },
    {
      method: 'GET',
      path: '/config/{}',
      handle: ({ params: [subject = ''], query }) => {
        if (store.config(subject) !== null) return read(subject)
        if (isQueryFlagSet(query, 'defaultToGlobal')) return read(toContextPrefix(subject) || null)
        throw new RestError(40408, `Subject '${subject}' does not have subject-level compatibility configured`)
      },
    },
    { method: 'PUT', path: '/config/{}', write, handle: (request) => put(request.params[0] ?? '', request) },
    { method: 'DELETE', path: '/config/{}', write, handle: ({ params: [subject = ''] }) => remove(subject) },
  ]
}

const buildModeRoutes = (store: SchemaStore, registry: LabRegistry): readonly ApiRoute[] => {
  const put = async (subject: string | null, { body, query }: ApiRequest) => {
    const mode = parseMode(body)
    await registry.setMode(subject, mode, isQueryFlagSet(query, 'force'))
    return { mode }
  }
  const write = { local: () => null }
  return [
    { method: 'GET', path: '/mode', handle: () => ({ mode: store.effectiveMode(null) }) },
    { method: 'PUT', path: '/mode', write, handle: (request) => put(null, request) },
    {
      method: 'GET',
      path: '/mode/{}',
      handle: ({ params: [subject = ''], query }) => {
        const mode = isQueryFlagSet(query, 'defaultToGlobal') ? store.effectiveMode(subject) : store.mode(subject)
        if (mode === null)
          throw new RestError(40409, `Subject '${subject}' does not have subject-level mode configured`)
        return { mode }
      },
    },
    { method: 'PUT', path: '/mode/{}', write, handle: (request) => put(request.params[0] ?? '', request) },
    {
      method: 'DELETE',
      path: '/mode/{}',
      write,
      handle: async ({ params: [subject = ''] }) => {
        const before = store.mode(subject)
        if (before === null) throw subjectNotFoundError(subject)
        await registry.setMode(subject, null, false)
        return { mode: before }
      },
    },
  ]
}

/** The route acts on the subject for which its first parameter is an alias. */
const followAlias = (store: SchemaStore, { handle, write, ...route }: ApiRoute): ApiRoute => {
  const resolve = ({ params: [subject = '', ...rest], ...request }: ApiRequest): ApiRequest => ({
    ...request,
    params: [String(store.config(subject)?.['alias'] || subject), ...rest],
  })
  return {
    ...route,
    handle: (request) => handle(resolve(request)),
    ...(write && { write: { local: (request) => write.local(resolve(request)) } }),
  }
}

export const buildApiRoutes = (store: SchemaStore, registry: LabRegistry): readonly ApiRoute[] => [
  { method: 'GET', path: '/', handle: () => ({}) },
  ...buildSchemaRoutes(store),
  ...[...buildSubjectRoutes(store, registry), ...buildCompatibilityRoutes(store, registry)].map((route) =>
    followAlias(store, route),
  ),
  ...buildConfigRoutes(store, registry),
  ...buildModeRoutes(store, registry),
]
