// Reads the positions of consumers. A line is `TOPIC,PARTITION,OFFSET`, perhaps with a group in front, as in the files
// of `kafka-consumer-groups --export` and of `kdr recover offsets`.
import { usageError } from '../../errors.ts'

export interface ConsumerPosition {
  /** The first of four columns, as it was written, or null. */
  readonly group: string | null
  readonly topic: string
  readonly partition: number
  /** The offset of the next record to read. */
  readonly offset: bigint
}

const SEPARATOR = String.raw`\s*[,;:\t|]\s*`
const toLinePattern = (...fields: readonly string[]): RegExp =>
  new RegExp(`^(?:(.*?)${SEPARATOR})??${fields.map((field) => `"?(${field})"?`).join(SEPARATOR)}[,;]*$`, 'i')

// No topic name has a separator or a quote, so the last three fields are clear whatever the group's name is.
const POSITION = toLinePattern(String.raw`[\w.-]+`, String.raw`\d{1,9}`, String.raw`\d{1,19}`)
const HEADER = toLinePattern('topic', 'partition', 'offset')
const MAX_QUOTED_POSITION_CHARS = 80

/** Throws a usage error that begins with `where`. */
export const parsePosition = (text: string, where: string): ConsumerPosition => {
  const [, group = null, topic, partition, offset] = POSITION.exec(text.trim()) ?? []
  // In `orders,0,1,500`, the offset has a separator of thousands.
  if (topic !== undefined && offset !== undefined && !(group !== null && /^\d+$/.test(topic)))
    return { group, topic, partition: Number(partition), offset: BigInt(offset) }
  throw usageError(
    `${where} is no position: ${JSON.stringify(text.slice(0, MAX_QUOTED_POSITION_CHARS))}`,
    text.includes('\0')
      ? 'save the file as UTF-8'
      : 'write the topic, the partition and the offset, with plain whole numbers, as orders,0,1500',
  )
}

/** Skips empty rows, comments, and a header with the names of the columns. */
export const parsePositionsFile = (text: string, name: string): readonly ConsumerPosition[] =>
  text
    .split(/\r\n?|\n/)
    .flatMap((line, at) =>
      /^\s*#|^[\s,;]*$/.test(line) || HEADER.test(line.trim()) ? [] : parsePosition(line, `line ${at + 1} of ${name}`),
    )

export const formatPosition = ({ group, topic, partition, offset }: ConsumerPosition): string =>
  `${group === null ? '' : `${group},`}${topic},${partition},${offset}`
