// `kdr clusters` and `kdr config init` on a machine with an API server and a Docker engine, but no configuration.
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { parseConfig } from '../../../../src/config/parse.ts'
import { renderDiscoveredConfig } from '../../../../src/config/templates.ts'
import { createFakeMachine, type FakeMachine } from '../../../helpers/fake-machine.ts'
import { createKdrRunner, type KdrRunner } from '../../../helpers/kdr.ts'

let around: FakeMachine
let kdr: KdrRunner
beforeAll(async () => {
  around = createFakeMachine()
  kdr = createKdrRunner(around.home)
  await around.kubernetes([['events', { app: 'kafka' }]])
  await around.docker([['streams', ['KAFKA_BROKER_ID=1']]])
})
afterAll(() => around.close())

const list = async (...args: readonly string[]) => {
  const { out } = await kdr(['clusters', '--output', 'json', ...args], around.env)
  return (JSON.parse(out) as { readonly clusters: readonly object[] }).clusters
}
const EVENTS = {
  name: 'production/events',
  source: 'found',
  platform: 'kubernetes',
  flags: ['--context', 'production', '--namespace', 'events'],
  default: false,
}
const STREAMS = {
  name: 'streams',
  source: 'found',
  platform: 'docker',
  flags: ['--project', 'streams'],
  default: false,
}

it('kdr clusters lists the discovered clusters, with the flags that select each one', async () => {
  expect(await list()).toEqual([EVENTS, STREAMS])
  const { out } = await kdr(['clusters'], around.env)
  expect(out).toMatch(
    /^CLUSTER +WHERE +FLAGS\nproduction\/events +Kubernetes, 1 Kafka pod +--context production --namespace events\nstreams /,
  )
})

it('lists each cluster once after kdr config init has written the discovered clusters to a file', async () => {
  const path = join(around.home, 'kdr.yaml')
  expect(await kdr(['config', 'init', path], around.env)).toMatchObject({
    code: 0,
    out: `${path}\n`,
    err: expect.stringContaining('found: events'),
  })
  expect(await kdr(['config', 'check', '--config', path], around.env)).toMatchObject({
    code: 0,
    out: expect.stringContaining('events, streams'),
  })
  expect(readFileSync(path, 'utf8')).toContain(`\n        host: ${around.env['DOCKER_HOST']}\n`)
  expect(await list('--config', path)).toEqual([
    { ...EVENTS, name: 'events', source: 'configuration', flags: ['--cluster', 'events', '--config', path] },
    { ...STREAMS, source: 'configuration', flags: ['--cluster', 'streams', '--config', path] },
  ])
  const example = join(around.home, 'example.yaml')
  await kdr(['config', 'init', '--example', example], around.env)
  expect(readFileSync(example, 'utf8')).toContain('# prod:')
})

it('kdr clusters says that a Kubernetes API server did not answer in time, instead of saying that it found no Kafka there', async () => {
  const machine = createFakeMachine()
  onTestFinished(() => machine.close())
  await machine.kubernetes([['events', { app: 'kafka' }]], { silent: true })

  const { code, out, err } = await createKdrRunner(machine.home)(['clusters'], machine.env)

  expect(code).toBe(0)
  expect(out + err).toMatch(/Kubernetes, context production: (no answer within 1 s|the API server \S+ does not answer)/)
  expect(out + err).toMatch(/--timeout\s+30s.*--namespace\s+NAME/s)
  expect(out + err).not.toContain('no pod with the labels of Kafka')
})

it('quotes discovered names that contain YAML syntax when it writes the configuration', () => {
  const kubernetes = (context: string, namespace: string) => ({
    what: 'Kubernetes, 1 pod',
    platform: { kind: 'kubernetes' as const, context, namespace },
  })
  const text = renderDiscoveredConfig([
    kubernetes('arn:aws:eks:eu: #1', '123'),
    { what: 'Docker', platform: { kind: 'docker', project: '123' } },
  ])
  writeFileSync(join(around.home, 'odd.yaml'), text)
  expect(parseConfig(text, 'odd.yaml', () => {}).clusters).toMatchObject({
    '123-arn-aws-eks-eu-1': { platform: { kubernetes: { context: 'arn:aws:eks:eu: #1', namespace: '123' } } },
    '123-docker': { platform: { docker: { project: '123' } } },
  })
})
