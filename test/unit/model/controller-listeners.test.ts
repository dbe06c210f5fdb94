// Which address kdr asks for the quorum when no broker accepts a connection, and when it does so without TLS.
import { expect, it } from 'vitest'
import { type ClusterNode, readContainerSettings } from '../../../src/model/node.ts'
import { listControllerListeners } from '../../../src/model/quorum.ts'

const listListeners = (variables: Record<string, string>, unread: readonly string[] = []) => {
  const all: Record<string, string> = { KAFKA_CONTROLLER_LISTENER_NAMES: 'raft,OTHER', ...variables }
  const configured = readContainerSettings(['controller'], {
    variable: (name) => all[name],
    mounts: [],
    args: [],
    unread,
  })
  return listControllerListeners([{ configured }, { configured }] as ClusterNode[])
}

it.each([
  ['CLIENT:SSL, RAFT:PLAINTEXT', 'PLAINTEXT://'],
  ['RAFT:SSL,OTHER:PLAINTEXT', ''],
  ['RAFT:SASL_PLAINTEXT', ''],
  ['KRAFT:PLAINTEXT', ''],
])('leaves out TLS only for a listener that is declared to have none: %s', (map, prefix) => {
  const variables = { KAFKA_CONTROLLER_QUORUM_VOTERS: '1@a:9093, 2@b:9093', KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: map }
  expect(listListeners(variables)).toEqual([`${prefix}a:9093`, `${prefix}b:9093`])
})

it('finds a dynamic quorum, and keeps TLS if the protocols are unread', () => {
  const variables = { KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS: 'a:9093' }
  expect(listListeners(variables, ['KAFKA_LISTENER_SECURITY_PROTOCOL_MAP'])).toEqual(['a:9093'])
})
