// Who can read a trial copy on Kafka's own authorizer, and what a backup does beside a fence. The login `java` is that
// of kdr or of its backups, and `rdkafka` that of a client. Neither is a super user.
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { toFenceMarker } from '../../src/model/fence-acls.ts'
import { requireKnown } from '../contract/subject.ts'
import { LOGIN_PASSWORD } from '../lab/secured-node.ts'
import { createSandbox } from '../real/harness.ts'
import { expectExit, flattenOutput } from '../real/kdr-run.ts'
import { AUTHORIZER, startLosableNode } from '../real/live-clients/losable-node.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'
import { parseAcl } from '../simulated/authorizer.ts'

const TRIAL = 'backup restore latest all --topic payroll --topic-prefix trial. --no-groups --allow change'
const BACKUP_ACLS = ['ALLOW User:java ALL CLUSTER', 'ALLOW User:java ALL GROUP *', 'ALLOW User:java READ TOPIC payroll']

/** Starts a broker with the topic `payroll`. kdr knows only its address, and so cannot read its settings file. */
const openPayroll = async (settings: readonly string[]) => {
  const node = await startLosableNode([AUTHORIZER, 'auto.create.topics.enable=false', ...settings])
  const { kafka, folder } = node
  const sandbox = createSandbox()
  writeFileSync(join(folder, 'password'), LOGIN_PASSWORD)
  const sasl = { mechanism: 'plain', username: 'java', password: { file: join(folder, 'password') } }
  const clusters = {
    super: { kafka: { bootstrap: [node.address] } },
    java: { kafka: { bootstrap: [node.appAddress], sasl } },
  }
  const config = join(folder, 'plain.yaml')
  writeFileSync(config, JSON.stringify({ clusters, backup: JSON.parse(readFileSync(node.config, 'utf8')).backup }))

  const countAcls = async () => requireKnown(await kafka.acls(newDeadline())).length
  const change = async (how: 'createAcls' | 'deleteAcls', acls: Parameters<typeof kafka.createAcls>[0]) => {
    const expected = (await countAcls()) + (how === 'createAcls' ? acls.length : -acls.length)
    await kafka[how](acls, newDeadline())
    await waitUntil('the broker has the ACLs', async () => (await countAcls()) === expected)
  }
  const create = async (name: string) => {
    await kafka.createTopics([{ name, partitions: 1, replicationFactor: 1, configs: {} }], newDeadline())
    await node.fill(name, 'seq 100')
  }
  await create('payroll')
  const client = node.logIn('rdkafka')
  return {
    node,
    create,
    change,
    clear: sandbox.clear,
    grant: (...acls: readonly string[]) => change('createAcls', acls.map(parseAcl)),
    revoke: (...acls: readonly string[]) => change('deleteAcls', acls.map(parseAcl)),
    kdr: (login: keyof typeof clusters, command: string) =>
      sandbox.kdr([...command.split(' '), '--config', config, '--cluster', login, '--timeout', '60s']),
    mayClientRead: async (topic: string) =>
      [...(await client.authorizedOperations([topic], [], newDeadline())).topics.values()].some((may) =>
        requireKnown(may).has('READ'),
      ),
    dropCopy: async () => {
      await kafka.deleteTopics(['trial.payroll'], newDeadline())
      await waitUntil(
        'the copy is gone',
        async () => (await kafka.topics(['trial.payroll'], newDeadline())).topics.length === 0,
      )
    },
  }
}

it.for([
  ['unset', 'super'],
  ['true', 'super'],
  ['false', 'super'],
  ['true', 'java'],
] as const)(
  'a trial restore works twice and lets no client in, with allow.everyone.if.no.acl.found %s, for the login %s',
  async ([value, login], { onTestFinished }) => {
    const cluster = await openPayroll(value === 'unset' ? [] : [`allow.everyone.if.no.acl.found=${value}`])
    onTestFinished(cluster.clear)
    const { node, kdr, grant, revoke, mayClientRead, dropCopy } = cluster
    const tryRestore = async (records: number) => {
      expectExit(await kdr('super', 'backup create'), 0)
      expectExit(await kdr(login, TRIAL), 0)
      expect([(await node.readNumbers('trial.payroll')).length, await mayClientRead('trial.payroll')]).toEqual([
        records,
        false,
      ])
      await dropCopy()
    }
    await grant(...BACKUP_ACLS, 'ALLOW User:rdkafka READ TOPIC payroll')
    await tryRestore(100)
    await revoke('ALLOW User:rdkafka READ TOPIC payroll')
    await node.fill('payroll', 'seq 20')
    await tryRestore(120)

    await grant('ALLOW User:rdkafka READ TOPIC trial.*')
    expect(flattenOutput(expectExit(await kdr(login, TRIAL), 5))).toContain('ALLOW User:rdkafka READ on TOPIC trial.*')
  },
)

it('a copy that would lock out kdr is refused, and a backup takes a fenced topic for a loading one', async ({
  onTestFinished,
}) => {
  const { node, kdr, grant, revoke, change, create, clear } = await openPayroll([])
  onTestFinished(clear)
  await create('orders')
  await grant(...BACKUP_ACLS, 'ALLOW User:java ALL TOPIC *')
  expectExit(await kdr('java', 'backup create'), 0)

  const denial = 'DENY User:* ALL TOPIC payroll'
  await grant(denial)
  expect(flattenOutput(expectExit(await kdr('java', TRIAL), 5))).toContain('would lock out kdr itself')
  expect((await node.kafka.topics(['trial.payroll'], newDeadline())).topics).toEqual([])

  await change('createAcls', [toFenceMarker(parseAcl(denial))])
  await node.fill('orders', 'seq 20')
  const fenced = flattenOutput(expectExit(await kdr('java', 'backup create --incremental'), 20))
  expect(fenced).toContain('a restore has not finished loading the topic payroll')
  await revoke(denial)
  expectExit(await kdr('java', 'backup create --incremental'), 0)
})
