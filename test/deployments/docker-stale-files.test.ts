// A copy of a compose project, made as Getting started says, that falls behind the project.
import { execSync } from 'node:child_process'
import { appendFileSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { expect, it } from 'vitest'
import { minutes } from '../../src/units.ts'
import { createTestFolder } from '../helpers/temp-folder.ts'
import { readDeploymentCheck } from './corpus.suite.ts'
import { docker } from './docker/images.ts'
import { generateDeployment } from './generated/generated-deployment.ts'
import { expectStaleFilesFound, NEW_JAAS } from './stale-files.suite.ts'

const TRAITS = {
  shape: 'combined',
  settings: 'file',
  volume: 'bind',
  image: 'tag',
  sidecar: 'none',
  neighbour: false,
} as const

it('names the settings and the image that a copy of the project lacks', { timeout: minutes(15) }, async (test) => {
  const deployment = generateDeployment(151, TRAITS)
  const running = await deployment.start()
  test.onTestFinished(running.remove)
  const { file, cluster: project } = running
  const [[service], folder, kit] = [deployment.brokers, path.dirname(file), createTestFolder('stale')]
  const copyProject = (name: string): string => {
    mkdirSync(path.join(kit, name))
    execSync(`tar -C ${folder} -c --exclude-tag-under=meta.properties . | tar -C ${kit}/${name} -xp`)
    return path.join(kit, name, 'compose.yaml')
  }
  const [files, refreshed] = [copyProject('deployment'), copyProject('refreshed')]
  const compare = (copy: string) => readDeploymentCheck(running, ['--deployment', copy])
  expect(await compare(files)).toMatchObject({ result: 'PASS' })

  await docker('tag', project, `${project}:next`)
  test.onTestFinished(async () => void (await docker('rmi', '--force', `${project}:next`)))
  writeFileSync(file, readFileSync(file, 'utf8').replace(`image: ${project}`, `image: ${project}:next`))
  const added = `log.retention.hours=720\nlistener.name.later.plain.sasl.jaas.config=${NEW_JAAS}\n`
  appendFileSync(path.join(folder, `${service}.properties`), added)
  await running.compose(['up', '--detach'])
  await running.waitForBrokers(1)
  await running.produce(['one'])

  execSync((await compare(refreshed))?.commands[0] ?? 'false')
  expect(await compare(refreshed)).toMatchObject({ result: 'PASS' })

  const [config, store] = [path.join(kit, 'kdr.json'), path.join(kit, 'store')]
  const cluster = { platform: { docker: { project } }, deployment: [files] }
  writeFileSync(config, JSON.stringify({ clusters: { [project]: cluster } }))
  await expectStaleFilesFound(running, {
    files,
    store,
    config,
    gone: ['--gone', `${project}-${service}-1`],
    differences: [
      `image is ${project}:next WHERE, but ${project} in the files`,
      'log.retention.hours is 720 WHERE, but missing in the files',
      'sasl.jaas.config is present WHERE, but missing in the files',
    ],
  })
})
