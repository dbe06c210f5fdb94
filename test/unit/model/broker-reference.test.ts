// A name leads to a broker only by what kdr has observed.
import { expect, it } from 'vitest'
import { findBrokerIdByName } from '../../../src/model/broker-reference.ts'

const BROKERS = [
  { name: 'kafka-0', id: 101 },
  { name: 'kafka-1', id: null },
  { name: 'kafka-2', id: 103 },
  { name: 'kafka-3', id: 103 },
]

it('takes the observed id, and not the number in the name', () => {
  expect(findBrokerIdByName(BROKERS, '--broker', 'kafka-0')).toBe(101)
})

it.each([
  ['kafka-1', 'it has not seen the id'],
  ['kafka-2', 'kafka-3 has the same id, 103'],
])('does not guess the id of %s', (name, why) => {
  expect(() => findBrokerIdByName(BROKERS, '--broker', name)).toThrow(why)
})
