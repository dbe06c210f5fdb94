// A port says what a request still waits for. If the request's time runs out, the survey reports this and not only the silence.

export interface Pending {
  /** Completes "no answer within 4 s: …". */
  readonly what: string
  readonly hint: string
}

const asked = new WeakMap<AbortSignal, () => Pending | null>()

/** `now` is called after the signal has ended the request; null: there is nothing to add. */
export const tellPending = (signal: AbortSignal, now: () => Pending | null): void => {
  asked.set(signal, now)
}

export const pendingOf = (signal: AbortSignal): Pending | null => asked.get(signal)?.() ?? null
