// Each rule that guards a failover or a failback. The primary is east (alias a), and the standby is west (alias b).
import { describe, expect, it } from 'vitest'
import type { Guard } from '../../../../src/engine/task.ts'
import {
  canDrainGuard,
  drainedGuard,
  idleGroupGuard,
  listUncopiedPartitions,
  mirrorStoppedGuard,
  noLoopGuard,
  oneWriterGuard,
  primaryLostGuard,
  replayFilterGuard,
  replayReadGuard,
  rightPairGuard,
  seedsReadGuard,
  strandedSavedGuard,
} from '../../../../src/judgement/guards/pair.ts'
import type { MirrorSettings } from '../../../../src/model/pair/mirror.ts'
import type { PairMember, PairRecord } from '../../../../src/model/pair/pair.ts'
import { PartitionMap } from '../../../../src/model/partitions.ts'
import type { MirrorView, Survey } from '../../../../src/model/survey.ts'
import { hiding, itJudges, withGroups } from '../../../helpers/refusals.ts'
import { asKnown, makeHealthySurvey, UNKNOWN_VALUE, withDeadBroker } from '../../../helpers/survey.ts'

const [EAST, WEST] = [
  { alias: 'a', cluster: 'east' },
  { alias: 'b', cluster: 'west' },
]
const ORDERS = { topic: 'orders', partition: 0 }
const CUT = [{ ...ORDERS, end: 10n, copied: null }]
const REPLAY = [{ ...ORDERS, from: 15n, to: 20n, records: 5 }]

/** A cluster with the topic `orders`. `end` is null if its leader does not answer. */
const makeSide = (id: string, end: bigint | null = 10n, overrides: Record<string, string> = {}): Survey => {
  const orders = {
    partitions: [end === null ? UNKNOWN_VALUE : asKnown({ start: 0n, end })],
    replicationFactor: 3,
    overrides: asKnown(new Map(Object.entries(overrides))),
  }
  const contents = asKnown({
    brokers: 3,
    topics: new Map([['orders', orders]]),
    complete: asKnown(true as const),
    defaults: UNKNOWN_VALUE,
  })
  return withGroups({ ...makeHealthySurvey(), members: UNKNOWN_VALUE, clusterId: asKnown(id), contents }, {})
}
const LOST = (['clusterId', 'contents', 'rights'] as const).reduce(hiding, makeSide(''))

interface MirrorChange extends Partial<Omit<MirrorView, 'settings'>> {
  readonly settings?: Partial<MirrorSettings> | null
}

const makeMirror = (from: PairMember, to: PairMember, { settings, ...change }: MirrorChange = {}): MirrorView => {
  const route = { source: from.alias, target: to.alias, policy: 'identity', separator: '.' } as const
  const usual: MirrorSettings = {
    ...route,
    connectors: ['mirror'],
    enabled: true,
    isPaused: false,
    topics: [{ include: ['.*'], exclude: [] }],
    assigned: null,
    hasOwnFilter: false,
    hasAlias: true,
    dedicated: null,
    readsCommitted: true,
    syncsOnTarget: false,
    syncsGroups: false,
    syncInterval: 1000,
    transforms: false,
    dropsReplayed: false,
    copiesSizeLimit: false,
    destinations: ['target'],
    isOld: false,
  }
  return {
    state: 'stopped',
    detail: 'its state',
    place: null,
    control: 'connect',
    route,
    settings: settings === null ? null : { ...usual, ...settings },
    isWorkerOnTarget: true,
    heartbeat: UNKNOWN_VALUE,
    ...change,
  }
}

/** How a move differs from a planned failover between two open clusters whose mirrors are stopped. */
interface Move {
  readonly isFailback?: true
  readonly isPlanned?: boolean
  readonly source?: Survey
  readonly target?: Survey
  readonly record?: Partial<PairRecord> | null
  readonly incoming?: MirrorChange
  readonly outgoing?: MirrorChange
  readonly fence?: 'size' | 'stop'
  readonly growing?: readonly string[]
}

const surveyMove = ({ isFailback, isPlanned = true, fence = 'size', ...move }: Move): Survey => {
  const [from, to] = isFailback ? [WEST, EAST] : [EAST, WEST]
  const record: PairRecord = {
    revision: 1,
    at: 0,
    run: '',
    active: from.alias,
    movingTo: null,
    isSourceClosed: false,
    clusterIds: { a: 'east', b: 'west' },
    policy: 'identity',
    cut: CUT,
    unfenced: false,
    unplanned: false,
    seeded: true,
    sizeLimits: {},
    stranded: null,
    replay: [],
    copiedBack: [],
    fencedTopics: [],
    userDenials: {},
    ...move.record,
  }
  return {
    ...(move.target ?? makeSide(to.cluster)),
    pair: {
      settings: {
        name: 'shop',
        primary: EAST,
        standby: WEST,
        policy: null,
        forward: { kind: 'manual' },
        reverse: null,
        bookmarks: { every: 1, keep: 1 },
        writeBlock: { kind: fence },
        objectives: { rto: 1, rpo: 1 },
      },
      from,
      to,
      isPlanned,
      endedAt: 0,
      source: move.source ?? makeSide(from.cluster),
      record: move.record === null ? UNKNOWN_VALUE : asKnown(record),
      incoming: makeMirror(from, to, move.incoming),
      outgoing: makeMirror(to, from, move.outgoing),
      growing: { source: new Set(move.growing), target: new Set() },
      transactional: asKnown([]),
      behind: asKnown([]),
    },
  }
}

const moving =
  (guard: Guard<{ readonly running: readonly string[] }>, ...running: string[]) =>
  (move: Move) =>
    guard.check(surveyMove(move), { running })
const makeGroup = (state: string, offset = 0n) => ({
  state,
  offsets: new PartitionMap([[ORDERS, { offset, metadata: null }]]),
})
const SWITCHED = { active: 'b' }
const CANCELLING = { active: 'b', movingTo: 'a' }
const FAILBACK = { isFailback: true } as const
const DEDICATED = { group: 'workers', heartbeatGroup: 'workers', offsetsTopic: 'offsets' }

describe('right-pair', () => {
  const unidentified = hiding(makeSide('west'), 'clusterId')
  itJudges(moving(rightPairGuard), [
    ['the recorded clusters', {}],
    ['a lost source', { source: LOST }],
    ['the first move, even without ids', { record: { clusterIds: {} }, source: LOST, target: unidentified }],
    ['an unread record', { record: null }, 'right-pair waits: *which side is active'],
    ['a lost target', { target: LOST }, 'right-pair waits:'],
    ['a target whose id is unread', { target: unidentified }, 'right-pair waits: the id of west'],
    ['a target without a leader', { target: makeSide('west', null) }, 'right-pair waits: *[orders-0]'],
    ['one cluster on both sides', { target: makeSide('east') }, 'right-pair: *the same cluster'],
    [
      'a new active side, also after a new idle one',
      { record: SWITCHED, source: makeSide('x'), target: makeSide('y') },
      'right-pair stop(): east has',
      'right-pair: west has',
    ],
  ])
})

describe('one-writer before an unplanned failover', () => {
  itJudges(moving(primaryLostGuard(() => CUT)), [
    ['a lost primary', { source: LOST }],
    ['a primary without a leader', { source: makeSide('east', null), target: makeSide('west', 11n) }],
    ['a primary that serves', {}, 'one-writer stop(): east still serves'],
    [
      'a primary that the mirror still reaches',
      { source: LOST, target: makeSide('west', 11n) },
      'one-writer stop(): the mirror still copies',
    ],
  ])
})

describe('one-writer before the target opens', () => {
  const fenced = makeSide('east', 10n, { 'max.message.bytes': '0' })
  const OPEN = 'one-writer waits: kdr cannot see that east is fenced'
  itJudges(moving(oneWriterGuard), [
    ['a fenced source', { source: fenced }],
    [
      'a fenced source that still grows',
      { source: fenced, growing: ['orders'] },
      'one-writer waits: east still takes writes',
    ],
    ['a stopped source', { source: [1, 2, 3].reduce(withDeadBroker, makeHealthySurvey()) }],
    ['an open source', {}, OPEN],
    ['an open source whose producers were stopped for a planned move', { fence: 'stop' }],
    ['such a source in an unplanned move', { fence: 'stop', isPlanned: false }, OPEN],
    ['such a source if it is unread', { fence: 'stop', source: LOST }, OPEN],
    ['a lost source that was accepted as unfenced', { source: LOST, isPlanned: false, record: { unfenced: true } }],
    ['that acceptance in a planned move', { source: LOST, record: { unfenced: true } }, OPEN],
    ['taking a move back', { record: CANCELLING }],
    ['taking it back by an unplanned move', { record: CANCELLING, source: LOST, isPlanned: false }],
    [
      'taking it back while the other side is unread',
      { record: CANCELLING, source: LOST },
      'one-writer stop(): kdr cannot see east',
    ],
  ])
})

describe('mirror-stopped', () => {
  const WRITES = 'mirror-stopped: the mirror may write'
  const grown = makeSide('west', 11n)
  itJudges(moving(mirrorStoppedGuard('incoming', () => CUT)), [
    ['a stopped mirror', {}],
    ['a running mirror', { incoming: { state: 'running' } }, WRITES],
    ['a mirror that may start by itself', { incoming: { state: 'down' } }, WRITES],
    ['a mirror that is not paused', { incoming: { isPaused: false } }, WRITES],
    ['a running mirror while a move is taken back', { incoming: { state: 'running' }, record: CANCELLING }],
    ['an unseen mirror', { incoming: { state: 'unknown' } }, 'mirror-stopped stop():'],
    [
      'for now a mirror that was just seen',
      { incoming: { state: 'unknown', wasSeen: true } },
      'mirror-stopped waits stop():',
    ],
    ['an unseen mirror that is paused', { incoming: { state: 'unknown', isPaused: true } }],
    ['an unseen mirror that the operator controls', { incoming: { state: 'unknown', control: 'manual' } }],
    ['records after the cut', { target: grown }, 'mirror-stopped stop(): west has got records'],
    ['an end that is unread', { target: makeSide('west', null) }, 'mirror-stopped'],
    [
      'those records for good if the mirror is unseen',
      { target: grown, incoming: { state: 'unknown' } },
      'mirror-stopped: west has got',
    ],
    ['those records after the switch', { target: grown, record: SWITCHED }],
  ])
  itJudges(moving(mirrorStoppedGuard('outgoing')), [
    ['the other mirror while a move is taken back', { outgoing: { state: 'running' }, record: CANCELLING }, WRITES],
  ])
})

describe('seeding a mirror', () => {
  const incoming = { control: 'manual', settings: { dedicated: DEDICATED } } as const
  const withWorkers = (state: string, name = 'workers') => withGroups(makeSide('west'), { [name]: makeGroup(state) })
  const running = { incoming, target: withWorkers('Stable') }
  const RUNS = 'mirror-stopped waits: MirrorMaker still runs'
  itJudges(moving(seedsReadGuard('incoming')), [
    ['while its workers run', running, RUNS],
    [
      'while workers with unread settings run',
      { incoming: { ...incoming, settings: null }, target: withWorkers('Stable', 'a-mm2') },
      RUNS,
    ],
    [
      'a group of that name if the mirror is a connector',
      { incoming: { control: 'manual' }, target: withWorkers('Stable', 'a-mm2') },
    ],
    ['after its workers have ended', { incoming, target: withWorkers('Empty') }],
    ['if it never had workers', { incoming }],
    ['unread groups', { incoming, target: hiding(makeSide('west'), 'rights') }, 'mirror-stopped waits: *groups'],
    ['unread groups on Kafka Connect', { target: hiding(makeSide('west'), 'rights') }],
    ['workers that may be those of the other direction', { ...running, outgoing: { ...incoming, isPaused: false } }],
    ['workers if the other direction is paused', { ...running, outgoing: { ...incoming, isPaused: true } }, RUNS],
    ['workers if the other direction has another group', { ...running, outgoing: { isPaused: false } }, RUNS],
  ])
  itJudges(moving(seedsReadGuard('incoming', () => false)), [['workers if no seeds are due', running]])
})

describe('drained before the source is fenced', () => {
  const narrow = { settings: { topics: [{ include: ['bills'], exclude: [] }] } }
  const leftOut = { ...FAILBACK, incoming: narrow, source: makeSide('west', 11n) }
  itJudges(moving(canDrainGuard), [
    [
      'a mirror that copies the fence',
      { incoming: { settings: { copiesSizeLimit: true } } },
      'drained: *copy the fence',
    ],
    ['unread settings', { incoming: { settings: null } }, 'drained waits:'],
    ['any mirror in an unplanned move', { incoming: { settings: null }, isPlanned: false }],
    ['new records that the reverse mirror copies', { ...leftOut, incoming: {} }],
    ['new records that it leaves out', leftOut, 'drained lose-data(orders-0):'],
    ['a topic that it leaves out and that has not grown', { ...leftOut, source: makeSide('west') }],
    ['such a topic without a leader', { ...leftOut, source: makeSide('west', null) }, 'drained waits:'],
    ['such a topic on a lost side', { ...leftOut, source: LOST }, 'drained waits:'],
    ['a lost side after the switch', { ...leftOut, source: LOST, record: { active: 'a' } }],
    ['a topic that neither mirror copies', { ...leftOut, outgoing: narrow }],
    ['a topic that a failover leaves out', { incoming: narrow, source: makeSide('east', 11n) }],
  ])
})

describe('drained before the switch', () => {
  itJudges(moving(drainedGuard(() => CUT)), [
    ['a source that has not grown', {}],
    ['a source that has grown', { source: makeSide('east', 11n) }, 'drained: east has got records'],
    ['a lost source', { source: LOST }, 'drained waits:'],
    ['a lost source in an unplanned move', { source: LOST, isPlanned: false }],
    ['a lost source after the switch', { source: LOST, record: SWITCHED }],
  ])
})

it('counts a partition as copied only once a task of the mirror has it', () => {
  const listUncopied = (assigned: MirrorSettings['assigned']) =>
    listUncopiedPartitions(surveyMove({ incoming: { settings: { assigned } } }))
  expect([null, new Map([['orders', 1]]), new Map()].map(listUncopied)).toEqual([[], [], ['orders-0']])
})

describe('idle-group', () => {
  itJudges(moving(idleGroupGuard), [
    ['idle groups', {}],
    ['unread groups', { target: hiding(makeSide('west'), 'rights') }, 'idle-group waits:'],
  ])
  itJudges(moving(idleGroupGuard, 'billing'), [['a running group', {}, 'idle-group stop(): *[billing]']])
})

describe('no-loop before a replay', () => {
  itJudges(moving(replayFilterGuard), [
    ['a mirror that drops replayed records', { incoming: { settings: { dropsReplayed: true } } }],
    ['a mirror that copies them', {}, 'no-loop: '],
    ['for now a dedicated mirror that copies them', { incoming: { control: 'manual' } }, 'no-loop waits: '],
    ['unread settings', { incoming: { settings: null } }, 'no-loop waits stop(): '],
  ])
})

describe('no-loop before a mirror starts', () => {
  const LOOPS = 'no-loop: records would go round'
  const renaming = { settings: { policy: 'default' } } as const
  itJudges(moving(noLoopGuard('incoming')), [
    ['while the other direction is stopped', FAILBACK],
    ['while it runs', { outgoing: { state: 'running', ...renaming } }, LOOPS],
    ['while it may start by itself', { outgoing: { state: 'down' } }, LOOPS],
    ['if it has never run', { outgoing: { state: 'down', settings: null } }],
    [
      'if both directions rename topics',
      { record: { policy: 'default' }, outgoing: { state: 'running', ...renaming } },
    ],
    ['if only one renames them', { record: { policy: 'default' }, outgoing: { state: 'running' } }, LOOPS],
    ['without seeds', { record: { seeded: false } }, 'no-loop: the mirror is not seeded'],
    [
      'a connector that may write elsewhere',
      { incoming: { settings: { destinations: ['other'] } } },
      'no-loop stop():',
    ],
    ['a reverse mirror that renames topics', { ...FAILBACK, incoming: renaming }, 'no-loop: *default policy'],
    [
      'a reverse mirror that copies replayed records',
      { ...FAILBACK, record: { replay: REPLAY } },
      'no-loop: *replayed',
    ],
    [
      'a reverse mirror that has no settings yet',
      { ...FAILBACK, record: { replay: REPLAY }, incoming: { settings: null } },
    ],
    ['a forward mirror that does both', { incoming: renaming, record: { replay: REPLAY } }],
  ])
  itJudges(moving(noLoopGuard('outgoing')), [
    ['a reverse mirror after an earlier replay', { record: { replay: REPLAY } }],
  ])
})

describe('stranded-saved', () => {
  itJudges(
    (saved: { records: number; archive: string | null }) => moving(strandedSavedGuard(() => saved))(FAILBACK),
    [
      ['without stranded records', { records: 0, archive: null }],
      ['saved records', { records: 1, archive: 'stranded' }],
      ['unsaved records', { records: 1, archive: null }, 'stranded-saved waits:'],
    ],
  )
})

describe('replay-read', () => {
  const reading = (offset: bigint, state = 'Stable') => ({
    record: { replay: REPLAY },
    source: withGroups(makeSide('west'), { billing: makeGroup(state, offset) }),
  })
  itJudges(moving(replayReadGuard), [
    ['a group at the cut', { ...FAILBACK, ...reading(10n) }],
    ['a group after the cut', { ...FAILBACK, ...reading(11n) }, 'replay-read waits stop(): *[billing] -> let them'],
    [
      'a stopped group within the replay',
      { ...FAILBACK, ...reading(19n, 'Empty') },
      'replay-read waits stop(): *-> start billing',
    ],
    ['a group after the replay', { ...FAILBACK, ...reading(20n) }],
    ['any group in a failover', reading(11n)],
    ['any group after the switch', { ...FAILBACK, ...reading(11n), record: { replay: REPLAY, active: 'a' } }],
    [
      'unread groups',
      { ...FAILBACK, record: { replay: REPLAY }, source: LOST },
      'replay-read waits stop(): *could not be read',
    ],
    ['unread groups if nothing was replayed', { ...FAILBACK, source: LOST }],
  ])
})
