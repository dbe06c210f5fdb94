// The web server of `kdr protect`, the continuous backup process. It serves /metrics for Prometheus, and /healthz.
//
// The main figure is the age of the last restorable moment. It is computed at each request, so it keeps growing while a
// backup hangs.

import { once } from 'node:events'
import { createServer, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { judgeBookmarks } from '../../../backup/protect/pair.ts'
import {
  judgeProtection,
  type PairProtection,
  PROTECT_STATES,
  PROTECT_TASKS,
  type ProtectStatus,
} from '../../../backup/protect/status.ts'
import { compact } from '../../../collections.ts'
import type { ListenAddress } from '../../../config/value-schemas.ts'
import { errorMessage, hasCode, usageError } from '../../../errors.ts'
import type { Message } from '../../../model/advice.ts'
import { known } from '../../../model/known.ts'
import type { Clock } from '../../../ports/clock.ts'
import { firstTimeOnly, retry } from '../../../ports/retry.ts'
import { measureMirrorLag } from '../../../survey/mirror/pair-state.ts'
import { formatInstant, type Millis, seconds } from '../../../units.ts'
import { formatPrometheusText, LOST_METRIC_HELP, RESET_METRIC_HELP } from '../readiness/metrics.ts'

interface ProtectServerSetup {
  readonly cluster: string
  readonly status: ProtectStatus
  readonly clock: Clock
  /**
   * The age at which the last restorable moment counts as unhealthy. Null if kdr makes no backups and only saves
   * bookmarks.
   */
  readonly maxAge: Millis | null
  readonly mayDelete: boolean
  redact(text: Message): string
}

const judgeHealth = ({ status, clock, maxAge }: ProtectServerSetup) =>
  maxAge === null ? judgeBookmarks(status, clock.now()) : judgeProtection(status, clock.now(), maxAge)

const formatMetrics = (setup: ProtectServerSetup): string => {
  const { cluster, status, clock, maxAge, mayDelete } = setup
  const health = judgeHealth(setup)
  const sample = (value: number | boolean, labels = {}) => ({ labels: { cluster, ...labels }, value: Number(value) })

  const metric = (name: string, help: string, ...samples: ReturnType<typeof sample>[]) => ({
    name: `kdr_protect_${name}`,
    help,
    samples,
  })

  const samplePairs = (getValue: (pair: PairProtection) => number | undefined) =>
    status.pairs.flatMap((pair) =>
      compact([getValue(pair)]).map((value) => sample(value, { pair: pair.settings.name })),
    )

  const hasFailedBookmarks = status.pairs.some(({ settings }) => status.problems.has(`bookmarks of ${settings.name}`))
  const failing = metric(
    'failing',
    '1 if the last attempt of this task has failed, else 0.',
    ...(maxAge === null ? [] : PROTECT_TASKS).map((task) => sample(status.problems.has(task), { task })),
    ...(status.pairs.length === 0 ? [] : [sample(hasFailedBookmarks, { task: 'bookmarks' })]),
  )

  const commonMetrics = [
    metric('healthy', '1 if /healthz answers 200, else 0.', sample(health.status === 'healthy')),
    failing,
    metric(
      'mirror_lag_seconds',
      'Age of the newest heartbeat that the mirror has copied; left out if none is known.',
      ...samplePairs(({ heartbeat }) => {
        const lag = heartbeat === null ? null : measureMirrorLag(known(heartbeat, 'Fetch'), clock.now())
        return lag?.known ? lag.value / 1000 : undefined
      }),
    ),
    metric(
      'bookmarks_age_seconds',
      'Age of the last bookmarks that this process has saved.',
      ...samplePairs(({ saved }) => (saved === null ? undefined : (clock.now() - saved.at) / 1000)),
    ),
    metric(
      'bookmarks',
      'Positions of consumer groups in mirrored partitions.',
      ...samplePairs(({ saved }) => saved?.positions),
    ),
    metric(
      'bookmarks_without_records',
      'Those of them whose records kdr has not read yet.',
      ...samplePairs(({ saved }) => saved?.unanchored),
    ),
  ]

  const backupMetrics = [
    metric(
      'restorable_age_seconds',
      'Age of the last moment that a restore brings back whole; +Inf if none is known.',
      sample((health.age ?? Number.POSITIVE_INFINITY) / 1000),
    ),
    metric(
      'restorable_timestamp_seconds',
      'That moment; 0 if none is known.',
      sample(health.age === null ? 0 : (status.moment?.at ?? 0) / 1000),
    ),
    metric(
      'state',
      '1 for the state of this process, else 0.',
      ...PROTECT_STATES.map((state) => sample(state === status.state, { state })),
    ),
    metric(
      'inconsistent',
      '1 for each application for which the last backup is no restorable moment.',
      ...status.inconsistent.map(({ what }) => sample(1, { application: what })),
    ),
    metric(
      'verified_timestamp_seconds',
      'Every archive of the newest chain was found intact since this time; 0 if not.',
      sample(Math.floor((status.verifiedAt ?? 0) / 1000)),
    ),
    metric('reset_open', RESET_METRIC_HELP, sample(status.reset !== null)),
    metric('lost_records', LOST_METRIC_HELP, sample(status.lostRecords)),
    metric('may_delete', '1 if this process has the grant to delete, else 0.', sample(mayDelete)),
    metric('backups_total', 'Backups that this process has closed.', sample(status.counts.backups)),
    metric('merges_total', 'Merged archives that this process has written.', sample(status.counts.merges)),
    metric('deleted_objects_total', 'Objects that this process has deleted.', sample(status.counts.deletedObjects)),
  ]
  return `${formatPrometheusText(maxAge === null ? commonMetrics : [...backupMetrics, ...commonMetrics]).join('\n')}\n`
}

const answerHealth = (setup: ProtectServerSetup, response: ServerResponse): void => {
  const { cluster, status, redact } = setup
  const health = judgeHealth(setup)
  const moment = health.age === null ? null : status.moment
  const document = {
    schema: 'kdr/protect-health/1',
    cluster,
    status: health.status,
    state: status.state,
    why: redact(health.why),
    backup: moment?.backup ?? null,
    restorableAt: moment && formatInstant(moment.at),
    ageSeconds: health.age === null ? null : health.age / 1000,
    inconsistent: status.inconsistent.map(({ what }) => what),
    pairs: status.pairs.map(({ settings, saved }) => ({
      name: settings.name,
      bookmarkedAt: saved && formatInstant(saved.at),
    })),
  }
  response
    .writeHead(health.status === 'healthy' ? 200 : 503, { 'content-type': 'application/json' })
    .end(`${JSON.stringify(document)}\n`)
}

const formatAddress = ({ host, port }: ListenAddress): string => `${host.includes(':') ? `[${host}]` : host}:${port}`

/**
 * Starts the server, which runs until the signal aborts. If the port is taken, as by another `kdr protect`, backups go
 * on and kdr keeps trying to get the port. Throws `bad-address` if this machine cannot listen on the address.
 */
export const serveProtectStatus = async (
  setup: ProtectServerSetup,
  address: ListenAddress,
  signal: AbortSignal,
): Promise<void> => {
  const { status, clock } = setup
  const server = createServer(({ url = '' }, response) => {
    const [path] = url.split('?')
    if (path === '/healthz') answerHealth(setup, response)
    else if (path !== '/metrics') response.writeHead(404).end('see /metrics and /healthz\n')
    else
      response
        .writeHead(200, { 'content-type': 'text/plain; version=0.0.4; charset=utf-8' })
        .end(setup.redact(formatMetrics(setup)))
  })
  signal.addEventListener('abort', () => server.close().closeAllConnections(), { once: true })

  const listen = async (): Promise<void> => {
    await once(server.listen(address.host === '*' ? { port: address.port } : address), 'listening')
    const url = `http://${formatAddress({ ...address, port: (server.address() as AddressInfo).port })}`
    status.log('info', `serving ${url}/metrics and ${url}/healthz`)
  }

  await listen().catch((error: unknown) => {
    if (!hasCode(error, 'EADDRINUSE'))
      throw usageError(
        `kdr cannot serve on ${formatAddress(address)}: ${errorMessage(error)}`,
        'name an address of this machine with --listen',
        'bad-address',
      )
    const onWait = firstTimeOnly(() =>
      status.log(
        'warning',
        `${formatAddress(address)} is taken: kdr serves there once it is free; --listen names another`,
      ),
    )
    retry(clock, listen, { every: seconds(1), signal, onWait }).catch(() => {})
  })
}
