// Port-forwards and exec: they reach the right pod, carry data both ways, and never report an unknown state as "down".
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { openKubeClient } from '../../src/adapters/kubernetes/client.ts'
import { openKubeDialer } from '../../src/adapters/kubernetes/network/dial.ts'
import { execInPod } from '../../src/adapters/kubernetes/network/exec.ts'
import { newDeadline, waitForValue } from '../real/waiting.ts'
import { makeBusyboxStatefulSet, makeService, openTestNamespace, type TestNamespace } from './test-namespace.ts'

const NAMESPACE = 'kdr-reach'
/** Echo, one that never reads, one that never stops, one that says one thing and leaves. Ends at once when told to. */
const SERVERS_SCRIPT = [
  "trap 'exit 0' TERM",
  'nc -ll -p 7 -e cat & nc -ll -p 9 -e sleep 1000 & nc -ll -p 19 -e yes & nc -ll -p 13 -e hostname & wait',
].join('; ')
/** The first process of a container ignores SIGTERM unless it says otherwise: it outlives its pod by some seconds. */
const IGNORE_SIGTERM_SCRIPT = 'nc -ll -p 7 -e cat & sleep 100000; true'

let testNamespace: TestNamespace
let dialer: ReturnType<typeof openKubeDialer>
const dial = (host: string, port: number): Duplex => dialer.dial(host, port)

beforeAll(async () => {
  testNamespace = await openTestNamespace(NAMESPACE, {})
  dialer = openKubeDialer(testNamespace.client)
  await testNamespace.apply(
    makeService(NAMESPACE, 'probe-headless', { clusterIP: 'None', selector: { app: 'probe' }, ports: [{ port: 7 }] }),
  )
  await testNamespace.apply(
    makeService(NAMESPACE, 'probe-service', {
      selector: { app: 'probe' },
      ports: [
        { name: 'a', port: 7007, targetPort: 'echo' },
        { name: 'b', port: 13 },
      ],
    }),
  )
  await testNamespace.apply(makeService(NAMESPACE, 'empty', { selector: { app: 'nobody' }, ports: [{ port: 7 }] }))
  await testNamespace.apply(
    makeBusyboxStatefulSet(NAMESPACE, 'probe', SERVERS_SCRIPT, { replicas: 2, policy: 'Parallel' }),
  )
  await testNamespace.apply(makeBusyboxStatefulSet(NAMESPACE, 'stubborn', IGNORE_SIGTERM_SCRIPT))
  await Promise.all(['probe-0', 'probe-1', 'stubborn-0'].map((name) => testNamespace.ready(name)))
  await waitForValue('the servers listen', () => echo(dial('probe-0', 7), 'x').then(Boolean, () => false))
})

afterAll(async () => {
  dialer.close()
  await testNamespace.remove()
})

/** What comes back of what was said. */
const echo = async (socket: Duplex, text: string): Promise<string> => {
  socket.write(text)
  const [chunk] = await once(socket, 'data', { signal: newDeadline() })
  socket.destroy()
  return String(chunk)
}

const readToEnd = async (socket: Duplex): Promise<string> => {
  let text = ''
  socket.on('data', (chunk) => {
    text += String(chunk)
  })
  await once(socket, 'close', { signal: newDeadline() })
  return text
}

const captureSocketError = async (socket: Duplex): Promise<{ readonly code: string; readonly message: string }> => {
  socket.resume()
  const [error] = await once(socket, 'error', { signal: newDeadline() }).then(
    (heard) => heard,
    (error: unknown) => [error],
  )
  return error as { code: string; message: string }
}

describe('connecting to pods through port forwarding', () => {
  it('reaches a pod by every name that clients in the cluster use', async () => {
    const ip = (await testNamespace.pod('probe-1'))?.status?.podIP ?? ''
    const names = [
      'probe-1.probe-headless',
      `probe-1.probe-headless.${NAMESPACE}`,
      `probe-1.probe-headless.${NAMESPACE}.svc`,
    ]
    for (const host of [...names, `probe-1.probe-headless.${NAMESPACE}.svc.cluster.local`, 'probe-1', ip]) {
      expect([host, (await readToEnd(dial(host, 13))).trim()]).toEqual([host, 'probe-1'])
    }
  })

  it("reaches the ready pods behind a service, at the service's target port", async () => {
    expect(await echo(dial('probe-service', 7007), 'mapped')).toBe('mapped')
    const answers = await Promise.all(
      [1, 2, 3, 4].map(async () => (await readToEnd(dial(`probe-service.${NAMESPACE}.svc`, 13))).trim()),
    )
    for (const answer of answers) expect(['probe-0', 'probe-1']).toContain(answer)
  })

  it('connects asynchronously, and emits the events of a socket', async () => {
    const socket = dial('probe-0', 7) as Duplex & { connecting: boolean }
    expect(socket.connecting).toBe(true)
    await once(socket, 'connect', { signal: newDeadline() })
    expect(socket.connecting).toBe(false)
    socket.destroy()
  })

  it('distinguishes a port that the pod refuses from lookup and tunnel errors', async () => {
    expect(await captureSocketError(dial('probe-0', 5))).toMatchObject({
      code: 'ECONNREFUSED',
      message: expect.stringContaining('pod probe-0, port 5'),
    })
    expect(await captureSocketError(dial(`nobody.${NAMESPACE}.svc`, 7))).toMatchObject({
      code: 'ENOTFOUND',
      message: expect.stringContaining('not the name of a pod or service'),
    })
    expect(await captureSocketError(dial('empty', 7))).toMatchObject({
      code: 'ETUNNEL',
      message: expect.stringContaining('no pod of service empty is ready'),
    })
    expect(await captureSocketError(dial('probe-service', 1))).toMatchObject({
      code: 'ETUNNEL',
      message: expect.stringContaining('it has 7007, 13'),
    })
  })

  it('connects directly to a host outside the cluster, such as an external listener', async () => {
    const server = createServer((socket) => socket.pipe(socket)).listen(0, '127.0.0.1')
    await once(server, 'listening')
    const { port } = server.address() as AddressInfo
    for (const host of ['127.0.0.1', 'localhost']) expect(await echo(dial(host, port), 'outside')).toBe('outside')
    server.close()
    await once(server, 'close')
    expect(await captureSocketError(dial('127.0.0.1', port))).toMatchObject({ code: 'ECONNREFUSED' })
    // No DNS knows it, and none may answer where the test runs.
    expect((await captureSocketError(dial('broker.example.invalid', 7))).code).toMatch(/^(ENOTFOUND|EAI_AGAIN)$/)
  })

  it('stops connecting at once when the socket is destroyed', async () => {
    const socket = dial('probe-0', 7)
    socket.destroy()
    await once(socket, 'close', { signal: newDeadline(1000) })
  })
})

describe('backpressure', () => {
  it('stops reading from a pod while its output is not consumed', async () => {
    const socket = dial('probe-0', 19)
    await once(socket, 'readable', { signal: newDeadline() })
    await sleep(1500)
    const { arrayBuffers } = process.memoryUsage()
    const held = socket.readableLength
    expect(held).toBeLessThan(1 << 20)
    await sleep(1500)
    expect(socket.readableLength).toBe(held)
    expect(process.memoryUsage().arrayBuffers - arrayBuffers).toBeLessThan(8 << 20)
    // It was held back, not cut off.
    let read = 0
    socket.on('data', (chunk: Buffer) => {
      read += chunk.length
    })
    await waitForValue('32 MiB more', () => read > 32 << 20)
    socket.destroy()
  })

  it('slows down a writer whose data the pod does not read', async () => {
    const socket = dial('probe-0', 9)
    let taken = 0
    const chunk = Buffer.alloc(64 << 10)
    const write = (): void => {
      socket.write(chunk, (error) => {
        if (error) return
        taken += chunk.length
        write()
      })
    }
    write()
    await once(socket, 'connect', { signal: newDeadline() })
    let before = -1
    // Buffers of the kernel, the API server, the kubelet and containerd fill up first.
    await waitForValue('nothing more is taken', async () => {
      const same = taken === before
      before = taken
      await sleep(1000)
      return same && taken > 0
    })
    expect(taken).toBeLessThan(128 << 20)
    socket.destroy()
  })

  it('carries 4 MiB in both directions unchanged', async () => {
    const socket = dial('probe-1', 7)
    const sent = Buffer.alloc(4 << 20)
    for (let at = 0; at < sent.length; at += 4) sent.writeUInt32LE(at, at)
    socket.write(sent)
    const parts: Buffer[] = []
    let length = 0
    socket.on('data', (part: Buffer) => {
      parts.push(part)
      length += part.length
    })
    await waitForValue('all of it is back', () => length >= sent.length)
    expect(Buffer.concat(parts).equals(sent)).toBe(true)
    socket.destroy()
  })
})

describe('closing a forwarded connection', () => {
  const catsIn = async (pod: string): Promise<number> => {
    const { stdout } = await execInPod(
      testNamespace.client,
      pod,
      'tools',
      ['sh', '-c', 'pidof cat | wc -w'],
      newDeadline(),
    )
    return Number(stdout)
  }

  it('ends the socket when the pod closes the connection', async () => {
    const socket = dial('probe-0', 13)
    expect((await readToEnd(socket)).trim()).toBe('probe-0')
    expect([socket.readableEnded, socket.destroyed, socket.errored]).toEqual([true, true, null])
  })

  it("closes the pod's side when the local socket is destroyed", async () => {
    await waitForValue('no cat is left', async () => (await catsIn('probe-1')) === 0)
    const socket = dial('probe-1', 7)
    socket.write('x')
    await once(socket, 'data', { signal: newDeadline() })
    expect(await catsIn('probe-1')).toBe(1)
    socket.destroy()
    await waitForValue('cat has ended', async () => (await catsIn('probe-1')) === 0)
  })

  it('receives the response to its last write before it closes', async () => {
    const socket = dial('probe-1', 7)
    socket.end('last words')
    expect(await readToEnd(socket)).toBe('last words')
    await waitForValue('cat has ended', async () => (await catsIn('probe-1')) === 0)
  })

  it('fails when the pod is replaced, and reaches the new pod on the next connection', async () => {
    const socket = dial('stubborn-0', 7)
    socket.write('x')
    await once(socket, 'data', { signal: newDeadline() })
    const broken = captureSocketError(socket)
    const uid = (await testNamespace.pod('stubborn-0'))?.metadata?.uid
    await testNamespace.client.core.deleteNamespacedPod({
      name: 'stubborn-0',
      namespace: NAMESPACE,
      gracePeriodSeconds: 0,
    })
    await waitForValue('another pod of that name', async () => {
      const now = await testNamespace.pod('stubborn-0')
      return now !== null && now.metadata?.uid !== uid
    })
    const early = dial('stubborn-0', 7)
    early.on('error', () => {})
    expect(await broken).toMatchObject({ code: 'ETUNNEL', message: expect.stringContaining('was replaced') })
    early.destroy()
    await testNamespace.ready('stubborn-0')
    await waitForValue('it serves', () =>
      echo(dial('stubborn-0', 7), 'anew').then(
        (answer) => answer === 'anew',
        () => false,
      ),
    )
  })
})

describe('losing the connection to the API server', () => {
  let proxy: Server
  const sockets = new Set<Socket>()
  /** A way to the API server that can be cut. */
  const cuttable = async () => {
    const { hostname, port } = new URL(testNamespace.client.server)
    proxy = createServer((inner) => {
      const outer = connect(Number(port || 443), hostname)
      for (const socket of [inner, outer]) {
        sockets.add(socket)
        socket.on('error', () => {})
        socket.on('close', () => sockets.delete(socket))
      }
      inner.pipe(outer).pipe(inner)
    }).listen(0, '127.0.0.1')
    await once(proxy, 'listening')
    const client = openKubeClient(testNamespace.settings)
    const server = `https://127.0.0.1:${(proxy.address() as AddressInfo).port}`
    return { ...client, server }
  }
  const cut = () => {
    for (const socket of sockets) socket.destroy()
  }
  afterAll(() => {
    cut()
    proxy.close()
  })

  it('reports the outcome of a running command as unknown', async () => {
    const client = await cuttable()
    const running = execInPod(client, 'probe-0', 'tools', ['sleep', '20'], newDeadline())
    setTimeout(cut, 1500)
    await expect(running).rejects.toMatchObject({
      code: 'outcome-unknown',
      exit: 'unknown',
      message: expect.stringContaining('cannot tell how the command'),
    })
    proxy.close()
  })

  it('fails a forwarded connection with a tunnel error, not as a refusal by the pod', async () => {
    const { dial: over, close } = openKubeDialer(await cuttable())
    const socket = over('probe-0', 7)
    socket.write('x')
    await once(socket, 'data', { signal: newDeadline() })
    const broken = captureSocketError(socket)
    cut()
    expect(await broken).toMatchObject({ code: 'ETUNNEL' })
    close()
  })
})

describe('running a command in a pod', () => {
  const run = (argv: readonly string[], signal = newDeadline()) =>
    execInPod(testNamespace.client, 'probe-0', 'tools', argv, signal)

  it("returns the command's output and exit code", async () => {
    expect(await run(['sh', '-c', 'echo out; echo err >&2; exit 7'])).toEqual({
      code: 7,
      stdout: 'out\n',
      stderr: 'err\n',
    })
    expect(await run(['true'])).toEqual({ code: 0, stdout: '', stderr: '' })
    expect((await run(['no-such-command'])).code).toBe(127)
    expect((await run(['sh', '-c', 'yes | head -c 3000000'])).stdout.length).toBe(3_000_000)
  })

  it("does not pass the broker's JVM and JMX variables to the command", async () => {
    const { stdout } = await run(['sh', '-c', 'env'])
    expect(stdout).toContain('KAFKA_HEAP_OPTS=-Xmx256M')
    expect(stdout).not.toMatch(/JMX_PORT|KAFKA_OPTS|KAFKA_JMX_OPTS/)
  })

  it('fails with the abort reason when aborted, and reports a missing pod or container', async () => {
    await expect(run(['sleep', '20'], AbortSignal.timeout(500))).rejects.toMatchObject({ name: 'TimeoutError' })
    await expect(execInPod(testNamespace.client, 'nobody', 'tools', ['true'], newDeadline())).rejects.toMatchObject({
      code: 'not-found',
    })
    await expect(execInPod(testNamespace.client, 'probe-0', 'nothing', ['true'], newDeadline())).rejects.toMatchObject({
      message: expect.stringContaining('container nothing'),
    })
  })
})
