// Episodes on real brokers, a test for each seed. A lab serves until an episode fails or changes its settings.
// KDR_CHAOS_OUT=DIR keeps transcripts, journals, the labs of failed episodes, and a line for each in results.tsv.
import { spawnSync } from 'node:child_process'
import { appendFileSync, mkdirSync, readFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, describe, expect, it } from 'vitest'
import type { LabVersion } from '../../src/model/lab.ts'
import { minutes } from '../../src/units.ts'
import { getSandboxLabs, type ProcessLab, stopProcessLab } from '../real/harness.ts'
import { playEpisode } from './episode.ts'
import { explainNoFirewall } from './firewall.ts'
import { parsePlan, type SeededPlan } from './plan.ts'
import { openProcessCluster, prepareForPartitions, startChaosLab } from './process-cluster.ts'

/** Copies the logs and the disks of the lab, without the large empty index files. A running broker may delete a file. */
const keepLabFiles = ({ sandbox, name }: ProcessLab, folder: string): void =>
  void spawnSync('tar', ['-czf', path.join(folder, 'lab.tgz'), '--exclude=*index', '-C', getSandboxLabs(sandbox), name])

export const describeRealEpisodes = (kafka: LabVersion, episodes: readonly SeededPlan[]) =>
  describe(`random faults on Kafka ${kafka}`, () => {
    let healthyLab: ProcessLab | undefined
    afterAll(() => stopProcessLab(healthyLab))

    it.for(episodes)(
      'diagnoses and recovers the cluster correctly with the random seed %i and the faults %s',
      { timeout: minutes(30) },
      async ([seed, plan], { skip }) => {
        const actions = parsePlan(plan).map(({ action }) => action)
        const hasPartition = actions.includes('isolate')
        const obstacle = hasPartition ? explainNoFirewall() : null
        if (obstacle !== null) skip(obstacle)

        const lab = healthyLab ?? (await startChaosLab(kafka))
        healthyLab = undefined
        const [began, out] = [Date.now(), path.resolve(process.env['KDR_CHAOS_OUT'] ?? lab.sandbox.home)]
        const folder = path.join(out, `${seed}-${began}`)
        const transcript = path.join(folder, 'transcript.txt')
        mkdirSync(folder, { recursive: true })
        const log = (line: string) => appendFileSync(transcript, `${line}\n`)
        try {
          if (hasPartition) await prepareForPartitions(lab)
          const { problems, summary } = await playEpisode(openProcessCluster(lab, folder), seed, plan, log)
          if (problems.length === 0 && !actions.includes('unclean') && !actions.includes('minisr')) healthyLab = lab
          const row = [
            seed,
            kafka,
            plan,
            Math.round((Date.now() - began) / 1000),
            summary,
            problems.join('; ') || 'right',
          ]
          appendFileSync(path.join(out, 'results.tsv'), `${row.join('\t')}\n`)
          if (problems.length > 0) keepLabFiles(lab, folder)
          expect(problems, `${problems[0]}\n${readFileSync(transcript, 'utf8')}`).toEqual([])
        } finally {
          if (healthyLab === undefined) await stopProcessLab(lab)
        }
      },
    )
  })
