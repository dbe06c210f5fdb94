// Reads, stops and resumes single connectors, and sets their offsets, through the REST API of Kafka Connect.
import * as v from 'valibot'
import { KdrError } from '../../errors.ts'
import type { ConnectorReader, ConnectorWriter } from '../../ports/services.ts'
import { type HttpConnection, type HttpRequest, parseResponseJson, sendHttpRequest } from '../http/client.ts'
import { ConnectorStatusSchema, oddAnswerError, requireConnectLogin } from './open-connect.ts'

const ObjectSchema = v.record(v.string(), v.unknown())
const ConfigSchema = v.record(v.string(), v.nullable(v.string()))
const NOT_FOUND = 404

/** Returns the functions that read and change connectors. Each request opens a connection of its own. */
export const openConnectors = (connection: HttpConnection): ConnectorReader & ConnectorWriter => {
  /** Sends one request about a connector, and returns the JSON of the response. Returns null for HTTP 404. */
  const send = async (
    url: string,
    method: HttpRequest['method'],
    [name, path]: readonly [string, string],
    signal: AbortSignal,
    json?: unknown,
  ): Promise<unknown> => {
    const request = {
      method,
      path: `/connectors/${encodeURIComponent(name)}/${path}`,
      accept: 'application/json',
      ...(json === undefined ? {} : { body: { type: 'application/json', json } }),
    }
    const { status, text } = await sendHttpRequest('connect', url, request, connection, signal)
    requireConnectLogin(url, status)
    if (status === NOT_FOUND) return null
    const answer = parseResponseJson(text) ?? {}
    if (status < 300) return answer
    const why = v.is(v.object({ message: v.string() }), answer) ? `: ${answer.message}` : ''
    throw new KdrError(`Connect at ${url} answers HTTP ${status} to ${method} ${request.path}${why}`, {
      code: 'connect-refused',
    })
  }
  /** Returns the answer if it has the expected shape, and throws otherwise. A null answer (HTTP 404) also throws. */
  const parse = <Schema extends v.GenericSchema>(url: string, schema: Schema, answer: unknown) => {
    const parsed = v.safeParse(schema, answer)
    if (!parsed.success)
      throw oddAnswerError(url, answer === null ? 'lacks this connector or request' : 'answers oddly')
    return parsed.output
  }
  return {
    clusterId: async (url, signal) => {
      const request = { method: 'GET', path: '/', accept: 'application/json' } as const
      const answer = parseResponseJson((await sendHttpRequest('connect', url, request, connection, signal)).text)
      return v.is(v.object({ kafka_cluster_id: v.string() }), answer) ? answer.kafka_cluster_id : null
    },
    describe: async (url, name, signal) => {
      const [status, config] = await Promise.all(
        ['status', 'config'].map((path) => send(url, 'GET', [name, path], signal)),
      )
      if (config === null) return null
      // A connector that was created a moment ago has no status yet.
      const { connector, tasks } =
        status === null ? { connector: { state: 'UNASSIGNED' }, tasks: [] } : parse(url, ConnectorStatusSchema, status)
      const entries = Object.entries(parse(url, ConfigSchema, config)).map(([key, value]) => [key, value ?? ''])
      return { name, state: connector.state, tasks, config: Object.fromEntries(entries) }
    },
    stop: async (url, name, signal) => {
      // Workers before Kafka 3.5 cannot stop a connector and answer 404. kdr then pauses it.
      const stopped = await send(url, 'PUT', [name, 'stop'], signal)
      parse(url, ObjectSchema, stopped ?? (await send(url, 'PUT', [name, 'pause'], signal)))
    },
    resume: async (url, name, signal) => {
      parse(url, ObjectSchema, await send(url, 'PUT', [name, 'resume'], signal))
      // Restart failed tasks. Connect refuses this while its workers rebalance, but a rebalance restarts the tasks
      // anyway.
      await send(url, 'POST', [name, 'restart?includeTasks=true&onlyFailed=true'], signal).catch(() => null)
    },
    setOffsets: async (url, name, offsets, signal) => {
      parse(url, ObjectSchema, await send(url, 'PATCH', [name, 'offsets'], signal, { offsets }))
    },
  }
}
