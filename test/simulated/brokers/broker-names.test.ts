// The flags that name a broker take the name that kdr prints beside its id.
import { expect, it } from 'vitest'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { useCommandLine } from '../command-line.ts'

const openCommandLine = useCommandLine()

const openWithDeadBroker = async () => {
  const { kdr, deploy } = openCommandLine()
  const { faults, ports } = deploy()
  await faults.inject('kill-broker', { broker: 2 }, NO_ABORT)
  await ports.clock.sleep(30_000)
  return kdr
}

it('recovers the broker that --broker names', async () => {
  const kdr = await openWithDeadBroker()
  const { code, text } = await kdr('recover single-broker --broker kafka2 --allow restart,change')
  expect(code, text).toBe(0)
  expect(text).toContain('start kafka2 (broker 2)')
})

it.each([
  ['recover multi-broker --gone kafka2 --dry-run', 'given up: 2'],
  ['recover disk-full --broker kafka1 --dry-run --assume-failure', 'as if the disk of broker 1 were full'],
  ['show single-broker --broker kafka2', 'kafka2'],
  ['show single-broker --broker kafka-7 --offline', 'kafka-7'],
  ['recover complete-loss --gone kafka-1.example/kafka --help', 'Usage:'],
  ['completion words -- recover multi-broker --gone kafka1,', 'kafka1,kafka2 kafka1,kafka3 '],
])('takes a name in kdr %s', async (line, expected) => {
  const kdr = await openWithDeadBroker()
  expect((await kdr(line)).text).toContain(expected)
})

it.each(['kafka9', 'zk1'])('lists the brokers, and starts no run, if %s is none of them', async (name) => {
  const kdr = await openWithDeadBroker()
  const { code, text } = await kdr(`recover single-broker --broker ${name} --allow restart,change`)
  expect(code).toBe(2)
  expect(text).toMatch(/names no broker of this cluster.* 1 \(kafka1\), 2 \(kafka2\), 3 \(kafka3\)/)
  expect(JSON.parse((await kdr('runs list -o json')).out).runs).toEqual([])
})
