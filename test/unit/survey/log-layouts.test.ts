import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { pickPlatformReader } from '../../../src/cli/wiring/port-halves.ts'
import { unfoldLogLine } from '../../../src/model/formats/log-lines.ts'
import { getFullLine } from '../../../src/model/node.ts'
import type { PlatformReader } from '../../../src/ports/platform.ts'
import { parseLogSignals } from '../../../src/survey/log-signals.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'

const TIME = '2026-01-15T03:00:00.000Z'
const epochSecond = Date.parse(TIME) / 1000
const message = 'Exiting Kafka due to fatal exception'
const logger = 'kafka.Kafka$'
const CAUSES = ['java.lang.RuntimeException: no start', 'Caused by: java.io.IOException: No space left on device']
const trace = `${CAUSES.join('\n\tat kafka.Kafka.main(Kafka.scala:1)\n')}\n`
const cause = { name: 'java.io.IOException', message: 'No space left on device' }
const thrown = { name: 'java.lang.RuntimeException', message: 'no start', extendedStackTrace: [{ line: 1 }], cause }

describe('a broker log in JSON', () => {
  it.each(
    Object.entries({
      ECS: { '@timestamp': TIME, 'log.level': 'ERROR', message, 'log.logger': logger, 'error.stack_trace': trace },
      Logstash: {
        exception: { stacktrace: trace },
        '@timestamp': '2026-01-15T04:00:00.000+0100',
        level: 'ERROR',
        message,
        logger_name: logger,
      },
      JsonLayout: { instant: { epochSecond }, level: 'ERROR', loggerName: logger, message, thrown },
      GELF: { short_message: message, full_message: trace, timestamp: epochSecond, level: 3, _logger: logger },
      'a custom template': {
        ts: '2026-01-15 03:00:00,000',
        log: { level: 'error', logger },
        msg: message,
        oops: trace,
      },
    }),
  )("is converted to Kafka's default layout from %s", (_, entry) =>
    expect(unfoldLogLine(JSON.stringify(entry)).filter((line) => !line.startsWith('\t'))).toEqual([
      `[2026-01-15 03:00:00,000] ERROR ${message} (${logger})`,
      ...CAUSES,
    ]),
  )

  it.each(['{"message":"cut of', '{"other":1}', 'INFO {"message":"a"}'])(
    'leaves a line unchanged that is not a JSON log entry: %s',
    (line) => expect(unfoldLogLine(line)).toEqual([line]),
  )

  it('keeps the message whatever the other fields contain', async () =>
    await fc.assert(
      fc.property(fc.jsonValue(), (any) => {
        expect(
          unfoldLogLine(JSON.stringify({ message, time: any, level: any, logger: any, thrown: any }))[0],
        ).toContain(message)
      }),
    ))

  it("is converted when the platform's logs are read, before secrets are redacted", async () => {
    const platform = { logs: async () => [JSON.stringify({ message: 'with pass"word' })] } as unknown as PlatformReader
    const reader = pickPlatformReader(platform, 'one', (text) => text.replace('pass"word', '***'))
    expect(await reader.logs('kafka1', { tail: 1, previous: false }, NO_ABORT)).toEqual(['INFO with ***'])
  })
})

it('two log lines about damaged files are both reported even if they differ only in the part that is cut off for display', () => {
  const lines = ['a-0', 'b-0'].map(
    (name) => `ERROR ${'context '.repeat(60)}CorruptRecordException: in /data/${name}/0.log`,
  )
  expect(parseLogSignals(lines).map(getFullLine)).toEqual(lines)
})

it('recognises a known error in a log layout that puts the logger before the message', () =>
  expect(
    parseLogSignals(['2026-01-15 03:00:00 ERROR [main] LogDirFailureChannel:57 - Error while writing']),
  ).toMatchObject([{ kind: 'log-dir-failure' }]))
