// Defines a message, which is one kind of Kafka request with its API key, version and layout. Kafka 3.5, 3.9 and 4.x
// accept the main version of every message (KIP-896 removed older ones). For brokers from 2.8 on, a message may also
// have an `older` version. If a broker offers neither, kdr finds out before it sends the request.
import { errorMessage, KdrError } from '../../../errors.ts'
import { i16, strOrNull } from './layout.ts'
import { WireReader, WireWriter } from './wire.ts'

export interface WireMessage<TRequest, TResponse> {
  readonly name: string
  readonly key: number
  readonly version: number
  /** Flexible versions (KIP-482) have tagged fields, also in the header. */
  readonly flexible: boolean
  readonly encode: (writer: WireWriter, request: TRequest) => void
  readonly decode: (reader: WireReader) => TResponse
  /** The message for a broker that does not offer this version yet. */
  readonly older?: WireMessage<TRequest, TResponse>
  /**
   * Set for a version that takes only one item at a time, or cannot express every request. `split` divides a request or
   * throws, and `join` combines the responses.
   */
  readonly splitting?: {
    split(request: TRequest): readonly TRequest[]
    join(request: TRequest, responses: readonly TResponse[]): TResponse
  }
}

interface MessageDefinition<Q, A> extends Omit<WireMessage<Q, A>, 'flexible' | 'encode' | 'decode'> {
  readonly request: { readonly write: WireMessage<Q, A>['encode'] }
  readonly response: { readonly read: WireMessage<Q, A>['decode'] }
}

/** A flexible message from the layouts of its request and response. */
export const defineMessage = <Q, A>({ request, response, ...api }: MessageDefinition<Q, A>): WireMessage<Q, A> => ({
  ...api,
  flexible: true,
  encode: request.write,
  decode: response.read,
})

/** Adds a fallback to an older version that has the same layout. */
export const withOlderVersion = <Q, A>(message: WireMessage<Q, A>, version: number): WireMessage<Q, A> => ({
  ...message,
  older: { ...message, version },
})

export type RequestOf<Message extends Pick<WireMessage<never, unknown>, 'encode'>> = Parameters<Message['encode']>[1]
export type ResponseOf<Message extends Pick<WireMessage<never, unknown>, 'decode'>> = ReturnType<Message['decode']>

/** The result of a request, or of one of its items. Error 0: none. */
export const STATUS_FIELDS = { error: i16, message: strOrNull }

export interface ResponseStatus {
  readonly error: number
  readonly message: string | null
}

export const encodeRequestBody = <Q>(message: Pick<WireMessage<Q, unknown>, 'encode'>, request: Q): Buffer => {
  const writer = new WireWriter()
  message.encode(writer, request)
  return writer.finish()
}

/** Decodes a response, whose `bytes` begin after the correlation id. Throws `malformed-answer`. */
export const decodeResponse = <Q, A>(
  endpoint: string,
  message: WireMessage<Q, A>,
  bytes: Buffer,
  onThrottle?: (duration: number) => void,
): A => {
  try {
    const reader = new WireReader(bytes)
    if (message.flexible) reader.tags() // of the header
    const response = message.decode(reader)
    if (reader.throttleTime > 0) onThrottle?.(reader.throttleTime)
    return response
  } catch (cause) {
    throw new KdrError(
      `${endpoint} answered ${message.name} in a format that kdr cannot read: ${errorMessage(cause)}`,
      { code: 'malformed-answer', cause },
    )
  }
}
