import { expect, it } from 'vitest'
import { errorMessage } from '../../src/errors.ts'

it('gives the reason of each address if all addresses of a name refuse', () => {
  const reasons = ['connect ECONNREFUSED ::1:6443', 'connect ECONNREFUSED 127.0.0.1:6443']
  expect(errorMessage(new AggregateError(reasons.map((reason) => new Error(reason))))).toBe(reasons.join('; '))
})
