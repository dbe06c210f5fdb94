// Checks whether the schema registry is healthy, in addition to the checks of every cluster. UNKNOWN never becomes PASS.

import { examined } from '../../model/evidence.ts'
import type { SchemaKey } from '../../model/schemas.ts'
import { schemaName } from '../../model/schemas.ts'
import type { Survey } from '../../model/survey.ts'
import { plural } from '../../units.ts'
import { few } from '../diagnosis/evidence.ts'
import { type Check, failed, notChecked, type Outcome, passed, unseen } from './check.ts'
import { dependencyProblem, lacking, leaderProblem, registryOf } from './registry.ts'

const answering = (now: Survey): Outcome => {
  const view = registryOf(now)
  if (view === null) return unseen(now.registry.known ? 'no registry' : now.registry.why)
  const down = view.instances.filter(({ reads }) => reads.known && !reads.value).map(({ url }) => url)
  if (down.length > 0) return failed(`${few(down)} does not answer`)
  const blind = view.instances.filter(({ reads }) => !reads.known).map(({ url }) => url)
  if (blind.length > 0 || view.instances.length === 0) return unseen(few(blind) || 'no instance')
  const problem = leaderProblem(view)
  if (problem === undefined) return unseen('the leader of the registry')
  return problem === null
    ? passed(examined(view.instances.length, 'instance'), `${view.instances.length} instances answer, one of them leads`)
    : failed(problem)
}

const dependencies = (now: Survey): Outcome => {
  const problem = dependencyProblem(now)
  if (problem !== null) return problem.blind ? unseen(problem.because) : failed(problem.because)
  const topic = registryOf(now)?.topic
  const rows = now.partitions.known && topic !== undefined ? [...now.partitions.value.rowsOf(topic)] : []
  return passed(
    examined(rows.length, 'partition'),
    'the topic and the group of the registry are healthy',
    notChecked('this registry has no topic that kdr knows'),
  )
}

/** Every instance and the topic have the same schemas, and all expected ones. Schemas registered since are no error. */
const complete = (now: Survey, expected: readonly SchemaKey[]): Outcome => {
  const view = registryOf(now)
  if (view === null) return unseen('the registry')
  if (!view.stored.known) return unseen(`${view.topic}: ${view.stored.why}`)
  const stored = view.stored.value.keys
  for (const { url, held } of view.instances) {
    if (!held.known) return unseen(`the schemas of ${url}: ${held.why}`)
    const apart = [...lacking(stored, held.value), ...lacking(held.value, stored)]
    if (apart.length > 0) return failed(`${url} and ${view.topic} differ in ${few(apart.map(schemaName), 3)}`)
  }
  const missing = lacking(expected, stored)
  if (missing.length > 0) return failed(`${missing.length} of ${expected.length} are missing: ${few(missing.map(schemaName), 3)}`)
  const same = `the same on ${view.instances.length} instances`
  const words =
    expected.length > 0
      ? `all ${expected.length} expected schemas are there, ${same}`
      : `${plural(stored.length, 'schema')} in ${view.topic}, ${same}; kdr has no earlier list that shows whether one is missing`
  return passed(examined(stored.length, 'schema'), words, notChecked('the registry has no schemas, and kdr has no earlier list of them'))
}

const proven = (now: Survey): Outcome => {
  if (!now.schemas.known) return unseen(now.schemas.why)
  const { problems, decoded, undecoded } = now.schemas.value
  const kinds = undecoded.length === 0 ? '' : `; kdr cannot decode those of ${few(undecoded)} (JSON or PROTOBUF)`
  if (problems.length > 0) return failed(few(problems, 3))
  const none = notChecked(`a write succeeded, but kdr decoded no record${kinds}`)
  return passed(examined(decoded.length, 'topic'), `records of ${decoded.length} topics decode${kinds}, and a write succeeded`, none)
}

/** `expected`: the schemas of the manifest, or those that kdr found before. */
export const checkRegistryHealth = (now: Survey, expected: readonly SchemaKey[]): readonly Check[] => [
  { id: 'registry-answers', title: 'Every registry instance answers and one leads', source: 'Schema Registry', ...answering(now) },
  { id: 'registry-dependencies', title: 'The topic and the group of the registry work', source: 'Metadata', ...dependencies(now) },
  { id: 'registry-schemas', title: 'Every subject, version and id is there', source: 'Schema Registry, its topic', ...complete(now, expected) },
  { id: 'registry-proof', title: 'The registry decodes, checks and writes schemas', source: 'probe', ...proven(now) },
]
