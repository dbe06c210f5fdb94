// Connects to one container of Azure Blob Storage with Microsoft's client library. kdr logs in with a connection
// string, a key or a SAS token from the environment variables of the Azure CLI. If none is set, it uses Azure's default
// credentials: a service principal, a workload or managed identity, or `az login`.
import { DefaultAzureCredential } from '@azure/identity'
import {
  BlobServiceClient,
  type ContainerClient,
  type RestError,
  StorageSharedKeyCredential,
} from '@azure/storage-blob'
import { errorMessage, usageError } from '../../errors.ts'
import { formatInstant } from '../../units.ts'
import { type BucketOptions, resolveBucketPrefix } from '../stores/bucket.ts'
import { createRequestSender, type RequestFailure } from '../stores/requests.ts'
import { listSystemAuthorities } from '../system/tls.ts'

export interface AzureStoreOptions extends BucketOptions {
  /** Default: AZURE_STORAGE_ACCOUNT. */
  readonly account?: string
  /** Default: `https://ACCOUNT.blob.core.windows.net`. */
  readonly endpoint?: string
  readonly accessTier?: string
}

const LOGIN_HINT = 'run az login, run with a workload or managed identity, or set AZURE_STORAGE_KEY'
const TOKEN_OUTAGE_PATTERN = /network_error|endpoints_resolution_error|temporarily_unavailable/
const LOCKED = { code: 'object-locked' as const, hint: 'prune it after that time' }
const ARCHIVED = {
  code: 'object-archived' as const,
  hint: 'rehydrate it first (az storage blob set-tier), and exclude backups from the lifecycle rule that archived it',
}

const FAILURES: Readonly<Record<string, Omit<RequestFailure, 'status'>>> = {
  ContainerNotFound: { code: 'no-such-store', hint: 'check the container in --store, and the storage account' },
  BlobAlreadyExists: { code: 'object-exists' },
  UnauthorizedBlobOverwrite: { code: 'object-exists' },
  BlobImmutableDueToPolicy: LOCKED,
  BlobImmutableDueToLegalHold: LOCKED,
  BlobArchived: ARCHIVED,
  BlobBeingRehydrated: ARCHIVED,
  AuthorizationPermissionMismatch: {
    code: 'store-denied',
    hint: 'grant the role Storage Blob Data Contributor on the container',
  },
}

/**
 * Classifies a failed login. The library's message has a heading, and then one line for each kind of login that it has
 * tried.
 */
const classifyLoginError = (error: unknown): RequestFailure => {
  const lines = errorMessage(error)
    .replace(/^ChainedTokenCredential authentication failed\.\n/, '')
    .replaceAll(/\w+Error: | ?(?:To troubleshoot|See the troubleshooting).*/g, '')
    // Replace the colon after a name such as "EnvironmentCredential". kdr's redaction of secrets would otherwise hide
    // the next word.
    .replaceAll(/(Credential\w*): ?/g, '$1 - ')
    .split('\n')
  const refusal = lines.find((line) => line.includes('AADSTS'))
  if (refusal !== undefined)
    return {
      status: 0,
      code: 'store-denied',
      detail: refusal,
      hint: 'Entra ID has refused the login: correct or renew it',
    }
  // Ignore the line about managed identities: outside Azure, their service is always unreachable.
  const unreached = lines.find((line) => TOKEN_OUTAGE_PATTERN.test(line) && !line.includes('ManagedIdentity'))
  if (unreached !== undefined)
    return { status: 0, detail: `no login from Entra ID: ${unreached}`, hint: 'check the network and TLS to Entra ID' }
  return { status: 0, code: 'store-denied', detail: lines.join(' ').replaceAll(/\s+/g, ' '), hint: LOGIN_HINT }
}

/**
 * Explains why Azure has denied access. Azure refuses an expired SAS token in the same words as a wrong one, so kdr
 * reads the token's expiry from the URL parameter `se`.
 */
const explainAzureDenial = (url: string): Pick<RequestFailure, 'detail' | 'hint'> => {
  const end = Date.parse(new URL(url).searchParams.get('se') ?? '')
  return end < Date.now()
    ? { detail: `the SAS token expired at ${formatInstant(end)}`, hint: 'create a new SAS token' }
    : { hint: 'check the key, token or login, and the network rules of the account' }
}

const classifyAzureFailure = (error: unknown, action: string, url: string): RequestFailure => {
  const { name = '', statusCode: status = 0, code, response } = error as Partial<RestError>
  if (/Credential|Authentication/.test(name)) return classifyLoginError(error)
  const knownFailure = FAILURES[response?.headers.get('x-ms-error-code') ?? code ?? '']
  // If a blob already exists in an immutable container, Azure reports the immutability instead of "already exists".
  if (knownFailure === LOCKED && action.startsWith('write')) return { status, code: 'object-exists' }
  if (knownFailure !== undefined || (status !== 401 && status !== 403)) return { status, ...knownFailure }
  return { status, code: 'store-denied', ...explainAzureDenial(url) }
}

/** Removes a URL's query, which may be a SAS token, and its last slash. */
const toBareUrl = (url: string): string => url.replace(/\/?(\?.*)?$/, '')

const parseConnectionString = (text: string): BlobServiceClient => {
  try {
    return BlobServiceClient.fromConnectionString(text)
  } catch {
    const hint = 'az storage account show-connection-string prints it'
    throw usageError('AZURE_STORAGE_CONNECTION_STRING is not a connection string', hint, 'bad-store')
  }
}

/**
 * Combines the login of a connection string with the endpoint from kdr's configuration. Returns null if the string is
 * for another account, or cannot be parsed.
 */
const moveToEndpoint = (text: string, endpoint: string, account: string | undefined) => {
  try {
    const { url, accountName, credential } = BlobServiceClient.fromConnectionString(text)
    const isSame = account ? accountName === account : toBareUrl(url) === toBareUrl(endpoint)
    return isSame ? { url: `${endpoint}${new URL(url).search}`, credential } : null
  } catch {
    return null
  }
}

/**
 * Chooses the URL and the credential of the storage account. A connection string for another account than the
 * configured one is ignored, because it was set for another program.
 */
const chooseAccount = ({ account: configured, endpoint }: AzureStoreOptions, where: string) => {
  const {
    AZURE_STORAGE_CONNECTION_STRING: connectionString,
    AZURE_STORAGE_KEY: key,
    AZURE_STORAGE_SAS_TOKEN: sas,
  } = process.env
  const fromConnectionString =
    connectionString && endpoint === undefined ? parseConnectionString(connectionString) : null
  if (
    fromConnectionString !== null &&
    (configured ?? fromConnectionString.accountName) === fromConnectionString.accountName
  )
    return fromConnectionString

  const account = configured ?? process.env['AZURE_STORAGE_ACCOUNT']
  const atEndpoint =
    connectionString && endpoint !== undefined && !key && !sas
      ? moveToEndpoint(connectionString, endpoint, account)
      : null
  if (atEndpoint !== null) return atEndpoint

  if (!account) {
    const hint = 'set backup.azure.account in the configuration, or AZURE_STORAGE_ACCOUNT'
    throw usageError(`kdr does not know the storage account of ${where}`, hint, 'bad-store')
  }
  if (!/^[a-z0-9]{3,24}$/.test(account))
    throw usageError('AZURE_STORAGE_ACCOUNT is not the name of an account', 'write only the name', 'bad-store')

  const url = endpoint ?? `https://${account}.blob.core.windows.net`
  if (key) return { url, credential: new StorageSharedKeyCredential(account, key) }
  if (sas) return { url: `${url}?${sas.replace(/^\?/, '')}`, credential: undefined }
  if (url.startsWith('https:'))
    return { url, credential: new DefaultAzureCredential({ tlsOptions: { ca: listSystemAuthorities() } }) }
  throw usageError(`kdr sends no login token to ${url}`, 'use https, or set AZURE_STORAGE_KEY', 'bad-store')
}

export type AzureConnection = ReturnType<typeof connectToAzure>

/** Returns the functions that send requests to the container. Throws `bad-store` (exit 2) for wrong settings. */
export const connectToAzure = (options: AzureStoreOptions) => {
  const { where, root } = resolveBucketPrefix('az', options)
  const { url, credential: firstCredential } = chooseAccount(options, where)
  let credential = firstCredential
  let client: ContainerClient | undefined
  const forgetLogin = (): void => {
    credential = chooseAccount(options, where).credential
    client = undefined
  }
  const location = { where, server: `Azure Blob Storage at ${toBareUrl(url)}` }
  const sender = createRequestSender<{ readonly date?: Date | undefined }>(location, options, {
    classify: (error, action) => classifyAzureFailure(error, action, url),
    getDateHeader: ({ date }) => date?.toUTCString(),
    // Only the default credentials are worth loading again. A key or SAS token comes from an environment variable,
    // which cannot change.
    ...(firstCredential instanceof DefaultAzureCredential && { forgetLogin }),
  })
  /**
   * Returns the container's client. Call this and `blob` only inside `send`, which may replace the login between
   * attempts.
   */
  const container = (): ContainerClient => {
    const settings = { agent: sender.chooseAgent(new URL(url)), retryOptions: { maxTries: 1 } }
    client ??= new BlobServiceClient(url, credential, settings).getContainerClient(options.bucket)
    return client
  }
  const blob = (name: string) => container().getBlockBlobClient(`${root}${name}`)
  const account = options.account ?? new BlobServiceClient(url).accountName
  return { ...sender, account, options, location, root, container, blob }
}
