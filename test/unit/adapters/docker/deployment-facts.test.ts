import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { CONFIG_FILES_LABEL, WORKING_DIR_LABEL } from '../../../../src/adapters/docker/compose.ts'
import { adviseComposeRefresh } from '../../../../src/adapters/docker/deployment-facts.ts'
import { createTestFolder } from '../../../helpers/temp-folder.ts'

it('prints the copy command only if it replaces the compose file of a copy', () => {
  const folder = createTestFolder('project')
  const file = join(folder, 'compose.yaml')
  writeFileSync(file, '')
  const advise = (path: string) =>
    adviseComposeRefresh([path], { [WORKING_DIR_LABEL]: folder, [CONFIG_FILES_LABEL]: file })

  expect(advise('/kit/compose.yaml').commands).toEqual([expect.stringMatching(/^tar -C .* \| tar -C \/kit -xp$/)])
  expect(advise('/kit/kafka.yaml').commands).toEqual([])
  expect(advise(join(folder, 'kit', 'compose.yaml')).commands).toEqual([])
  expect(advise(file)).toEqual({ fix: expect.stringContaining('deploy the files'), commands: [] })
})
