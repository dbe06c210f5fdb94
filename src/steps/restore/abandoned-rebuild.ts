// Lets a rebuild start again on the cluster of one that was abandoned.

export const FIND_ABANDONED_TOPICS_ID = 'abandon-find-topics'
