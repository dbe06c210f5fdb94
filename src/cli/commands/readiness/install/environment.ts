// The environment variables that scheduled jobs need. Cron and systemd start a job with none of the operator's variables.
import { loadConfig } from '../../../../config/load.ts'
import type { Invocation } from '../../../invocation.ts'
import { configRequest } from '../../../wiring/choose-cluster.ts'

/** The names in every `{ env: NAME }`. */
const referencesIn = (value: unknown): readonly string[] => {
  if (typeof value !== 'object' || value === null) return []
  return 'env' in value && typeof value.env === 'string' ? [value.env] : Object.values(value).flatMap(referencesIn)
}

/** Variables that the SDKs read by themselves. They count only if the operator has them set. */
const AWS = /^AWS_(?:ACCESS_KEY_ID|SECRET_ACCESS_KEY|SESSION_TOKEN|PROFILE|(?:DEFAULT_)?REGION|ENDPOINT_URL(?:_S3)?|ROLE_ARN|WEB_IDENTITY_TOKEN_FILE)$/
const OF_PLATFORM: Readonly<Record<string, readonly string[]>> = {
  kubernetes: ['KUBECONFIG'],
  docker: ['DOCKER_HOST', 'DOCKER_CONTEXT'],
  hosts: ['SSH_AUTH_SOCK'],
}

export interface JobSettings {
  /** Names of the clusters that the jobs open. */
  readonly clusters: readonly string[]
  readonly platform: string
  readonly usesAws: boolean
}

export const variablesOf = (invocation: Invocation, { clusters, platform, usesAws }: JobSettings): readonly string[] => {
  const { settings } = loadConfig(configRequest(invocation))
  // Only a recovery reads the passwords of SCRAM users and the keys of the escalation.
  const own = clusters.map((name) => ({ ...settings.clusters?.[name], scramUsers: null, escalation: null }))
  const inherited = Object.keys(invocation.env).filter((name) => (usesAws && AWS.test(name)) || OF_PLATFORM[platform]?.includes(name) === true)
  return [...new Set([...referencesIn([settings.backup, own]), ...inherited.filter((name) => Boolean(invocation.env[name]))])]
}
