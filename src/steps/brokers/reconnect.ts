// Reconnects a broker that runs without its network. This happens to Docker containers.

import { act, type Step } from '../../engine/step.ts'
import { brokerStatus } from '../../judgement/diagnosis/status.ts'
import { startGuards } from '../../judgement/guards/guards.ts'
import { recordsKeptAtStart } from '../../judgement/guards/replica-guards.ts'
import { memberOf } from '../../model/survey.ts'
import { minutes, seconds } from '../../units.ts'
import { movedTo } from './failed-broker.ts'
import { rejoined, withRejoined } from './rejoined.ts'
import type { Starting } from './restart.ts'

interface CutOff {
  readonly broker: number
  readonly member: string
  readonly uid: string | null
  readonly status: string
}

export const reconnectBroker = ({ from, disks, guards = startGuards() }: Starting): Step =>
  act<CutOff>({
    id: 'reconnect-broker',
    title: 'Reconnect the broker to its network',
    why: 'A broker that was cut off has its data. Back on its network it registers again. A restart would only make the outage longer.',
    effect: 'change',
    aspects: ['members', 'signals', 'brokers', 'coordination'],
    budget: { expected: seconds(20), deadline: minutes(5) },
    guards: [...guards, recordsKeptAtStart(disks.facts)],
    resolve: async (world) => {
      const now = await world.survey()
      const { broker, member: name } = from.value()
      const moved = movedTo(now, from.value())
      if (moved !== null) return { blocked: moved, hint: 'kdr diagnose' }
      const member = memberOf(now, name)
      if (member === undefined || !member.waiting.known || !member.uid.known) return { unknown: `kdr cannot see whether ${name} is on its network` }
      if (member.waiting.value?.reason !== 'NoNetwork') return { nothing: `${name} is connected to its network` }
      await disks.refresh(world, now, [broker])
      return { target: { broker, member: name, uid: member.uid.value, status: brokerStatus(now, broker).status } }
    },
    preview: ({ broker, member }, commands) => ({
      sentence: `connect ${member} (broker ${broker}) to the network of the other brokers`,
      changes: [`broker ${broker} registers again and catches up`],
      commands: [commands.reconnect(member)],
    }),
    act: async (world, { member, uid }, signal) => {
      await world.change.platform.reconnect({ name: member, uid }, signal)
      return undefined
    },
    expect: (now, { broker, member }) => withRejoined(now, broker, member),
    done: (now, { member: name }) => {
      const member = memberOf(now, name)
      if (member === undefined || !member.waiting.known) return { state: 'unknown', detail: `${name} could not be read` }
      if (member.waiting.value?.reason === 'NoNetwork') return { state: 'not-started', detail: member.waiting.value.message }
      return rejoined(now, from.value())
    },
  })
