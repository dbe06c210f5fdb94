// Connects a verification to the command line, for `kdr verify` and for the write test of `kdr recover`.

import { pick } from '../../collections.ts'
import type { RunSession } from '../../operations/ports.ts'
import { NEVER_ASKED_APPROVER } from '../../operations/verify.ts'
import type { World } from '../../operations/world.ts'
import type { Invocation } from '../invocation.ts'
import { openBusyLine } from '../output/progress.ts'
import { combineSinks } from '../output/renderers.ts'
import type { TextStyle } from '../output/text.ts'
import { loadCommandConfig } from '../wiring/cluster-names.ts'

/** Returns a session that shows only a line of progress, which it removes at the end. */
export const openVerifySession = (invocation: Invocation, world: World, style: TextStyle): RunSession => {
  const { terminal, interruption } = invocation
  const busy = openBusyLine(terminal, style)
  let title = ''
  return {
    events: combineSinks(interruption.watch, (event) => {
      if (event.type === 'step.started') title = event.title
      if (event.type === 'step.started') busy.update(title)
      // Show detailed progress only at a terminal, because a log would get a line for every update.
      else if (event.type === 'step.progress' && terminal.live) busy.update(`${title}: ${event.detail}`)
    }),
    connect: () => pick(terminal, ['redact', 'selection']),
    openOperator: async () => ({
      approver: NEVER_ASKED_APPROVER,
      mode: 'scripted',
      config: world.kind === 'lab' ? null : loadCommandConfig(invocation).path,
      clusterFlags: world.flags,
    }),
    close: () => busy.close(),
  }
}
