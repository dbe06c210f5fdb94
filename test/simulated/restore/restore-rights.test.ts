// A restore without all permissions: kdr refuses it before it creates anything, and names each missing permission with
// its command.

import { describe, expect, it } from 'vitest'
import type { SimAuthorizer } from '../../../src/adapters/simulated/cluster.ts'
import { withCommandConfig } from '../../../src/cli/wiring/compose-world.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { unknown } from '../../../src/model/known.ts'
import type { KafkaRestoreReader } from '../../../src/ports/kafka-backup.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { expectPastableEnding } from '../../helpers/pasted-commands.ts'
import { composeRun, openSimulation } from '../harness.ts'
import {
  backUpSimulation,
  composeRestore,
  openSourceCluster,
  produceSampleRecords,
  SOURCE_TOPICS,
} from '../restore-setup.ts'

const ACLS = [
  {
    resourceType: 'TOPIC',
    resourceName: 'orders',
    patternType: 'LITERAL',
    principal: 'User:a',
    host: '*',
    operation: 'READ',
    permission: 'ALLOW',
  },
  {
    resourceType: 'TOPIC',
    resourceName: 'orders',
    patternType: 'LITERAL',
    principal: 'User:a',
    host: '10.0.0.1',
    operation: 'READ',
    permission: 'DENY',
  },
]
const QUOTA = { entity: [{ type: 'user', name: 'a' }], values: { producer_byte_rate: 1 } }

const backedUp = async () => {
  const store = createMemoryStore()
  const first = await openSourceCluster()
  return { store, first, name: await backUpSimulation(first, store) }
}

const without =
  (...denied: readonly string[]): SimAuthorizer =>
  (resource, name, operation) =>
    !denied.includes(`${operation} ${resource} ${name}`)

type RestoreDeps = ReturnType<typeof composeRestore>['deps']

/** The simulated brokers take kdr for User:ANONYMOUS. With these dependencies, they take it for another principal. */
const asPrincipal = (principal: string, deps: RestoreDeps): RestoreDeps => {
  const { backup } = deps.ports
  const authorizedOperations: KafkaRestoreReader['authorizedOperations'] = async (...args) => ({
    ...(await backup.authorizedOperations(...args)),
    principal,
  })
  return { ...deps, ports: { ...deps.ports, backup: { ...backup, authorizedOperations } } }
}

describe('a restore whose principal lacks a permission', () => {
  it.each(['User:ANONYMOUS', 'User:*'])(
    'advises configuring a login, and suggests no ACL, if the principal is %s',
    async (principal) => {
      const { store, name } = await backedUp()
      const target = openSimulation({ topics: [], rights: { may: without('WRITE TOPIC people') } })

      const { exit, hint } = await executeRun(asPrincipal(principal, composeRestore(target, store, { name }).deps))

      expect(exit).toBe('refused')
      expect(hint).toMatch(/^give kdr a login: add --command-config.*every client without a login would get them/)
      expect(hint).not.toContain('--allow-principal')
    },
  )

  it.each([
    [
      'CREATE TOPIC orders',
      'CREATE CLUSTER kafka-cluster',
      'Create on topic orders',
      '--operation Create --topic orders',
    ],
    ['WRITE TOPIC people', '', 'Write on topic people', '--operation Write --topic people'],
    ['READ TOPIC people', '', 'Read on topic people', '--operation Read --topic people'],
    // orders-1 begins at 40: it is filled up to there, and what fills it deleted.
    ['DELETE TOPIC orders', '', 'Delete on topic orders', '--operation Delete --topic orders'],
    [
      'ALTER_CONFIGS TOPIC orders',
      'ALTER_CONFIGS TOPIC people',
      'AlterConfigs on topics orders, people',
      '--operation AlterConfigs --topic orders --topic people',
    ],
    ['READ GROUP billing', '', 'Read on group billing', '--operation Read --group billing'],
  ])('is refused before anything is created if it lacks %s', async (one, other, words, command) => {
    const { store, name } = await backedUp()
    const second = openSimulation({ topics: [], rights: { may: without(one, other) } })
    const { deps, events } = composeRestore(second, store, { name })
    const result = await executeRun(asPrincipal('User:kdr', deps))
    expect(result.exit).toBe('refused')
    expect(result.why).toContain(`kdr (User:kdr) lacks permissions that this restore needs: ${words}`)
    expect(result.hint).toContain(`--add --allow-principal User:kdr ${command}`)
    expect(expectPastableEnding(events)).toEqual([
      expect.stringContaining('kdr runs show'),
      expect.stringContaining(command),
    ])
    expect(second.world.effects.filter(({ by }) => by === 'kdr')).toEqual([])
  })

  it("prints the commands with an administrator's login file instead of kdr's own", async () => {
    const { store, name } = await backedUp()
    const target = openSimulation({ topics: [], rights: { may: without('WRITE TOPIC people') } })
    const deps = asPrincipal('User:kdr', composeRestore(target, store, { name }).deps)
    const sasl = { mechanism: 'plain', username: 'kdr', password: 'x' } as const
    const login = { tls: null, sasl, bootstrap: [], commandConfig: 'kdr.properties' }
    const platform = { ...deps.ports.platform, commands: withCommandConfig(deps.ports.platform.commands, login) }

    const { hint } = await executeRun({ ...deps, ports: { ...deps.ports, platform } })

    expect(hint).toContain('--command-config admin.properties --add --allow-principal User:kdr')
    expect(hint).not.toContain('kdr.properties')
  })

  it("is refused if it may not alter the cluster's ACLs and quotas", async () => {
    const store = createMemoryStore()
    const first = await openSourceCluster()
    const whole = {
      ...first.ports.backup,
      acls: async () => ({ known: true as const, value: ACLS, by: 'a' }),
      quotas: async () => ({ known: true as const, value: [QUOTA], by: 'a' }),
    }
    const name = await backUpSimulation({ ...first, ports: { ...first.ports, backup: whole } }, store)
    const second = openSimulation({
      topics: [],
      rights: { acls: [], may: without('ALTER CLUSTER kafka-cluster', 'ALTER_CONFIGS CLUSTER kafka-cluster') },
    })
    const result = await executeRun(asPrincipal('User:kdr', composeRestore(second, store, { name }).deps))
    expect(result).toMatchObject({
      exit: 'refused',
      why: expect.stringContaining('Alter, AlterConfigs on the cluster'),
      hint: expect.stringMatching(/--operation Alter --operation AlterConfigs --cluster/),
    })
  })

  it('needs no write permission if everything is already restored', async () => {
    const { store, name } = await backedUp()
    const may: SimAuthorizer = (_, __, operation) => ['DESCRIBE', 'DESCRIBE_CONFIGS', 'READ'].includes(operation)
    const done = openSimulation({ topics: [] })
    expect((await executeRun(composeRestore(done, store, { name }).deps)).exit).toBe('ok')
    const { deps } = composeRestore(done, store, { name })
    const authorizedOperations: KafkaRestoreReader['authorizedOperations'] = async (topics, groups) => {
      const of = (resource: string, one: string) => ({
        known: true as const,
        by: 'a',
        value: new Set(
          ['READ', 'WRITE', 'CREATE', 'DELETE', 'DESCRIBE', 'DESCRIBE_CONFIGS'].filter((operation) =>
            may(resource, one, operation),
          ),
        ),
      })
      return {
        principal: null,
        cluster: of('CLUSTER', ''),
        topics: new Map(topics.map((one) => [one, of('TOPIC', one)])),
        groups: new Map(groups.map((one) => [one, of('GROUP', one)])),
      }
    }
    const ports = { ...deps.ports, backup: { ...done.ports.backup, authorizedOperations } }
    expect((await executeRun({ ...deps, ports })).why).toBe('recovered and verified')
  })

  it('needs the Delete permission to replace existing topics', async () => {
    const { store, name } = await backedUp()
    const second = openSimulation({ topics: SOURCE_TOPICS, rights: { may: without('DELETE TOPIC people') } })
    await produceSampleRecords(second, 'people', 0, 1000, 5, 5)
    const result = await executeRun(composeRestore(second, store, { name, existing: 'recreate' }).deps)
    expect(result).toMatchObject({ exit: 'refused', why: expect.stringContaining('Delete on topic people') })
    expect(second.world.effects.filter(({ by, what }) => by === 'kdr' && what !== 'produce')).toEqual([])
  })

  it('is not refused if the brokers do not report permissions, and says that it could not check them', async () => {
    const { store, name } = await backedUp()
    const second = openSimulation({ topics: [] })
    const { deps, events } = composeRestore(second, store, { name })
    const mute: KafkaRestoreReader['authorizedOperations'] = async (topics, groups) => {
      const why = unknown<never>('the broker does not say', 'Metadata')
      return {
        principal: null,
        cluster: why,
        topics: new Map(topics.map((one) => [one, why])),
        groups: new Map(groups.map((one) => [one, why])),
      }
    }
    const result = await executeRun({
      ...deps,
      ports: { ...deps.ports, backup: { ...second.ports.backup, authorizedOperations: mute } },
    })
    expect(result.why).toBe('recovered and verified')
    const [said] = events.flatMap((event) =>
      event.type === 'step.settled' && event.step === 'check-permissions' ? [event.detail] : [],
    )
    expect(said).toMatch(/^no permission is known to be missing; kdr could not check .* on topic/)
  })

  it('is refused if the cluster would not create a topic, or has that topic but hides it', async () => {
    const { store, name } = await backedUp()
    const refusing = async (words: string) => {
      const second = openSimulation({ topics: [] })
      const { deps } = composeRestore(second, store, { name })
      const validateTopics: KafkaRestoreReader['validateTopics'] = async () => new Map([['people', words]])
      const result = await executeRun({
        ...deps,
        ports: { ...deps.ports, backup: { ...second.ports.backup, validateTopics } },
      })
      expect(second.world.effects.filter(({ by }) => by === 'kdr')).toEqual([])
      return result
    }
    expect(await refusing('POLICY_VIOLATION: no such topics here')).toMatchObject({
      exit: 'refused',
      why: 'the cluster refuses to create topic people: POLICY_VIOLATION: no such topics here',
    })
    expect(await refusing('TOPIC_ALREADY_EXISTS')).toMatchObject({
      exit: 'refused',
      why: expect.stringContaining('could not see it'),
    })
    expect(await refusing('TOPIC_AUTHORIZATION_FAILED')).toMatchObject({
      exit: 'refused',
      why: expect.stringContaining('Create on topic people'),
    })
  })

  it('loads nothing if it cannot read the consumer groups, and advises --no-groups', async () => {
    const { store, name } = await backedUp()
    const second = openSimulation({ topics: [] })
    const { deps } = composeRestore(second, store, { name })
    const backup = {
      ...second.ports.backup,
      groupOffsets: async () => Promise.reject(new Error('groups may be hidden')),
    }
    const ports = { ...deps.ports, backup }
    const { observe } = composeRun({ ...second, ports }).deps
    const result = await executeRun({ ...deps, ports, observe })
    expect(result).toMatchObject({
      exit: 'unknown',
      why: expect.stringContaining('groups may be hidden'),
      hint: expect.stringContaining('--no-groups'),
    })
    expect((await second.ports.backup.topics(null, NO_ABORT)).topics).toEqual([])
    const without_ = composeRestore(second, store, { name, groups: false })
    expect((await executeRun({ ...without_.deps, ports, observe })).exit).toBe('ok')
  })
})
