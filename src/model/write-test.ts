// Defines the result of the write test, which kdr makes before it calls a cluster or a registry healthy.

export interface WriteOutcome {
  /** `not-tested`: a permission, a policy or a read-only mode forbids the test. */
  readonly result: 'passed' | 'failed' | 'not-tested'
  readonly detail: string
}

export interface RegistryWriteOutcome extends WriteOutcome {
  /** The node of the instance through which a write has failed, if the platform shows it. */
  readonly node: string | null
  /** Set if that instance could not pass the write on to the leader. */
  readonly isLeaderUnreached?: true
}

/** The result of a write test. A part is null if the test did not include it. */
export interface WriteTest {
  readonly kafka: WriteOutcome | null
  readonly registry: RegistryWriteOutcome | null
}

export const hasFailedWrite = ({ kafka, registry }: WriteTest): boolean =>
  kafka?.result === 'failed' || registry?.result === 'failed'

/** The task that tests writes before a run has found anything to recover. */
export const FIRST_WRITE_TEST_ID = 'test-writes'
