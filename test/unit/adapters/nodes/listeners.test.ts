import { describe, expect, it } from 'vitest'
import { findPortProtocol, listBrokerListeners } from '../../../../src/adapters/nodes/environment.ts'
import { createListenerChoice } from '../../../../src/adapters/nodes/listeners.ts'

const ENV = new Map([
  ['KAFKA_ADVERTISED_LISTENERS', 'HOST://localhost:1,PLAINTEXT://k:2,SSL://k:3,users://k:4,ODD://k:5'],
  ['KAFKA_LISTENER_SECURITY_PROTOCOL_MAP', 'HOST:PLAINTEXT, users : sasl_ssl'],
  ['KAFKA_INTER_BROKER_LISTENER_NAME', 'SSL'],
])
const LISTENERS = listBrokerListeners(ENV, 'k')
const NO_LOGIN = { tls: null, sasl: null, bootstrap: [] }

const probe = async (listeners: typeof LISTENERS, answering: string | null) => {
  const choice = createListenerChoice(NO_LOGIN)
  const tried: string[] = []
  choice.sort('k', listeners)
  const changed = await choice.probe(async (addresses) => {
    tried.push(...addresses)
    return addresses.some((address) => address === answering)
  })
  return { tried, changed, first: choice.sort('k', listeners)[0] }
}

describe("choosing a broker's listener", () => {
  it.each([
    ['no TLS and no SASL', {}, 'k:2'],
    ['TLS', { tls: {} }, 'k:3'],
    ['TLS and SASL', { tls: {}, sasl: {} }, 'k:4'],
    ['a login that matches no known protocol', { sasl: {} }, 'k:5'],
    ['a configured bootstrap address (for printed commands)', { tls: {}, bootstrap: ['k:3'] }, 'k:2'],
  ])('picks the matching listener with %s', (_, access, first) => {
    expect(createListenerChoice({ ...NO_LOGIN, ...access }).sort('k', LISTENERS)[0]).toBe(first)
  })

  it('skips a listener that kdr has no route to', () => {
    expect(createListenerChoice().sort('k', LISTENERS, ({ name }) => name !== 'HOST')[0]).toBe('localhost:1')
  })

  it('falls back to the next suitable listener if the first does not respond', async () => {
    expect(await probe(LISTENERS, 'k:5')).toEqual({ tried: ['k:2', 'localhost:1', 'k:5'], changed: true, first: 'k:5' })
  })

  it('keeps the preferred listener if it responds, or if no listener responds', async () => {
    expect(await probe(LISTENERS, 'k:2')).toEqual({ tried: ['k:2'], changed: false, first: 'k:2' })
    expect(await probe(LISTENERS, null)).toMatchObject({ changed: false, first: 'k:2' })
  })

  it('makes no test connection if only one listener is suitable', async () => {
    expect(await probe(LISTENERS.slice(0, 3), null)).toEqual({ tried: [], changed: false, first: 'k:2' })
  })

  it('finds the security protocol of a container port', () => {
    expect([3, 4, 5, 6].map((port) => findPortProtocol(ENV, port))).toEqual(['SSL', 'SASL_SSL', null, null])
  })
})
