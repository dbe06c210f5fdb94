// Compose deployments that are drawn from seeds. KDR_DEPLOYMENTS=4711,4712 plays others.
import { COMPLETE_LOSS, KILLED_BROKER, testDeployment } from './corpus.suite.ts'
import { generateDeployment } from './generated/generated-deployment.ts'

const SEEDS = process.env['KDR_DEPLOYMENTS']?.split(',').map(Number) ?? [88364, 19361, 76192]

for (const seed of SEEDS) testDeployment(generateDeployment(seed), [KILLED_BROKER, COMPLETE_LOSS])
