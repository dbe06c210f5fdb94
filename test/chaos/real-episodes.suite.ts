// Episodes on real brokers, a test for each seed. A lab serves until an episode leaves it broken.
// KDR_CHAOS_OUT=DIR keeps transcripts, journals, the logs of failed episodes, and a line for each in results.tsv.
import { appendFileSync, cpSync, mkdirSync, readFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, describe, expect, it } from 'vitest'
import type { LabVersion } from '../../src/model/lab.ts'
import { minutes } from '../../src/units.ts'
import { getSandboxLabs, type ProcessLab, stopProcessLab } from '../real/harness.ts'
import { playEpisode } from './episode.ts'
import { drawPlan } from './plan.ts'
import { openProcessCluster, startChaosLab } from './process-cluster.ts'

export const describeRealEpisodes = (kafka: LabVersion, seeds: readonly number[]) =>
  describe(`random faults on Kafka ${kafka}`, () => {
    let healthyLab: ProcessLab | undefined
    afterAll(() => stopProcessLab(healthyLab))

    const episodes = seeds.map((seed) => [seed, process.env['KDR_PLAN'] ?? drawPlan(seed)] as const)
    it.each(episodes)('seed %i: %s', { timeout: minutes(20) }, async (seed, plan) => {
      const lab = healthyLab ?? (await startChaosLab(kafka))
      healthyLab = undefined
      const [began, out] = [Date.now(), path.resolve(process.env['KDR_CHAOS_OUT'] ?? lab.sandbox.home)]
      const folder = path.join(out, `${seed}-${began}`)
      const transcript = path.join(folder, 'transcript.txt')
      mkdirSync(folder, { recursive: true })
      const log = (line: string) => appendFileSync(transcript, `${line}\n`)
      try {
        const { problems, broken, summary } = await playEpisode(openProcessCluster(lab, folder), seed, plan, log)
        if (broken.length === 0) healthyLab = lab
        const row = [
          seed,
          kafka,
          plan,
          Math.round((Date.now() - began) / 1000),
          summary,
          problems.join('; ') || 'right',
        ]
        appendFileSync(path.join(out, 'results.tsv'), `${row.join('\t')}\n`)
        if (problems.length > 0)
          cpSync(path.join(getSandboxLabs(lab.sandbox), lab.name), folder, {
            recursive: true,
            filter: (file) => path.basename(file) !== 'data',
          })
        expect(problems, `${problems[0]}\n${readFileSync(transcript, 'utf8')}`).toEqual([])
      } finally {
        if (healthyLab === undefined) await stopProcessLab(lab)
      }
    })
  })
