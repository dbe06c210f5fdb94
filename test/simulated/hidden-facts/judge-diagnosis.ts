// Judges a broken cluster again, with less knowledge. The subjects of its answers are:
// - `diagnosis LAYER`: a problem must still be found, or the diagnosis must name a further check that it could not make.
// - `check ID`: a health check that failed must not pass.

import type { GradedCheck } from '../../../src/judgement/findings.ts'
import { checkClusterHealth, checkNodeHealth } from '../../../src/judgement/health.ts'
import { checkStoredData, type StoreEvidence } from '../../../src/judgement/store-evidence.ts'
import { spellCommands } from '../../../src/model/advice.ts'
import { DEPENDENCY_LAYERS, DIAGNOSIS_ASPECTS, type Diagnosis, type Survey } from '../../../src/model/survey.ts'
import { diagnoseCluster } from '../../../src/scenarios/shared/diagnose.ts'
import { minutes } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { composeRun } from '../harness.ts'
import type { Simulation } from '../simulation.ts'
import { FactSet } from './facts.ts'
import { hideRead, interceptReads, watchReads } from './reads.ts'
import { type Answers, answer, type Search } from './search.ts'

const askDiagnosis = ({ verdict, because, incidents, notSeen }: Diagnosis, full: Diagnosis): Answers => {
  const unseenBefore = spellCommands(full.notSeen)
  const isOpen = verdict === 'unknown' || spellCommands(notSeen).some((text) => !unseenBefore.includes(text))
  const otherwise = answer(isOpen ? 'open' : 'good', `${verdict}: ${spellCommands(because)}`)
  return Object.fromEntries([
    ['diagnosis verdict', verdict === 'healthy' ? otherwise : answer('bad', because)],
    ...DEPENDENCY_LAYERS.map((layer) => {
      const incident = incidents.find((each) => each.layer === layer)
      return [`diagnosis ${layer}`, incident ? answer('bad', incident.because) : otherwise]
    }),
  ])
}

export const askChecks = (checks: readonly Pick<GradedCheck, 'id' | 'result' | 'detail'>[]): Answers =>
  Object.fromEntries(
    checks
      .filter(({ result }) => ['FAIL', 'UNKNOWN', 'PASS'].includes(result))
      .map(({ id, result, detail }) => [
        `check ${id}`,
        { ...answer(result === 'PASS' ? 'good' : 'bad', detail), lacksData: result === 'UNKNOWN' },
      ]),
  )

export const takeSurvey = (simulation: Simulation, ports = simulation.ports): Promise<Survey> =>
  composeRun({ ...simulation, ports }).deps.observe([...DIAGNOSIS_ASPECTS, 'groups', 'first-records'], null, NO_ABORT)

export const judgeSurvey = async (search: Search, disaster: string, survey: Survey) => {
  const diagnosis = diagnoseCluster(survey)
  const ask = (now: Survey): Answers => ({
    ...askDiagnosis(diagnoseCluster(now), diagnosis),
    ...askChecks([...checkClusterHealth(now), ...checkNodeHealth(now, minutes(5))]),
  })
  const full = await search.hideEachFact(disaster, (view) => ask(view(survey)))
  return { ask, full }
}

/** Also surveys the cluster again while each of its reads fails in turn. */
export const judgeDiagnosis = async (search: Search, disaster: string, simulation: Simulation): Promise<void> => {
  const reads = new FactSet()
  const survey = await takeSurvey(simulation, interceptReads(simulation.ports, watchReads(reads.add)))
  const { ask, full } = await judgeSurvey(search, disaster, survey)

  for (const read of reads.list()) {
    const less = ask(await takeSurvey(simulation, interceptReads(simulation.ports, hideRead(read))))
    const hasImproved = Object.entries(less).some(([id, { news }]) => news === 'good' && full[id]?.news === 'bad')
    // Time passes with each survey, so the cluster may really have healed.
    const later = hasImproved ? ask(await takeSurvey(simulation)) : full
    search.compare(disaster, read, later, less)
  }
}

/** Judges a cluster whose servers work, but whose store shows that data is missing. */
export const judgeStore = async (search: Search, disaster: string, survey: Survey, store: StoreEvidence) => {
  const diagnosis = diagnoseCluster(survey, { store })
  await search.hideEachFact(disaster, (view) => ({
    ...askDiagnosis(diagnoseCluster(view(survey), view({ store })), diagnosis),
    ...askChecks([{ id: 'stored-data', ...checkStoredData(view({ store }).store) }]),
  }))
}
