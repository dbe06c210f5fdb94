// The memory of a recovery on a host where kdr protect has left the journals of a year.
import { rmSync } from 'node:fs'
import path from 'node:path'
import { writeYearOfDeletions } from '../input.mjs'
import { measureInTurn } from '../measure.mjs'

export const journals = [
  {
    what: "peak memory of a simulated recovery beside a year of `protect`'s journals ÷ without them",
    unit: 'times',
    target: () => 1.2,
    run: async ({ home, kdr }) => {
      const [year, empty] = [path.join(home, 'journals-year'), path.join(home, 'journals-none')]
      writeYearOfDeletions(year)
      const recover = (state) => () =>
        kdr(['drill', 'single-broker', '--simulated'], { env: { XDG_STATE_HOME: state } })
      const { ours, theirs } = await measureInTurn(3, { ours: recover(year), theirs: recover(empty) }, 1)
      rmSync(year, { recursive: true })
      return { ours: ours.rss / theirs.rss }
    },
  },
]
