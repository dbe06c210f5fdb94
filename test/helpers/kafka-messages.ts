// Every message that kdr sends to brokers, found by its folder and its shape.
import { readdirSync } from 'node:fs'
import type { WireMessage } from '../../src/adapters/kafka/protocol/message.ts'

const FOLDER = new URL('../../src/adapters/kafka/messages/', import.meta.url)

type AnyMessage = WireMessage<unknown, unknown>

const isMessage = (value: unknown): value is AnyMessage =>
  typeof value === 'object' && value !== null && 'decode' in value

const listVersions = (message: AnyMessage | undefined): readonly AnyMessage[] =>
  message === undefined ? [] : [message, ...listVersions(message.older)]

const modules: readonly Record<string, unknown>[] = await Promise.all(
  readdirSync(FOLDER).map((file) => import(new URL(file, FOLDER).href)),
)

/** One entry for each version, with the name of its export. */
export const KAFKA_MESSAGES = modules
  .flatMap((exports) => Object.entries(exports))
  .flatMap(([name, value]) =>
    isMessage(value) ? listVersions(value).map((message) => ({ name, version: message.version, message })) : [],
  )
