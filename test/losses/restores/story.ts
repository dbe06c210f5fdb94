// A random story of ACLs, erased and late records, consumers and producers, with two copies, restores or recoveries.
// Each must give back what the cluster had, to those who had it.
import { minutes } from '../../../src/units.ts'
import type { CommandLine } from '../typed-story.ts'
import { copyAtTime, copyNewest, copyWindow, recoverTopics, restoreCluster, restoreTopics } from './runs.ts'
import { LASTING_TOPIC, PARTITION_COUNTS, RestoreStage, TOPICS } from './stage.ts'
import { tearDownTopic } from './teardowns.ts'

class RestoreStory extends RestoreStage {
  async #live(): Promise<void> {
    const { access, cluster } = this
    await this.wait(minutes(1))
    await this.write()
    if (cluster.isDrawn(0.5)) await this.erase()
    if (cluster.isDrawn(0.4)) access.grant()
    if (cluster.isDrawn(0.4)) access.revoke()
    await this.wait(minutes(1))
  }

  protected async playSteps(): Promise<void> {
    const { access, cluster } = this
    access.configureBrokers()
    await cluster.createTopic(LASTING_TOPIC, 1, this.configs)
    for (const [topic, count] of Object.entries(PARTITION_COUNTS)) await cluster.createTopic(topic, count, this.configs)
    for (let count = cluster.random.between(2, 6); count > 0; count -= 1) access.grant()
    this.consumers.consume(TOPICS, true)
    await this.backUp('full')

    // A story ends early if it has only copied a deleted topic.
    for (let run = 0; run < 2 && TOPICS.every((topic) => this.state.topics.has(topic)); run += 1) {
      for (let count = cluster.random.between(1, 2 - run); count > 0; count -= 1) {
        await this.#live()
        await this.backUp(cluster.isDrawn(0.2) ? 'full' : 'incremental')
      }
      if (cluster.isDrawn(0.5)) await this.#live()
      await cluster.pickWeighted([
        [4, copyNewest],
        [2, copyWindow],
        [run === 0 ? 1 : 0, copyAtTime],
        [2, restoreTopics],
        [1, restoreCluster],
        [5, recoverTopics],
      ])(this)
    }
    if (access.hasAuthorizer && TOPICS.every((topic) => this.state.topics.has(topic))) await tearDownTopic(this)
  }
}

export const playRestoreStory = (seed: number, commandLine: CommandLine) => new RestoreStory(seed, commandLine).play()
