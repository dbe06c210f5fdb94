// kill -9 of kdr around every effect of a lost majority's recovery on KRaft, simulated. Long: `npm run test:long`.
import { describeKills } from '../simulated/kill-and-resume.ts'
import { listMultiBrokerKillCases } from '../simulated/multi-broker-kills.ts'
import { listOrdinalKillCases } from '../simulated/ordinals-kills.ts'

describeKills([...listMultiBrokerKillCases('kraft'), ...listOrdinalKillCases('kraft')])
