// Doctor's findings on Schema Registry and Kafka Connect: whether kdr can see them, not whether they are healthy.
import { examined } from '../../../model/evidence.ts'
import type { Survey } from '../../../model/survey.ts'
import { type Finding, finding, passOn } from './machine.ts'

const NETWORK = 'and the network between kdr and it'

/** Empty if the cluster has no Schema Registry. */
const registry = ({ registry: seen }: Survey): readonly Finding[] => {
  const [id, title] = ['schema-registry', 'Schema Registry']
  const fix = `check schemaRegistry of the cluster: its URLs, login and certificates, ${NETWORK}`
  if (!seen.known) return [finding(id, title, true, 'UNKNOWN', seen.why, seen.hint ?? fix)]
  if (seen.value === null) return []
  const { instances, leader } = seen.value
  for (const { url, reads } of instances)
    if (!reads.known) return [finding(id, title, true, 'UNKNOWN', `kdr could not check whether ${url} answers: ${reads.why}`, reads.hint ?? fix)]
  if (!leader.known)
    return [
      finding(
        id,
        title,
        true,
        'UNKNOWN',
        `kdr could not see which instance is the leader: ${leader.why}`,
        leader.hint ?? 'let kdr describe the consumer group of the Schema Registry: see below',
      ),
    ]
  const answering = instances.filter(({ reads }) => reads.known && reads.value).length
  const words = `${answering} of ${instances.length} answer`
  // A recovery repairs instances that are down.
  if (answering < instances.length) return [finding(id, title, false, 'FAIL', words, 'kdr diagnose')]
  return [finding(id, title, true, passOn(examined(answering, 'instance')), words, fix)]
}

const connect = ({ connect: seen }: Survey): readonly Finding[] => {
  const [id, title] = ['connect', 'Kafka Connect']
  const fix = `check connect of the cluster, ${NETWORK}`
  if (!seen.known) return [finding(id, title, true, 'UNKNOWN', seen.why, seen.hint ?? fix)]
  const workers = seen.value ?? []
  for (const { member, connectors } of workers)
    if (!connectors.known)
      return [finding(id, title, true, 'UNKNOWN', `kdr could not see the connectors of ${member}: ${connectors.why}`, connectors.hint ?? fix)]
  return workers.length === 0 ? [] : [finding(id, title, true, passOn(examined(workers.length, 'worker')), `${workers.length} workers answer`)]
}

export const serviceFindings = (survey: Survey): readonly Finding[] => [...registry(survey), ...connect(survey)]
