// Holds the instructions that `kdr show missing-objects` prints for doing each step of steps.ts by hand.
import { electPreferredLeadersByHand, verifyCluster } from '../shared/by-hand/shared.ts'
import type { PageSite } from '../shared/by-hand/site.ts'
import { kdrLine, type PageTexts } from '../shared/by-hand/text.ts'
import type { MISSING_OBJECTS_STEPS } from './steps.ts'

export const writeMissingObjectsPage = (site: PageSite): PageTexts<typeof MISSING_OBJECTS_STEPS> => ({
  'find-objects': {
    why: 'Running pods and open connections go on without these objects, so the loss may show only much later.',
    actions: [
      {
        text: 'Compare the objects of the namespace with your manifests, and read why pods do not start:',
        commands: [
          ...site.cli({ kubernetes: ['get services,configmaps,secrets,serviceaccounts', 'events --types=Warning'] }),
          kdrLine('diagnose'),
        ],
      },
    ],
    workedIf: 'you know the kind and the name of each missing object.',
  },
  'create-objects': {
    why: 'Kubernetes starts the waiting pods by itself once their objects exist.',
    actions: [
      {
        text: 'Copy only the missing objects from your manifests into a file, and create them:',
        warning: 'Do not apply all manifests. That undoes later changes, and may restart the brokers that still serve.',
        commands: [...site.cli({ kubernetes: ['create -f FILE'] }), kdrLine('recover', 'missing-objects')],
      },
    ],
    workedIf: 'the diagnosis names no missing object.',
    check: [kdrLine('diagnose')],
  },
  'wait-for-nodes': {
    why: 'Kubernetes tries a waiting pod again only after a pause, which grows with each failure.',
    actions: [
      {
        text: 'Watch the nodes. If one stays down, recover it as usual:',
        commands: [...site.listNodes(), kdrLine('recover')],
      },
    ],
    workedIf: 'every node runs and is ready.',
  },
  verify: verifyCluster(site, electPreferredLeadersByHand(site)),
})
