// Which folders of a ZooKeeper container get the snapshots and the transaction logs of a copy.
import { expect, it } from 'vitest'
import { findContainerZooKeeperDirs } from '../../../../src/adapters/docker/data-dirs.ts'

it.each([
  { paths: ['/data', '/datalog'], env: {}, expected: { data: '/data', log: '/datalog' } },
  { paths: ['/data'], env: {}, expected: { data: '/data', log: '/data' } },
  {
    paths: ['/zk/data', '/zk/logs'],
    env: { ZOO_DATA_DIR: '/zk/data', ZOO_DATA_LOG_DIR: '/zk/logs' },
    expected: { data: '/zk/data', log: '/zk/logs' },
  },
  { paths: ['/zk'], env: { ZOO_DATA_DIR: '/zk', ZOO_DATA_LOG_DIR: '/zk' }, expected: { data: '/zk', log: '/zk' } },
  { paths: ['/datalog'], env: { ZOO_DATA_LOG_DIR: '/datalog' }, expected: { data: '', log: '/datalog' } },
])("kdr finds ZooKeeper's folders for snapshots and logs among $paths", ({ paths, env, expected }) => {
  expect(findContainerZooKeeperDirs(paths, new Map(Object.entries(env)))).toEqual(expected)
})
