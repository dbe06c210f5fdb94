#!/bin/sh
# Each of Kafka's tools at the path that it has in Strimzi's image: /opt/kafka/bin/kafka-topics.sh.
exec "$(basename "$0" .sh)" "$@"
