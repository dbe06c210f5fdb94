// Gathers the evidence of a diagnosis: a survey, and what the backup store shows.

import { hasCode } from '../../errors.ts'
import { listNeededNodeIds } from '../../judgement/diagnosis/node-pools.ts'
import { listDataNodes } from '../../judgement/loss/complete-loss.ts'
import type { StoreEvidence } from '../../judgement/store-evidence.ts'
import { hasFacts } from '../../model/facts.ts'
import { isKnownAs, known } from '../../model/known.ts'
import { DIAGNOSIS_ASPECTS, type Survey } from '../../model/survey.ts'
import { type Millis, seconds } from '../../units.ts'
import type { DiagnosisPorts } from '../ports.ts'
import { takeSteadySurvey } from '../steady-survey.ts'
import type { World } from '../world.ts'

const VOLUMES_TIMEOUT_MS: Millis = seconds(3)

/**
 * Surveys the cluster. If no node is running on Kubernetes, it also lists the unused volumes, which may be all that is
 * left of the cluster. If a node may be missing, it reads the node pools.
 */
export const surveyForDiagnosis = async (
  world: World,
  signal: AbortSignal,
  aspects = DIAGNOSIS_ASPECTS,
): Promise<Survey> => {
  const { ports } = world
  const survey = await takeSteadySurvey(world, signal, aspects)
  const { rebuild } = ports.platform
  if (rebuild?.saved === undefined || !hasFacts(survey, 'members')) return survey
  const running = listDataNodes(survey).filter(({ state }) => isKnownAs(state, 'running'))
  const hasAllNodes = listNeededNodeIds(survey)?.every((id) => running.some((node) => isKnownAs(node.id, id)))
  const deadline = ports.clock.deadline(VOLUMES_TIMEOUT_MS, signal)
  const [volumes, nodePools] = await Promise.all([
    running.length === 0 ? rebuild.unusedVolumes(deadline).catch(() => null) : null,
    hasAllNodes ? null : rebuild.saved.readPools(deadline).catch(() => null),
  ])
  return {
    ...survey,
    ...(volumes && { volumes: known(volumes, 'volumes of the platform') }),
    ...(nodePools && { nodePools }),
  }
}

/** A store that is configured wrongly counts as one that kdr cannot read. */
const hasBackupStore = ({ stores }: DiagnosisPorts): boolean => {
  try {
    return Boolean(stores.choose())
  } catch (error) {
    return !hasCode(error, 'no-store')
  }
}

/** Compares a survey with the backup store. Returns null if no store is configured. */
export const compareWithStore = async (
  ports: DiagnosisPorts,
  world: World,
  survey: Survey,
  signal: AbortSignal,
  fixedTimeout?: Millis,
): Promise<StoreEvidence | null> =>
  hasBackupStore(ports)
    ? (await import('./store-evidence.ts')).readStoreEvidence(ports, world, survey, fixedTimeout, signal)
    : null
