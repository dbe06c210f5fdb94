// Answers of old and new registries, from a mock. The contract tests cover the registry of the lab.
import { createServer, type RequestListener } from 'node:http'
import { connect } from 'node:net'
import { Duplex } from 'node:stream'
import { describe, expect, it } from 'vitest'
import { openSchemaRegistry } from '../../../../src/adapters/schema-registry/open-registry.ts'
import { ACCEPTED_BUT_SILENT } from '../../../../src/ports/services.ts'
import { listenDuringTest } from '../../../helpers/local-server.ts'

const asked: string[] = []
const listening = async (answer: (path: URL) => readonly [number, unknown]): Promise<string> => {
  asked.length = 0
  const listener: RequestListener = (request, response) => {
    asked.push(`${request.method} ${request.url}`)
    const [status, body] = answer(new URL(request.url ?? '', 'http://registry'))
    response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(body))
  }
  return `http://127.0.0.1:${await listenDuringTest(createServer(listener))}`
}

const registry = openSchemaRegistry({
  dial: (host, port) => connect({ host, port }),
  ca: null,
  auth: null,
  timeout: 5000,
})
const soon = () => AbortSignal.timeout(20_000)

const versions = Array.from({ length: 2345 }, (_, at) => ({
  subject: `s${at % 7}`,
  version: 1 + Math.floor(at / 7),
  id: at + 1,
  schema: '"string"',
}))

/** Answers like newer registries: at most `most` versions a page, whatever limit was requested. */
const pages = (most: number) => (url: URL) => {
  const offset = Number(url.searchParams.get('offset'))
  return [200, versions.slice(offset, offset + Math.min(most, Number(url.searchParams.get('limit'))))] as const
}

describe('listing all schema versions of a Schema Registry', () => {
  it.each([100, 500, 1000])('reads every page if the registry returns %i versions at a time', async (most) => {
    const all = await registry.list(await listening(pages(most)), { deleted: true }, soon())
    expect(all?.map(({ id }) => id)).toEqual(versions.map(({ id }) => id))
    expect(all?.[0]).toEqual({ subject: 's0', version: 1, id: 1, type: 'AVRO', schema: '"string"', references: [] })
    expect(asked[0]).toBe('GET /schemas?deleted=true&subjectPrefix=:*:&latestOnly=false&offset=0&limit=500')
    expect(asked).toHaveLength(Math.ceil(versions.length / Math.min(most, 500)) + 1)
  })

  it('reads all versions at once from a registry without paging', async () => {
    const all = await registry.list(await listening(() => [200, versions]), { deleted: false }, soon())
    expect(all).toHaveLength(versions.length)
    expect(asked).toHaveLength(2)
  })

  it('returns null for an old registry that lacks the endpoint, and fails on other errors', async () => {
    const old = await listening(() => [404, { error_code: 404, message: 'HTTP 404 Not Found' }])
    expect(await registry.list(old, { deleted: true }, soon())).toBeNull()
    const failing = await listening(() => [500, { error_code: 50001, message: 'Error in the backend data store' }])
    await expect(registry.list(failing, { deleted: true }, soon())).rejects.toMatchObject({ code: 'registry-50001' })
    const odd = await listening(() => [200, [{ subject: 's', version: 1 }]])
    await expect(registry.list(odd, { deleted: true }, soon())).rejects.toMatchObject({ code: 'registry-failed' })
  })
})

describe('errors and safeguards of the Schema Registry client', () => {
  it('stops an import if the registry assigns a different schema id', async () => {
    const at = await listening(() => [200, { id: 12 }])
    const version = {
      subject: 's',
      version: 1,
      id: 7,
      deleted: false,
      type: 'AVRO',
      schema: '"string"',
      references: [],
    }
    await expect(registry.importVersion(at, version, soon())).rejects.toMatchObject({ code: 'registry-other-id' })
  })

  it('reports a rejected login and an empty response as different errors', async () => {
    const at = await listening(() => [401, { error_code: 401, message: 'Unauthorized' }])
    await expect(registry.subjects(at, { deleted: false }, soon())).rejects.toMatchObject({
      code: 'registry-unauthorized',
    })
    const page = await listening(() => [200, undefined])
    expect(await registry.subjects(page, { deleted: false }, soon()).catch(({ code }: { code: string }) => code)).toBe(
      'registry-failed',
    )
  })

  it('refuses to change a subject that is not a canary subject of kdr, and sends no request', async () => {
    const at = await listening(() => [200, { id: 1 }])
    const text = { type: 'AVRO', schema: '"string"', references: [] }
    await expect(registry.register(at, 'orders-value', text, soon())).rejects.toMatchObject({ code: 'not-a-canary' })
    await expect(registry.configure(at, 'orders-value', 'NONE', soon())).rejects.toMatchObject({ code: 'not-a-canary' })
    await expect(registry.remove(at, 'orders-value', soon())).rejects.toMatchObject({ code: 'not-a-canary' })
    expect(asked).toEqual([])
  })
})

it('tells a silent server from one that has never accepted the connection', async () => {
  const url = `http://127.0.0.1:${await listenDuringTest(createServer(() => {}))}`
  const ask = (dial: (host: string, port: number) => Duplex, timeout: number) =>
    openSchemaRegistry({ dial, ca: null, auth: null, timeout })
      .mode(url, null, soon())
      .catch(({ code, cause }) => [code, cause])
  expect(await ask((host, port) => connect({ host, port }), 1000)).toEqual(['registry-silent', ACCEPTED_BUT_SILENT])
  expect(await ask(() => new Duplex({ read() {}, write() {} }), 10)).toEqual(['registry-silent', undefined])
})
