// One Docker lab for all suites of a test file: starting a lab takes longer than most tests.
import { afterAll, expect } from 'vitest'
import type { LabService, LabVersion } from '../../src/model/lab.ts'
import type { KdrSandbox } from '../real/harness.ts'
import { createDockerSandbox } from './harness.ts'

export interface SharedDockerLab {
  readonly name: string
  readonly kafka: LabVersion
  readonly sandbox: KdrSandbox
  /** Starts the lab on the first call. */
  up(): Promise<void>
}

/** Call it once, at the top of a test file. The lab is removed after the file's last test. */
export const shareDockerLab = (kafka: LabVersion, services: readonly LabService[] = []): SharedDockerLab => {
  const sandbox = createDockerSandbox()
  const name = `test-docker-${kafka}`
  let starting: Promise<void> | null = null
  afterAll(() => sandbox.clear())
  const start = async (): Promise<void> => {
    const extra = services.length === 0 ? [] : ['--with', services.join()]
    const result = await sandbox.kdr(['lab', 'up', '--platform', 'docker', '--name', name, '--kafka', kafka, '--empty', ...extra])
    expect(result.code, result.err).toBe(0)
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
