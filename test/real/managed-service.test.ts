// The strictest of the imitated services. The long tests have the others.
import { MSK_SERVERLESS } from '../lab/service-profiles.ts'
import { describeService, useServiceBroker } from './managed-service.suite.ts'

describeService(useServiceBroker(), MSK_SERVERLESS)
