// The key rebuildLogin: a second login, whose secrets only a rebuild reads.
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { loadConfig } from '../../../src/config/load.ts'
import { resolveClusterSettings } from '../../../src/config/resolve-cluster.ts'
import { createTestFolder } from '../../helpers/temp-folder.ts'

const USUAL =
  'kafka: { bootstrap: [a:1], tls: {}, sasl: { mechanism: scram-sha-512, username: kdr, password: { env: OWN } } }'
const ADMIN = 'rebuildLogin: { sasl: { mechanism: plain, username: admin, password: { env: ADMIN } } }'

const resolve = (lines: readonly string[], env: Record<string, string>) => {
  const cwd = createTestFolder('config')
  const keys = ['platform: { process: { state: s.json } }', ...lines]
  writeFileSync(join(cwd, 'kdr.yaml'), `clusters:\n  prod:\n${keys.map((key) => `    ${key}\n`).join('')}`)
  const request = { file: undefined, env, cwd, registerSecrets: () => {} }
  return resolveClusterSettings(loadConfig(request), 'prod', request)
}

it('the secrets of rebuildLogin, a separate login for rebuilding a cluster, are required only when that login is used', () => {
  const settings = resolve([USUAL, ADMIN], { OWN: 'own-secret' })
  expect(settings.sasl).toMatchObject({ username: 'kdr' })
  expect(settings.withRebuildLogin).toThrow(/rebuildLogin\.sasl\.password.*\$ADMIN/)
})

it("switching to the separate login for a rebuild (rebuildLogin) keeps the addresses, the TLS settings and the SCRAM password of kdr's usual user", () => {
  const settings = resolve([USUAL, ADMIN], { OWN: 'own-secret', ADMIN: 'admin-secret' }).withRebuildLogin?.()
  expect(settings).toMatchObject({ bootstrap: ['a:1'], tls: { ca: null }, sasl: { username: 'admin' } })
  expect(settings?.scramPassword?.('kdr')).toMatchObject({ value: 'own-secret' })
})

it.each([
  [[USUAL, 'rebuildLogin: { bootstrap: [a:2] }'], 'has no login'],
  [[USUAL, 'rebuildLogin: { user: admin }'], 'needs platform.kubernetes'],
  [['kafka: { commandConfig: client.properties }', ADMIN], 'cannot use the TLS settings of kafka.commandConfig'],
])('rejects the rebuildLogin in %s', (lines, message) => {
  expect(() => resolve(lines, {})).toThrow(message)
})
