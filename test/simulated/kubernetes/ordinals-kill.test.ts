// kill -9 of kdr around every effect of a recovery from replicas 0, then resume.
import { describeKills } from '../kill-and-resume.ts'
import { listOrdinalKillCases } from '../ordinals-kills.ts'

describeKills(listOrdinalKillCases('zookeeper'))
