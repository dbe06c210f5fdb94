// Every way to an engine: its socket, TCP, TLS by a context, and ssh. The remote ones end at the same engine, so that
// they must tell the same.
import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { chmodSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type Readable, Transform } from 'node:stream'
import { createServer as createTlsServer } from 'node:tls'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { resolveDockerEndpoint } from '../../src/adapters/docker/endpoint.ts'
import { openDocker } from '../../src/adapters/docker/open-docker.ts'
import { systemClock } from '../../src/adapters/system/clock.ts'
import { KdrError } from '../../src/errors.ts'
import { readKnown } from '../../src/survey/requests.ts'
import { seconds } from '../../src/units.ts'
import { newDeadline } from '../real/waiting.ts'
import { type ShellProject, startShellProject } from './shell-project.ts'

const PROJECT = 'kdr-engine-test'

describe('connecting to a Docker engine', () => {
  let shells: ShellProject
  let home = ''
  const servers: Server[] = []
  const real = resolveDockerEndpoint({ host: null, context: null }, process.env)

  /** A socket of this machine, made to look like a far one. */
  const forward = (client: Socket, requests: Readable = client): void => {
    const engine = real.socket === null ? connect(real.port ?? 0, real.hostname) : connect(real.socket)
    requests.pipe(engine).pipe(client)
    for (const [one, other] of [
      [client, engine],
      [engine, client],
    ] as const) {
      one.on('error', () => other.destroy())
      one.on('close', () => other.destroy())
    }
  }
  const listen = async (server: Server): Promise<number> => {
    servers.push(server.listen(0, '127.0.0.1'))
    await once(server, 'listening')
    return (server.address() as AddressInfo).port
  }
  const open = (said: { host?: string; context?: string }, env: Readonly<Record<string, string>> = {}) =>
    openDocker({
      cluster: 'far',
      project: PROJECT,
      host: null,
      context: null,
      files: [],
      env: { ...process.env, ...env },
      ...said,
    })

  /** What it says of itself and of a container: everything the adapter asks for goes over the connection. */
  const tell = async (said: { host?: string; context?: string }, env: Readonly<Record<string, string>> = {}) => {
    const platform = open(said, env)
    try {
      const { identity } = await platform.identity(newDeadline())
      const members = await platform.members(newDeadline())
      const named = members.find(({ name }) => name.includes('named'))
      const uid = named?.uid.known ? named.uid.value : null
      const ran = await platform.exec(
        { name: named?.name ?? '', uid },
        ['bash', '-c', 'echo through; exit 4'],
        newDeadline(),
      )
      const log = await platform.logs(named?.name ?? '', { tail: 5, previous: false }, newDeadline())
      return { identity, names: members.map(({ name }) => name), id: named?.id, ran, log }
    } finally {
      await platform.close()
    }
  }

  beforeAll(async () => {
    shells = await startShellProject(PROJECT)
    home = mkdtempSync(join(tmpdir(), 'kdr-engine-'))
  })
  afterAll(async () => {
    for (const server of servers) server.close()
    rmSync(home, { recursive: true, force: true })
    await shells?.down()
  })

  it('connects over TCP', async () => {
    const host = `tcp://127.0.0.1:${await listen(createServer(forward))}`
    const there = await tell({ host })
    expect(there).toMatchObject({ id: { value: 7 }, ran: { code: 4, stdout: 'through\n' }, log: ['begins'] })
    expect(there).toEqual(await tell({}, { DOCKER_HOST: host }))
    // What a local engine's disks say directly, a remote one's say through the engine.
    const here = await tell({})
    expect({ ...there, id: here.id }).toEqual(here)
  })

  it('connects over TLS through a Docker context, and verifies the certificate', async () => {
    const openssl = (...args: readonly string[]) => execFileSync('openssl', args, { cwd: home, stdio: 'ignore' })
    openssl(
      'req',
      '-x509',
      '-newkey',
      'rsa:2048',
      '-nodes',
      '-days',
      '2',
      '-keyout',
      'key.pem',
      '-out',
      'cert.pem',
      '-subj',
      '/CN=localhost',
      '-addext',
      'subjectAltName=DNS:localhost',
    )
    const [key, cert] = [readFileSync(join(home, 'key.pem')), readFileSync(join(home, 'cert.pem'))]
    const port = await listen(
      createTlsServer({ key, cert, ca: cert, requestCert: true, rejectUnauthorized: true }, forward),
    )
    const context = (name: string, hostname: string) => {
      const id = createHash('sha256').update(name).digest('hex')
      const [meta, tls] = [join(home, 'contexts', 'meta', id), join(home, 'contexts', 'tls', id, 'docker')]
      for (const folder of [meta, tls]) mkdirSync(folder, { recursive: true })
      writeFileSync(
        join(meta, 'meta.json'),
        JSON.stringify({
          Name: name,
          Endpoints: { docker: { Host: `tcp://${hostname}:${port}`, SkipTLSVerify: false } },
        }),
      )
      for (const [file, pem] of [
        ['ca.pem', cert],
        ['cert.pem', cert],
        ['key.pem', key],
      ] as const)
        writeFileSync(join(tls, file), pem)
    }
    context('secure', 'localhost')
    context('wrong-name', '127.0.0.1')
    expect(await tell({ context: 'secure' }, { DOCKER_CONFIG: home })).toMatchObject({
      id: { value: 7 },
      ran: { code: 4 },
    })
    await expect(tell({ context: 'wrong-name' }, { DOCKER_CONFIG: home })).rejects.toThrow(/does not match|altnames/i)
  })

  it('connects over SSH by running docker on the remote host', async () => {
    // A stand-in for sshd only: what the ssh command is given is run here.
    const bin = join(home, 'bin')
    mkdirSync(bin)
    writeFileSync(
      join(bin, 'ssh'),
      `#!/bin/bash\necho "$@" >> ${home}/asked\nwhile [[ $1 != docker ]]; do shift; done\nDOCKER_HOST=${real.host} exec "$@"\n`,
    )
    chmodSync(join(bin, 'ssh'), 0o755)
    const path = process.env['PATH']
    process.env['PATH'] = `${bin}:${path}`
    try {
      expect(await tell({ host: 'ssh://me@box.example:2222' })).toMatchObject({
        id: { value: 7 },
        ran: { code: 4, stdout: 'through\n' },
        log: ['begins'],
      })
    } finally {
      process.env['PATH'] = path
    }
    expect(readFileSync(join(home, 'asked'), 'utf8').split('\n')[1]).toMatch(
      /^-o ControlMaster=auto .* -o BatchMode=yes -T -- ssh:\/\/me@box.example:2222 docker system dial-stdio$/,
    )
  })

  it('names the container for which docker inspect hangs', async () => {
    const name = `${PROJECT}-named-1`
    const id = await shells.docker('inspect', '--format', '{{.Id}}', name)
    const holding = (client: Socket): void => {
      const held = new Transform({
        transform: (chunk, _, next) => (String(chunk).includes(`/containers/${id}/json`) ? next() : next(null, chunk)),
      })
      forward(client, client.pipe(held))
    }
    const platform = open({ host: `tcp://127.0.0.1:${await listen(createServer(holding))}` })
    const seen = await readKnown(
      { clock: systemClock, surveySignal: newDeadline() },
      seconds(5),
      'platform',
      platform.members,
    )
    await platform.close()
    expect(seen).toMatchObject({
      known: false,
      why: `no answer within 5 s: docker inspect of ${name} (running) hangs`,
      hint: expect.stringContaining(`stuck in ${name}`),
    })
  })

  it('reports an unreachable engine, with the reason', async () => {
    const closed = createServer()
    const port = await listen(closed)
    closed.close()
    for (const [host, why] of [
      [`tcp://127.0.0.1:${port}`, /does not answer \(ECONNREFUSED\)/],
      [`unix://${home}/no.sock`, /does not answer \(ENOENT\)/],
    ] as const) {
      const platform = open({ host })
      const error = await platform.members(newDeadline()).catch((error: unknown) => error)
      expect(error).toBeInstanceOf(KdrError)
      expect(error).toMatchObject({ code: 'docker-unreachable', message: expect.stringMatching(why) })
      await platform.close()
    }
  })
})
