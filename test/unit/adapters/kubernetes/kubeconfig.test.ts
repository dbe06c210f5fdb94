// kdr logs in with a kubeconfig like kubectl: token files, exec programs, proxies.
import { chmodSync, existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { resolveProxyUrl } from '../../../../src/adapters/http/proxy.ts'
import { type KubeClient, openKubeClient } from '../../../../src/adapters/kubernetes/client.ts'
import { awaitKubeLogin } from '../../../../src/adapters/kubernetes/login.ts'
import { execInPod } from '../../../../src/adapters/kubernetes/network/exec.ts'
import { PodTunnel } from '../../../../src/adapters/kubernetes/network/tunnel.ts'
import { startFakeApiServer } from '../../../helpers/api-server.ts'

const ASK = { verb: 'list', resource: 'statefulsets.apps' }

const listSets = (client: KubeClient, within = 5_000) =>
  client.call(AbortSignal.timeout(within), ASK, (options) =>
    client.apps.listNamespacedStatefulSet({ namespace: 'kafka' }, options),
  )

/** A client whose token file has the token `old`. */
const withFile = async (accepts: (header: string) => boolean) => {
  const server = await startFakeApiServer({}, { tokenFile: 'token' }, accepts)
  writeFileSync(path.join(server.folder, 'token'), 'old')
  const client = openKubeClient({ kubeconfig: server.kubeconfig, context: null, env: {}, namespace: 'kafka' })
  const close = async () => {
    client.close()
    await server.close()
  }
  return { server, client, close }
}

describe('a token in the kubeconfig', () => {
  const listAfterEdit = async (edit: (kubeconfig: string) => string) => {
    const server = await startFakeApiServer({}, { token: 'old-token' }, (header) => header === 'Bearer new-token')
    const client = openKubeClient({ kubeconfig: server.kubeconfig, context: null, env: {}, namespace: 'kafka' })
    writeFileSync(server.kubeconfig, edit(readFileSync(server.kubeconfig, 'utf8').replace('old-token', 'new-token')))
    try {
      return await listSets(client)
    } finally {
      client.close()
      await server.close()
    }
  }

  it('rereads the token if the API server no longer accepts it', async () => {
    expect((await listAfterEdit((text) => text)).items).toHaveLength(1)
  })

  it('does not use the new token if the kubeconfig now names another server', async () => {
    await expect(listAfterEdit((text) => text.replace(/127\.0\.0\.1:\d+/, '127.0.0.1:1'))).rejects.toThrow('(401)')
  })
})

describe('a tokenFile in the kubeconfig', () => {
  it('prefers tokenFile to token, resolves it relative to the kubeconfig, and strips its trailing newline', async () => {
    const server = await startFakeApiServer({}, { tokenFile: 'token', token: 'other' })
    writeFileSync(path.join(server.folder, 'token'), 'from-file\n')
    const client = openKubeClient({ kubeconfig: server.kubeconfig, context: null, env: {}, namespace: 'kafka' })
    await client.call(AbortSignal.timeout(5_000), ASK, (options) =>
      client.apps.listNamespacedStatefulSet({ namespace: 'kafka' }, options),
    )
    expect(server.headers.at(-1)?.authorization).toBe('Bearer from-file')
    client.close()
    await server.close()
  })

  const tokenOf = async (tokenFile: string, token = 'other') => {
    const server = await startFakeApiServer({}, { tokenFile, token })
    const client = openKubeClient({ kubeconfig: server.kubeconfig, context: null, env: {}, namespace: 'kafka' })
    try {
      await client.call(AbortSignal.timeout(5_000), ASK, (options) =>
        client.apps.listNamespacedStatefulSet({ namespace: 'kafka' }, options),
      )
      return server.headers.at(-1)?.authorization
    } finally {
      client.close()
      await server.close()
    }
  }
  it('ignores an empty tokenFile setting', async () => {
    expect(await tokenOf('')).toBe('Bearer other')
  })

  it('rereads the file if the API server no longer accepts its token', async () => {
    const { server, client, close } = await withFile((header) => header === 'Bearer new')
    await expect(listSets(client)).rejects.toMatchObject({
      code: 'forbidden',
      hint: expect.stringContaining('log in again'),
    })
    writeFileSync(path.join(server.folder, 'token'), 'new')
    await listSets(client)
    await close()
  })

  it('names the file in the error if it cannot be read', async () => {
    await expect(tokenOf('nowhere', '')).rejects.toMatchObject({
      code: 'login-failed',
      message: expect.stringMatching(/tokenFile .*\/nowhere/),
    })
  })
})

/** Prints the token `t<n>` at its n-th run, and records its input. */
const PROGRAM = `#!/bin/sh
echo run >> runs
echo "$KUBERNETES_EXEC_INFO" > info
n=$(wc -l < runs | tr -d ' ')
echo "{\\"apiVersion\\":\\"client.authentication.k8s.io/v1\\",\\"kind\\":\\"ExecCredential\\",\\"status\\":{\\"token\\":\\"t$n\\"}}"
`

const withProgram = async (accepts: (header: string) => boolean, before = '') => {
  const env = [{ name: 'HERE', value: 'yes' }]
  const server = await startFakeApiServer(
    {},
    { exec: { apiVersion: 'client.authentication.k8s.io/v1', command: './login', env } },
    accepts,
  )
  writeFileSync(
    path.join(server.folder, 'login'),
    PROGRAM.replaceAll(/\b(runs|info)\b/g, `${server.folder}/$1`).replace('\n', `\n${before}\n`),
  )
  chmodSync(path.join(server.folder, 'login'), 0o755)
  const choice = {
    kubeconfig: server.kubeconfig,
    context: null,
    env: { PATH: process.env['PATH'] },
    namespace: 'kafka',
  }
  const client = openKubeClient(choice)
  const look = (within = 5_000) => listSets(client, within)
  const runs = () =>
    existsSync(path.join(server.folder, 'runs'))
      ? readFileSync(path.join(server.folder, 'runs'), 'utf8').trim().split('\n').length
      : 0
  const close = async () => {
    client.close()
    await server.close()
  }
  return { server, client, choice, look, runs, close }
}

describe('an exec credential plugin in the kubeconfig', () => {
  it('runs the plugin once for a dozen requests, and passes it an ExecCredential', async () => {
    const { server, look, runs, close } = await withProgram((header) => header === 'Bearer t1')
    await Promise.all(Array.from({ length: 12 }, () => look()))
    await look()
    expect(runs()).toBe(1)
    expect(JSON.parse(readFileSync(path.join(server.folder, 'info'), 'utf8'))).toMatchObject({
      kind: 'ExecCredential',
      spec: { interactive: false },
    })
    await close()
  })

  it('runs the plugin again if its token is no longer accepted', async () => {
    const { look, runs, close } = await withProgram((header) => header === 'Bearer t2')
    await look()
    expect(runs()).toBe(2)
    await close()
  })

  it('reruns the plugin only once for a dozen rejected requests', async () => {
    const { look, runs, close } = await withProgram((header) => header === 'Bearer t2')
    await Promise.all(Array.from({ length: 12 }, () => look()))
    expect(runs()).toBe(2)
    await close()
  })

  it('lets an interactive login finish before request timeouts start, and reuses its token in every Kubernetes client', async () => {
    const { choice, look, runs, close } = await withProgram((header) => header === 'Bearer t1', 'sleep 1')
    const { isTTY } = process.stdin
    process.stdin.isTTY = true
    try {
      await awaitKubeLogin(choice)
      await look(500)
      const lock = openKubeClient(choice)
      await lock.call(AbortSignal.timeout(500), ASK, (options) =>
        lock.apps.listNamespacedStatefulSet({ namespace: 'kafka' }, options),
      )
      lock.close()
    } finally {
      process.stdin.isTTY = isTTY
    }
    expect(runs()).toBe(1)
    await close()
  })

  it.each([
    ['fails', `trap 'exit 1' EXIT`, 5],
    ['prints a token that the API server refuses', '', 6],
  ])('waits longer and longer before it reruns a plugin that %s', async (_, before, expected) => {
    const { look, runs, close } = await withProgram(() => false, before)
    vi.useFakeTimers({ toFake: ['Date'] })
    onTestFinished(() => void vi.useRealTimers())
    for (let second = 0; second < 90; second += 2) {
      await expect(look()).rejects.toThrow()
      vi.advanceTimersByTime(2000)
    }
    expect(runs()).toBeLessThanOrEqual(expected)
    expect(runs()).toBeGreaterThan(3)
    await close()
  })

  it('prints nothing of a failed login during a question, and tries again right after the answer', async () => {
    let valid = 'Bearer t1'
    const failing = `[ ! -e "$0.expired" ] || { echo 'the SSO session has expired' >&2; exit 1; }`
    const { server, choice, look, close } = await withProgram((header) => header === valid, failing)
    const [print, questions] = [vi.fn(), { isOpen: false, answered: 0 }]
    await awaitKubeLogin(choice, { print, questions })
    await look()

    valid = 'Bearer t2'
    questions.isOpen = true
    writeFileSync(path.join(server.folder, 'login.expired'), '')
    await expect(look()).rejects.toThrow('exit code 1: the SSO session has expired')
    rmSync(path.join(server.folder, 'login.expired'))
    await expect(look()).rejects.toThrow('has expired')
    expect(print).not.toHaveBeenCalled()

    Object.assign(questions, { isOpen: false, answered: 1 })
    await look()
    await close()
  })

  it('does not wait for a browser that the plugin has opened', async () => {
    const { look, close } = await withProgram(() => true, 'sleep 8 >&2 &')
    expect((await look()).items).toHaveLength(1)
    await close()
  })

  it('shows the install hint if the plugin is missing', async () => {
    const server = await startFakeApiServer(
      {},
      { exec: { command: 'no-such-program', installHint: 'install it from there' } },
    )
    const client = openKubeClient({ kubeconfig: server.kubeconfig, context: null, env: {}, namespace: 'kafka' })
    const look = client.call(AbortSignal.timeout(5_000), ASK, (options) =>
      client.apps.listNamespacedStatefulSet({ namespace: 'kafka' }, options),
    )
    await expect(look).rejects.toMatchObject({ code: 'login-failed', hint: 'install it from there' })
    client.close()
    await server.close()
  })
})

describe('Kubernetes credentials that the API server no longer accepts', () => {
  const inPod = (client: KubeClient) => execInPod(client, 'kafka-0', 'kafka', ['true'], AbortSignal.timeout(5_000))
  const toPort = (client: KubeClient) =>
    new Promise<void>((resolve, reject) => {
      const tunnel = new PodTunnel()
      tunnel.once('error', reject).once('connect', () => {
        tunnel.destroy()
        resolve()
      })
      void tunnel.connect(client, { namespace: 'kafka', pod: 'kafka-0', uid: 'u', port: 9092 })
    })

  it.each([
    ['a command in a pod', inPod],
    ['a forwarded port', toPort],
  ])('renews the credentials for %s', async (_, open) => {
    const { client, runs, close } = await withProgram((header) => header === 'Bearer t2')
    await open(client)
    expect(runs()).toBe(2)
    await close()
  })

  it.each([
    ['a command in a pod', inPod],
    ['a forwarded port', toPort],
  ])('rereads the tokenFile for %s', async (_, open) => {
    const { server, client, close } = await withFile((header) => header !== 'Bearer old' || server.headers.length < 2)
    await listSets(client)
    writeFileSync(path.join(server.folder, 'token'), 'new')
    await open(client)
    expect(server.headers.map(({ authorization }) => authorization)).toEqual(['Bearer old', 'Bearer new'])
    await close()
  })

  it('advises logging in again, not changing a Role, if the renewed credentials are rejected too', async () => {
    const { client, runs, close } = await withProgram(() => false)
    await expect(inPod(client)).rejects.toMatchObject({
      code: 'forbidden',
      message: expect.stringContaining('(401)'),
      hint: expect.stringContaining('log in'),
    })
    expect(runs()).toBe(2)
    await close()
  })
})

describe('choosing a proxy from HTTPS_PROXY and NO_PROXY', () => {
  const env = { HTTPS_PROXY: 'proxy:3128', no_proxy: 'example.org, 10.0.0.0/8,.internal:6443' }
  it.each([
    ['https://api.example.com:6443', 'http://proxy:3128'],
    ['https://example.org', null],
    ['https://k8s.example.org', null],
    ['https://10.2.3.4:6443', null],
    ['https://11.2.3.4:6443', 'http://proxy:3128'],
    ['https://api.internal:6443', null],
    ['https://api.internal:443', 'http://proxy:3128'],
    ['https://localhost:6443', null],
    ['http://api.example.com', null],
  ])('resolves the proxy for %s to %s', (server, proxy) => {
    expect(resolveProxyUrl(server, env)).toBe(proxy)
  })

  it.each([
    ['*.corp.example', 'https://api.corp.example:6443'],
    ['[fd00::7]:6443', 'https://[fd00::7]:6443'],
    ['[fd00::7]', 'https://[fd00::7]:6443'],
  ])('bypasses the proxy for a server that matches NO_PROXY=%s', (except, server) => {
    expect(resolveProxyUrl(server, { HTTPS_PROXY: 'proxy:3128', NO_PROXY: except })).toBeNull()
    expect(resolveProxyUrl('https://api.elsewhere.example:6443', { HTTPS_PROXY: 'proxy:3128', NO_PROXY: except })).toBe(
      'http://proxy:3128',
    )
  })
})
