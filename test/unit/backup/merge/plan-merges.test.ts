import { expect, it } from 'vitest'
import { planMerges } from '../../../../src/backup/merge/plan-merges.ts'
import { listMergeCandidates } from '../../../../src/backup/prune/replaced-archives.ts'
import { days, seconds } from '../../../../src/units.ts'
import { makeFakePartition } from '../../../helpers/fake-cluster.ts'
import { createMemoryStore } from '../../../helpers/memory-store.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { ProtectedStore } from '../../../helpers/protected-store.ts'

it.each([
  { megabytes: [80, 80, 80, 80, 80], manifest: 0.2, merges: [] },
  { megabytes: [1, 1, 80, 1, 1], manifest: 0.2, merges: ['1,2', '4,5'] },
  { megabytes: [80, 80, 80, 80, 80], manifest: 20, merges: ['1,2,3,4,5'] },
])(
  'plans the merges $merges for incremental backups of $megabytes MB with manifests of $manifest MB',
  async (given) => {
    const model = new ProtectedStore(createMemoryStore())
    model.cluster.topic('orders', makeFakePartition())
    for (let count = 0; count <= given.megabytes.length; count += 1) {
      model.now += seconds(10)
      await model.backUp()
    }
    const scope = { clusterId: model.cluster.clusterId ?? '', cache: model.cache }
    const candidates = (await listMergeCandidates(model.store, scope, NO_ABORT)).map((one) => {
      const { chain, manifest } = one.backupManifest
      const bytes = 1e6 * (given.megabytes[chain.sequence - 1] ?? 0)
      return {
        ...one,
        backupManifest: { ...one.backupManifest, bytes, manifest: { ...manifest, bytes: 1e6 * given.manifest } },
      }
    })
    const plans = planMerges(candidates, model.now + days(9))
    expect(plans.map(({ members }) => members.map(({ chain }) => chain.sequence).join())).toEqual(given.merges)
  },
)
