// Chooses the credentials of a kubeconfig's user as kubectl does, and renews them when the API server refuses them.
import { readFileSync } from 'node:fs'
import path from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { ApiException, KubeConfig } from '@kubernetes/client-node'
import { errorMessage, hasCode, usageError } from '../../errors.ts'
import { advise, shellLine } from '../../model/advice.ts'
import { formatKubectlAt } from '../../model/location.ts'
import { type LoadedKubeconfig, loadKubeconfig, readPemField } from './kubeconfig.ts'
import type { KubeconfigChoice } from './kubeconfig-files.ts'
import { hasClientCertificate, type KubeUser } from './kubeconfig-schema.ts'
import { getLoginProgram, type LoginTerminal } from './login-program.ts'

interface KubeCredentials {
  readonly authorization: string | null
  readonly cert: string | null
  readonly key: string | null
}

export interface KubeLogin {
  getCredentials(): Promise<KubeCredentials>
  /** Runs a request, and once more with new credentials if the API server refuses it (an ApiException with 401). */
  withRenewal<T>(work: () => Promise<T>): Promise<T>
}

const toBearer = (token: string | undefined): string | null => (token ? `Bearer ${token}` : null)

const getTokenFile = (user: KubeUser): string | undefined =>
  user.tokenFile || (user.token ? undefined : user['token-file'] || user['auth-provider']?.config['tokenFile'])

/** Reads the file at every request, because projected tokens change. `token` counts only if that fails. */
const readKubeToken = (user: KubeUser): string => {
  const name = getTokenFile(user)
  if (!name) return user.token
  const file = path.resolve(user.folder, name)
  try {
    const token = readFileSync(file, 'utf8').trim()
    if (token === '') throw new Error('it is empty')
    return token
  } catch (error) {
    if (user.token) return user.token
    throw usageError(
      `the tokenFile of the kubeconfig, ${file}, cannot be read: ${errorMessage(error)}`,
      'check that the program that writes it runs, and that your user may read it',
      'login-failed',
    )
  }
}

const isUnexpiredJwt = (token = ''): boolean => {
  try {
    return JSON.parse(Buffer.from(token.split('.')[1] ?? '', 'base64url').toString()).exp * 1000 > Date.now()
  } catch {
    return false
  }
}

const readProviderHeader = async (authProvider: NonNullable<KubeUser['auth-provider']>, whoami: string) => {
  const { name, config } = authProvider
  if (name === 'oidc') {
    if (isUnexpiredJwt(config['id-token'])) return toBearer(config['id-token'])
    // A refresh token may be valid only once, and kdr does not write the next one into the kubeconfig.
    const why = 'the auth-provider oidc of the kubeconfig has no valid id-token, and kdr does not renew it'
    throw usageError(why, advise`let kubectl renew it: ${shellLine(whoami)}`, 'login-failed')
  }

  // kubectl no longer has the providers gcp and azure, but the client library does.
  const library = new KubeConfig()
  library.loadFromClusterAndUser({ name, server: '', skipTLSVerify: false }, { name, authProvider })
  const headers: Record<string, string> = {}
  await library.applyToHTTPSOptions({ headers })
  return headers['Authorization'] ?? null
}

const readAuthorization = async (user: KubeUser, whoami: string): Promise<string | null> => {
  if (user.username) return `Basic ${Buffer.from(`${user.username}:${user.password}`).toString('base64')}`
  return toBearer(readKubeToken(user)) ?? (user['auth-provider'] && readProviderHeader(user['auth-provider'], whoami))
}

/** kubectl sends no credentials without TLS. kdr does so only if the cluster is marked as insecure. */
const sendsCredentials = ({ server, cluster }: LoadedKubeconfig): boolean =>
  /^https:/i.test(server) || cluster['insecure-skip-tls-verify']

const formatWhoami = ({ context }: LoadedKubeconfig, { kubeconfig }: KubeconfigChoice): string =>
  formatKubectlAt({ location: { context, kubeconfig, namespace: null } }, 'auth whoami')

/** Returns the user's login program, unless the user also has a token, a password or a certificate: those win. */
const findLoginProgram = (kubeconfig: LoadedKubeconfig, choice: KubeconfigChoice) => {
  const { user } = kubeconfig
  const hasOwn = user.token || user.tokenFile || user.username || hasClientCertificate(user)
  if (user.exec === null || hasOwn || !sendsCredentials(kubeconfig)) return null
  const hint = `log in again, and check it with ${formatWhoami(kubeconfig, choice)}`
  return getLoginProgram({ exec: user.exec, kubeconfig, env: choice.env, hint })
}

const isUnauthorized = (error: unknown): boolean => error instanceof ApiException && error.code === 401

export const openKubeLogin = (opened: LoadedKubeconfig, choice: KubeconfigChoice): KubeLogin => {
  let kubeconfig = opened
  let program = findLoginProgram(opened, choice)

  /** Login tools write new credentials into the kubeconfig. */
  const reloadUser = (): void => {
    try {
      const { server, user } = loadKubeconfig({ ...choice, context: opened.context })
      // The credentials for another API server must never go to this one.
      if (server !== opened.server || isDeepStrictEqual(user, kubeconfig.user)) return
      const terminal = program?.terminal
      kubeconfig = { ...opened, user }
      program = findLoginProgram(kubeconfig, choice)
      if (program && terminal) program.terminal = terminal
    } catch {
      // A login tool may be rewriting the file.
    }
  }

  const getCredentials = async (): Promise<KubeCredentials> => {
    if (!sendsCredentials(kubeconfig)) return { authorization: null, cert: null, key: null }
    if (program !== null) {
      const { token, clientCertificateData, clientKeyData } = await program.get()
      return { authorization: toBearer(token), cert: clientCertificateData || null, key: clientKeyData || null }
    }
    const { user } = kubeconfig
    const cert = readPemField(user, 'client-certificate')
    const authorization = await readAuthorization(user, formatWhoami(kubeconfig, choice))
    return { authorization, cert, key: cert && readPemField(user, 'client-key') }
  }

  const withRenewal: KubeLogin['withRenewal'] = async (work) => {
    for (let isRetry = false; ; isRetry = true) {
      const [{ user }, login] = [kubeconfig, program?.get()]
      try {
        await login
        const result = await work()
        if (login !== undefined) program?.noteSuccess(login)
        return result
      } catch (error) {
        const isRefused = isUnauthorized(error)
        if (isRefused && login !== undefined) program?.noteRefusal(login, isRetry)
        if (isRetry || !(isRefused || hasCode(error, 'login-failed'))) throw error
        reloadUser()
        const mayHaveNew = isRefused && (program !== null || Boolean(getTokenFile(user)))
        if (!mayHaveNew && kubeconfig.user === user) throw error
      }
    }
  }

  return { getCredentials, withRenewal }
}

/**
 * Waits for a login program that may ask the user. kdr calls this first, because its requests would time out before the
 * user has typed a device code. Later logins print through `terminal`.
 */
export const awaitKubeLogin = async (choice: KubeconfigChoice, terminal?: LoginTerminal): Promise<void> => {
  const program = findLoginProgram(loadKubeconfig(choice), choice)
  if (program && terminal) program.terminal = terminal
  if (program?.mayAsk) await program.get()
}
