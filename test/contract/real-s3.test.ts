// The contract of backup stores on SeaweedFS.
import { startS3Server } from '../lab/s3.ts'
import { describeS3Contract } from './s3.contract.ts'

describeS3Contract('SeaweedFS', () => startS3Server())
