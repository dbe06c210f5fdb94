// Platform permissions: one without an answer is unknown, not missing, and kdr demands none that it can spare.
import { expect, it } from 'vitest'
import { checkPlatformPermissions } from '../../../../src/cli/commands/doctor/permissions.ts'
import { type Known, known, unknown } from '../../../../src/model/known.ts'
import { requireJobPermissions } from '../../../../src/operations/permissions.ts'
import type { World } from '../../../../src/operations/world.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'

const asked = (...allowed: readonly Known<boolean>[]) => {
  const permissions = async (scope: string) =>
    scope === 'everything'
      ? allowed.map((each, at) => ({ verb: 'get', resource: `kind${at}`, namespace: 'kafka', allowed: each }))
      : []
  return checkPlatformPermissions({ ports: { platform: { permissions } } } as unknown as World, NO_ABORT)
}
const silent = unknown<boolean>('connect ECONNREFUSED', 'the API server')

it('reports the RBAC permissions as unknown, and prints no Role, if the API server does not answer', async () => {
  const [finding] = await asked(silent, silent)
  expect(finding).toMatchObject({ result: 'UNKNOWN', detail: 'could not ask: connect ECONNREFUSED' })
  expect(finding?.fix).not.toContain('kind: Role')
})

it('the RBAC check lists denied permissions separately from those for which the API server gave no answer', async () => {
  const [finding] = await asked(known(false, 'review'), silent, known(true, 'review'))
  expect(finding).toMatchObject({ result: 'FAIL', detail: 'missing: get kind0; no answer for: get kind1' })
  expect(finding?.fix).toContain('kind: Role')
})

it('kdr runs Kubernetes Jobs even without the permission to list Jobs, which an earlier deploy/rbac-workers.yaml did not grant', async () => {
  const without = (refused: string) => ({
    permissions: async () =>
      ['create', 'get', 'list', 'delete'].map((verb) => ({
        verb,
        resource: 'jobs.batch',
        namespace: 'kafka',
        allowed: known(verb !== refused, 'review'),
      })),
  })
  await requireJobPermissions('prod', without('list'), NO_ABORT)
  await expect(requireJobPermissions('prod', without('create'), NO_ABORT)).rejects.toMatchObject({
    code: 'permission-missing',
    exit: 'refused',
  })
})
