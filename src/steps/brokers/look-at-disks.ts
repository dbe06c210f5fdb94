// Looks at the disks of brokers whose pods do not run, before anything is decided: which broker each claim belongs to, and
// whether it still has its data. kdr starts no broker on a disk that it has not seen (G2).

import { act, type Step } from '../../engine/step.ts'
import { wordsOf } from '../../errors.ts'
import { few } from '../../judgement/diagnosis/evidence.ts'
import { brokerStatus } from '../../judgement/diagnosis/status.ts'
import { checkStart } from '../../judgement/guards/disk-guards.ts'
import { isUnlooked, type Member } from '../../model/member.ts'
import { type Aspect, memberOf, memberOfBroker, type Survey, unmatchedBrokers } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { withDisksSeen } from '../../survey/project.ts'
import { minutes, seconds } from '../../units.ts'
import { disksToList } from '../partitions/replica-disks.ts'
import { lookAtEach } from './look-at-claims.ts'
import { EVERYTHING } from './outage.ts'
import type { From } from './restart.ts'
import { comesByItself } from './start-broker.ts'

interface Unlooked {
  readonly members: readonly string[]
  /** kdr also lists the replicas on them. */
  readonly replicas: boolean
}

const LOOKS: readonly Aspect[] = ['members', 'brokers', 'coordination', 'partitions']

/** A broker is down, and its node or its disk is not known. */
const isMissed = (now: Survey): boolean =>
  !now.brokers.known ||
  now.brokers.value.length === 0 ||
  unmatchedBrokers(now).length > 0 ||
  now.brokers.value.some(({ id, member }) => {
    if (brokerStatus(now, id).status === 'up') return false
    const own = member.known ? memberOf(now, member.value) : undefined
    return own === undefined || isUnlooked(own)
  })

/** Every disk, once one of them matters: only all of them tell whose they are. */
const allMissed = (now: Survey): readonly Member[] =>
  now.members.known && isMissed(now) ? now.members.value.filter((member) => member.roles.includes('broker') && isUnlooked(member)) : []

/** The disk of one broker, if its start would be refused otherwise: it may have the last replica of a partition. */
const lastReplicaOf =
  ({ from }: From) =>
  (now: Survey): readonly Member[] => {
    const { broker } = from.value()
    const member = memberOfBroker(now, broker)
    return member !== undefined &&
      isUnlooked(member) &&
      !comesByItself(member) &&
      (checkStart(now, { broker }) !== null || disksToList(now, [broker]).includes(broker))
      ? [member]
      : []
  }

const words = (member: Member | undefined, missed: string | undefined): string => {
  if (member === undefined) return 'not listed'
  const [volume] = member.volumes
  const state = volume === undefined ? 'no volume' : volume.state.known ? volume.state.value : `NOT READ (${missed ?? volume.state.why})`
  return `${member.name}: ${state}${member.id.known ? `, broker ${member.id.value}` : ''}`
}

const needsReplicas = (now: Survey): boolean => {
  const down = (now.brokers.known ? now.brokers.value : []).map(({ id }) => id).filter((id) => brokerStatus(now, id).status !== 'up')
  return !now.partitions.known || disksToList(now, down).length > 0
}

const LOOKS_AGAIN = 5

/** One slow answer must not decide the diagnosis. A dry run has only one survey. */
const clearPicture = async (world: ReadWorld): Promise<Survey> => {
  let before: Survey | null = null
  for (let looks = 1; ; looks += 1) {
    const now = await world.survey(EVERYTHING)
    if (looks > LOOKS_AGAIN || now === before || world.diagnose(now).verdict !== 'unknown') return now
    before = now
    await world.clock.sleep(seconds(2))
  }
}

/** `one`: only the disk of this broker, and only if that decides about its start. Without the look, the guard of the start decides. */
export const lookAtDisks = (one?: From): Step => {
  const wanted = one === undefined ? allMissed : lastReplicaOf(one)
  const missed = new Map<string, string>()
  return act<Unlooked>({
    id: 'look-at-disks',
    title: 'Look at the disks of brokers that do not run',
    why: 'No running pod shows these disks. kdr mounts each volume claim read-only, to see whose disk it is and that it has its data.',
    effect: 'probe',
    aspects: LOOKS,
    budget: { expected: seconds(15), deadline: minutes(30) },
    guards: [],
    resolve: async (world) => {
      const now = await (one === undefined ? clearPicture(world) : world.survey())
      if (!now.members.known) return { unknown: `the platform could not be read: ${now.members.why}`, hint: 'kdr doctor' }
      const { verdict } = world.diagnose(now)
      if (one === undefined && verdict !== 'multi-broker' && verdict !== 'single-broker')
        return { nothing: `kdr starts no broker here while the diagnosis is ${verdict}` }
      const members = wanted(now).map(({ name }) => name)
      return members.length === 0 ? { nothing: 'kdr has already seen every disk that it needs' } : { target: { members, replicas: needsReplicas(now) } }
    },
    preview: ({ members }) => ({
      sentence: `look at the disks of ${few(members)}: for each, kdr starts a pod that mounts its volume claims read-only, then deletes it`,
      changes: members.map((name) => `pod kdr-look-${name}, for a few seconds`),
      commands: [],
    }),
    // A disk that cannot be read does not stop the look at the others: the guard refuses the start of its broker later.
    act: async (world, { members, replicas }, signal) => {
      const inspect = (names: readonly string[], withReplicas: boolean, failed: (name: string, error: unknown) => void) =>
        lookAtEach(
          world,
          names.map((name) => ({ name, replicas: withReplicas })),
          signal,
          failed,
        )
      // A disk whose replicas cannot be listed may still say whose it is.
      const left: string[] = replicas ? [] : [...members]
      if (replicas) await inspect(members, true, (name) => left.push(name))
      await inspect(left, false, (name, error) => missed.set(name, wordsOf(error)))
      if (one === undefined && missed.size === members.length) throw new Error([...missed.values()][0])
      return undefined
    },
    expect: (now, { members }) => withDisksSeen(now, members),
    done: (now, { members }) => {
      if (!now.members.known) return { state: 'unknown', detail: `the platform could not be read: ${now.members.why}` }
      const left = members.filter((name) => {
        const member = memberOf(now, name)
        return member !== undefined && isUnlooked(member) && !missed.has(name)
      })
      const detail = members.map((name) => words(memberOf(now, name), missed.get(name))).join('; ')
      return { state: left.length === 0 && (one !== undefined || missed.size < members.length) ? 'done' : 'not-started', detail }
    },
  })
}
