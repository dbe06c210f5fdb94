// A real broker on an anonymous volume, whose first listener leads nowhere. So each start needs a new route.
import { execFileSync } from 'node:child_process'
import { expect } from 'vitest'
import { flattenOutput } from '../real/kdr-run.ts'
import { runKdr, testDeployment } from './corpus.suite.ts'
import { ANONYMOUS } from './docker/rows.ts'

const findCommand = (screen: string): string => /^ +(echo .*)$/m.exec(screen)?.[1] ?? expect.fail(screen)
const listVolumes = (screen: string): readonly string[] => screen.match(/(?<=^ +)[0-9a-f]{64}$/gm) ?? []
const paste = (command: string) => execFileSync('sh', ['-c', command], { stdio: 'pipe' })

const removeAndDiagnose = async (running: Awaited<ReturnType<typeof ANONYMOUS.start>>) => {
  await running.compose(['down'])
  const result = await runKdr(running, ['diagnose', ...running.flags, ...running.rebuildFlags])
  running.leftVolumes.push(...listVolumes(result.out))
  return result
}

testDeployment(ANONYMOUS, [
  {
    name: 'down, and an up on a new volume',
    cause: async (running) => {
      const one = await removeAndDiagnose(running)
      expect(listVolumes(one.out), one.out).toHaveLength(1)
      await running.compose(['up', '--detach'])
      await running.waitForBrokers(1)
      await running.produce(['late'])
      const two = await removeAndDiagnose(running)
      expect(
        flattenOutput(two)
          .match(/\d+ in all/g)
          ?.sort(),
        two.out,
      ).toEqual(['1 in all', '300 in all'])
      expect(findCommand(two.out)).toBe(findCommand(one.out).replace(listVolumes(one.out).join(), 'VOLUME'))
      paste(findCommand(one.out))
    },
  },
])
