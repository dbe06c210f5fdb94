// The contract of backup stores on MinIO.
import { startS3Server } from '../lab/s3.ts'
import { startMinio } from '../lab/store-servers.ts'
import { describeS3Contract } from './s3.contract.ts'

describeS3Contract('MinIO', () => startS3Server(startMinio))
