// One Docker lab for all suites of a test file: starting a lab takes longer than most tests.
import { afterAll } from 'vitest'
import type { LabService, LabVersion } from '../../src/model/lab.ts'
import type { KdrSandbox } from '../real/harness.ts'
import { expectExit } from '../real/kdr-run.ts'
import { createDockerSandbox } from './harness.ts'

export interface SharedDockerLab {
  readonly name: string
  readonly kafka: LabVersion
  readonly sandbox: KdrSandbox
  /** Starts the lab on the first call. */
  up(): Promise<void>
}

/**
 * The lab is removed after the last test of the file or `describe` that calls this. Labs that run at the same time need
 * different names.
 */
export const shareDockerLab = (
  kafka: LabVersion,
  services: readonly LabService[] = [],
  name = `test-docker-${kafka}`,
): SharedDockerLab => {
  const sandbox = createDockerSandbox()
  let starting: Promise<void> | null = null
  afterAll(() => sandbox.clear())
  const start = async (): Promise<void> => {
    const extra = services.length === 0 ? [] : ['--with', services.join()]
    const result = await sandbox.kdr([
      'lab',
      'up',
      '--platform',
      'docker',
      '--name',
      name,
      '--kafka',
      kafka,
      '--empty',
      ...extra,
    ])
    expectExit(result, 0)
  }
  return {
    name,
    kafka,
    sandbox,
    up: () => {
      starting ??= start()
      return starting
    },
  }
}
