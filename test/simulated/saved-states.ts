// The recoveries for a user of `kdr protect`, whose saved states can limit the loss of an election.
import { readSurveysBeforeOutage } from '../../src/backup/choose/newest-logs.ts'
import { writeSavedSurvey } from '../../src/backup/store/saved-surveys.ts'
import { multiBrokerScenario } from '../../src/scenarios/multi-broker/index.ts'
import { loadRunbook, NO_SCENARIO_SOURCES, type Scenario } from '../../src/scenarios/shared/scenario.ts'
import { takeSavedSurvey } from '../../src/survey/saved-survey.ts'
import { seconds } from '../../src/units.ts'
import { createMemoryStore } from '../helpers/memory-store.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { withSurroundings } from './operations.ts'
import type { Simulation } from './simulation.ts'

const store = createMemoryStore()

/** Saves a state that is later than every folder. It replaces that of the test before. */
export const saveState = async ({ state, clock, ports }: Simulation): Promise<void> => {
  store.objects.clear()
  await clock.sleep(seconds(1))
  const survey = await takeSavedSurvey(ports, { cluster: state.name, timeout: seconds(30) }, NO_ABORT)
  await writeSavedSurvey(store, survey, NO_ABORT)
}

export const loadProtectedRunbook = async (scenario: Scenario) =>
  withSurroundings(
    await loadRunbook(scenario, {
      ...NO_SCENARIO_SOURCES,
      findStatesBeforeOutage: (signal) =>
        readSurveysBeforeOutage(store, 'simulated', { began: 0, now: Number.POSITIVE_INFINITY }, signal),
    }),
    { backups: store },
  )

export const protectedRunbook = await loadProtectedRunbook(multiBrokerScenario)
