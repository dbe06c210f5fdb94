// Doctor's findings on the platform: whether kdr sees it, what recreates its nodes, and which nodes a Kubernetes operator
// restarts.

import { few } from '../../../judgement/diagnosis/evidence.ts'
import { examined } from '../../../model/evidence.ts'
import type { Member, PlatformKind } from '../../../model/member.ts'
import type { Survey } from '../../../model/survey.ts'
import { plural } from '../../../units.ts'
import { type Finding, finding, passOn } from './machine.ts'

export const REACH: Readonly<Record<PlatformKind, string>> = {
  process: 'check the state file, and whether this user may read the processes',
  docker: 'check that the engine answers (docker info), and DOCKER_HOST or the context',
  hosts: 'check that ssh reaches the hosts without a password, and systemctl there shows the services',
  kubernetes: 'check the context and the API server (kubectl cluster-info), and whether kdr may list pods',
  simulated: 'a simulated cluster needs no fix',
}

/** The Kubernetes operator that restarts this node itself; null if kdr sees none. */
const operatorOf = ({ owner }: Member): string | null => (owner.known && owner.value?.minds === 'restart' ? owner.value.name : null)

/** Checks whether kdr knows what recreates each node. Nodes that an operator restarts are left out. */
const platform = (members: readonly Member[]): Finding => {
  const running = members.filter(({ state }) => state.known && state.value === 'running').length
  if (members.length === 0) return finding('platform', 'Platform', true, 'UNKNOWN', 'kdr found no node', 'check platform of the cluster in the configuration')
  const words = `kdr sees ${plural(members.length, 'node')}; ${running} of them run`
  const blind = members.filter((member) => operatorOf(member) === null).flatMap(({ workload }) => (workload.known ? [] : [workload]))[0]
  return blind === undefined
    ? finding('platform', 'Platform', true, passOn(examined(members.length, 'node')), words)
    : finding('platform', 'Platform', true, 'UNKNOWN', `${words}; ${blind.why}`, blind.hint ?? 'check that kdr may read their StatefulSets or Deployments')
}

const operators = (members: readonly Member[]): readonly Finding[] =>
  [...new Set(members.flatMap((member) => operatorOf(member) ?? []))].map((name) => {
    const own = members.filter((member) => operatorOf(member) === name).map((member) => member.name)
    const detail = `${name} restarts ${few(own)} itself: kdr diagnoses these nodes and prints the commands that make ${name} restart them`
    return finding('operator', 'Operator', false, 'FAIL', detail)
  })

export const platformFindings = ({ members, target }: Survey): readonly Finding[] =>
  members.known
    ? [platform(members.value), ...operators(members.value)]
    : [finding('platform', 'Platform', true, 'UNKNOWN', members.why, REACH[target.platform])]
