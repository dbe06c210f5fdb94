// kill -9 of kdr around every effect of every branch of a lost majority's recovery, then resume.
import { describeKills } from '../kill-and-resume.ts'
import { listMultiBrokerKillCases } from '../multi-broker-kills.ts'

describeKills(listMultiBrokerKillCases('zookeeper'))
