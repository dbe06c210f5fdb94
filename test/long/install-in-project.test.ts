// An installation in a project drills a real cluster.
import { testInstalledDrills } from '../real/install.suite.ts'

testInstalledDrills('in a project')
