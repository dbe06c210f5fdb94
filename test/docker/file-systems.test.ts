// Which data folders of containers the adapter finds on one file system, on a real engine.
import { expect, it, onTestFinished } from 'vitest'
import { openDocker } from '../../src/adapters/docker/open-docker.ts'
import { newDeadline, waitForValue } from '../real/waiting.ts'
import { makeShellEntrypoint, startShellProject } from './shell-project.ts'

const PROJECT = 'kdr-file-systems-test'
const DATA = '/var/lib/kafka/data'

it('finds volumes on the disk of the engine, and bind mounts of one folder, on one file system, but no equal tmpfs', async () => {
  const mounts = {
    volume1: { volumes: [`data:${DATA}`] },
    volume2: { volumes: [`more:${DATA}`] },
    bind1: { volumes: [`./bind1:${DATA}`] },
    bind2: { volumes: [`./bind2:${DATA}`] },
    tmpfs1: { tmpfs: [`${DATA}:size=16m`] },
    tmpfs2: { tmpfs: [`${DATA}:size=16m`] },
  }
  const toService = (image: string, mount: object, id: number) => ({
    image,
    environment: { KAFKA_BROKER_ID: id, KAFKA_ZOOKEEPER_CONNECT: 'nowhere:2181', KAFKA_LOG_DIRS: DATA },
    entrypoint: makeShellEntrypoint('true'),
    ...mount,
  })
  const shells = await startShellProject(PROJECT, (image) =>
    Object.fromEntries(Object.entries(mounts).map(([name, mount], id) => [name, toService(image, mount, id)])),
  )
  onTestFinished(() => shells.down())
  const platform = openDocker({
    cluster: 'shells',
    project: PROJECT,
    host: null,
    context: null,
    files: [],
    env: process.env,
  })
  onTestFinished(() => platform.close())

  // On a busy machine, df may answer too late. The space is then unknown, and the next reading measures it.
  const volumes = await waitForValue('the space of every volume', async () => {
    const members = await platform.members(newDeadline(60_000))
    const found = Object.keys(mounts).map(
      (service) => members.find(({ name }) => name === `${PROJECT}-${service}-1`)?.volumes[0],
    )
    return found.every((volume) => volume?.usableBytes.known) && found
  })
  const ids = volumes.map((volume) => volume?.fileSystem)
  expect(ids).not.toContain(undefined)
  const [volume1, volume2, bind1, bind2, tmpfs1, tmpfs2] = ids
  expect([volume2, bind2]).toEqual([volume1, bind1])
  expect(new Set([volume1, tmpfs1, tmpfs2]).size).toBe(3)
})
