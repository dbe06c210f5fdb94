// Decodes the advice in a journal, which has commands as shell lines. An older kdr wrote them without their cluster, and
// the kdr of a colleague or of a Job with the paths of another machine.
import { formatKdrCommand, nameCommand } from '../model/kdr-command.ts'

/** Matches `kdr diagnose --cluster prod`, but no command with a quoted value: `kdr diagnose --config 'a b'`. */
const COMMAND_PATTERN = new RegExp(
  String.raw`\bkdr ((?:diagnose|doctor|recover (?:topic [\w.-]*\w|(?!topic)[a-z-]+)|runs [a-z]+ \d[\w-]+)` +
    String.raw`(?: --follow| --dry-run| -v| --[a-z-]+ [\w.,:/@=-]*[\w/])*)(?=[,;:.)]*(?: (?!-)|$))`,
  'g',
)
const SELECTING_FLAG_PATTERN =
  / --(?:bootstrap|namespace|context|release|project|kafka-user|command-config|config) \S+/g

/** The advice with its commands printed again, for the reader's selection. */
export const reprintStoredAdvice = (hint: string | null): string | null =>
  hint?.replace(COMMAND_PATTERN, (_, line: string) =>
    formatKdrCommand(line.replace(SELECTING_FLAG_PATTERN, '').split(' ')),
  ) ?? null

/** Whether the run advised this command at once, with no repair before it. */
export const hasAdvised = (hint: string | null, path: 'recover' | 'runs resume'): boolean =>
  hint?.startsWith(nameCommand(path)) === true
