// Names the command that finishes a move.
import { kdr, type Message } from '../advice.ts'
import type { PairRunKind } from './pair.ts'

/** The same command continues an unfinished move, without its journal. */
export const formatMoveCommand = (kind: PairRunKind, pair: string): Message =>
  kind === 'failback' ? kdr('failback', pair) : kdr('failover', pair, ...(kind === 'failover' ? [] : ['--planned']))
