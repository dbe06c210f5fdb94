// Names the settings of a running broker that can explain why it refuses kdr's connection. The hint of a failed
// connection assumes that kdr's own settings are wrong, but the change may have been on the broker.
import { advise, kdr, type Message, spellCommands } from '../../model/advice.ts'
import { isKnownAs, valueForDisplay } from '../../model/known.ts'
import { findBrokerNode, type Survey } from '../../model/survey.ts'

/** The settings of a broker, by the reason why a connection to it has failed. */
const SETTINGS_BY_SYMPTOM: readonly (readonly [RegExp, string])[] = [
  [/its certificate is for/, 'the certificate in ssl.keystore.location, and advertised.listeners'],
  [/its certificate/, 'the certificate in ssl.keystore.location'],
  [/a client certificate/, 'ssl.client.auth, ssl.truststore.location and ssl.cipher.suites'],
  [/neither TLS/, 'ssl.enabled.protocols and ssl.protocol'],
  [/requires TLS|has no TLS/, 'listeners and listener.security.protocol.map'],
  [/SASL|mechanism/, 'listener.security.protocol.map and sasl.enabled.mechanisms'],
]

/** Extends the hint of a failed connection. It stays as it is if no running broker has refused kdr for such a reason. */
export const addListenerSuspects = (hint: Message, survey: Survey): Message => {
  const [suspect] = valueForDisplay(survey.brokers, []).flatMap(({ id, reachable }) => {
    const node = findBrokerNode(survey, id)
    if (reachable.known || node === undefined || !isKnownAs(node.state, 'running')) return []
    const settings = SETTINGS_BY_SYMPTOM.find(([pattern]) => pattern.test(reachable.why))?.[1]
    return settings === undefined ? [] : [{ id, settings }]
  })
  if (suspect === undefined) return hint
  const stop = spellCommands(hint).endsWith('.') ? '' : '.'
  return advise`${hint}${stop} If clients fail too, check ${suspect.settings} of broker ${suspect.id}. It reads a corrected
    file only at a restart: ${kdr('recover', 'single-broker', '--broker', suspect.id)}`
}
