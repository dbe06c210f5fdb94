// The table that says when each test file runs, and what no cut of the tests may take away.
import { join } from 'node:path'
import { describe, expect, it } from 'vitest'

const TEST_FOLDER = join(import.meta.dirname, '..')
const { chooseWaitingJobs, estimateMinutes, matchTestFiles, planTests, scheduleFiles } = await import(
  join(TEST_FOLDER, 'plan.mjs')
)
const { SCHEDULE, SEARCHES } = await import(join(TEST_FOLDER, 'schedule.mjs'))

interface Tier {
  readonly name: string
  readonly files: readonly string[]
}
interface Plan {
  readonly stages: readonly Tier[][][]
  readonly background?: Tier
}

const listTiers = ({ stages, background }: Plan) => [
  ...new Set([...stages.flat(2), ...(background ? [background] : [])]),
]
const listFiles = (run: string) => listTiers(planTests(run.split(' '))).flatMap(({ files }) => files)
const toFiles = (...patterns: string[]): string[] => patterns.flatMap((pattern) => matchTestFiles(pattern))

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
    ['test/long/new.test.ts', 'request'],
    ['test/kubernetes/new.test.ts', 'request'],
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

describe('the gate of a release', () => {
  const files = listFiles('release')

  it('plays every scenario on each platform, power cuts, and the incidents on Kubernetes', () => {
    const required = toFiles(
      'long/(drills-messy-cluster|every-scenario-(docker|kubernetes))',
      'real/(every-scenario-4|complete-loss|failover-drill)',
      'long/(quorum-power-cut|outages-kubernetes)',
    )
    expect(files).toEqual(expect.arrayContaining(required))
  })

  it('demands a pass of each of its files, and repeats no file of CI', () => {
    expect(planTests(['release']).gate.toSorted()).toEqual(files.toSorted())
    expect(listFiles('all').filter((file) => files.includes(file))).toEqual([])
  })

  it('runs two files at a time', () => {
    expect(planTests(['release']).stages.flat()).toHaveLength(2)
  })

  it('takes at most 75 min by the recorded durations', () => {
    expect(estimateMinutes(planTests(['release']).stages)).toBeLessThanOrEqual(75)
  })

  it.each(['--since HEAD', 'quorum'])('refuses %s', (words) => {
    expect(() => listFiles(`release ${words}`)).toThrow('the same for every release')
  })
})

describe('the long tests for a given time', () => {
  /** Each job has a name, its minutes, and the time of its last run. */
  const choose = (minutes: number, ...rows: readonly (readonly [string, number, number])[]): string[] => {
    const jobs = rows.map(([file, length]) => ({ file, seconds: length * 60 }))
    const lastRunOf = (file: string) => rows.find(([name]) => name === file)?.[2]
    return chooseWaitingJobs(jobs, minutes, lastRunOf).map(({ file }: { file: string }) => file)
  }

  it('are those that have waited longest, three at once', () => {
    expect(choose(10, ['a', 10, 4], ['b', 10, 3], ['c', 10, 0], ['d', 10, 2])).toEqual(['c', 'd', 'b'])
  })

  it('use each lab one after the other, and leave out a file that does not fit', () => {
    expect(choose(10, ['a-docker', 6, 1], ['b-docker', 6, 2], ['c', 11, 3], ['d-docker', 4, 4])).toEqual([
      'a-docker',
      'd-docker',
    ])
  })

  it('have the given subject, and are not in the gate', () => {
    expect(listFiles('long 600 power-cut').toSorted()).toEqual(toFiles('long/quorum-power-cut-*'))
  })

  it('name the files that never fit, and refuse a time that none fits into', () => {
    expect(planTests(['long', '10']).leftOut.join()).toContain('test/deployments/kubernetes.test.ts')
    expect(() => listFiles('long 0')).toThrow('fits into 0 min')
  })
})
