// Removes the lines that kdr itself has provoked from a server's log: those about its test topics, and its denials and
// failed logins. kdr asks for more than some logins may read. A denial names no client, so kdr goes by the principal,
// the request and the resource.
import { CANARY_TOPIC_PREFIX } from '../model/partitions.ts'
import type { SurveyContext } from './requests.ts'

const DENIAL_PATTERN = /Principal = (.{1,500}?) is Denied .{1,200}? on resource = (\S+) for request = (\w+)/
/** The topics and groups with which kdr probes a cluster. */
const OWN_RESOURCE_PATTERN = /:__kdr_|kdr-doctor/
/** kdr sends these only for its probes, or after it has checked its permissions. An application may share its login. */
const APPLICATION_REQUEST_PATTERN = /^(?:Produce|JoinGroup|SyncGroup|\w*Heartbeat)$/
/** Tools send these, and applications rarely. */
const INSPECTION_PATTERN = /Describe|^List(?!Offsets)/
const FAILED_LOGIN_PATTERN = /\[SocketServer [^\]]*\] Failed (?:re-)?authentication/

const parseDenial = (line: string) => {
  const [, principal, resource = '', request = ''] = (line.includes(' is Denied ') && DENIAL_PATTERN.exec(line)) || []
  return principal === undefined ? null : { principal, request, isProbe: OWN_RESOURCE_PATTERN.test(resource) }
}

/** The brokers may keep only a part of a certificate's subject, and change its case. */
const hasName = (principal: string, name: string): boolean =>
  principal
    .toLowerCase()
    .split(/[:,]/)
    .some((part) => [part, part.replace(/^cn=/, '')].includes(name.toLowerCase()))

/** Unless this server has accepted kdr's login (`isAccepted`), any failed login there may be kdr's. */
export const omitProvokedLines = (
  { settings }: Pick<SurveyContext, 'settings'>,
  lines: readonly string[],
  isAccepted: boolean,
): readonly string[] => {
  const name = settings.getLoginName?.() ?? null
  const denials = lines.map(parseDenial)
  const isKdr = ({ principal, request, isProbe }: NonNullable<(typeof denials)[number]>): boolean =>
    isProbe || (name === null ? INSPECTION_PATTERN.test(request) : hasName(principal, name))
  const ownPrincipals = new Set(denials.flatMap((denial) => (denial && isKdr(denial) ? denial.principal : [])))
  return lines.filter((line, at) => {
    const denial = denials[at]
    if (line.includes(CANARY_TOPIC_PREFIX)) return false
    if (!denial) return !FAILED_LOGIN_PATTERN.test(line) || (isAccepted && !line.includes('listenerType=CONTROLLER'))
    return !ownPrincipals.has(denial.principal) || (!denial.isProbe && APPLICATION_REQUEST_PATTERN.test(denial.request))
  })
}
