// kdr verify: checks a cluster after a recovery, or on any other day. Repeats with --watch.

import { EXIT_CODES, type Exit, KdrError, usage } from '../../../errors.ts'
import { overall } from '../../../judgement/health/graded.ts'
import { type Plain, plain } from '../../../model/evidence.ts'
import { shellWord } from '../../../model/shell-word.ts'
import { PARTS, type PartName } from '../../../scenarios/verify/id.ts'
import { type Millis, seconds } from '../../../units.ts'
import { type Invocation, optionFlag, optionText } from '../../invocation.ts'
import { busyLine } from '../../output/busy.ts'
import { writeJunit } from '../../output/junit.ts'
import { styleFor, wrap } from '../../output/text.ts'
import { namedBy } from '../../wiring/cluster-flags.ts'
import { openMetrics } from '../../wiring/open-metrics.ts'
import { openKeeping, openWorld, type World } from '../../wiring/open-world.ts'
import { intervalOf, watch } from '../diagnose/watch.ts'
import { keepBaseline } from './baseline.ts'
import { verifyOptions } from './options.ts'
import { screenLines, type VerificationView, verificationJson, verificationJunit, verificationKey, verificationLine, verificationLines } from './output.ts'
import { verifyOnce } from './run.ts'

const AGAIN: Millis = seconds(60)

/** Commander has checked the name. */
const partsOf = ({ args: [named] }: Invocation): readonly PartName[] => PARTS.filter((part) => named === undefined || part === named)

const EXITS: Readonly<Record<Plain<ReturnType<typeof overall>>, Exit>> = { FAIL: 'failed', UNKNOWN: 'unknown', PASS: 'ok', INCONCLUSIVE: 'ok' }

type Verify = (signal: AbortSignal) => Promise<VerificationView & { readonly exit: Exit }>

const diagnoseOf = ({ globals: { config } }: Invocation, { name, flags }: World): string => {
  const words = ['kdr', 'diagnose', ...namedBy(flags, ['--cluster', name]), ...(config === undefined ? [] : ['--config', config])]
  return words.map(shellWord).join(' ')
}

/** Opens what each verification needs, and returns a function that runs one. */
const verifier = async (invocation: Invocation, world: World, parts: readonly PartName[]): Promise<Verify> => {
  const { terminal, env, interruption } = invocation
  const [keeping, metrics, target] = await Promise.all([openKeeping(env), openMetrics(world), world.ports.platform.identity(interruption.signal)])
  const options = await verifyOptions(invocation, world, parts, target)
  const saves = optionFlag(invocation, 'saveBaseline')
  const file = optionText(invocation, 'junit')
  // Written first, so that a wrong path is a usage error before kdr does anything.
  if (file !== undefined) writeJunit(file, verificationJunit([]))
  const style = await styleFor(terminal)
  return async (signal) => {
    const busy = busyLine(terminal, style)
    const { result, parts: found } = await verifyOnce(invocation, { world, keeping, metrics, options, busy, signal }).finally(() => busy.close())
    if (found.length < parts.length) {
      signal.throwIfAborted()
      throw new KdrError(result.why, { code: 'not-verified', exit: result.exit, ...(result.hint === null ? {} : { hint: result.hint }) })
    }
    const checks = found.flatMap((part) => part.checks)
    const exit = EXITS[plain(overall(checks))]
    if (file !== undefined) writeJunit(file, terminal.redact(verificationJunit(found)))
    if (saves) terminal.err(...wrap(keepBaseline(env, target, options.baseline, found), terminal.columns, '', '  '))
    return {
      next: diagnoseOf(invocation, world),
      run: result.run,
      cluster: world.name,
      at: world.ports.clock.now(),
      exit,
      exitCode: EXIT_CODES[exit].code,
      parts: found,
    }
  }
}

/** While a recovery runs, there is nothing to verify yet. */
const unlessLocked = async (verify: Verify, signal: AbortSignal, { terminal }: Invocation): Promise<Awaited<ReturnType<Verify>> | null> => {
  try {
    return await verify(signal)
  } catch (thrown) {
    if (!(thrown instanceof KdrError && thrown.exit === 'locked')) throw thrown
    terminal.err(...wrap(`${thrown.message}; kdr checks again later`, terminal.columns, '', '  '))
    return null
  }
}

export const run = async (invocation: Invocation): Promise<Exit> => {
  const { terminal } = invocation
  const [interval, parts] = [intervalOf(invocation, AGAIN), partsOf(invocation)]
  if (optionFlag(invocation, 'saveBaseline') && !parts.includes('performance'))
    throw usage('--save-baseline needs the performance part', 'kdr verify --save-baseline, or kdr verify performance --save-baseline')
  if (optionText(invocation, 'schemas') !== undefined && !parts.includes('system'))
    throw usage('--schemas needs the system part', 'kdr verify system --schemas <file>')
  const world = await openWorld(invocation, 'write')
  try {
    const verify = await verifier(invocation, world, parts)
    if (interval !== null)
      return await watch(invocation, world.ports.clock, interval, {
        look: (signal) => unlessLocked(verify, signal, invocation),
        at: ({ at }) => at,
        screen: (view, style) => screenLines(view, style, terminal.columns),
        line: verificationLine,
        json: verificationJson,
        key: verificationKey,
        exit: ({ exit }) => exit,
      })
    const view = await verify(invocation.interruption.signal)
    if (terminal.format === 'text') for (const line of verificationLines(view, await styleFor(terminal), terminal.columns, terminal.verbose)) terminal.out(line)
    else terminal.json(verificationJson(view))
    return view.exit
  } finally {
    await world.close()
  }
}
