// Names a task for people. Its key, such as `start-broker[2][again]`, is for the journal and for JSON.
import { compact, unique } from '../collections.ts'

/**
 * Words one item of a task's key, or returns null if it says nothing to people. Loops use brokers, nodes and rounds as
 * their keys, and also words of the code, such as `files`, which have no digit.
 */
const describeKeyItem = (step: string, item: string): string | null => {
  const [, prefix, number] = /^(?:(rest|room|moves|await-[a-z]+)-)?(\d+)(?:\.\d+)?$/.exec(item) ?? []
  if (number === undefined && /(?:^|-)(?:again|later)$/.test(item)) return 'again'
  if (number === undefined) return /\d/.test(item) ? item : null
  if (prefix?.startsWith('await-') || item.includes('.')) return `attempt ${number}`
  return step.startsWith('first-') ? `stage ${number}` : `broker ${number}`
}

/** Adds to the title of a task in a loop what it works on, as in `Start the failed broker (broker 2, again)`. */
export const formatTaskTitle = (
  title: string,
  { step, key }: { readonly step: string; readonly key: string },
): string => {
  const items = Array.from(key.slice(step.length).matchAll(/\[([^\]]*)\]/g), ([, item = '']) =>
    describeKeyItem(step, item),
  )
  const news = unique(compact(items)).filter((item) => !title.endsWith(` ${item}`))
  return news.length === 0 ? title : `${title} (${news.join(', ')})`
}
