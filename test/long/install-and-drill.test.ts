// A global installation drills a real cluster. From git, npm builds kdr, and gives that build no packages.
import { testInstalledDrills } from '../real/install.suite.ts'

testInstalledDrills('globally')
