// Asks the operator what becomes of the topics of an unfinished restore. There is no default.
import type { TopicChoice } from '../../../../engine/abandonment.ts'
import { KdrError, usageError } from '../../../../errors.ts'
import { advise, kdr } from '../../../../model/advice.ts'
import { loadTextStyle } from '../../../output/text.ts'
import { type ApprovalInvocation, canAskOperator } from '../../../run/approval.ts'
import { TerminalPrompt } from '../../../run/prompt.ts'

const CHOICES = [
  { value: 'cancel', name: 'cancel: change nothing; the run can still be resumed', short: 'cancel' },
  { value: 'keep', name: 'keep them as they are, and open them to clients', short: 'keep' },
  { value: 'delete', name: 'delete them, to start again with another backup or other flags', short: 'delete' },
]

/** Throws a usage error without a terminal, and `declined` if the operator cancels. */
export const askTopicChoice = async (invocation: ApprovalInvocation, run: string): Promise<TopicChoice> => {
  const { terminal, interruption } = invocation
  const problem = `run ${run} has not finished restoring its topics`
  if (!canAskOperator(invocation))
    throw usageError(
      `${problem}, so it needs --topics keep or --topics delete`,
      advise`to open them as they are: ${kdr('runs', 'abandon', run, '--topics', 'keep')}.
        To start again: ${kdr('runs', 'abandon', run, '--topics', 'delete')}`,
    )

  const prompt = new TerminalPrompt({ terminal, interruption, style: await loadTextStyle(terminal), host: process })
  const answer = await prompt.ask<TopicChoice | 'cancel'>(
    { type: 'select', message: 'What becomes of these topics?', choices: CHOICES, default: 'cancel' },
    interruption.signal,
    () => prompt.wrap(`The ${problem}. After your choice, kdr shows what it would change, and asks again.`),
  )
  if (answer === 'keep' || answer === 'delete') return answer
  throw new KdrError(`run ${run} stays open: nothing has changed`, { code: 'declined', exit: 'declined' })
}
