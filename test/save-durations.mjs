// `npm run test:durations`: copies the times of the long tests that have passed here into test/long-durations.tsv.
import path from 'node:path'
import { openLongResults } from './long-results.mjs'
import { planTests } from './plan.mjs'

const longFiles = planTests(['long'])
  .stages.flat(2)
  .flatMap(({ files }) => files)
openLongResults(path.join(import.meta.dirname, '..'), [...new Set(longFiles)]).saveDurations()
