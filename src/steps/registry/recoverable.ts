// Decides whether kdr can recover this cluster's Schema Registry at all. This is the first check of a Schema Registry
// recovery. The check of the instances' settings is repeated once they all run.

import { inspect, type Task, type TaskResolution } from '../../engine/task.ts'
import {
  findLeaderObstacle,
  findRegistryMixUp,
  getRegistryView,
  OTHER_REGISTRY_ADVICE,
} from '../../judgement/schema-registry.ts'
import { advise, adviseOnUnknown, kdr } from '../../model/advice.ts'
import type { RegistryView } from '../../model/schema-registry.ts'
import type { Diagnosis } from '../../model/survey.ts'
import { isKafkaFailing, nameVerdict, type Survey } from '../../model/survey.ts'
import type { WriteTest } from '../../model/write-test.ts'
import { PROJECTED_SOURCE } from '../../survey/projection.ts'
import { seconds } from '../../units.ts'

/** Returns the registry, or a refusal if Kafka must be recovered first, or the registry is missing or unsupported. */
export const resolveRecoverableRegistry = (now: Survey, diagnosis: Diagnosis): TaskResolution<RegistryView> => {
  if (isKafkaFailing(diagnosis))
    return {
      blocked: advise`recover Kafka first (${nameVerdict(diagnosis.verdict, now)}): ${diagnosis.because}`,
    }
  if (!now.registry.known)
    return {
      unknown: `the schema registry could not be read: ${now.registry.why}`,
      hint: adviseOnUnknown(now.registry),
    }

  const view = getRegistryView(now)
  if (view === null)
    return {
      blocked: 'no schema registry found, neither on the platform nor in the configuration',
      hint: 'set schemaRegistry.urls of the cluster',
    }
  if (view.standalone === true)
    return {
      blocked: 'kdr can recover only the Schema Registry of Confluent, and Karapace',
      hint: OTHER_REGISTRY_ADVICE,
    }
  return { target: view }
}

/** Returns a refusal if the cause lies outside the instances, so that a restart would not help and may not succeed. */
export const findRestartObstacle = (now: Survey, writeTest: WriteTest | undefined) => {
  if (writeTest?.kafka?.result === 'failed')
    return { blocked: `recover Kafka first: ${writeTest.kafka.detail}`, hint: kdr('recover') }
  const mixUp = findRegistryMixUp(now)
  return mixUp && { blocked: mixUp.because, hint: mixUp.advice }
}

/** Returns a refusal if a setting is proven to leave the registry without a usable leader. */
export const refuseLeaderObstacle = (now: Survey) => {
  const obstacle = findLeaderObstacle(now)
  return obstacle?.isProven ? { blocked: obstacle.because, hint: obstacle.advice } : null
}

/** Builds the task that ends the run before a wait for a leader that cannot come. */
export const checkLeaderSettings = (): Task =>
  inspect<null>({
    id: 'check-leader-settings',
    title: 'Check that an instance can lead',
    why: 'No restart helps if no instance may lead, or if the leader advertises a wrong address.',
    aspects: ['members', 'registry'],
    budget: { expected: seconds(2) },
    resolve: async (world) => {
      const now = await world.survey(['members', 'registry'])
      const refusal = now.registry.by === PROJECTED_SOURCE ? null : refuseLeaderObstacle(now)
      return refusal ?? { target: null }
    },
    isRoutine: () => true,
    summary: () => 'kdr sees no setting that prevents it',
  })
