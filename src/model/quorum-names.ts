// Names a past or running recovery for a person. The recovery of a quorum is stored as `zookeeper` on every cluster, but
// a KRaft cluster has no ZooKeeper. Journals, run ids and JSON keep the stored word.

/** The title of that recovery on KRaft. Never change it: nothing else in a journal's first line tells KRaft apart. */
export const KRAFT_QUORUM_TITLE = 'KRaft controller quorum failure'

/** Returns the scenario of a run as the screen names it. Every command accepts that name. */
export const nameRunScenario = ({ scenario, title }: { readonly scenario: string; readonly title: string }): string =>
  title === KRAFT_QUORUM_TITLE ? 'quorum' : scenario
