// The topic settings of a backup that the target cluster refuses or kdr leaves out, as a restore's plan keeps them.
import type { NotRestoredItem } from './options.ts'

export interface RefusedSetting extends Pick<NotRestoredItem, 'why'> {
  readonly topic: string
  readonly key: string
  readonly value: string
}

export const describeRefusedSetting = ({ topic, key, value, why }: RefusedSetting): NotRestoredItem => ({
  what: `topic ${topic}: ${key}=${value}`,
  why,
})

type StoredPlan =
  { readonly refusedSettings: readonly RefusedSetting[] } | { readonly notRestored: readonly NotRestoredItem[] }

/** Reads the refused settings of a journalled plan. Up to 0.6.0, kdr stored only their descriptions. */
export const decodeRefusedSettings = (plan: StoredPlan): readonly RefusedSetting[] =>
  'refusedSettings' in plan
    ? plan.refusedSettings
    : plan.notRestored.flatMap(({ what, why }) => {
        const [, topic, key, value = ''] = /^topic (\S+): ([^\s=]+)=(.*)$/.exec(what) ?? []
        return topic && key ? { topic, key, value, why } : []
      })

/** Reads the topic settings that a plan or a report has left out or adapted. Journals have only their descriptions. */
export const decodeOmittedSettings = (
  items: readonly NotRestoredItem[],
): readonly Pick<RefusedSetting, 'topic' | 'key'>[] =>
  items.flatMap(({ what }) => {
    const [, topic, key] = /^topic (\S+): ([^\s=]+)$/.exec(what) ?? []
    return topic && key ? { topic, key } : []
  })
