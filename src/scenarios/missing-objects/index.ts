// Defines the scenario in which a Service, ConfigMap, Secret or ServiceAccount of the cluster no longer exists. It has
// no rule of its own: the missing object is a cause (apply-causes.ts), and the verdict says what has failed through it.

import { arrangeTasks, toOutline } from '../../engine/outline.ts'
import { MISSING_OBJECTS_SCENARIO } from '../../judgement/starts/missing-objects.ts'
import { valueForDisplay } from '../../model/known.ts'
import type { MissingObject } from '../../model/node.ts'
import { projectNode } from '../../survey/projection.ts'
import { minutes } from '../../units.ts'
import type { Scenario } from '../shared/scenario.ts'
import { MISSING_OBJECTS_STEPS } from './steps.ts'

const EXAMPLE_SERVICE: MissingObject = {
  kind: 'Service',
  name: 'SERVICE',
  use: 'clients',
  isEssential: false,
  isInDeployment: true,
}

export const missingObjectsScenario: Scenario = {
  id: MISSING_OBJECTS_SCENARIO,
  title: 'Missing Kubernetes objects',
  verdict: 'at-risk',
  symptoms: [
    'New clients cannot resolve the names of the brokers',
    'A pod does not start, because a ConfigMap, Secret or ServiceAccount is not found',
  ],
  objectives: { rto: minutes(10), rpoRecords: 0 },
  flags: { ifNeeded: 'if no object is missing any more, verify the cluster instead of refusing' },
  usages: ['--cluster prod --dry-run', '--cluster prod', '--cluster prod --if-needed'],
  diagnosis: null,
  example: (now) => {
    const broker = valueForDisplay(now.members, []).find(({ roles }) => roles.includes('broker'))
    if (broker === undefined) return null
    const survey = projectNode(now, broker.name, { missingObjects: [EXAMPLE_SERVICE] })
    return { survey, description: 'as if a Service of the brokers had been deleted' }
  },
  need: () => 'recover',
  outline: toOutline(MISSING_OBJECTS_STEPS),
  page: async () => (await import('./page.ts')).writeMissingObjectsPage,
  steps: async (sources) => {
    const { wireMissingObjects } = await import('./tasks.ts')
    return (options) => arrangeTasks(MISSING_OBJECTS_STEPS, wireMissingObjects(options, sources))
  },
}
