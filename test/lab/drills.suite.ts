// Drills every scenario, one after another, on one cluster.
import { expect, it } from 'vitest'
import { canMountTmpfs } from '../../src/lab/disk-faults.ts'
import { SCENARIOS } from '../../src/scenarios/index.ts'
import type { KdrSandbox } from '../real/harness.ts'
import { expectExit } from '../real/kdr-run.ts'

interface DrillTarget {
  readonly sandbox: KdrSandbox
  /** Names the cluster, and the platform if necessary. */
  readonly flags: readonly string[]
  readonly env?: Readonly<Record<string, string>>
}

const TEST_TIMEOUT_MS = 15 * 60_000

/** A complete loss also loses the records after the last backup, and takes minutes longer. */
const IN_PLACE_SCENARIOS = SCENARIOS.filter(({ rebuilds }) => rebuilds !== true)
const IN_PLACE_SCENARIO_IDS = IN_PLACE_SCENARIOS.map(({ id }) => id)
const REBUILD_SCENARIO_IDS = SCENARIOS.filter(({ rebuilds }) => rebuilds === true).map(({ id }) => id)

/** Only root can give a process a disk to fill. */
export const canDrill = ({ drill }: (typeof SCENARIOS)[number]): boolean =>
  drill.usual !== 'fill-disk' || canMountTmpfs()

const expectDrillRecovers = async (
  { sandbox, flags, env = {} }: DrillTarget,
  id: string,
  ledger: object,
  ...more: readonly string[]
): Promise<void> => {
  const result = await sandbox.kdr(['drill', id, ...flags, ...more, '--output', 'json'], { env })
  expectExit(result, 0)
  expect(JSON.parse(result.out)).toMatchObject({
    scenario: id,
    diagnosis: { right: true },
    outcome: 'recovered',
    ledger,
    problems: [],
  })
}

/** Without `ids`: every scenario that repairs a lab of processes in place. */
export const testDrills = (getTarget: () => DrillTarget, ids?: readonly string[]): void => {
  const impossible =
    ids === undefined ? IN_PLACE_SCENARIOS.filter((scenario) => !canDrill(scenario)).map(({ id }) => id) : []
  for (const id of ids ?? IN_PLACE_SCENARIO_IDS) {
    const expectRecovers = () => expectDrillRecovers(getTarget(), id, { lost: 0, unread: {} })
    it.skipIf(impossible.includes(id))(
      `a drill of ${id} gets the right diagnosis, and recovers the cluster without losing a record`,
      expectRecovers,
      TEST_TIMEOUT_MS,
    )
  }
}

export const testRebuildDrills = (getTarget: () => DrillTarget): void => {
  it.each(REBUILD_SCENARIO_IDS)(
    'a drill of %s gets the right diagnosis, and rebuilds the cluster with every backed-up record exactly once',
    (id) => expectDrillRecovers(getTarget(), id, { lostSaved: 0, duplicated: 0, unread: {} }),
    TEST_TIMEOUT_MS,
  )
}

/** The rebuild comes first, because the drill of a full disk leaves a broker on another disk. */
export const testEveryDrill = (getTarget: () => DrillTarget): void => {
  testRebuildDrills(getTarget)
  testDrills(getTarget, IN_PLACE_SCENARIO_IDS)
}

/** For a KRaft cluster with separate controllers. */
export const testLostControllerDrills = (
  getTarget: () => DrillTarget,
  faults = ['lose-controllers', 'wipe-controller-majority', 'reformat-controllers'],
): void => {
  it.each(faults)(
    'rebuilds the controller quorum under load after the fault %s, without losing a record',
    (fault) => expectDrillRecovers(getTarget(), 'zookeeper', { lost: 0, unread: {} }, '--fault', fault),
    TEST_TIMEOUT_MS,
  )
}
