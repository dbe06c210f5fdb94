// Runs the login program of a kubeconfig (EKS, GKE, AKS, OIDC), by the protocol of client-go's exec plugins. Unlike
// kubectl, kdr runs for hours and asks questions. So it waits before it repeats a failed login, and only the first
// login writes to the terminal directly.
import type { Socket } from 'node:net'
import path from 'node:path'
import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { CORE_SCHEMA, load } from 'js-yaml'
import { errorMessage, KdrError } from '../../errors.ts'
import { toAnswerExcerpt } from '../../model/secret-forms.ts'
import { seconds } from '../../units.ts'
import {
  getLastStderrLine,
  type ProgramEnv,
  type RunningProgram,
  splitOutputLines,
  startProgram,
} from '../system/programs.ts'
import { type LoadedKubeconfig, readPemField } from './kubeconfig.ts'
import type { ExecPluginConfig, KubeCluster } from './kubeconfig-schema.ts'

interface ExecCredential {
  readonly token?: string
  readonly clientCertificateData?: string
  readonly clientKeyData?: string
  readonly expirationTimestamp?: string
}

/** The terminal that a login program shares with kdr's questions. */
export interface LoginTerminal {
  /** Prints a line, above the question if one is open. */
  print(line: string): void
  readonly questions: { readonly isOpen: boolean; readonly answered: number }
}

const PLAIN_TERMINAL: LoginTerminal = {
  print: (line) => process.stderr.write(`${line}\n`),
  questions: { isOpen: false, answered: 0 },
}

/** The wait after a failed login doubles each time. The first ones are short, so that the run keeps its Lease. */
const BACKOFF_MS = { first: seconds(5), longest: seconds(60) }
/** A program that runs this long may be waiting for a person, who must see its device code. */
const SHOW_OUTPUT_AFTER_MS = seconds(3)
const STDERR_END_TIMEOUT_MS = 200

const buildClusterInfo = (cluster: KubeCluster) => {
  const authority = readPemField(cluster, 'certificate-authority')
  return {
    server: cluster.server,
    'tls-server-name': cluster['tls-server-name'] || undefined,
    'insecure-skip-tls-verify': cluster['insecure-skip-tls-verify'] || undefined,
    'certificate-authority-data': authority === null ? undefined : Buffer.from(authority).toString('base64'),
    'proxy-url': cluster['proxy-url'] || undefined,
    'disable-compression': cluster['disable-compression'] || undefined,
    config: cluster.extensions.find(({ name }) => name === 'client.authentication.k8s.io/exec')?.extension ?? null,
  }
}

/** Waits for the program, but not for a browser that it has opened, which keeps its standard error open. */
const waitForLoginProgramExit = ({ child, exit }: RunningProgram) =>
  new Promise<Omit<Awaited<typeof exit>, 'stderr'>>((resolve) => {
    void exit.then(resolve)
    child.once('exit', async (code, signal) => {
      await Promise.race([exit, sleep(STDERR_END_TIMEOUT_MS, null, { ref: false })])
      const stderr = child.stderr as Socket | null
      if (stderr?.destroyed === false) stderr.unref()
      resolve({ code, signal, error: null })
    })
  })

interface LoginProgramSetup {
  readonly exec: ExecPluginConfig
  readonly kubeconfig: LoadedKubeconfig
  readonly env: ProgramEnv
  /** The advice after a failure. */
  readonly hint: string
}

class LoginProgram {
  terminal = PLAIN_TERMINAL
  readonly #setup: LoginProgramSetup
  /** The latest login, also if it has failed. Concurrent requests share it. */
  #latest: Promise<ExecCredential> | null = null
  #expiresAt = 0
  #failures = 0
  #backoff = { until: 0, answered: 0 }
  readonly #printed = new Set<string>()

  constructor(setup: LoginProgramSetup) {
    this.#setup = setup
  }

  get mayAsk(): boolean {
    return (
      process.stdin.isTTY === true && this.#setup.exec.interactiveMode !== 'Never' && !this.terminal.questions.isOpen
    )
  }

  /** An answer ends the wait, because the operator may have logged in again before choosing to retry. */
  get #isBackingOff(): boolean {
    return Date.now() < this.#backoff.until && this.terminal.questions.answered === this.#backoff.answered
  }

  /** Returns the credentials. Those without an expiry are kept until the API server refuses them. */
  get(): Promise<ExecCredential> {
    if (this.#latest !== null && (Date.now() < this.#expiresAt || this.#isBackingOff)) return this.#latest
    this.#expiresAt = Number.POSITIVE_INFINITY
    this.#latest = this.#run(this.#latest === null).then(
      (credential) => {
        this.#expiresAt = Date.parse(credential.expirationTimestamp ?? '') || Number.POSITIVE_INFINITY
        return credential
      },
      (error: unknown) => {
        this.#expiresAt = 0
        this.#backOff()
        throw error
      },
    )
    return this.#latest
  }

  /**
   * Drops credentials that the API server has refused, unless newer ones exist: it may refuse a dozen requests at once.
   * If these credentials were already a replacement, the login counts as failed.
   */
  noteRefusal(used: Promise<ExecCredential>, isRetry: boolean): void {
    if (used !== this.#latest) return
    this.#expiresAt = 0
    if (isRetry || this.#failures > 0) this.#backOff()
  }

  #backOff(): void {
    if (this.#isBackingOff) return
    const wait = Math.min(BACKOFF_MS.first * 2 ** this.#failures, BACKOFF_MS.longest)
    this.#failures += 1
    this.#backoff = { until: Date.now() + wait, answered: this.terminal.questions.answered }
  }

  noteSuccess(used: Promise<ExecCredential>): void {
    if (used !== this.#latest) return
    this.#failures = 0
    this.#backoff.until = 0
  }

  #toError(why: string, hint = ''): KdrError {
    const message = `${this.#setup.exec.command}, which the kubeconfig names to log in, ${why}`
    return new KdrError(message, { code: 'login-failed', exit: 'usage', hint: hint || this.#setup.hint })
  }

  #printNewLines(output: string): void {
    for (const line of splitOutputLines(output)) {
      if (line.trim() !== '' && !this.#printed.has(line)) this.terminal.print(line)
      this.#printed.add(line)
    }
  }

  #start(isFirst: boolean): Promise<RunningProgram> {
    const { exec, kubeconfig, env } = this.#setup
    const { apiVersion, command, args, provideClusterInfo } = exec
    const interactive = this.mayAsk
    if (exec.interactiveMode === 'Always' && !interactive)
      throw this.#toError(
        `needs a terminal, and ${this.terminal.questions.isOpen ? 'kdr is asking a question' : 'there is none'}`,
      )
    // A program that may ask must be able to repeat its question.
    if (interactive && this.#failures === 0) this.#printed.clear()

    const spec = { interactive, ...(provideClusterInfo && { cluster: buildClusterInfo(kubeconfig.cluster) }) }
    return startProgram(command.includes('/') ? path.resolve(kubeconfig.user.folder, command) : command, args, {
      env: {
        ...env,
        ...Object.fromEntries(exec.env.map(({ name, value }) => [name, value])),
        KUBERNETES_EXEC_INFO: JSON.stringify({ apiVersion, kind: 'ExecCredential', spec }),
      },
      stdin: interactive ? 'inherit' : 'ignore',
      stderr: isFirst && interactive ? 'inherit' : 'pipe',
    })
  }

  async #run(isFirst: boolean): Promise<ExecCredential> {
    const running = await this.#start(isFirst)
    const stdout = text(running.child.stdout).catch(() => '')
    const timer = setInterval(() => this.#printNewLines(running.readStderr()), SHOW_OUTPUT_AFTER_MS)
    const { code, signal, error } = await waitForLoginProgramExit(running).finally(() => clearInterval(timer))
    if (error !== null) throw this.#toError(`cannot be started: ${errorMessage(error)}`, this.#setup.exec.installHint)
    if (isFirst) this.#printNewLines(running.readStderr())
    if (code === 0) return this.#parse(await stdout)

    const reason = toAnswerExcerpt(getLastStderrLine(running.readStderr()))
    throw this.#toError(`ended with ${signal ?? `exit code ${code}`}${reason && `: ${reason}`}`)
  }

  #parse(stdout: string): ExecCredential {
    let status: ExecCredential | undefined
    try {
      status = (load(stdout, { json: true, schema: CORE_SCHEMA }) as { readonly status?: ExecCredential }).status
    } catch {
      // The parser's error is left out, because it quotes the output.
    }
    if (!status) throw this.#toError('printed no ExecCredential')
    if (Boolean(status.clientCertificateData) !== Boolean(status.clientKeyData))
      throw this.#toError('printed only one of clientCertificateData and clientKeyData')
    if (!status.token && !status.clientCertificateData) throw this.#toError('printed neither a token nor a certificate')
    return status
  }
}

/** kdr's clients share their logins, so that the user types a device code only once. */
const programs = new Map<string, LoginProgram>()

export const getLoginProgram = (setup: LoginProgramSetup): LoginProgram => {
  const key = JSON.stringify([setup.exec, setup.kubeconfig.user.folder, setup.kubeconfig.cluster])
  const program = programs.get(key) ?? new LoginProgram(setup)
  programs.set(key, program)
  return program
}
