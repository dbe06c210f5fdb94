// Lists the effects of tasks. An effect is the worst that a task can do. It decides which question kdr asks before the
// task, and which value of --allow approves it.

/** The effects, from the least to the most risky. A `probe` is a test that writes only to kdr's own objects. */
export const EFFECTS = ['read', 'notify', 'probe', 'restart', 'change', 'stop', 'delete', 'lose-data'] as const

export type Effect = (typeof EFFECTS)[number]

/** Tells whether an effect changes nothing, or only kdr's own objects. kdr never asks before such an effect. */
export const isHarmlessEffect = (effect: Effect): boolean =>
  effect === 'read' || effect === 'notify' || effect === 'probe'

/** Tells whether an effect stops or destroys something. The operator must then type a name to approve it. */
export const isDestructiveEffect = (effect: Effect): boolean =>
  effect === 'stop' || effect === 'delete' || effect === 'lose-data'
