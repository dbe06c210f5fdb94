// A backup and a restore through an S3 server whose answers come late, beside the same without that delay.
import { withStore } from '../bucket.mjs'
import { NAME } from '../lab.mjs'
import { inTurn, withBaseline } from '../measure.mjs'
import { readLog, restoreLatest, SIZE, withRecords } from '../records.mjs'

const DELAY_MS = 30

const measureBoth = (machine, lab, topic, rounds) =>
  withStore(machine, [DELAY_MS, 0], async ([slow, fast]) => {
    const compare = (run) =>
      inTurn(rounds, {
        ...withBaseline(machine, (version, name) => (round) => run(version, `${name}-${round}`, slow)),
        theirs: (round) => run(machine, `fast-${round}`, fast),
      })
    const create = await compare(async (version, name, env) => {
      await machine.run(['sync'])
      await readLog(machine, topic)
      const flags = ['--cluster', NAME, '--store', `s3://bench/${name}`, '--topic', topic, '--output', 'json']
      return version.kdr(['backup', 'create', ...flags], { env })
    })
    const restore = await compare(async (version, name, env) => {
      await machine.run(['sync'])
      return restoreLatest(version, `s3://bench/${name}`, `${name}-`, env).finally(() => lab.remove(`${name}-`))
    })
    return { create, restore }
  })

export const delay = ({ rounds }) => {
  let series = null
  return ['create', 'restore'].map((command) => ({
    what: `\`kdr backup ${command}\` of ${SIZE} through a store with ${DELAY_MS} ms of delay ÷ without`,
    lab: 'once',
    target: () => 1.25,
    run: async (machine, lab) => {
      series ??= withRecords(lab, 'lz4', (topic) => measureBoth(machine, lab, topic, rounds))
      return (await series)[command]
    },
  }))
}
