// The state file stores which engine runs a Docker lab, with its certificates.
import { createHash } from 'node:crypto'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeEach, expect, it } from 'vitest'
import { resolveDockerEndpoint } from '../../../../src/adapters/docker/endpoint.ts'
import { toDockerLabLocation } from '../../../../src/lab/docker/lab-file.ts'
import { createTestFolder } from '../../../helpers/temp-folder.ts'

let home = ''
beforeEach(() => {
  home = createTestFolder('docker-home')
})

const context = (name: string, host: string, tls: boolean): void => {
  const id = createHash('sha256').update(name).digest('hex')
  const contexts = join(home, '.docker', 'contexts')
  mkdirSync(join(contexts, 'meta', id), { recursive: true })
  writeFileSync(
    join(contexts, 'meta', id, 'meta.json'),
    JSON.stringify({ Name: name, Endpoints: { docker: { Host: host } } }),
  )
  if (tls) mkdirSync(join(contexts, 'tls', id, 'docker'), { recursive: true })
}
const current = (name: string) =>
  writeFileSync(join(home, '.docker', 'config.json'), JSON.stringify({ currentContext: name }))
const NOTHING = { host: null, context: null }
const found = (env: Readonly<Record<string, string>> = {}) => resolveDockerEndpoint(NOTHING, { HOME: home, ...env })

it('a lab cluster in Docker remembers its engine by the name of the Docker context if that context has TLS certificates', () => {
  context('far', 'tcp://far.example:2376', true)
  current('far')
  for (const env of [{}, { DOCKER_CONTEXT: 'far' }]) {
    const endpoint = found(env)
    const place = toDockerLabLocation('kdr-lab', endpoint)
    expect(place).toEqual({ project: 'kdr-lab', host: null, context: 'far' })
    expect(resolveDockerEndpoint(place, { HOME: home, DOCKER_HOST: 'tcp://elsewhere.example' })).toMatchObject({
      host: endpoint.host,
      certs: endpoint.certs,
    })
  }
})

it('a lab cluster in Docker remembers its engine by address if the engine needs no certificates, or if they come from the environment', () => {
  context('near', 'unix:///run/near.sock', false)
  current('near')
  expect(toDockerLabLocation('p', found())).toEqual({ project: 'p', host: 'unix:///run/near.sock', context: null })
  const tls = { DOCKER_HOST: 'tcp://far.example:2376', DOCKER_TLS_VERIFY: '1', DOCKER_CERT_PATH: '/certs' }
  expect(toDockerLabLocation('p', found(tls))).toEqual({ project: 'p', host: 'tcp://far.example:2376', context: null })
})
