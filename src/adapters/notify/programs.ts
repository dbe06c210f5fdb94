// Calls people through a program of this machine: sendmail, or a command of the operator's own that reads the message as JSON.
import { KdrError, TransientError } from '../../errors.ts'
import type { Page } from '../../model/escalation.ts'
import { subjectOf, textOf } from './services.ts'

/** Where sendmail is if it is not in the PATH of a service. */
const SYSTEM = ['/usr/sbin', '/usr/lib']

/** The exit code with which a program asks for a retry (sysexits.h). */
const EX_TEMPFAIL = 75

const run = async (file: string, args: readonly string[], input: string, signal: AbortSignal): Promise<void> => {
  const { execa } = await import('execa')
  const env = { PATH: [process.env['PATH'], ...SYSTEM].filter(Boolean).join(':') }
  const { failed, exitCode, code, stderr } = await execa(file, args, { input, env, reject: false, cancelSignal: signal, forceKillAfterDelay: 1000 })
  if (!failed) return
  signal.throwIfAborted()
  const why =
    code === 'ENOENT' ? 'there is no such program' : `it ended with ${exitCode ?? code}${stderr.trim() === '' ? '' : `: ${stderr.trim().slice(0, 300)}`}`
  throw new (exitCode === EX_TEMPFAIL ? TransientError : KdrError)(`${file}: ${why}`, { code: 'page-failed' })
}

/** A header has one line; other letters than ASCII are encoded (RFC 2047). */
const header = (text: string): string => {
  const line = text.replaceAll(/[\r\n\t]+/g, ' ')
  if (/^[ -~]*$/.test(line)) return line
  const words = line.match(/.{1,12}/gu) ?? []
  return words.map((word) => `=?UTF-8?B?${Buffer.from(word).toString('base64')}?=`).join('\r\n ')
}

export const sendMail = (to: readonly string[], page: Page, signal: AbortSignal): Promise<void> => {
  const text = Buffer.from(`${textOf(page)}\n`)
    .toString('base64')
    .replaceAll(/.{76}/g, '$&\r\n')
  const lines = [
    `To: ${to.join(', ')}`,
    `Subject: ${header(subjectOf(page))}`,
    'Auto-Submitted: auto-generated',
    'MIME-Version: 1.0',
    'Content-Type: text/plain; charset=utf-8',
    'Content-Transfer-Encoding: base64',
    '',
    text,
  ]
  return run('sendmail', ['-i', '--', ...to], `${lines.join('\r\n')}\r\n`, signal)
}

export const runCommand = ([file = '', ...args]: readonly string[], page: Page, signal: AbortSignal): Promise<void> =>
  run(file, args, `${JSON.stringify(page)}\n`, signal)
