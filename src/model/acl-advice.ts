// Advice for permissions that kdr lacks on Kafka. An ACL for the anonymous or the wildcard principal holds for every
// client, so kdr never advises one: it asks for a login of its own.

/** The principal of every client that has no login. */
export const ANONYMOUS_PRINCIPAL = 'User:ANONYMOUS'

/** Whether an ACL for this principal would also hold for other clients than kdr. */
export const isSharedPrincipal = (principal: string | null): boolean =>
  principal === ANONYMOUS_PRINCIPAL || principal === 'User:*'

/** How to log in, and why an ACL is no way around that. */
export const adviseLogin = (platform: string): string =>
  'give kdr a login: add --command-config client.properties' +
  `${platform === 'kubernetes' ? ' or --kafka-user NAME' : ''}, or set kafka.sasl or kafka.tls in the configuration. ` +
  `Do not grant the permissions to ${ANONYMOUS_PRINCIPAL}: every client without a login would get them, ` +
  'and Alter on the cluster lets a client change all ACLs'
