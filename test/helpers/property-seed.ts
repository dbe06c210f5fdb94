// Gives every property test the same input in each run. Otherwise fast-check takes its seed from the clock.
import * as fc from 'fast-check'
import { FUZZ_SEED } from './fuzz.ts'

fc.configureGlobal({ seed: FUZZ_SEED })
