// Everything that the readiness checks judge: one survey, the platform's precautions, settings, certificates, backups and drills.
import { X509Certificate } from 'node:crypto'
import type { DrillTrace } from '../../../drill/traces.ts'
import { KdrError, wordsOf } from '../../../errors.ts'
import type { BackupFacts, DrillFacts, Facts, Limits } from '../../../judgement/readiness/check.ts'
import { LIMITS } from '../../../judgement/readiness/check.ts'
import { BROKER_SETTINGS } from '../../../judgement/readiness/cluster.ts'
import { type Known, known, unknown } from '../../../model/known.ts'
import { shellWord } from '../../../model/shell-word.ts'
import type { BackupStoreReader } from '../../../ports/backup-store.ts'
import { diagnose } from '../../../scenarios/diagnose.ts'
import { FOR_PEOPLE } from '../../../scenarios/index.ts'
import { type Instant, instantFrom, parseInstant } from '../../../units.ts'
import type { Invocation } from '../../invocation.ts'
import { hasRecovered, summarise } from '../../run/past-runs.ts'
import { chooseStore } from '../../wiring/choose-store.ts'
import { namedBy } from '../../wiring/cluster-flags.ts'
import { openStore } from '../../wiring/open-store.ts'
import { openKeeping, surveyOnce, type World } from '../../wiring/open-world.ts'

/** What cannot be read is unknown, with the reason. Rejects only with the interruption's reason. */
const tolerant = async <T>(interruption: AbortSignal, by: string, work: () => Promise<T>): Promise<Known<T>> => {
  try {
    return known(await work(), by)
  } catch (thrown) {
    interruption.throwIfAborted()
    return unknown(wordsOf(thrown), by, thrown instanceof KdrError ? thrown.hint : undefined)
  }
}

/** What the backup store tells. */
const inStore = <T>(invocation: Invocation, work: (store: BackupStoreReader, signal: AbortSignal) => Promise<T>): Promise<Known<T>> => {
  const { signal } = invocation.interruption
  return tolerant(signal, 'backup store', async () => {
    const store = await openStore(chooseStore(invocation), { create: false })
    return work(store, signal).finally(() => store.close())
  })
}

const backupsOf = (invocation: Invocation, clusterId: Known<string>): Promise<Known<BackupFacts>> =>
  inStore(invocation, async (store, signal) => {
    if (!clusterId.known) throw new Error(`the id of the cluster, to find its backups: ${clusterId.why}`)
    const [{ scanStore }, { goodBackups }, { readTraces }] = await Promise.all([
      import('../../../backup/read/list-backups.ts'),
      import('../../../backup/read/good-backups.ts'),
      import('../../../backup/verify/traces.ts'),
    ])
    const [listing, traces] = await Promise.all([scanStore(store, signal), readTraces(store, signal)])
    const last = goodBackups(listing, clusterId.value).at(-1)
    const own = new Set(listing.backups.flatMap(({ name, cluster_id: of }) => (of === clusterId.value ? [name] : [])))
    const [newest] = traces.filter(({ backup }) => own.has(backup)).sort((a, b) => b.at - a.at)
    return {
      last: last === undefined ? null : { name: last.name, at: parseInstant(last.date) },
      ofOthers: listing.backups.some(({ cluster_id: of }) => typeof of === 'string' && of !== clusterId.value),
      verified: newest === undefined ? null : { name: newest.backup, at: newest.at, outcome: newest.outcome },
    }
  })

/** Those of other machines leave their results in the store. Without a store, there are none. */
const drillsElsewhere = async (invocation: Invocation): Promise<Known<readonly DrillTrace[]>> => {
  const { readDrills } = await import('../../../drill/traces.ts')
  try {
    chooseStore(invocation)
  } catch (thrown) {
    if (thrown instanceof KdrError && thrown.code === 'no-store') return known([], 'configuration')
  }
  return inStore(invocation, readDrills)
}

/**
 * The last drill of each scenario, on this machine or as the store tells. Reads from the newest run back, and only until each scenario is
 * found: metrics do this every minute.
 */
export const drillsOf = async (invocation: Invocation): Promise<Pick<Facts, 'drills' | 'drillsUnseen'>> => {
  const [{ store }, told] = await Promise.all([openKeeping(invocation.env), drillsElsewhere(invocation)])
  const last = new Map<string, Instant>()
  for (const run of store.list()) {
    const wanted = FOR_PEOPLE.filter(({ id }) => !last.has(id))
    if (wanted.length === 0) break
    if (!wanted.some(({ id }) => run.includes(`-${id}-`))) continue
    const summary = summarise(store, run)
    const { started, finished } = summary
    if (started?.mode === 'drill' && started.platform !== 'simulated' && finished !== null && hasRecovered(summary))
      last.set(started.scenario, parseInstant(finished.at))
  }
  for (const { scenario, at } of told.known ? told.value : []) last.set(scenario, Math.max(at, last.get(scenario) ?? 0))
  const drills: readonly DrillFacts[] = FOR_PEOPLE.map(({ id }) => ({ scenario: id, last: last.get(id) ?? null }))
  return told.known ? { drills } : { drills, drillsUnseen: told.why }
}

/** When the certificate with which kdr logs in expires. */
const loginUntil = ({ settings: { tls } }: World): Instant | null => {
  try {
    return tls === null || tls.cert === null ? null : instantFrom(new X509Certificate(tls.cert).validTo)
  } catch {
    // Then no connection works either, and the survey says so.
    return null
  }
}

export const limitsOf = ({ settings }: Pick<World, 'settings'>): Limits => {
  const { backup, verified, drill, certificate, replicas } = settings.readiness ?? {}
  const given = { backup, verified, drill, certificate, replicas, diskUsed: settings.thresholds.diskUsed }
  return { ...LIMITS, ...Object.fromEntries(Object.entries(given).filter(([, value]) => value !== undefined)) }
}

/** With the flags that name this cluster here, and the configuration that the operator gave. */
const commandFor =
  ({ globals: { config } }: Invocation, { name, flags }: World): Facts['kdr'] =>
  (...words) =>
    ['kdr', ...namedBy(flags, [...words, '--cluster', name]), ...(config === undefined ? [] : ['--config', config])].map(shellWord).join(' ')

export const gatherFacts = async (invocation: Invocation, world: World): Promise<Facts> => {
  const { signal } = invocation.interruption
  const { ports, settings } = world
  const within = <T>(by: string, work: (until: AbortSignal) => Promise<T>) => tolerant(signal, by, () => work(ports.clock.deadline(world.within, signal)))
  const survey = await surveyOnce(world, signal)
  const ids = survey.brokers.known ? survey.brokers.value.map(({ id }) => String(id)) : []
  const { precautions } = ports.platform
  const { servers } = ports.kafka
  const [taken, configs, facts, backups, drills] = await Promise.all([
    precautions === undefined ? null : within('platform', precautions),
    within('DescribeConfigs', (until) => ports.kafka.configs('broker', ids, BROKER_SETTINGS, until)),
    servers === undefined ? null : within('ApiVersions', servers),
    backupsOf(invocation, survey.clusterId),
    drillsOf(invocation),
  ])
  return {
    survey,
    diagnosis: diagnose(survey),
    commands: ports.platform.commands,
    kdr: commandFor(invocation, world),
    precautions: taken,
    settings: configs.known ? configs.value : new Map(ids.map((id) => [id, configs])),
    servers: facts,
    loginUntil: loginUntil(world),
    backups,
    ...drills,
    limits: limitsOf({ settings }),
  }
}
