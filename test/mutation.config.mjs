// The code that test/mutation.mjs breaks, and the tests that must notice it. Each test that reaches a surviving mutant
// runs for it, so a group has only a few fast test files, the fastest first.
import { readdirSync } from 'node:fs'

const GROUPS = [
  {
    sources: [
      'judgement/guards/[^/]*',
      'judgement/quorum/voters',
      'engine/(approval|gate-requirements)',
      'backup/prune/plan',
    ],
    // The three that are left out load whole scenarios or try random input.
    tests: [
      'unit/judgement/guards/(?!start-stop(-unknown|-scaled-down)?\\.).*',
      'unit/engine/approval.*',
      'unit/backup/prune/plan.*',
      'unit/judgement/starts/last-change',
    ],
  },
  { sources: ['backup/continuation/.*'], tests: ['unit/backup/continuation/.*'] },
  {
    sources: ['backup/prune/(lost-records|unsaved-restores|unreturned-records)'],
    tests: ['unit/backup/prune/(lost-records|unsaved-restores|holds)'],
  },
  {
    sources: [
      'backup/resets/(returned-records|remaining-loss|noted-losses|notes)',
      'backup/resets/(find-truncations|shrunken-logs|count-records|baselines)',
      'operations/resets/.*',
    ],
    tests: ['unit/backup/resets/.*', 'unit/operations/resets/.*'],
  },
  {
    sources: ['model/loss', 'judgement/loss/(measure|election-loss)', 'judgement/plans/unclean-election'],
    tests: [
      'unit/model/loss',
      'unit/judgement/(loss/election-loss|plans/(unclean-election|election-candidate))',
      'unit/judgement/loss/measure',
    ],
  },
]

const listFiles = (folder, patterns, ending) => {
  const files = readdirSync(folder, { recursive: true }).sort()
  return patterns
    .map((pattern) => new RegExp(`^(${pattern})${ending}$`))
    .flatMap((pattern) => files.filter((file) => pattern.test(file)).map((file) => `${folder}/${file}`))
}

const groups = GROUPS.map(({ sources, tests }) => ({
  sources: listFiles('src', sources, '\\.ts'),
  tests: listFiles('test', tests, '\\.test\\.ts'),
}))

export const SOURCES = groups.flatMap(({ sources }) => sources)

export const listTests = (files) => [
  ...new Set(groups.flatMap(({ sources, tests }) => (files.some((file) => sources.includes(file)) ? tests : []))),
]
