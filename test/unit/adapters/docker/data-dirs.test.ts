// Which folders of a ZooKeeper container get the snapshots and the transaction logs of a copy.
import { expect, it } from 'vitest'
import { findZooKeeperDirs } from '../../../../src/adapters/docker/data-dirs.ts'

it.each([
  { paths: ['/data', '/datalog'], logDir: undefined, expected: { data: '/data', log: '/datalog' } },
  { paths: ['/data'], logDir: undefined, expected: { data: '/data', log: '/data' } },
  { paths: ['/zk/data', '/zk/logs'], logDir: '/zk/logs', expected: { data: '/zk/data', log: '/zk/logs' } },
  { paths: ['/zk'], logDir: '/zk', expected: { data: '/zk', log: '/zk' } },
])("kdr finds ZooKeeper's folders for snapshots and logs among $paths", ({ paths, logDir, expected }) => {
  const env = new Map(logDir === undefined ? [] : [['ZOO_DATA_LOG_DIR', logDir]])
  expect(findZooKeeperDirs(paths, env)).toEqual(expected)
})
