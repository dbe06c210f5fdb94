// A kdr that is installed from the packed file, or from git, drills a real cluster.
import { rmSync } from 'node:fs'
import { afterAll, expect, it } from 'vitest'
import { createSourceRepository, type InstallMode, installKdr, packKdr } from '../helpers/npm-install.ts'
import { createTempFolder } from '../helpers/temp-folder.ts'
import { createSandbox } from './harness.ts'

export const testInstalledDrills = (way: InstallMode): void => {
  const sandbox = createSandbox()
  const [source, folder] = [createTempFolder('source'), createTempFolder('installed')]
  afterAll(async () => {
    await sandbox.clear()
    for (const each of [source, folder]) rmSync(each, { recursive: true, force: true })
  })

  const sources = { 'a tarball': packKdr(folder), git: createSourceRepository(source) }

  it.each(Object.entries(sources))(
    `passes a drill on real brokers when kdr is installed from %s, ${way}`,
    async (_, what) => {
      const bin = installKdr(what, way, folder)
      expect(await sandbox.json(['drill', 'single-broker'], { bin })).toMatchObject({
        platform: 'process',
        kafka: '4',
        outcome: 'recovered',
        problems: [],
      })
    },
  )
}
