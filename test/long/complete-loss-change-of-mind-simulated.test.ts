// Stops a rebuild before and after each change, abandons it, and rebuilds with each other choice of backup and records.
// Simulated.
import { describe, it } from 'vitest'
import { CHOICES, checkChangeOfMind, listRebuildStops } from '../simulated/change-of-mind.ts'

const OTHERS = CHOICES.filter((choice) => choice !== 'newest')

describe.each([
  { name: 'with ACLs and --first', hasAcls: true, first: ['people'] },
  { name: 'without an authorizer', hasAcls: false },
])('a rebuild $name that is abandoned', (variant) => {
  it.each(OTHERS)('at any change, and repeated with the choice "%s", ends like a first run', async (choice) => {
    for (const point of await listRebuildStops('newest', variant))
      if (point.when !== 'during') await checkChangeOfMind(['newest', choice], variant, point)
  })

  it.each(OTHERS)(
    'after loading the choice "%s", and repeated with each other, ends like a first run',
    async (from) => {
      for (const point of await listRebuildStops(from, variant))
        if (point.key === 'load-data' && point.when === 'during')
          for (const to of CHOICES) await checkChangeOfMind([from, to], variant, point)
    },
  )

  it('loses nothing if the abandon is killed at any line', async () => {
    for (const point of await listRebuildStops('newest', variant)) {
      if (point.when !== 'after' || !['create-topics', 'load-data', 'commit-groups'].includes(point.key)) continue
      const lines = await checkChangeOfMind(['newest', 'older'], variant, point)
      for (let line = 1; line <= lines.length; line += 1)
        await checkChangeOfMind(['newest', OTHERS[line % OTHERS.length] ?? 'older'], variant, point, line)
    }
  })
})
