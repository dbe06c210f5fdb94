// The numbered steps that bring back missing objects. kdr changes no object that exists, and restarts no node.
import { defineNumberedSteps } from '../../engine/outline.ts'
import { LOOK, VERIFY } from '../shared/phases.ts'
import type { MissingObjectsTasks } from './tasks.ts'

const RESTORE = { id: 'restore', title: 'Bring the objects back' }

const step = defineNumberedSteps<MissingObjectsTasks>()

export const MISSING_OBJECTS_STEPS = [
  step('find-objects', 'Find the missing objects', LOOK, (t) => [t.findObjects]),
  step('create-objects', 'Create them from the deployment', RESTORE, (t) => [t.createObjects]),
  step('wait-for-nodes', 'Wait until the nodes serve', RESTORE, (t) => [t.waitForNodes, t.waitForIsr]),
  step('verify', 'Verify the recovery', VERIFY, (t) => [
    t.sendCanary,
    t.verify,
    t.electPreferredLeaders,
    t.checkStability,
    t.checkConsumers,
  ]),
]
