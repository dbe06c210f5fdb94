// Starting kdr beside starting Node.
import { inTurn } from '../measure.mjs'

export const start = [
  {
    what: '`kdr --help` ÷ `node -e 0`',
    target: () => 1.8,
    // The ratio depends on the machine.
    limit: { most: 2.3 },
    run: async ({ node, run, kdr }) =>
      inTurn(15, { ours: () => kdr(['--help']), theirs: () => run([node, '-e', '0']) }),
  },
]
