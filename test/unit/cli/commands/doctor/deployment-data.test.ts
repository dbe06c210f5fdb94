// The recovery kit must hold no data of brokers.
import { execFileSync } from 'node:child_process'
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { expect, it } from 'vitest'
import { checkDeploymentData } from '../../../../../src/cli/commands/doctor/deployment-data.ts'
import { changeVolume, makeHealthySurvey } from '../../../../helpers/survey.ts'
import { createSuiteFolder } from '../../../../helpers/temp-folder.ts'

const home = createSuiteFolder('kit')
const live = join(home, 'live')
for (const file of [
  'compose.yaml',
  '.env',
  'data/k/meta.properties',
  'data/k/orders-0/0.log',
  'data/z/version-2/log.1',
]) {
  mkdirSync(dirname(join(live, file)), { recursive: true })
  writeFileSync(join(live, file), '')
}

const check = (mounted: string) => {
  const now = changeVolume(makeHealthySurvey(), 'kafka1', { name: mounted })
  return checkDeploymentData([join(live, 'compose.yaml')], { ...now, target: { ...now.target, platform: 'docker' } })
}

it('kdr doctor warns if a copy of the compose project includes data folders that no node mounts', () => {
  expect(check('/srv/kafka/data')).toMatchObject([
    { result: 'FAIL', detail: expect.stringContaining(`${live}/data/k, ${live}/data/z`) },
  ])
  expect(check(join(live, 'data'))).toEqual([])
})

it.runIf(process.platform === 'linux')(
  'the commands in docs/getting-started.md copy a compose project with its data folders, but without the data in them',
  () => {
    const [copy = ''] = /^mkdir deployment\n.*/m.exec(readFileSync('docs/getting-started.md', 'utf8')) ?? []
    execFileSync('sh', ['-ec', copy.replace('/srv/kafka', 'live')], { cwd: home })
    expect(readdirSync(join(home, 'deployment'), { recursive: true }).sort()).toEqual([
      '.env',
      'compose.yaml',
      'data',
      'data/k',
      'data/z',
    ])
  },
)
