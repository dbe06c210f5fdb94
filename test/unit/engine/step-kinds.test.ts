// Each kind of step takes only its own fields. The type checker runs these tests.
import { expectTypeOf, it } from 'vitest'
import type { act, inspect, perform, waitFor } from '../../../src/engine/task.ts'

it('rejects, at compile time, safety checks, progress tracking and verification fields on a step that only reads', () => {
  const spec = expectTypeOf<Parameters<typeof inspect<null>>[0]>()

  spec.toHaveProperty('summary')
  spec.not.toHaveProperty('guards')
  spec.not.toHaveProperty('track')
  spec.not.toHaveProperty('proves')
  spec.not.toHaveProperty('migrate')
})

it('rejects, at compile time, data loss and verification fields on a step that only waits', () => {
  const spec = expectTypeOf<Parameters<typeof waitFor<null>>[0]>()

  spec.toHaveProperty('track')
  spec.not.toHaveProperty('loss')
  spec.not.toHaveProperty('proves')
})

it('rejects, at compile time, verification and decision fields on a step that makes a change', () => {
  expectTypeOf<Parameters<typeof act<null>>[0]>().not.toHaveProperty('proves')
  expectTypeOf<Parameters<typeof act<null>>[0]>().not.toHaveProperty('onDecided')
  expectTypeOf<Parameters<typeof perform<null>>[0]>().not.toHaveProperty('done')
})
