// The state file and folders of a cluster of processes: three stopped nodes, each both broker and controller.
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { encodeSealSegment } from '../../src/adapters/log-dir/metadata-records.ts'

/** Controllers without any record were only formatted, and must not start. */
const SEGMENT = encodeSealSegment({ epoch: 1, offset: 0, at: 1, nextProducerId: 0n, corrections: [], uncleanOff: [] })

/** Writes `lab.json` into `home`. `port` is where the nodes listened, and `log` is the last output of each. */
export const writeDeadCluster = (home: string, port: number, log = ''): void => {
  const nodes = [1, 2, 3].map((id) => {
    const nodeHome = join(home, `kafka${id}`)
    const file = join(nodeHome, 'kafka.properties')
    const metadata = join(nodeHome, 'data', '__cluster_metadata-0')
    mkdirSync(metadata, { recursive: true })
    writeFileSync(join(metadata, SEGMENT.name), SEGMENT.content)
    writeFileSync(join(metadata, 'quorum-state'), '{"leaderId":1,"leaderEpoch":1}')
    writeFileSync(file, `node.id=${id}\nprocess.roles=broker,controller\n`)
    writeFileSync(
      join(nodeHome, 'data', 'meta.properties'),
      `version=1\nnode.id=${id}\ncluster.id=abcdefghijklmnopqrstuv\n`,
    )
    writeFileSync(join(nodeHome, 'out.log'), log)
    writeFileSync(join(nodeHome, 'exit'), '1\n')
    return {
      name: `kafka${id}`,
      roles: ['broker', 'controller'],
      file,
      home: nodeHome,
      dataDirs: [join(nodeHome, 'data')],
      listeners: [`127.0.0.1:${port}`],
      argv: ['java', 'kafka.Kafka', file],
      format: null,
    }
  })
  const tools = join(home, 'tools')
  const cluster = {
    schema: 'kdr/process/1',
    cluster: 'mine',
    id: 'abc',
    kafka: '4.0.0',
    mode: 'kraft',
    ports: [port],
    tools,
    settingUp: null,
    nodes,
  }
  writeFileSync(join(home, 'lab.json'), JSON.stringify(cluster))
}
