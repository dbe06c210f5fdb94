// The fields of a kubeconfig's context, cluster and user, and the combinations of them that kubectl refuses. Like
// kubectl, kdr ignores unknown fields, and treats null and an empty text as not set.
import * as v from 'valibot'

const scalar = v.pipe(v.union([v.string(), v.number()]), v.transform(String))
const text = v.nullish(scalar, '')
const listOf = <Item extends v.GenericSchema>(item: Item) => v.nullish(v.array(item), [])

/** kubectl reads YAML 1.1, in which `yes` and `on` are booleans too. */
const flag = v.nullish(
  v.union([
    v.boolean(),
    v.pipe(
      v.string(),
      v.regex(/^(?:y|yes|on|n|no|off)$/i),
      v.transform((word) => /^(?:y|on)/i.test(word)),
    ),
  ]),
  false,
)

export const contextSchema = v.object({ cluster: text, user: text, namespace: text })

export const kubeconfigClusterSchema = v.object({
  server: text,
  'tls-server-name': text,
  'insecure-skip-tls-verify': flag,
  'certificate-authority': text,
  'certificate-authority-data': text,
  'proxy-url': text,
  'disable-compression': flag,
  extensions: listOf(v.object({ name: text, extension: v.optional(v.unknown()) })),
})

const execSchema = v.object({
  apiVersion: v.nullish(v.string(), 'client.authentication.k8s.io/v1beta1'),
  command: v.pipe(v.string(), v.nonEmpty()),
  args: listOf(scalar),
  env: listOf(v.object({ name: v.string(), value: text })),
  installHint: text,
  interactiveMode: v.nullish(v.picklist(['', 'Never', 'IfAvailable', 'Always']), ''),
  provideClusterInfo: flag,
})

export const kubeconfigUserSchema = v.object({
  token: text,
  tokenFile: text,
  /** The spelling of the JavaScript client, which kubectl does not read. */
  'token-file': text,
  username: text,
  password: text,
  'client-certificate': text,
  'client-certificate-data': text,
  'client-key': text,
  'client-key-data': text,
  as: text,
  'as-uid': text,
  'as-groups': listOf(scalar),
  'as-user-extra': v.nullish(v.record(v.string(), listOf(scalar)), {}),
  exec: v.nullish(execSchema, null),
  'auth-provider': v.nullish(v.object({ name: text, config: v.nullish(v.record(v.string(), text), {}) }), null),
})

/** `folder` is that of the entry's file. The entry's paths are relative to it. */
export type KubeCluster = v.InferOutput<typeof kubeconfigClusterSchema> & { readonly folder: string }
export type KubeUser = v.InferOutput<typeof kubeconfigUserSchema> & { readonly folder: string }
export type ExecPluginConfig = v.InferOutput<typeof execSchema>

const findConflict = <Entry>(entry: Entry, pairs: readonly (readonly (keyof Entry & string)[])[]): string | null => {
  const pair = pairs.find((fields) => fields.every((field) => entry[field]))
  return pair === undefined ? null : `has both ${pair.join(' and ')}`
}

export const findClusterMistake = (cluster: KubeCluster): string | null =>
  findConflict(cluster, [
    ['certificate-authority', 'certificate-authority-data'],
    ['certificate-authority', 'insecure-skip-tls-verify'],
    ['certificate-authority-data', 'insecure-skip-tls-verify'],
  ])

export const hasClientCertificate = (user: KubeUser): boolean =>
  Boolean(user['client-certificate'] || user['client-certificate-data'])

const AUTH_PROVIDERS = ['oidc', 'gcp', 'azure']

export const findUserMistake = (user: KubeUser): string | null => {
  const provider = user['auth-provider']
  if (provider !== null && !AUTH_PROVIDERS.includes(provider.name) && !provider.config['tokenFile'])
    return `has the auth-provider ${provider.name}, which kdr does not support`
  if (hasClientCertificate(user) && !user['client-key'] && !user['client-key-data'])
    return 'has a client-certificate, but no client-key'
  if (!user.as && (user['as-uid'] || user['as-groups'].length > 0 || Object.keys(user['as-user-extra']).length > 0))
    return 'has as-uid, as-groups or as-user-extra, but names no user in as'
  return findConflict(user, [
    ['client-certificate', 'client-certificate-data'],
    ['client-key', 'client-key-data'],
    ['token', 'username'],
    ['tokenFile', 'username'],
    ['exec', 'auth-provider'],
  ])
}
