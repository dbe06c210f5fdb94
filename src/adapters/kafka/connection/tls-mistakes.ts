// When no broker answers, this file finds out whether kdr's own TLS settings are the cause, and which one to change.
import { once } from 'node:events'
import { hasCode, KdrError } from '../../../errors.ts'
import { systemClock } from '../../system/clock.ts'
import { adviseOnTls, connectTls, explainTlsError, HAS_NO_TLS, NEEDS_TLS, type TlsMistake } from '../../system/tls.ts'
import { BrokerLink, type LinkSettings } from './link.ts'
import { clientClosedError, type EndpointFailure, parseBrokerEndpoint, toConnectionError } from './socket.ts'

/**
 * How long kdr waits for a TLS alert after the handshake. With TLS 1.3, a server refuses a client's certificate only
 * then.
 */
const ALERT_WAIT_MS = 500

/**
 * Makes a TLS handshake, and returns whether it succeeded and which mistake it shows. It sends nothing afterwards,
 * because the server's alert is lost if the server closes with unread data.
 */
const probeHandshake = async (endpoint: string, { dial, tls }: LinkSettings, signal: AbortSignal) => {
  const { host, port } = parseBrokerEndpoint(endpoint)
  const stream = dial(host, port)
  const secure = connectTls(stream, host, tls ?? {})
  secure.on('error', () => {}).resume()
  stream.once('close', () => secure.destroy(clientClosedError()))
  let shookHands = false
  try {
    await once(secure, 'secureConnect', { signal })
    shookHands = true
    await once(secure, 'close', { signal: AbortSignal.any([signal, systemClock.deadline(ALERT_WAIT_MS)]) })
    return { shookHands, mistake: null }
  } catch (error) {
    return { shookHands, mistake: explainTlsError(error) }
  } finally {
    secure.destroy()
    stream.destroy()
  }
}

/**
 * Finds out why an endpoint has hung up. A listener without TLS hangs up on a handshake, but so does a proxy in front
 * of a dead broker. To tell them apart, kdr asks for ApiVersions without TLS and without a login.
 */
const probeHangUp = async (
  endpoint: string,
  settings: LinkSettings,
  signal: AbortSignal,
): Promise<TlsMistake | null> => {
  const timeout = AbortSignal.any([signal, systemClock.deadline(settings.requestTimeout)])
  const { shookHands, mistake } = await probeHandshake(endpoint, settings, timeout)
  if (shookHands || mistake !== null) return mistake
  const plain = new BrokerLink(endpoint, { ...settings, tls: null, sasl: null })
  try {
    await plain.versions(timeout)
    return HAS_NO_TLS
  } finally {
    plain.destroy(clientClosedError())
  }
}

const getCause = ({ error }: EndpointFailure): unknown => (error instanceof KdrError ? error.cause : undefined)

/** Returns whether the endpoint has accepted the connection, and then closed it. */
const isHangUp = (failure: EndpointFailure): boolean =>
  hasCode(failure.error, 'broker-refused') && !hasCode(getCause(failure), 'ECONNREFUSED')

/** Returns the mistake that the error itself shows, without a probe. */
const findMistake = (failure: EndpointFailure): TlsMistake | null =>
  hasCode(getCause(failure), NEEDS_TLS.kind) ? NEEDS_TLS : explainTlsError(getCause(failure))

/**
 * Returns a function that adds advice about TLS to connection failures. It probes only one endpoint, and only once, so
 * that later failures in an outage are not delayed.
 */
export const createTlsAdviser = (settings: LinkSettings) => {
  let probe: { readonly by: string; readonly mistake: Promise<TlsMistake | null> } | undefined
  return async (failures: readonly EndpointFailure[], signal: AbortSignal): Promise<readonly EndpointFailure[]> => {
    const { tls, tlsNames } = settings
    if (tlsNames === undefined) return failures

    const hungUp = tls === null ? undefined : failures.find(isHangUp)
    if (hungUp !== undefined)
      probe ??= { by: hungUp.by, mistake: probeHangUp(hungUp.by, settings, signal).catch(() => null) }
    const probedMistake = hungUp === undefined ? null : await probe?.mistake
    signal.throwIfAborted()

    return failures.map((failure) => {
      const { by, error } = failure
      const mistake = findMistake(failure) ?? (by === probe?.by && isHangUp(failure) ? probedMistake : null)
      if (mistake === null || mistake === undefined) return failure
      const { code } = toConnectionError(by, error)
      return { by, error: new KdrError(`${by}: ${mistake.why}`, { code, hint: adviseOnTls(mistake, tlsNames, tls) }) }
    })
  }
}
