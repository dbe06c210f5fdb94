// What the adapter tells of containers and does to them, on a real engine.
import { existsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { openDocker } from '../../src/adapters/docker/open-docker.ts'
import { KdrError } from '../../src/errors.ts'
import type { ClusterNode } from '../../src/model/node.ts'
import type { PlatformReader, PlatformWriter } from '../../src/ports/platform.ts'
import { minutes } from '../../src/units.ts'
import { newDeadline } from '../real/waiting.ts'
import { type ShellProject, startShellProject } from './shell-project.ts'

const PROJECT = 'kdr-adapter-test'
const valueOrReason = <T>(fact: { known: true; value: T } | { known: false; why: string }): T | string =>
  fact.known ? fact.value : `unknown: ${fact.why}`
const captureCode = (attempt: Promise<unknown>): Promise<string> =>
  attempt.then(
    () => 'it did not throw',
    (error: unknown) => (error instanceof KdrError ? error.code : String(error)),
  )

describe('the Docker adapter on a real compose project', () => {
  let shells: ShellProject
  let platform: PlatformReader & PlatformWriter
  const nameOf = (service: string) => `${PROJECT}-${service}-1`
  const member = async (service: string): Promise<ClusterNode> => {
    const found = (await platform.members(newDeadline())).find(({ name }) => name === nameOf(service))
    if (found === undefined) throw new Error(`${service} is not listed`)
    return found
  }
  const refOf = async (service: string) => ({
    name: nameOf(service),
    uid: valueOrReason((await member(service)).uid) as string | null,
  })
  const logs = (service: string, previous: boolean) =>
    platform.logs(nameOf(service), { tail: 100, previous }, newDeadline())

  beforeAll(async () => {
    shells = await startShellProject(PROJECT)
    platform = openDocker({
      cluster: 'shells',
      project: PROJECT,
      host: null,
      context: null,
      files: [],
      env: process.env,
    })
  })
  afterAll(async () => {
    await platform?.close()
    await shells?.down()
  })

  it('finds brokers by their configuration, not by their names', async () => {
    const members = await platform.members(newDeadline())
    expect(
      Object.fromEntries(members.map(({ name, roles }) => [name.slice(PROJECT.length + 1, -2), roles.join()])),
    ).toEqual({
      blank: 'broker',
      gone: 'broker',
      intact: 'broker',
      'kafka-4': 'service',
      named: 'broker',
      odd: 'broker',
      terminal: 'service',
    })
  })

  it('prefers the node id on disk to the id in the environment', async () => {
    const named = await member('named')
    expect([valueOrReason(named.id), named.id.by]).toEqual([
      7,
      `/var/lib/kafka/data/meta.properties of ${nameOf('named')}`,
    ])
    expect(named.volumes[0]).toMatchObject({
      state: { value: 'intact' },
      clusterId: { value: 'abc' },
      backing: { claim: `${PROJECT}_data`, phase: 'Bound' },
    })
    expect(named.restartPolicy).toBe('crashes')
    const blank = await member('blank')
    expect([valueOrReason(blank.id), blank.id.by]).toEqual([
      2,
      `KAFKA_BROKER_ID of ${nameOf('blank')}, as no meta.properties was found`,
    ])
    expect(blank.restartPolicy).toBe('never')
  })

  it.each(['running', 'stopped'])('reads the disks of containers that are %s', async (state) => {
    const names = ['intact', 'blank', 'odd', 'gone']
    const began = Date.now()
    if (state === 'stopped') await shells.docker('kill', ...names.map(nameOf))
    const members = await Promise.all(names.map(member))
    expect(members.map((each) => valueOrReason(each.state))).toEqual(names.map(() => state))
    for (const { stoppedAt } of members)
      if (state === 'running') expect(stoppedAt).toBeUndefined()
      else expect(stoppedAt).toSatisfy((at: number) => at >= began - 1000 && at <= Date.now() + 1000)
    expect(members.map(({ volumes: [volume] }) => volume && valueOrReason(volume.state))).toEqual([
      'intact',
      'blank',
      'unknown: it has "topic-0", but no meta.properties',
      'gone',
    ])
    const [volume] = members[0]?.volumes ?? []
    expect(volume && valueOrReason(volume.usableBytes)).toEqual(
      state === 'running' ? expect.any(Number) : 'unknown: df needs a running container',
    )
    expect(volume?.backing).toBeNull()
  })

  it('reads the log of a container with a TTY, and separates the logs of two runs', async () => {
    await expect.poll(() => logs('terminal', false), { timeout: 10_000 }).toEqual(['{}'])
    await shells.docker('restart', '--time', '10', nameOf('terminal'))
    await expect.poll(() => logs('terminal', false), { timeout: 10_000 }).toEqual(['{}'])
    expect((await logs('terminal', true)).slice(-2)).toEqual(['{}', 'stopped'])
  })

  it('reports a restart after a crash, with the exit status and the previous log', async () => {
    const before = await member('named')
    await platform.exec(
      await refOf('named'),
      ['bash', '-c', 'echo last words > /proc/1/fd/1; kill -TERM 1'],
      newDeadline(),
    )
    await expect.poll(async () => valueOrReason((await member('named')).restarts), { timeout: 20_000 }).toBe(1)
    await expect.poll(async () => valueOrReason((await member('named')).state), { timeout: 20_000 }).toBe('running')
    const after = await member('named')
    expect(valueOrReason(after.uid)).not.toBe(valueOrReason(before.uid))
    expect(valueOrReason(after.lastExit)).toEqual({ code: 0, signal: null, oomKilled: false })
    expect((await logs('named', true)).slice(-2)).toEqual(['last words', 'stopped'])
    await expect.poll(() => logs('named', false), { timeout: 5000 }).toEqual(['begins'])
  })

  it("runs a command in a container without the broker's JMX port, and returns its exit code, stdout and stderr", async () => {
    const ref = await refOf('named')
    const script = 'echo out; echo err >&2; echo "[$KAFKA_HEAP_OPTS$JMX_PORT]"; read -r line || echo "no input"; exit 3'
    expect(await platform.exec(ref, ['bash', '-c', script], newDeadline())).toEqual({
      code: 3,
      stdout: 'out\n[-Xmx256M]\nno input\n',
      stderr: 'err\n',
    })
    expect((await platform.exec(ref, ['no-such-program'], newDeadline())).code).toBe(127)
    expect(await captureCode(platform.exec({ ...ref, uid: 'another' }, ['true'], newDeadline()))).toBe('member-changed')
    expect(await captureCode(platform.exec({ name: nameOf('blank'), uid: null }, ['true'], newDeadline()))).toBe(
      'member-not-running',
    )
  })

  it('never reports success for a command whose container was killed', async () => {
    const ref = await refOf('named')
    const running = platform.exec(ref, ['sleep', '60'], newDeadline())
    await sleep(500)
    await shells.docker('kill', nameOf('named'))
    // The engine itself reports 137 for what died with its container; anything but a plain success will do.
    const ended = await running.then(
      ({ code }) => code,
      (error: unknown) => (error instanceof KdrError ? error.code : 'another error'),
    )
    expect([137, 'outcome-unknown']).toContain(ended)
    await platform.start({ name: nameOf('named'), uid: null }, newDeadline())
  })

  it('kills a paused container without unpausing it', async () => {
    await shells.docker('pause', nameOf('named'))
    const paused = await member('named')
    expect(valueOrReason(paused.state)).toBe('paused')
    await platform.stop(
      { name: paused.name, uid: valueOrReason(paused.uid) as string },
      { grace: minutes(2) },
      newDeadline(),
    )
    expect(valueOrReason((await member('named')).lastExit)).toEqual({ code: 137, signal: 'SIGKILL', oomKilled: false })
    expect(await logs('named', false)).not.toContain('stopped')
    // Stopped on purpose: its policy leaves it alone.
    await sleep(1500)
    expect(valueOrReason((await member('named')).state)).toBe('stopped')
    await platform.start({ name: nameOf('named'), uid: null }, newDeadline())
  })

  it('finds a disconnected container, and reconnects it with all its aliases', async () => {
    const network = `${PROJECT}_default`
    await shells.docker('network', 'disconnect', network, nameOf('named'))
    const cutOff = await member('named')
    expect([valueOrReason(cutOff.state), valueOrReason(cutOff.waiting)]).toMatchObject([
      'running',
      { reason: 'NoNetwork' },
    ])
    expect(platform.commands.reconnect(nameOf('named'))).toBe(
      `docker network connect --alias named --alias ${nameOf('named')} ${network} ${nameOf('named')}`,
    )
    await platform.reconnect(await refOf('named'), newDeadline())
    const back = await member('named')
    expect([valueOrReason(back.waiting), valueOrReason(back.uid)]).toEqual([null, valueOrReason(cutOff.uid)])
    const aliases = JSON.parse(
      await shells.docker(
        'inspect',
        '--format',
        `{{json (index .NetworkSettings.Networks "${network}").Aliases}}`,
        nameOf('named'),
      ),
    )
    expect(aliases).toEqual(expect.arrayContaining(['named', nameOf('named'), 'also-named']))
  })

  it('rechecks a container right before changing it, and stops and starts it without running compose', async () => {
    const script = join(shells.folder, 'compose')
    // As a restart policy may do it, while compose reads its files.
    writeFileSync(
      script,
      `#!/bin/sh\ndocker restart --time 5 ${nameOf('named')} && echo asked > ${script}.asked\nexit 1\n`,
      { mode: 0o755 },
    )
    const env = { ...process.env, KDR_DOCKER_COMPOSE: script }
    const slow = openDocker({ cluster: 'shells', project: PROJECT, host: null, context: null, files: [], env })
    await slow.stop(await refOf('named'), { grace: 0 }, newDeadline())
    await slow.start({ name: nameOf('named'), uid: null }, newDeadline())
    expect(existsSync(`${script}.asked`)).toBe(false)
    expect(await captureCode(slow.reconnect(await refOf('named'), newDeadline()))).toBe('member-changed')
    expect(existsSync(`${script}.asked`)).toBe(true)
    await slow.close()
  })

  it("lists container and network events, and omits those that kdr's own reads cause", async () => {
    const since = Date.now() - minutes(10)
    const events = await platform.events(since, newDeadline())
    const of = events.filter(({ member: name }) => name === nameOf('named')).map(({ what }) => what)
    expect(of).toEqual(
      expect.arrayContaining(['pause', 'die (exit code 137)', `network disconnect ${PROJECT}_default`]),
    )
    expect(events.map(({ what }) => what).filter((what) => /exec|health|archive/.test(what))).toEqual([])
    const before = events.length
    await platform.members(newDeadline())
    expect(await platform.events(since, newDeadline())).toHaveLength(before)
  })

  it('lists a service that lost its container and its disk, and recreates it', async () => {
    const { name } = await member('named')
    await shells.docker('rm', '--force', name)
    const removed = await member('named')
    expect([valueOrReason(removed.state), valueOrReason(removed.uid), removed.roles]).toEqual([
      'stopped',
      null,
      ['broker'],
    ])
    expect(removed.volumes).toHaveLength(1)
    expect([
      'intact',
      'unknown: its container is gone: kdr can read this volume once a container mounts it again',
    ]).toContain(valueOrReason(removed.volumes[0]!.state))
    expect(await logs('named', false)).toEqual([])
    expect(await captureCode(platform.stop({ name, uid: 'what it was' }, { grace: 0 }, newDeadline()))).toBe(
      'member-changed',
    )

    await shells.docker('volume', 'rm', `${PROJECT}_data`)
    const lost = await member('named')
    expect([valueOrReason(lost.id), lost.id.by]).toEqual([2, `KAFKA_BROKER_ID of ${name}, as its container is gone`])
    expect(lost.volumes[0]).toMatchObject({ state: { value: 'gone' }, backing: { phase: 'Lost', volume: null } })
    expect(platform.commands.start(name)).toContain(
      `-p ${PROJECT} --project-directory ${shells.folder} -f ${shells.file} up -d --no-deps --no-recreate named`,
    )

    await platform.start({ name, uid: null }, newDeadline())
    await expect.poll(async () => valueOrReason((await member('named')).id), { timeout: 10_000 }).toBe(7)
    expect(valueOrReason((await member('blank')).state)).toBe('stopped')
  })

  it('reports services without a container as unknown if the compose file is missing', async () => {
    const blind = openDocker({
      cluster: 'shells',
      project: PROJECT,
      host: null,
      context: null,
      files: ['/nowhere/compose.yml'],
      env: process.env,
    })
    const [any] = await blind.members(newDeadline())
    expect(any && valueOrReason(any.workload)).toContain('unknown: kdr cannot see services without a container')
    await blind.close()
    const nobody = openDocker({
      cluster: 'x',
      project: 'no-such-project',
      host: null,
      context: null,
      files: [],
      env: process.env,
    })
    expect(await captureCode(nobody.members(newDeadline()))).toBe('no-such-project')
    await nobody.close()
  })
})
