#!/bin/sh
# Starts a node from the files of its ConfigMap. As under Strimzi, Kafka is not the first process of its container,
# so `kill -STOP $(cat /tmp/kafka.pid)` freezes it. In an image without Java, a process that only listens is the node.
set -eu
config=/tmp/strimzi.properties
cat /opt/kafka/custom-config/server.config >$config
cluster_id=$(cat /opt/kafka/custom-config/cluster.id)
setting() { sed -n "s/^$1=//p" $config; }

format() {
  blank=
  for dir in $(setting log.dirs | tr , ' '); do
    stored=$(sed -n 's/^cluster.id=//p' "$dir/meta.properties" 2>/dev/null || true)
    if [ -z "$stored" ]; then
      blank="$blank $dir"
    elif [ "$stored" != "$cluster_id" ]; then
      echo "Invalid cluster.id in: $dir/meta.properties. Expected $cluster_id, but read $stored"
      exit 1
    fi
  done
  if [ -n "$blank" ] && [ "$(setting process.roles)" != broker ] && command -v java >/dev/null; then
    kafka-storage format --ignore-formatted --cluster-id="$cluster_id" --config $config
    return
  fi
  # A broker needs only this file, and that saves the start of a JVM.
  for dir in $blank; do
    mkdir -p "$dir"
    printf 'version=1\ncluster.id=%s\nnode.id=%s\n' "$cluster_id" "$(setting node.id)" >"$dir/meta.properties"
  done
}

# Not verifying the classes saves a part of every start.
export KAFKA_OPTS='-XX:+UnlockDiagnosticVMOptions -XX:-BytecodeVerificationRemote -XX:-UsePerfData'
# A test asks for one slow start, as after an unclean shutdown.
! rm /var/lib/kafka/data-0/start-slowly 2>/dev/null || sleep 40
format
rm -f "$(setting metadata.log.dir)/__cluster_metadata-0/quorum-state"
if command -v java >/dev/null; then
  kafka-server-start $config &
else
  nc -ll -p 9091 -e true &
fi
echo $! >/tmp/kafka.pid
trap 'kill $!; wait $!' TERM
wait $!
