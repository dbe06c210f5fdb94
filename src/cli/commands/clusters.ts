// kdr clusters: lists the clusters that kdr can reach here, each with the flags that name it. It connects to none of them.
import type { ExitName } from '../../errors.ts'
import type { Invocation } from '../invocation.ts'
import { formatTable, wrapText } from '../output/text.ts'
import { formatClusterFlags, formatClusterSearch, listAllClusters } from '../wiring/cluster-discovery.ts'
import { openLabLookup } from '../wiring/world.ts'

export const run = async (invocation: Invocation): Promise<ExitName> => {
  const { terminal } = invocation
  const { known, clusters, looks } = await listAllClusters(invocation, await openLabLookup(invocation.env))
  const fruitless = looks.filter(({ found, problem }) => problem !== null || found.length === 0)
  if (terminal.format === 'json') {
    terminal.json({
      schema: 'kdr/clusters/1',
      clusters: clusters.map(({ name, source, platform, flags }) => ({ name, source, platform, flags, default: name === known.requestedName })),
      looked: looks.map(({ place, at, problem }) => ({ place, at, problem })),
    })
    return 'ok'
  }
  const rows = clusters.map((cluster) => [
    `${cluster.name}${cluster.name === known.requestedName ? ' (default)' : ''}`,
    cluster.what,
    formatClusterFlags(cluster),
  ])
  if (rows.length === 0) terminal.out('kdr knows no cluster here. Any cluster: kdr diagnose --bootstrap kafka-1:9092. A cluster to practise on: kdr lab up')
  else for (const line of formatTable([['CLUSTER', 'WHERE', 'FLAGS'], ...rows])) terminal.out(line)
  if (!terminal.quiet) for (const search of fruitless) terminal.err(...wrapText(formatClusterSearch(search), terminal.columns, '', '  '))
  return 'ok'
}
