// Starting kdr beside starting Node.
import { inTurn } from '../measure.mjs'

export const start = [
  {
    what: '`kdr --help` ÷ `node -e 0`',
    target: () => 1.8,
    // The ratio depends on the machine: 0.7.0 has between 1.7 and 2.
    limit: { most: 2.3 },
    run: async ({ node, run, kdr }) =>
      inTurn(15, { ours: () => kdr(['--help']), theirs: () => run([node, '-e', '0']) }),
  },
]
