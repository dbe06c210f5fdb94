// The table that says when each test file runs, and what no cut of the tests may take away.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, it } from 'vitest'
import { createSampler } from '../helpers/repetitions.ts'

const TEST_FOLDER = join(import.meta.dirname, '..')
const { matchTestFiles, planRelease, planTests, scheduleFiles } = await import(join(TEST_FOLDER, 'plan.mjs'))
const { SCHEDULE, SEARCHES } = await import(join(TEST_FOLDER, 'schedule.mjs'))

interface Job {
  readonly name: string
  readonly file: string
  readonly titles?: string
}
interface Tier {
  readonly name: string
  readonly files: readonly string[]
  readonly jobs: readonly Job[]
}
interface Plan {
  readonly stages: readonly Tier[][][]
  readonly background?: Tier
}

const listTiers = ({ stages, background }: Plan) => [
  ...new Set([...stages.flat(2), ...(background ? [background] : [])]),
]
const listFiles = (run: string) => listTiers(planTests([run])).flatMap(({ files }) => files)
const listJobs = (turn: number) => listTiers(planRelease([], turn)).flatMap(({ jobs }) => jobs)
const toFiles = (...patterns: string[]): string[] => patterns.flatMap((pattern) => matchTestFiles(pattern))
const TURNS = [9, 10, 11, 12, 13, 14]

describe('the schedule', () => {
  it('gives every test file to exactly one of CI, the sweeps and the long tests', () => {
    expect(['all', 'sweeps', 'long'].flatMap(listFiles).sort()).toEqual(toFiles('*'))
  })

  it('says truly which tiers `npm test` and CI run', () => {
    const listNamed = (when: string) =>
      SCHEDULE.flatMap((row: { when: string; tier: string }) => (row.when === when ? row.tier : []))
    const listPlanned = (run: string) => listTiers(planTests([run])).map(({ name }) => name)
    expect(listPlanned('usual').sort()).toEqual(listNamed('test').sort())
    expect(listPlanned('rest').sort()).toEqual(listNamed('ci').sort())
  })

  it.each([
    ['test/unit/new.test.ts', 'test'],
    ['test/simulated/backup/new.test.ts', 'test'],
    ['test/released/opens-9.0.0.test.ts', 'ci'],
    ['test/long/new.test.ts', 'release'],
    ['test/long/new-docker.test.ts', 'request'],
  ])('runs the new file %s by its folder: %s', (file, when) => {
    expect(scheduleFiles([...toFiles('*'), file])).toContainEqual(expect.objectContaining({ file, when }))
  })

  it('refuses a file in an unknown folder, and a pattern whose file is gone', () => {
    expect(() => scheduleFiles([...toFiles('*'), 'test/new/a.test.ts'])).toThrow('has no row for test/new/a.test.ts')
    expect(() => scheduleFiles(toFiles('(?!real/drill\\.)*'))).toThrow('no test file is left for real/drill')
  })

  it('has a file for every search', () => {
    expect(toFiles(...SEARCHES.flatMap(({ files }: Tier) => files))).toContain('test/simulated/searches/seeds.test.ts')
  })
})

it('`npm test` has a drill on real brokers', () => {
  expect(listFiles('usual')).toContain('test/real/drill.test.ts')
})

it('CI has the released samples, the guards, a real backup and restore, and a recovery on each platform', () => {
  const required = toFiles(
    '(released/*|real/released-4)',
    '(unit|simulated)/*guard*',
    'real/(backup-round-trip|drill)',
    '(docker|kubernetes)/recovery',
    'hosts/hosts',
  )
  expect(listFiles('all')).toEqual(expect.arrayContaining(required))
})

describe.each(TURNS)('the release with the minor version %i', (turn) => {
  const jobs = listJobs(turn)

  it('runs every scenario on processes, in Docker and on Kubernetes, and the quorum in both modes', () => {
    const whole = toFiles(
      'long/(drills-messy-cluster|every-scenario-(docker|kubernetes))',
      'real/(every-scenario-4|complete-loss)',
      'long/quorum-(processes|dead-ends|empty-zookeeper|empty-controllers)',
    )
    expect(jobs.map(({ name }) => name)).toEqual(expect.arrayContaining(whole))
  })

  it('cuts the power with ZooKeeper and with KRaft', () => {
    const { titles = '' } = jobs.find(({ file }) => file === 'test/long/quorum-power-cut.test.ts')!
    const playsAny = (...clusters: string[]) =>
      clusters.some((each) => new RegExp(titles).test(`a cluster with ${each}`))
    expect(playsAny('ZooKeeper', 'six brokers and ZooKeeper')).toBe(true)
    expect(playsAny('KRaft controllers of Kafka 4', 'six brokers and KRaft')).toBe(true)
  })
})

describe('the turns of releases', () => {
  it('reach every file of a release', () => {
    const due = scheduleFiles(toFiles('*')).filter(
      ({ when, tier }: { when: string; tier?: string }) => when === 'release' && tier === undefined,
    )
    const reached = new Set(TURNS.flatMap(listJobs).map(({ file }) => file))
    expect(due.filter(({ file }: Job) => !reached.has(file))).toEqual([])
  })

  it('follow the version of the package', () => {
    const { version } = JSON.parse(readFileSync(join(TEST_FOLDER, '..', 'package.json'), 'utf8'))
    expect(listTiers(planTests(['release'])).flatMap(({ jobs }) => jobs)).toEqual(
      listJobs(Number(version.split('.')[1])),
    )
  })

  it('leave out only the titles of other turns, and never count a part as its whole file', () => {
    const file = 'test/long/removed-segments.test.ts'
    const titles = ['on Kafka 3.5', 'on Kafka 4', 'a new test', 'Kafka 4 after Kafka 3.5']
    const [even, odd] = [10, 11].map((turn) => listJobs(turn).find((job) => job.file === file)!)
    const select = (job?: Job) => titles.filter((title) => new RegExp(job?.titles ?? '').test(title))
    expect([select(even), select(odd)]).toEqual([titles.slice(1), [titles[0], ...titles.slice(2)]])
    expect(even?.name).not.toBe(file)
    expect(listTiers(planTests(['long'])).flatMap(({ jobs }) => jobs.filter(({ titles }) => titles))).toEqual([])
  })

  it('sample every rare case each time, and all repetitions in the end', () => {
    const kinds = [...Array.from({ length: 20 }, () => 'common'), 'rare']
    const samples = ['0', '1', '2', '3'].map((turn) => kinds.map(createSampler(4, turn)))
    expect(samples.map((sample) => sample.at(-1))).toEqual([true, true, true, true])
    expect(samples.map((sample) => sample.filter(Boolean).length)).toEqual([6, 7, 7, 7])
    expect(kinds.filter((_, at) => !samples.some((sample) => sample[at]))).toEqual([])
  })
})
