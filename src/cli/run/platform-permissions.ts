// Asks the platform for kdr's permissions before a recovery begins, so that it does not stop half done for a missing one.

import { KdrError } from '../../errors.ts'
import { missingOf, missingRole } from '../../judgement/plans/permissions.ts'
import { examined } from '../../model/evidence.ts'
import { isKnownFalse } from '../../model/known.ts'
import type { Need, Permission } from '../../ports/platform.ts'
import type { JobRunner } from '../../ports/workers.ts'
import { type Finding, finding, passOn } from '../commands/doctor/machine.ts'
import type { World } from '../wiring/open-world.ts'

/** `delete pods, patch statefulsets.apps/scale`, with all verbs of a resource together. */
const words = (permissions: readonly Permission[]): string => {
  const verbs = new Map<string, string[]>()
  for (const { verb, resource } of permissions) verbs.set(resource, [...(verbs.get(resource) ?? []), verb])
  return [...verbs].map(([resource, all]) => `${all.join('+')} ${resource}`).join(', ')
}

/** The refused permissions, then those that the platform gave no answer for. */
export const lackWords = (permissions: readonly Permission[]): string => {
  const refused = permissions.filter(({ allowed }) => isKnownFalse(allowed))
  const unsaid = permissions.filter(({ allowed }) => !allowed.known)
  return [...(refused.length > 0 ? [`missing: ${words(refused)}`] : []), ...(unsaid.length > 0 ? [`no answer for: ${words(unsaid)}`] : [])].join('; ')
}

/**
 * The permissions inside the namespace. Those outside (Kubernetes nodes, volumes) only let kdr see more; without them it reports
 * what it could not see.
 */
const required = (permissions: readonly Permission[]): readonly Permission[] => permissions.filter(({ namespace }) => namespace !== null)

/** Throws where the platform answered no question: a list of verbs would mislead. */
const demandAnswer = (name: string, missing: readonly Permission[]): void => {
  const [first] = missing
  if (first === undefined || first.allowed.known || missing.some(({ allowed }) => allowed.known)) return
  throw new KdrError(`kdr could not check its permissions on ${name}: ${first.allowed.why}`, {
    code: 'permission-unknown',
    exit: 'unknown',
    hint: 'kdr doctor',
  })
}

/** Throws `permission-missing` (exit refused) with every verb that this recovery needs and kdr lacks. */
export const demandPermissions = async ({ name, ports }: World, need: Need, signal: AbortSignal): Promise<void> => {
  const missing = required(missingOf(await ports.platform.permissions(need, signal)))
  if (missing.length === 0) return
  demandAnswer(name, missing)
  const refused = missing.every(({ allowed }) => isKnownFalse(allowed))
  throw new KdrError(`a recovery of ${name} needs permissions that kdr ${refused ? 'does not have' : 'may not have'}: ${words(missing)}`, {
    code: 'permission-missing',
    exit: 'refused',
    hint: 'kdr doctor prints the missing Role; diagnose, show and recover --dry-run work without it',
  })
}

/** Whether Jobs of kdr run without these permissions: listing Jobs only names those that other machines have started. */
export const canSpare = (missing: readonly Permission[]): boolean => missing.every(({ verb, resource }) => verb === 'list' && resource === 'jobs.batch')

/** Throws `permission-missing` (exit refused) with the Role that grants what Jobs of kdr need. */
export const demandWorkers = async (cluster: string, jobs: Pick<JobRunner, 'permissions'>, signal: AbortSignal): Promise<void> => {
  const missing = missingOf(await jobs.permissions(signal))
  if (canSpare(missing)) return
  demandAnswer(cluster, missing)
  const lines = [`kdr may not run Jobs beside ${cluster}: ${lackWords(missing)}`, 'This Role grants it:', ...missingRole(missing).trimEnd().split('\n')]
  throw new KdrError(lines.join('\n'), {
    code: 'permission-missing',
    exit: 'refused',
    hint: 'ask an administrator to apply it and to bind it: kubectl create rolebinding kdr-missing --role=kdr-missing --user=NAME',
    lines,
  })
}

/** Empty if the platform needs no permissions. */
export const permissionFindings = async ({ ports }: World, signal: AbortSignal): Promise<readonly Finding[]> => {
  const all = await ports.platform.permissions('everything', signal)
  if (all.length === 0) return []
  const title = 'Permissions on the platform'
  const [first] = all
  if (first?.allowed.known === false && all.every(({ allowed }) => !allowed.known))
    return [
      finding(
        'platform-permission',
        title,
        true,
        'UNKNOWN',
        `could not ask: ${first.allowed.why}`,
        'check that the API server answers, then run kdr doctor again',
      ),
    ]
  const missing = missingOf(all)
  const must = required(missing)
  if (missing.length === 0)
    return [
      finding('platform-permission', title, true, passOn(examined(all.length, 'permission')), `kdr has all ${all.length} permissions that a recovery needs`),
    ]
  const result = must.some(({ allowed }) => isKnownFalse(allowed)) ? 'FAIL' : 'UNKNOWN'
  const fix = `ask an administrator to apply this Role and to bind it to kdr's account (kubectl create rolebinding kdr-missing --role=kdr-missing --user=…, or --serviceaccount=…):\n${missingRole(missing)}`
  return [finding('platform-permission', title, must.length > 0, result, lackWords(missing), fix)]
}
