// Handles Ctrl-C, SIGTERM and SIGHUP. The first signal lets the current step finish or ends its wait. The second exits
// at once and says what is still going on. Neither undoes anything.
import { setMaxListeners } from 'node:events'
import { closeSync } from 'node:fs'
import { isatty } from 'node:tty'
import { compact } from '../collections.ts'
import type { EventSink, RunEvent } from '../engine/events.ts'
import type { InterruptSource } from '../engine/interaction.ts'
import { EXIT_CODES, hasCode, KdrError } from '../errors.ts'
import { advise, kdr, type Message } from '../model/advice.ts'
import { SIGNAL_EXITS, type SignalName } from '../model/verdict.ts'
import { formatResumeCommand } from '../operations/resume-command.ts'

export interface Interruption extends InterruptSource {
  /**
   * Acts as if the signal had arrived. A question calls this on Ctrl-C, which it reads as a key and not as a signal.
   */
  raise(cause: SignalName): void
  /** Receives the events of a recovery, so that kdr can say after a second signal what is still under way. */
  readonly watch: EventSink
  /** Whether this run has begun to change anything. */
  acted(): boolean
  /**
   * Names work that would continue if kdr exited now, such as `Job kdr-backup-1`. Pass null when that work has ended.
   */
  setBackgroundWork(work: string | null): void
  /** Sets the function that is called on the first signal, to print a message. */
  onFirstSignal(onFirst: () => void): void
}

interface RunProgressState {
  run: string | null
  resumeCommand: Message
  /** The title of the current step. */
  title: string | null
  /** The change or the background work that is under way, or null if there is none. */
  effect: string | null
  /** Whether kdr has begun to change anything. */
  acted: boolean
  finished: boolean
}

const trackRunEvent = (state: RunProgressState, event: RunEvent): void => {
  if (event.type === 'run.started') {
    state.run = event.run
    state.finished = false
    state.resumeCommand = formatResumeCommand(event)
  }
  if (event.type === 'step.started') state.title = event.title
  if (event.type === 'step.intent') {
    state.acted = true
    state.effect = event.preview.sentence
  }
  if (event.type === 'step.settled') state.effect = null
  if (event.type === 'run.finished') state.finished = true
}

const formatForcedExit = (state: RunProgressState): readonly Message[] =>
  compact([
    'kdr stopped at once.',
    state.effect !== null && `Still running without kdr: ${state.effect}.`,
    state.effect === null && state.title !== null && `The current step was: ${state.title}.`,
    ...(state.run === null
      ? []
      : [advise`Show the run: ${kdr('runs', 'show', state.run)}`, advise`Continue:     ${state.resumeCommand}`]),
  ])

/** Returns the error of a command that a signal ended. `acted` says whether it had begun to change something. */
export const signalError = (cause: SignalName, acted: boolean): KdrError =>
  new KdrError(cause === 'SIGINT' ? 'interrupted' : 'terminated', {
    code: 'interrupted',
    exit: acted ? 'stopped' : SIGNAL_EXITS[cause],
  })

/** Installs the signal handlers. The returned object has the abort signal that the first signal triggers. */
export const listenForSignals = (host: NodeJS.Process, printError: (text: Message) => void): Interruption => {
  const controller = new AbortController()
  // Every request to the cluster listens to this signal. Lift the limit, or Node would warn of a leak.
  setMaxListeners(0, controller.signal)

  const state: RunProgressState = {
    run: null,
    resumeCommand: '',
    title: null,
    effect: null,
    acted: false,
    finished: false,
  }

  let cause: SignalName | null = null
  let onFirst = () => {}
  const raise = (signal: SignalName): void => {
    // This is the second signal, so exit at once.
    if (cause !== null) {
      // A finished run has already printed its result.
      if (!state.finished) for (const line of formatForcedExit(state)) printError(line)
      host.exit(EXIT_CODES[signalError(signal, state.acted).exit].code)
    }
    cause = signal
    onFirst()
    controller.abort(signalError(signal, false))
  }

  host.on('SIGINT', () => raise('SIGINT'))
  host.on('SIGTERM', () => raise('SIGTERM'))
  // Closing a terminal sends SIGHUP twice, from the shell and from the kernel. Ignore the second, so that kdr ends in
  // order.
  host.on('SIGHUP', () => cause === null && raise('SIGHUP'))

  return {
    signal: controller.signal,
    cause: () => cause,
    raise,
    watch: (event) => trackRunEvent(state, event),
    acted: () => state.acted,
    setBackgroundWork: (work) => {
      state.acted = work !== null
      state.effect = work
    },
    onFirstSignal: (callback) => {
      onFirst = callback
    },
  }
}

/** Lets a command end in order after its terminal was closed. `asks` says whether it reads keys from that terminal. */
export const surviveHangUp = (host: NodeJS.Process, asks: boolean): void => {
  const terminals = [0, 1, 2].filter(isatty)
  // On exit, Node restores the mode of each terminal that it has open, and crashes if the terminal is gone. Close those
  // first.
  host.once('exit', () => {
    for (const descriptor of terminals) if (!isatty(descriptor)) closeSync(descriptor)
  })
  if (!asks) return
  // Reading from a closed terminal fails with EIO; turn that into SIGHUP. An error listener is not enough, because
  // readline emits the error again on an object that only the prompt library can reach.
  const input: NodeJS.EventEmitter = host.stdin
  const emit = input.emit.bind(input)
  input.emit = (event, ...values) =>
    event === 'error' && hasCode(values[0], 'EIO') ? host.emit('SIGHUP') : emit(event, ...values)
}
