// The podManagementPolicy of a StatefulSet cannot be changed in place. So kdr recreates the StatefulSet without touching its pods, and
// restores the policy at the end.

import { act, type Decision, type Guard, type Refusal, type Step } from '../../engine/step.ts'
import { few } from '../../judgement/diagnosis/evidence.ts'
import { governed, startOf } from '../../judgement/guards/guards.ts'
import { claimsStay, nobodyElses } from '../../judgement/guards/platform-guards.ts'
import { brokersOn, recordsKept } from '../../judgement/guards/replica-guards.ts'
import { memberOf, type Survey } from '../../model/survey.ts'
import { withOrderOfSet } from '../../survey/project.ts'
import { minutes, seconds } from '../../units.ts'
import type { ReplicaDisks } from '../partitions/replica-disks.ts'
import { type Order, setOf } from './ordinals.ts'

interface ToRecreate {
  readonly sets: readonly { readonly name: string; readonly version: string; readonly replicas: number }[]
  readonly members: readonly string[]
}

/** A recreated StatefulSet starts every missing pod at once. */
const missingPods = (now: Survey, { members }: ToRecreate): readonly string[] =>
  members.filter((name) => {
    const waiting = memberOf(now, name)?.waiting
    return waiting?.known === true && waiting.value?.reason === 'NotCreated'
  })

const companyFit = (disks: ReplicaDisks): Guard<ToRecreate> => ({
  name: 'G2',
  check: (now, target): Refusal | null => {
    for (const name of missingPods(now, target)) {
      const found = startOf(now, name) ?? recordsKept(disks.facts, () => brokersOn(now, [name])).check(now, target)
      if (found !== null)
        return {
          ...found,
          because: `${name} would start at once: ${found.because}`,
          instead: `kubectl scale statefulset ${setOf(memberOf(now, name))?.name} --replicas=0, then start the recovery again: kdr then starts one pod at a time`,
        }
    }
    return null
  },
})

type Policy = 'Parallel' | 'OrderedReady'

const setsOf = (now: Survey, { blocked }: Order, ordered: boolean): ToRecreate => {
  const own = blocked.flatMap(({ set, members }) => {
    const found = members.map(({ member }) => setOf(memberOf(now, member))).find((each) => each?.name === set && each.ordered === ordered)
    return found == null ? [] : [{ name: found.name, version: found.version, replicas: found.replicas }]
  })
  const names = new Set(own.map(({ name }) => name))
  return { sets: own, members: blocked.flatMap(({ set, members }) => (names.has(set) ? members.map(({ member }) => member) : [])) }
}

interface Recreation {
  readonly id: 'free-ordinals' | 'order-ordinals'
  readonly title: string
  readonly why: string
  readonly policy: Policy
  readonly nothing: string
}

const recreate = (order: Decision<Order>, disks: ReplicaDisks, { id, title, why, policy, nothing }: Recreation): Step =>
  act<ToRecreate>({
    id,
    title,
    why,
    effect: 'delete',
    aspects: ['members', 'brokers', 'coordination', 'partitions'],
    budget: { expected: seconds(5), deadline: minutes(5) },
    guards: [nobodyElses(), claimsStay(), companyFit(disks), governed()],
    challenge: ({ sets }) => sets.map(({ name }) => name).join(','),
    resolve: async (world) => {
      if (order.value().blocked.length === 0) return { nothing: 'no pod waits for a lower ordinal' }
      const now = await world.survey()
      if (!now.members.known) return { unknown: `the platform could not be read: ${now.members.why}` }
      const target = setsOf(now, order.value(), policy === 'Parallel')
      if (target.sets.length === 0) return { nothing }
      await disks.refresh(world, now, brokersOn(now, missingPods(now, target)))
      return { target }
    },
    preview: ({ sets }) => ({
      sentence: `delete StatefulSet ${few(sets.map(({ name }) => name))} without its pods and volume claims, and create it again with podManagementPolicy ${policy}`,
      changes: ['pods and volume claims stay: the new StatefulSet adopts them', 'kdr first saves the manifest in the folder of the run'],
      commands: sets.flatMap(({ name }) => [
        `kubectl get statefulset ${name} -o yaml > ${name}.yaml  # then set podManagementPolicy: ${policy} in it`,
        `kubectl delete statefulset ${name} --cascade=orphan`,
        `kubectl create -f ${name}.yaml`,
      ]),
    }),
    act: async (world, { sets }, signal) => {
      const { workloads } = world.change.platform
      if (workloads === null) throw new Error('this platform has no StatefulSets')
      for (const { name, version, replicas } of sets)
        await workloads.recreate(
          { name, version },
          { podManagementPolicy: policy, replicas },
          (manifest) => world.evidence(`${id}-${name}.json`, manifest),
          signal,
        )
      return undefined
    },
    expect: (now, { sets }) => sets.reduce((after, { name }) => withOrderOfSet(after, name, policy === 'OrderedReady'), now),
    done: (now, { sets, members }) => {
      const seen = members.map((name) => setOf(memberOf(now, name)))
      const [missing] = sets.filter(({ name }) => !seen.some((set) => set?.name === name))
      if (missing !== undefined)
        return {
          state: 'unknown',
          detail: `StatefulSet ${missing.name} could not be read; if it no longer exists, create it from ${id}-${missing.name}.json in the folder of the run`,
        }
      const left = seen.some((set) => set?.ordered === (policy === 'Parallel'))
      return {
        state: left ? 'not-started' : 'done',
        detail: sets.map(({ name }) => `StatefulSet ${name} creates its pods ${left === (policy === 'Parallel') ? 'in order' : 'in any order'}`).join('; '),
      }
    },
  })

export const freeOrdinals = (order: Decision<Order>, disks: ReplicaDisks): Step =>
  recreate(order, disks, {
    id: 'free-ordinals',
    title: 'Let the StatefulSet start its pods in any order',
    why: 'With podManagementPolicy Parallel the broker that has the data can start first. The policy cannot be changed in place.',
    policy: 'Parallel',
    nothing: 'the StatefulSet already starts its pods in any order',
  })

export const orderOrdinals = (order: Decision<Order>, disks: ReplicaDisks): Step =>
  recreate(order, disks, {
    id: 'order-ordinals',
    title: 'Let the StatefulSet start its pods in order again',
    why: 'Its manifest says OrderedReady. Kubernetes refuses that manifest while the StatefulSet has another policy.',
    policy: 'OrderedReady',
    nothing: 'the StatefulSet already has its own policy',
  })
