// kdr contacts: prints whom to call during an incident, and when kdr calls them itself. These are the levels in the
// section `escalation` of the configuration.
import { type ExitName, usageError } from '../../errors.ts'
import { advise, kdr } from '../../model/advice.ts'
import type { Notifier } from '../../ports/services.ts'
import { formatDuration } from '../../units.ts'
import { defineCommand, type Invocation } from '../invocation.ts'
import { loadTextStyle, wrapText } from '../output/text.ts'
import { findConfiguredClusterName, loadCommandConfig } from '../wiring/cluster-names.ts'
import { loadNotifier, readEscalationSettings } from '../wiring/world.ts'

export const spec = defineCommand({ examples: ['kdr contacts', 'kdr contacts --cluster prod --output json'] })

/**
 * Returns the notifier that calls the cluster's contacts. `cluster` is null if only the general escalation applies.
 * Throws `no-contacts` if none are configured.
 */
export const requireNotifier = async (
  invocation: Invocation,
): Promise<{ readonly cluster: string | null; readonly notifier: Notifier }> => {
  const cluster = findConfiguredClusterName(invocation, loadCommandConfig(invocation))
  const escalation = readEscalationSettings(invocation, cluster)
  if (escalation === null || escalation.levels.length === 0)
    throw usageError(
      'the configuration has no contacts to call',
      advise`add escalation: { levels: [...] }; ${kdr('config', 'init', '--example')} shows all keys`,
      'no-contacts',
    )
  return { cluster, notifier: await loadNotifier(invocation, escalation) }
}

export const run = async (invocation: Invocation): Promise<ExitName> => {
  const { terminal } = invocation
  const { cluster, notifier } = await requireNotifier(invocation)
  const { levels, answerTimeout } = notifier
  if (terminal.format === 'json') {
    terminal.json({ schema: 'kdr/contacts/1', cluster, patienceSeconds: answerTimeout / 1000, levels })
    return 'ok'
  }

  const style = await loadTextStyle(terminal)
  for (const [index, { role, contacts, at: percentOfTarget, channels }] of levels.entries()) {
    terminal.out(...(index === 0 ? [] : ['']), style.bold(`${index + 1}. ${role}`))
    for (const contact of contacts) terminal.out(...wrapText(contact, terminal.columns, '   ', '     '))
    const calls =
      channels.length === 0
        ? 'kdr does not call them: no notify in the configuration'
        : `kdr calls at ${percentOfTarget} % of the time target: ${channels.join('; ')}`
    terminal.out(...wrapText(calls, terminal.columns, '   ', '     '))
  }

  const otherCalls = advise`kdr also calls when a question waits for ${formatDuration(answerTimeout)},
      and when the outcome of a run is unknown. ${kdr('escalate')} calls now.`
  terminal.out('', ...wrapText(otherCalls, terminal))
  return 'ok'
}
