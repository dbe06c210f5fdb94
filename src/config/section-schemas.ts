// The schemas of three sections of the configuration file: `platform`, `backup` and `escalation`. `platform` says what
// runs the servers, such as Kubernetes or Docker. `escalation` says whom to call during an incident.
import * as v from 'valibot'
import { ESCALATION_PERCENTS } from '../model/escalation.ts'
import {
  acceptInEditors,
  booleanSchema,
  choiceSchema,
  commaListSchema,
  durationSchema,
  endpointUrlSchema,
  listenAddressSchema,
  listOrSingleSchema,
  minIntegerSchema,
  pathSchema,
  patternSchema,
  secretReferenceSchema,
  secretUrlSchema,
  strictObjectSchema,
  textSchema,
} from './value-schemas.ts'

const servicesSchema = v.optional(listOrSingleSchema(textSchema('a compose service'), 'expected a list of services'))

const dockerSchema = strictObjectSchema({
  project: textSchema('a compose project'),
  host: v.optional(textSchema('a value as in DOCKER_HOST')),
  context: v.optional(textSchema('a Docker context')),
  files: v.optional(listOrSingleSchema(pathSchema('the path of a compose file'), 'expected a list of compose files')),
  roles: v.optional(
    strictObjectSchema({
      broker: servicesSchema,
      controller: servicesSchema,
      zookeeper: servicesSchema,
      'schema-registry': servicesSchema,
      connect: servicesSchema,
      service: servicesSchema,
    }),
  ),
})

const selectorSchema = v.optional(textSchema('a label selector'))

const metadataKeySchema = v.pipe(
  v.string(),
  v.regex(
    /^(?:[a-z\d.-]+\/)?[A-Za-z\d](?:[\w.-]{0,61}[A-Za-z\d])?$/,
    'expected a name such as app or example.com/team',
  ),
)
const labelValueSchema = patternSchema(
  /^(?:[A-Za-z\d](?:[\w.-]{0,61}[A-Za-z\d])?)?$/,
  'expected a label value such as kdr-disk; put a number, true or false in quotes',
)
const diskPodSchema = strictObjectSchema({
  labels: v.optional(v.record(metadataKeySchema, labelValueSchema, 'expected names and values')),
  annotations: v.optional(
    v.record(metadataKeySchema, v.string('expected text in quotes'), 'expected names and values'),
  ),
})

const kubernetesSchema = strictObjectSchema({
  kubeconfig: v.optional(pathSchema('the path of a kubeconfig')),
  context: v.optional(textSchema('a context of the kubeconfig')),
  namespace: textSchema('a namespace'),
  diskPod: v.optional(diskPodSchema),
  selectors: v.optional(
    strictObjectSchema({
      release: v.optional(textSchema('the name of a release')),
      broker: selectorSchema,
      controller: selectorSchema,
      zookeeper: selectorSchema,
      'schema-registry': selectorSchema,
      connect: selectorSchema,
      service: selectorSchema,
    }),
  ),
})

const processSchema = strictObjectSchema({ state: pathSchema('the path of a state file') })

/** A host for ssh. It must not begin with a dash, because ssh would take that for an option. */
const hostSchema = patternSchema(
  /^[^\s-]\S*$/,
  'expected a host as ssh takes it, as kafka-1 or admin@kafka-1',
  (text) => text.trim(),
)

/** Services of systemd, reached with the operator's own ssh. */
const hostsSchema = strictObjectSchema({
  ssh: listOrSingleSchema(hostSchema, 'expected a list of hosts'),
  unit: v.optional(
    listOrSingleSchema(patternSchema(/^[\w@:.\\-]+$/, 'expected a service of systemd'), 'expected a list of services'),
  ),
  settings: v.optional(
    v.record(
      v.pipe(v.string(), v.regex(/^(?:\S+\/)?\w[\w@:.\\-]*$/, 'expected a service, as kafka or kafka-1/kafka')),
      patternSchema(/^\/./, 'expected an absolute path on the host'),
      'expected services with their files, as { kafka: /etc/kafka/server.properties }',
    ),
  ),
})

export const PLATFORM_MESSAGE = 'expected one of process, docker, kubernetes, hosts'
const countPlatforms = (all: object): number => Object.values(all).filter((one) => one !== undefined).length

export const platformSectionSchema = v.pipe(
  strictObjectSchema(
    {
      process: v.optional(processSchema),
      docker: v.optional(dockerSchema),
      kubernetes: v.optional(kubernetesSchema),
      hosts: v.optional(hostsSchema),
    },
    PLATFORM_MESSAGE,
  ),
  v.check((all) => countPlatforms(all) > 0, PLATFORM_MESSAGE),
  v.check((all) => countPlatforms(all) < 2, `${PLATFORM_MESSAGE}, and only one of them`),
)

// `backup`: the store of the backups, their encryption and their retention.

const endpointSchema = v.optional(patternSchema(/^https?:\/\/[^\s/@]+\/?$/, 'expected https://host:port'))

/** The settings for an S3 server. Credentials come from the usual AWS sources, never from this file. */
const s3Schema = strictObjectSchema({
  endpoint: endpointSchema,
  region: v.optional(textSchema('a region')),
  pathStyle: v.optional(booleanSchema),
  storageClass: v.optional(
    patternSchema(/^[A-Z][A-Z0-9_]*$/, 'expected a storage class such as STANDARD_IA', (text) =>
      text.trim().toUpperCase(),
    ),
  ),
  sse: v.optional(
    strictObjectSchema({
      kind: choiceSchema(['AES256', 'aws:kms'], 'expected AES256 or aws:kms'),
      keyId: v.optional(textSchema('the id of a KMS key')),
    }),
  ),
  objectLock: v.optional(
    strictObjectSchema({
      mode: choiceSchema(['GOVERNANCE', 'COMPLIANCE'], 'expected GOVERNANCE or COMPLIANCE'),
      days: minIntegerSchema(1),
    }),
  ),
})

const gcsSchema = strictObjectSchema({
  endpoint: endpointSchema,
  storageClass: v.optional(
    choiceSchema(['STANDARD', 'NEARLINE', 'COLDLINE', 'ARCHIVE'], 'expected STANDARD, NEARLINE, COLDLINE or ARCHIVE'),
  ),
})

const azureSchema = strictObjectSchema({
  account: v.optional(patternSchema(/^[a-z0-9]{3,24}$/, 'expected the name of a storage account')),
  endpoint: v.optional(patternSchema(/^https?:\/\/[^\s/@?]+(\/[a-z0-9]*)?$/, 'expected https://host:port')),
  accessTier: v.optional(choiceSchema(['Hot', 'Cool', 'Cold'], 'expected Hot, Cool or Cold')),
})

const encryptionSchema = strictObjectSchema({
  recipients: v.optional(
    commaListSchema(
      patternSchema(/^age1(?:pq1)?[02-9ac-hj-np-z]{50,}$/, 'expected an age recipient, age1…'),
      'expected a list of age1… recipients',
    ),
  ),
  identity: v.optional(secretReferenceSchema),
  passphrase: v.optional(secretReferenceSchema),
})

const intervalSchema = v.optional(v.pipe(durationSchema, v.minValue(1000, 'expected at least 1s')))

const protectSchema = strictObjectSchema({
  every: intervalSchema,
  maxAge: intervalSchema,
  survey: intervalSchema,
  verify: intervalSchema,
  listen: v.optional(listenAddressSchema),
})

const topicGlobsSchema = commaListSchema(textSchema('a topic, or a glob'), 'expected a list of topics or globs')

export const backupSectionSchema = strictObjectSchema({
  store: v.optional(pathSchema('a folder or s3://bucket/prefix')),
  s3: v.optional(s3Schema),
  gcs: v.optional(gcsSchema),
  azure: v.optional(azureSchema),
  encryption: v.optional(encryptionSchema),
  keep: v.optional(
    strictObjectSchema({
      days: v.optional(minIntegerSchema(0)),
      full: v.optional(minIntegerSchema(1)),
      forgetTopics: v.optional(topicGlobsSchema),
    }),
  ),
  excludeTopics: v.optional(topicGlobsSchema),
  protect: v.optional(protectSchema),
  retryTimeout: v.optional(durationSchema),
  shareRuns: v.optional(booleanSchema),
})
export type BackupSection = v.InferOutput<typeof backupSectionSchema>

// `escalation`: who is called during an incident, when, and how.

const EMAIL_MESSAGE = 'expected an email address'
const emailSchema = patternSchema(/^[^\s@,<>-][^\s@,<>]*@[^\s@,<>]+$/, EMAIL_MESSAGE, (text) => text.trim())

const CHANNEL_KINDS = ['slack', 'teams', 'pagerduty', 'opsgenie', 'jira', 'webhook', 'email', 'command'] as const
const CHANNEL_MESSAGE = `expected one of ${CHANNEL_KINDS.join(', ')}`

const channelSchema = v.pipe(
  strictObjectSchema(
    {
      /** The URL of an incoming webhook; it is a secret. */
      slack: v.optional(secretReferenceSchema),
      teams: v.optional(secretReferenceSchema),
      /** The routing key of an integration. */
      pagerduty: v.optional(secretReferenceSchema),
      opsgenie: v.optional(secretReferenceSchema),
      /** Jira Service Management: the key of an API integration. */
      jira: v.optional(secretReferenceSchema),
      webhook: v.optional(secretUrlSchema),
      email: v.optional(commaListSchema(emailSchema, EMAIL_MESSAGE)),
      command: v.optional(
        v.pipe(
          listOrSingleSchema(textSchema('a program or an argument'), 'expected a program and its arguments'),
          v.minLength(1, 'expected a program'),
        ),
      ),
      /** Another API address for PagerDuty, Opsgenie or Jira, such as that of another region. */
      url: v.optional(endpointUrlSchema),
    },
    CHANNEL_MESSAGE,
  ),
  v.check(
    (all) => CHANNEL_KINDS.filter((kind) => all[kind] !== undefined).length === 1,
    `${CHANNEL_MESSAGE}, and only one of them`,
  ),
  v.check(
    (all) => all.url === undefined || (all.pagerduty ?? all.opsgenie ?? all.jira) !== undefined,
    'has a url that only pagerduty, opsgenie and jira use',
  ),
)

const LEVEL_PERCENTS = ESCALATION_PERCENTS.map((percent) => `${percent}%`)
/** The share of the time target at which kdr calls a level. It may be written as `80%`, `80` or `0.8`. */
const percentSchema = v.pipe(
  v.unknown(),
  v.transform((value) =>
    typeof value === 'number' || typeof value === 'bigint' ? `${value > 1 ? value : Number(value) * 100}%` : value,
  ),
  choiceSchema(LEVEL_PERCENTS, 'expected 50%, 80% or 100%'),
  acceptInEditors({
    type: ['string', 'number'],
    anyOf: [{ enum: LEVEL_PERCENTS }, { enum: ESCALATION_PERCENTS.flatMap((percent) => [percent, percent / 100]) }],
  }),
)

const levelSchema = strictObjectSchema({
  role: textSchema('a role, such as DevOps engineer'),
  contacts: v.optional(
    commaListSchema(textSchema('an address or a number'), 'expected a list of addresses and numbers'),
  ),
  at: v.optional(percentSchema),
  notify: v.optional(v.array(channelSchema, `expected a list; ${CHANNEL_MESSAGE}`)),
})

export const escalationSectionSchema = strictObjectSchema({
  patience: v.optional(durationSchema),
  levels: v.pipe(
    v.array(levelSchema, 'expected a list of levels, each with a role'),
    v.check((all) => new Set(all.map(({ role }) => role)).size === all.length, 'has the same role twice'),
  ),
})

export type ChannelSection = v.InferOutput<typeof channelSchema>
