// A complete loss on Kafka's own authorizer, where kdr's usual login `java` has ACLs and is no super user.
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { buildLoadModeConfigs } from '../../src/backup/restore/topic-configs.ts'
import { buildProtectBackupName } from '../../src/backup/store/store-lock.ts'
import { toFenceMarker } from '../../src/model/fence-acls.ts'
import { LOGIN_PASSWORD } from '../lab/secured-node.ts'
import { expectExit, flattenOutput } from '../real/kdr-run.ts'
import { AUTHORIZER, startLosableNode } from '../real/live-clients/losable-node.ts'
import { RECOVER } from '../real/live-clients/outage.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'
import { parseAcl } from '../simulated/authorizer.ts'

const OWN_ACLS = ['CLUSTER', 'TOPIC *', 'GROUP *', 'TRANSACTIONAL_ID *'].map((on) =>
  parseAcl(`ALLOW User:java ALL ${on}`),
)

const toLogin = (username: string, env: string) => ({ sasl: { mechanism: 'plain', username, password: { env } } })

it('kdr warns if its own login would be lost together with the cluster, and rebuilds the cluster with a second login (the setting rebuildLogin)', {
  timeout: 1_800_000,
}, async () => {
  const node = await startLosableNode([AUTHORIZER, 'super.users=User:ANONYMOUS;User:rdkafka'])
  const settings = JSON.parse(readFileSync(node.config, 'utf8'))
  const configure = (keys: object) => {
    Object.assign(settings.clusters.prod, keys)
    writeFileSync(node.config, JSON.stringify(settings))
  }
  const kdr = (...args: readonly string[]) => node.kdr(args, { env: { OWN: LOGIN_PASSWORD } })
  const kdrWithKit = (...args: readonly string[]) =>
    node.kdr(args, { env: { OWN: LOGIN_PASSWORD, ADMIN: LOGIN_PASSWORD } })
  const readLoginFinding = async (run: typeof kdr, exit = 0) => {
    const { findings } = JSON.parse(expectExit(await run('doctor', '--output', 'json'), exit).out)
    return findings.find(({ id }: { readonly id: string }) => id === 'loss-login')
  }

  await node.kafka.createAcls(OWN_ACLS, newDeadline())
  await node.kafka.createTopics([{ name: 'orders', partitions: 1, replicationFactor: 1, configs: {} }], newDeadline())
  await node.fill('orders', 'seq 100')
  configure({ kafka: { bootstrap: [node.appAddress], ...toLogin('java', 'OWN') } })
  expectExit(await kdr('backup', 'create'), 0)
  expect(await readLoginFinding(kdr, 1)).toMatchObject({ result: 'FAIL', detail: expect.stringContaining('its ACLs') })
  expect((await kdr('readiness', '-v')).out).toMatch(/^HIGH +Login for a complete loss/m)

  // Only a store that kdr protect uses gets read leases.
  const { store } = settings.backup
  writeFileSync(join(store, `${buildProtectBackupName('incremental', 0)}.tar.gz.partial`), '')
  await node.lose()
  const flags = [...RECOVER.slice(2), '--rate', '5MB']
  const refused = await kdr('recover', 'complete-loss', ...flags)
  expect(refused.code).not.toBe(0)
  expect(flattenOutput(refused)).toMatch(
    /the brokers refuse kdr.* no ACL allows User:java .* refused kdr for 2 min.* rebuildLogin/,
  )
  expect(readdirSync(join(store, 'reading'))).not.toEqual([])

  configure({ rebuildLogin: toLogin('rdkafka', 'ADMIN') })
  expect(flattenOutput(expectExit(await kdrWithKit('runs', 'resume', '--rate', '6MB'), 2))).toContain(
    'began with --rate 5MB',
  )
  expectExit(await kdrWithKit('runs', 'resume', ...flags), 0)
  expect(await node.readNumbers('orders')).toHaveLength(100)
  expect(readdirSync(join(store, 'reading'))).toEqual([])

  // The usual login works again, and needs no secret of the rebuild.
  expectExit(await kdr('backup', 'create'), 0)
  expect(await readLoginFinding(kdrWithKit)).toMatchObject({ result: 'PASS' })
  const diagnose = async () => JSON.parse(expectExit(await kdr('diagnose', '--output', 'json'), 0).out)
  expect(await diagnose()).toMatchObject({ verdict: 'healthy', unfinishedRestore: null })

  // That login also sees an unfinished restore, although the fence hides a topic from it.
  const configs = buildLoadModeConfigs({}, 0, null)
  await node.kafka.createTopics([{ name: 'loading', partitions: 1, replicationFactor: 1, configs }], newDeadline())
  const denial = parseAcl('DENY User:* ALL TOPIC orders')
  await node.kafka.createAcls([toFenceMarker(denial), denial], newDeadline())
  await waitUntil(
    'the topic is hidden',
    async () => (await node.logIn('java').topics(['orders'], newDeadline())).missing.length > 0,
  )
  expect(await diagnose()).toMatchObject({
    verdict: 'at-risk',
    unfinishedRestore: { loadingTopics: ['loading'], fencedTopics: ['orders'] },
  })
})
