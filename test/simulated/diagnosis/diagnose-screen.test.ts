// After every fault of the simulation, `kdr diagnose` fits 24 rows of 80 columns, ends with `Next:`, and each of its
// warnings is true of the simulation's own state. Of the pairs of faults, a test run plays every 20th, and
// KDR_PAIRS=all every one.

import { describe, expect, it } from 'vitest'
import { compact, sumBy } from '../../../src/collections.ts'
import { KdrError } from '../../../src/errors.ts'
import { advise, kdr, shellLine } from '../../../src/model/advice.ts'
import { buildDiagnosisView, type DiagnosisView } from '../../../src/operations/diagnose/view.ts'
import { FAULTS_BY_PLATFORM, type Fault, getFaultRecipe } from '../../../src/ports/faults.ts'
import { ALL_SCENARIOS } from '../../../src/scenarios/index.ts'
import { seconds } from '../../../src/units.ts'
import { electDamagedCopy } from '../../contract/coordinators.contract.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { toCoordinatorSubject } from '../coordinator-subject.ts'
import { formatScreen, readDiagnosisView } from '../diagnose-screen.ts'
import { openSimulation } from '../harness.ts'
import { drawIncidentPlan, injectIncidents } from '../incidents.ts'
import type { Simulation, SimulationOptions } from '../simulation.ts'
import { trimPreferredReplica } from '../trimmed-replica.ts'
import { JUDGED_WARNINGS, listTrueWarnings } from '../warning-facts.ts'

const EVERY_NTH_PAIR = process.env['KDR_PAIRS'] === 'all' ? 1 : 20

const USUAL_CLUSTERS: Readonly<Record<string, Partial<SimulationOptions>>> = {
  ZooKeeper: { mode: 'zookeeper' },
  KRaft: { mode: 'kraft' },
  'combined nodes': { mode: 'kraft', combined: 3 },
  'ZooKeeper in StatefulSets': { mode: 'zookeeper', set: true },
  'KRaft in StatefulSets': { mode: 'kraft', set: true },
  'containers that restart': { mode: 'kraft', restartPolicy: 'always' },
  'one broker': {
    mode: 'kraft',
    combined: 1,
    brokers: 1,
    registries: 1,
    topics: [{ name: 'orders', partitions: 1, replicationFactor: 1 }],
  },
}
const LARGE_CLUSTER: Partial<SimulationOptions> = {
  mode: 'kraft',
  cluster: `payments-${'eu-central-'.repeat(7)}1`,
  ids: Array.from({ length: 12 }, (_, at) => 100_001 + at),
  registries: 6,
  topics: Array.from({ length: 6 }, (_, at) => ({
    name: `${at}.${'com.example.billing.'.repeat(12)}`,
    partitions: 6,
    replicationFactor: 1 + (at % 3),
  })),
}

const open = (options: Partial<SimulationOptions>): Simulation =>
  openSimulation({ registries: 2, partitions: 3, ...options })

const listFaults = (options: Partial<SimulationOptions>): readonly Fault[] =>
  open(options).faults.supported.filter((fault) => getFaultRecipe(fault).hits !== 'data')

/** false: this cluster cannot have the fault now. */
const inject = (simulation: Simulation, fault: Fault): Promise<boolean> =>
  simulation.faults.inject(fault, {}, NO_ABORT).then(
    () => true,
    (error: unknown) => {
      if (error instanceof KdrError) return false
      throw error
    },
  )

const warned = new Set<string>()
const countLabel = (lines: readonly string[], label: string): number =>
  lines.filter((line) => line.startsWith(label)).length

/** `maxRows` below 22: nothing may be cut either. A command is never wrapped by kdr, only by the terminal. */
const listLayoutProblems = (view: DiagnosisView, lines: readonly string[], maxRows: number): readonly string[] => {
  const { verdict } = view.diagnosis
  const isRoomy = maxRows < 22
  const rows = sumBy(lines, ({ length }) => Math.ceil(length / 80))
  return compact([
    rows > maxRows && `${rows} rows`,
    verdict === 'healthy' && rows !== 6 && 'healthy, but not six lines',
    lines.some((line) => line.length > 80 && (isRoomy || !/^.{9}(kdr|echo) /.test(line))) && 'a line is too long',
    isRoomy && lines.some((line) => line.endsWith('…')) && 'a text is cut',
    !/^Next: .*(\n {9}kdr .*)?$(?!\n)/m.test(lines.join('\n')) && 'Next: is not last',
    countLabel(lines, 'Do not:') > 3 && 'more than three warnings',
    // A repair by hand may have a command for each of its cases.
    view.command !== null && lines.filter((line) => /^.{9}kdr recover/.test(line)).length > 1 && 'competing repairs',
    /\b1 (?:brokers|partitions|instances|voters)\b|undefined/.test(lines.join(' ')) && 'an odd sentence',
  ])
}

/** A survey takes time, so a warning counts as true if it was so at its beginning or at its end. */
const checkScreen = async (name: string, simulation: Simulation, maxRows: number): Promise<readonly string[]> => {
  const before = listTrueWarnings(simulation.state)
  const view = await readDiagnosisView(simulation)
  const truths = [...before, ...listTrueWarnings(simulation.state)]
  const lines = await formatScreen(view)
  for (const text of view.doNot) warned.add(text)
  const isKraft = simulation.state.mode === 'kraft'
  const problems = compact([
    ...listLayoutProblems(view, lines, maxRows),
    isKraft && /zookeeper/i.test(lines.join()) && 'ZooKeeper on KRaft',
    /\ball 1 |\b1 (?:brokers|partitions|instances)\b/.test((await formatScreen(view, true)).join(' ')) && 'odd with -v',
    ...(view.diagnosis.verdict === 'unknown' ? [] : view.doNot).map(
      (text) => !truths.includes(text) && `false: ${text}`,
    ),
  ])
  return problems.length === 0 ? [] : [[`${name}: ${problems.join('; ')}`, ...lines].join('\n    ')]
}

/** At once, and when sessions have ended and the platform has restarted what it restarts. */
const checkEveryFault = async (options: Partial<SimulationOptions>, maxRows: number): Promise<string> => {
  const found = [...(await checkScreen('no fault', open(options), maxRows))]
  for (const fault of listFaults(options)) {
    const simulation = open(options)
    if (!(await inject(simulation, fault))) continue
    found.push(...(await checkScreen(`${fault}, at once`, simulation, maxRows)))
    await simulation.clock.sleep(seconds(30))
    found.push(...(await checkScreen(`${fault}, later`, simulation, maxRows)))
  }
  return found.join('\n')
}

describe('the screen of kdr diagnose', () => {
  it('is tested with the fault of every drill, except the faults that need a container', () => {
    const simulated = new Set(Object.values(USUAL_CLUSTERS).flatMap((options) => open(options).faults.supported))
    const drilled = ALL_SCENARIOS.flatMap(({ drill }) => Object.keys(drill.faults) as Fault[])
    const ofContainers = FAULTS_BY_PLATFORM.docker.filter((fault) => !FAULTS_BY_PLATFORM.process.includes(fault))
    expect(drilled.filter((fault) => !simulated.has(fault))).toEqual(ofContainers)
  })

  // 17 rows leave room for a run and for a standby.
  it.each(Object.entries(USUAL_CLUSTERS))(
    'fits the terminal, truncates no text, and shows only true warnings after every fault: %s',
    async (_, options) => {
      expect(await checkEveryFault(options, 18)).toBe('')
    },
  )

  it('fits the terminal with many brokers and long names', async () => {
    expect(await checkEveryFault(LARGE_CLUSTER, 22)).toBe('')
  })

  it.each(['ZooKeeper', 'KRaft', 'combined nodes'])(
    'fits the terminal and shows only true warnings after two faults: %s',
    async (name) => {
      const options = USUAL_CLUSTERS[name] ?? {}
      const [faults, found] = [listFaults(options), [] as string[]]
      for (const [row, first] of faults.entries())
        for (const second of faults.filter((_, column) => (row * 7 + column) % EVERY_NTH_PAIR === 0)) {
          const simulation = open(options)
          if (!(await inject(simulation, first)) || !(await inject(simulation, second))) continue
          await simulation.clock.sleep(seconds(15))
          found.push(...(await checkScreen(`${first}, then ${second}`, simulation, 22)))
        }
      expect(found.join('\n')).toBe('')
    },
  )

  it('fits the terminal and shows only true warnings after random incidents', async () => {
    const found: string[] = []
    for (let seed = 1; seed <= 600 / EVERY_NTH_PAIR; seed += 1) {
      const plan = drawIncidentPlan(seed)
      found.push(
        ...(await checkScreen(`seed ${seed}, ${plan.incidents}`, (await injectIncidents(plan)).simulation, 22)),
      )
    }
    expect(found.join('\n')).toBe('')
  })

  it.each(['never', 'always'] as const)(
    'fits the terminal with a trimmed replica (restarts: %s)',
    async (restartPolicy) => {
      const simulation = open({ mode: 'kraft', restartPolicy })
      await trimPreferredReplica(simulation)
      expect(await checkScreen('a trimmed replica', simulation, 22)).toEqual([])
    },
  )

  it('fits the terminal with a coordinator that cannot load its copy', async () => {
    const simulation = open({ mode: 'kraft' })
    await electDamagedCopy(toCoordinatorSubject(simulation), 'group', 0)
    expect(await checkScreen('a failed coordinator', simulation, 17)).toEqual([])
  })

  it('has shown, in the earlier tests of this file, every warning whose truth the simulation can check', () => {
    expect(JUDGED_WARNINGS.filter((text) => !warned.has(text))).toEqual([])
  })
})

describe('the wording of kdr diagnose', () => {
  const screenAfter = async (options: Partial<SimulationOptions>, ...faults: readonly Fault[]): Promise<string> => {
    const simulation = open(options)
    for (const fault of faults) await simulation.faults.inject(fault, {}, NO_ABORT)
    await simulation.clock.sleep(seconds(30))
    const lines = await formatScreen(await readDiagnosisView(simulation))
    return lines.slice(1).join('\n')
  }

  it('advises exactly one command for a complete loss', async () => {
    expect(await screenAfter({ mode: 'kraft' }, 'lose-everything')).toMatchInlineSnapshot(`
      "Verdict: complete-loss, brokers 1, 2, 3
               the volumes of all brokers are lost or empty
      Impact:  no broker is up: clients cannot reach any partition
               also affected: the controllers; the schema registry
      Do not:  prune or delete backups: no broker has the records any more
      Do not:  create topics again before the backup is chosen and checked
      Next:    kdr recover complete-loss --cluster simulated"
    `)
  })

  it('reports an affected registry as part of the broker outage, not as a failure of its own', async () => {
    expect(await screenAfter({}, 'kill-two')).toMatchInlineSnapshot(`
      "Verdict: multi-broker, brokers 2, 3
               2 of 3 brokers are not up (2, 3): the majority is lost
      Impact:  9 of 9 partitions refuse writes with acks=all; topics:
               __consumer_offsets, _schemas, orders
               also affected: the schema registry
      Do not:  stop or restart brokers that serve: they have the in-sync replicas that
               are left
      Do not:  restart a registry that still answers: it serves schemas from its
               memory, and may not load them again
      Clients: __consumer_offsets takes no writes: consumer groups cannot join or
               commit
      Next:    kdr recover multi-broker --if-needed --cluster simulated"
    `)
  })

  it('lists separate failures, and marks the failure that the next command repairs', async () => {
    expect(await screenAfter({}, 'kill-zookeeper', 'kill-broker', 'stop-registry')).toMatchInlineSnapshot(`
      "Verdict: single-broker, broker 3
               broker 3 (kafka3) is stopped
      Impact:  9 of 9 partitions are under-replicated; topics: __consumer_offsets,
               _schemas, orders
      First:   at-risk: there is a quorum, but zk3 does not serve
      Also:    schema-registry: registry1 is stopped, registry2 is stopped
      Do not:  restart any other broker until this one is repaired
      Do not:  stop or restart another node of the quorum: it needs a majority, and
               one is missing already
      Do not:  delete or recreate the topic of the registry: it stores the schemas
      Next:    kdr recover zookeeper --if-needed --cluster simulated"
    `)
  })

  it('prints long instructions for a manual repair on lines of their own, and ends with a short "Next:" line', async () => {
    expect(await screenAfter({}, 'expire-certificate')).toMatchInlineSnapshot(`
      "Verdict: single-broker, broker 3
               broker 3 (kafka3) runs, but accepts no new connection: its certificate
               has expired, at 2026-01-15T03:00:00.003Z. The clock of this machine
               says 2026-01-15T03:00:30.003Z
      Impact:  2 of 9 partitions have a leader that kdr cannot connect to (old
               connections may still work); topics: __consumer_offsets, orders
      Do not:  restart any other broker until this one is repaired
      By hand: renew the certificate of broker 3, then restart with:
               kdr recover single-broker --broker 3 --if-needed --cluster simulated
      Next:    do the above, then run
               kdr diagnose"
    `)
  })

  it("keeps another tool's command whole in a repair that also names a command of kdr", async () => {
    const command = 'mkdir -p /var/lib/zookeeper/data && echo 3 > /var/lib/zookeeper/data/myid'
    const instead = advise`write its id: ${shellLine(command)}. If the verdict stays unknown, run ${kdr('doctor')}`
    const view = await readDiagnosisView(open({}))
    const diagnosis = { ...view.serverDiagnosis, verdict: 'unknown' as const, instead }
    expect((await formatScreen(buildDiagnosisView(view, view.survey, diagnosis, null))).slice(-6, -2)).toEqual([
      'By hand: write its id:',
      `         ${command}`,
      '         If the verdict stays unknown, run',
      '         kdr doctor',
    ])
  })

  it('shows the evidence only with -v', async () => {
    const view = await readDiagnosisView(open({}))
    expect(await formatScreen(view)).not.toContain('For:')
    const verbose = await formatScreen(view, true)
    expect(verbose).toContain('For:')
    expect(verbose.slice(-2).join('\n')).toMatch(/^Next: .*\n +kdr recover$/)
  })
})
