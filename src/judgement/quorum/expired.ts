// Judges KRaft controllers whose certificates have expired. A controller loads a renewed one only when it starts.
import { isKnownFalse, valueForDisplay } from '../../model/known.ts'
import { type ClusterNode, isNodeDown } from '../../model/node.ts'
import { findBrokerById, type Survey } from '../../model/survey.ts'
import { getKraftView, listBrokersOnNodes } from '../survey-views.ts'

export const RENEW_CERTIFICATES_ADVICE = 'renew the certificates of all listeners on every node'

/** Says that no broker reaches the controllers because of their certificates, or returns null. */
export const describeExpiredControllers = (now: Survey): string | null => {
  const error = getKraftView(now)?.expiredCertificate
  return error === undefined
    ? null
    : `the certificates of the controllers have expired, so that every broker is fenced: ${error}`
}

/** Whether the quorum is lost, and this node's broker itself answers that no broker serves. Its stop takes nothing away. */
export const isFencedWithoutQuorum = (now: Survey, name: string): boolean => {
  const view = getKraftView(now)
  const isFenced = (id: number) => findBrokerById(now, id)?.uninformed === true
  return view !== null && isKnownFalse(view.quorum) && listBrokersOnNodes(now, [name]).some(isFenced)
}

/** Whether the controller runs, and serves no client. A combined node that does not answer is starting already. */
export const needsRestartForCertificate = (now: Survey, node: ClusterNode): boolean =>
  node.roles.includes('controller') &&
  !isNodeDown(node) &&
  (!node.roles.includes('broker') || isFencedWithoutQuorum(now, node.name))

/** Lists the controllers that must start again to load a renewed certificate. */
export const listExpiredControllers = (now: Survey): readonly string[] =>
  describeExpiredControllers(now) === null
    ? []
    : valueForDisplay(now.members, []).flatMap((node) => (needsRestartForCertificate(now, node) ? [node.name] : []))
