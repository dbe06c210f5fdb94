// kdr clusters: lists the clusters that kdr can reach here, each with the flags that name it. It connects to none of
// them.
import { compact, pick } from '../../collections.ts'
import type { ExitName } from '../../errors.ts'
import { advise, kdr } from '../../model/advice.ts'
import { defineCommand, type Invocation } from '../invocation.ts'
import { formatTable, printLines, printWrapped } from '../output/text.ts'
import {
  adviseOnSlowSearches,
  formatClusterFlags,
  formatClusterSearch,
  listAllClusters,
} from '../wiring/cluster-discovery.ts'
import { openLabLookup } from '../wiring/world.ts'

export const spec = defineCommand({ examples: ['kdr clusters', 'kdr clusters --output json'] })

export const run = async (invocation: Invocation): Promise<ExitName> => {
  const { terminal } = invocation
  const { known, clusters, searches } = await listAllClusters(invocation, await openLabLookup(invocation.env))
  const emptyOrFailed = searches.filter(({ found, problem }) => problem !== null || found.length === 0)
  if (terminal.format === 'json') {
    terminal.json({
      schema: 'kdr/clusters/1',
      clusters: clusters.map(({ name, source, platform, flags }) => ({
        name,
        source,
        platform,
        flags,
        default: name === known.requestedName,
      })),
      looked: searches.map((search) => pick(search, ['place', 'at', 'problem'])),
    })
    return 'ok'
  }

  const slowAdvice = adviseOnSlowSearches(searches)
  const rows = clusters.map((cluster) => [
    cluster.name === known.requestedName ? `${cluster.name} (default)` : cluster.name,
    cluster.what,
    formatClusterFlags(cluster),
  ])
  if (rows.length === 0)
    terminal.out(
      advise`kdr knows no cluster here. Any cluster: ${kdr('diagnose', '--bootstrap', 'kafka-1:9092')}.
        A cluster to practise on: ${kdr('lab', 'up')}`,
    )
  else printLines(terminal, formatTable([['CLUSTER', 'WHERE', 'FLAGS'], ...rows]))
  const remarks = compact([...emptyOrFailed.map(formatClusterSearch), slowAdvice !== null && `hint: ${slowAdvice}`])
  if (!terminal.quiet) for (const remark of remarks) printWrapped(terminal, remark)
  return 'ok'
}
