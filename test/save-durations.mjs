// `npm run test:durations`: copies the times of the long tests that have passed here into test/long-durations.tsv.
import path from 'node:path'
import { openLongResults } from './long-results.mjs'
import { LONG_FILES } from './plan.mjs'

openLongResults(path.join(import.meta.dirname, '..'), LONG_FILES).saveDurations()
