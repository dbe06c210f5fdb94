// Looking at a healthy cluster beside Kafka's own list of partitions.
import { NAME } from '../lab.mjs'
import { inTurn } from '../measure.mjs'

const TARGETS = { 24: 0.35, 20000: 0.5 }

export const diagnose = [
  {
    what: '`kdr diagnose` ÷ `kafka-topics --describe`',
    lab: 'each size',
    target: (partitions) => TARGETS[partitions],
    limit: { most: 0.8 },
    run: ({ kdr }, lab) => {
      const runs = {
        ours: () => kdr(['diagnose', '--cluster', NAME, '--output', 'json']),
        theirs: () => lab.tool('kafka-topics', '--describe'),
      }
      // New brokers first compile their code for these answers, on the same cores: both sides get faster for several
      // rounds.
      return inTurn(7, runs, { warm: 8 })
    },
  },
]
