// What the ending of a rebuild says about the backups of the new cluster.

/** The id of the step whose result is `BackupsAfterRebuild`. */
export const BACKUPS_STEP_ID = 'check-backups'

export interface BackupsAfterRebuild {
  /** `allowed`: kdr has seen no new backup yet, but the store has the note that ends the pause of kdr protect. */
  readonly state: 'running' | 'allowed' | 'paused'
  /** The newest backup of the rebuilt cluster. */
  readonly backup: string | null
}
