// Checks for `kdr verify` that no data is missing. A cluster without its data passes every other check, so these run
// whichever part the operator has named.

import { compact } from '../../collections.ts'
import { checkRestoreFinished } from '../../judgement/diagnosis/unfinished-restore.ts'
import type { GradedCheck } from '../../judgement/findings.ts'
import { failCheck, joinTruncated, unknownCheck } from '../../judgement/findings.ts'
import { findOrphanedFolders } from '../../judgement/quorum/forgotten-topics.ts'
import { getRegistryView, listMemoryOnlySchemas } from '../../judgement/schema-registry.ts'
import { checkStoredData } from '../../judgement/store-evidence.ts'
import type { ClusterFindings } from '../shared/diagnose.ts'

export const checkData = ({ survey: now, store }: ClusterFindings): readonly GradedCheck[] => {
  const [orphans, inMemory] = [findOrphanedFolders(now), listMemoryOnlySchemas(getRegistryView(now))]
  return compact<GradedCheck>([
    {
      id: 'restore-finished',
      title: 'No restore is unfinished',
      source: 'DescribeAcls, DescribeConfigs',
      ...checkRestoreFinished(now),
    },
    store && {
      id: 'stored-data',
      title: 'The backup store shows no lost record or schema',
      source: 'backup store',
      ...checkStoredData(store),
    },
    orphans !== null && {
      id: 'orphaned-folders',
      title: 'The metadata knows the topics on the disks',
      source: now.members.by,
      ...unknownCheck(
        `${orphans}. If these topics were deleted or restored, move such folders out of the log directories`,
      ),
    },
    inMemory.length > 0 && {
      id: 'registry-memory',
      title: 'The topic of the registry has every schema',
      source: 'Schema Registry, its topic',
      ...failCheck(`only the memory of an instance has ${joinTruncated(inMemory, 3)}`),
    },
  ])
}
