// Reaches ports and volumes through the engine, as on Docker Desktop. BusyBox's nc stands in for the servers.
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { text } from 'node:stream/consumers'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { openDocker } from '../../src/adapters/docker/open-docker.ts'
import type { PlatformReader } from '../../src/ports/platform.ts'
import { findProgram } from '../helpers/image-shell.ts'
import { newDeadline } from '../real/waiting.ts'
import { blockAddresses, canBlockAddresses, readAsRemote } from './remote-engine.ts'
import { makeShellEntrypoint, type ShellProject, startShellProject } from './shell-project.ts'

const PROJECT = 'kdr-relay-test'
const [ECHO_PORT, GREETING_PORT, CLOSED_PORT] = [7001, 7002, 7003]
const DATA = '/var/lib/kafka/data'
const busybox = findProgram('busybox')

const buildServer = (image: string, removed: string) => ({
  image,
  user: 'root',
  volumes: [`${busybox}:/usr/bin/busybox:ro`],
  entrypoint: makeShellEntrypoint(
    `busybox nc -ll -p ${ECHO_PORT} -e cat & busybox nc -ll -p ${GREETING_PORT} -e busybox echo hello & rm -f ${removed}`,
  ),
})

describe.skipIf(busybox === undefined)('a Docker engine whose containers and volumes this machine cannot reach', () => {
  let shells: ShellProject
  const asRemote = async <T>(work: (platform: PlatformReader) => Promise<T>) =>
    (await readAsRemote(PROJECT, work)).result
  beforeAll(async () => {
    shells = await startShellProject(PROJECT, (image) => ({
      bash: buildServer(image, ''),
      busybox: buildServer(image, '/usr/bin/bash'),
      bare: buildServer(image, '/usr/bin/sh'),
      broker: {
        image,
        environment: { KAFKA_BROKER_ID: 7, KAFKA_ZOOKEEPER_CONNECT: 'bash:2181', KAFKA_LOG_DIRS: DATA },
        volumes: [`data:${DATA}`],
        entrypoint: makeShellEntrypoint(
          `cd ${DATA}; mkdir orders-0; touch orders-0/${'5'.padStart(20, '0')}.log; echo broker.id=7 > meta.properties`,
        ),
      },
    }))
  })
  afterAll(() => shells?.down())

  it.each(['bash', 'busybox'])('relays connections with %s, and leaves no process behind', async (service) => {
    await asRemote(async ({ dial }) => {
      const [sent, socket, received] = [randomBytes(50_000), dial(service, ECHO_PORT), [] as Buffer[]]
      socket.write(sent)
      for await (const chunk of socket) {
        received.push(chunk)
        if (Buffer.concat(received).length >= sent.length) break
      }
      expect(Buffer.concat(received).equals(sent)).toBe(true)
      expect(await text(dial(service, GREETING_PORT))).toBe('hello\n')
      await expect(once(dial(service, CLOSED_PORT), 'connect')).rejects.toMatchObject({ code: 'ECONNREFUSED' })
    })
    await expect
      .poll(() => shells.docker('top', `${PROJECT}-${service}-1`), { timeout: 10_000 })
      .not.toMatch(/\d +cat$|--norc|nc \d/m)
  })

  it('names the port to publish if the image has no shell', async () => {
    await expect(asRemote(({ dial }) => once(dial('bare', ECHO_PORT), 'connect'))).rejects.toMatchObject({
      code: 'EHOSTUNREACH',
      message: expect.stringContaining(`publish port ${ECHO_PORT} of ${PROJECT}-bare-1`),
    })
  })

  it.skipIf(!canBlockAddresses)('also relays if the engine is local, but the route is blocked', async () => {
    const ip = await shells.docker(
      'inspect',
      '-f',
      '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}',
      `${PROJECT}-bash-1`,
    )
    onTestFinished(blockAddresses(`${ip}/24`, `${GREETING_PORT}`))
    const platform = openDocker({
      cluster: 'x',
      project: PROJECT,
      host: null,
      context: null,
      files: [],
      env: process.env,
    })
    await expect(text(platform.dial('bare', GREETING_PORT))).rejects.toThrow('publish port')
    expect(await text(platform.dial('bash', GREETING_PORT)).finally(platform.close)).toBe('hello\n')
  })

  it('reads the volume of a removed container, and does not create one that is gone', async () => {
    const name = `${PROJECT}-broker-1`
    await shells.docker('rm', '--force', name)
    await asRemote(async ({ members, replicas }) => {
      const readVolumes = async () => (await members(newDeadline())).find((node) => node.name === name)?.volumes
      expect(await readVolumes()).toMatchObject([{ state: { value: 'intact' } }])
      expect(await replicas(name, newDeadline())).toMatchObject([{ topic: 'orders', end: 5 }])
      await shells.docker('volume', 'rm', `${PROJECT}_data`)
      await expect(replicas(name, newDeadline())).rejects.toMatchObject({ code: 'data-unreachable' })
      expect(await readVolumes()).toMatchObject([{ state: { value: 'gone' } }])
    })
  })
})
