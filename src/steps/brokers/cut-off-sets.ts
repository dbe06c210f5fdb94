// Creates a StatefulSet that an earlier process of this run has deleted, and could not create again (see pod-order.ts).
// This is the first task of a resume, because kdr does not see the brokers that have neither a pod nor a StatefulSet.
import { CREATE_SETS_TASK, listUnseenSets } from '../../engine/cut-off-sets.ts'
import { findRedactedText } from '../../engine/journal-values.ts'
import { perform, type Task } from '../../engine/task.ts'
import { joinTruncatedNames } from '../../judgement/findings.ts'
import { advise, kdr } from '../../model/advice.ts'
import { shellQuote } from '../../model/escaping.ts'
import { formatKubectl } from '../../ports/platform.ts'
import { seconds } from '../../units.ts'

interface SavedSets {
  readonly sets: readonly { readonly name: string; readonly path: string }[]
}

export const createCutOffSets = (): Task =>
  perform<SavedSets, void>({
    id: CREATE_SETS_TASK,
    title: 'Create the StatefulSet that this run has deleted',
    why: 'The run was cut off while it recreated the StatefulSet. Without it, Kubernetes starts no broker.',
    effect: 'change',
    recheckOnResume: true,
    budget: { expected: seconds(5) },
    // The StatefulSet gets the pods that it had before, so this starts no broker that kdr was keeping stopped.
    guards: [],
    resolve: async (world) => {
      const cutOff = world.listCutOffSets?.() ?? []
      const missing = cutOff.length === 0 ? [] : listUnseenSets(await world.survey(), cutOff)
      if (missing.length === 0) return { nothing: 'this run has left no StatefulSet deleted' }

      const sets = missing.map(({ name, file }) => ({ name, path: `${world.folder}/${file}` }))
      for (const { name, path } of sets) {
        // The file stays on the machine that saved it, and lacks any password that was written directly in it.
        const manifest = await world.files.read(path).catch(() => null)
        if (manifest !== null && findRedactedText(manifest) === null) continue
        const problem = manifest === null ? 'cannot be read on this machine' : 'lacks its secrets'
        return {
          blocked: `kdr cannot create StatefulSet ${name}, because ${path} ${problem}`,
          hint: advise`create it from your own manifest, with only as many replicas as it has pods now.
            Then run ${kdr('runs', 'resume')}`,
        }
      }
      return { target: { sets } }
    },
    preview: ({ sets }, commands) => ({
      sentence: `create StatefulSet ${joinTruncatedNames(sets)} from its saved manifest, with podManagementPolicy OrderedReady`,
      changes: ['it adopts its pods and volume claims, and has as many replicas as before its deletion'],
      commands: sets.map(({ path }) => formatKubectl(commands, `create -f ${shellQuote(path)}`)),
    }),
    act: async (world, { sets }, signal) => {
      const { workloads } = world.change.platform
      if (workloads === null) throw new Error('this platform has no StatefulSets')
      for (const { path } of sets) await workloads.createOrdered(await world.files.read(path), signal)
    },
    summary: (_, { sets }) => `StatefulSet ${joinTruncatedNames(sets)} exists again`,
  })
